//! A rebuilt cluster contacts nobody and claims nothing, until its operator takes a step that the status offers.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use kagami_tests::bootstrap_listeners::{self, await_open_at};
use kagami_tests::cluster::Cluster;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::proxy::connections;
use kagami_tests::s3::S3;
use kagami_tests::site_loss::{self, Point, next_point};
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::status::{await_hold, await_status, await_sync, roles, time_ms};
use serde_json::{Value, json};

use super::remedies::await_remedies;
use super::{DR, Stage};
use crate::http_api::{Api, spec};
use crate::support::{LIMIT, Side, batch, now_ms, slots};
use crate::tier::{TOPIC, committed_from, configure, fill};

const NODES: [i32; 2] = [1, 101];
const EARLIEST: i64 = -2;
const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";
const ALTER: &str = "mirror alter --cluster berlin --config";
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: TOPIC };
/// The name of the cluster file for a rebuild on other machines.
const ROME: &str = "rome";

/// Both sites tier into one bucket, and have bootstrap listeners that do not wait after a start.
struct Scene {
    stage: Stage,
    /// Other machines with the properties of paris. No node runs.
    spare: Cluster,
    s3: S3,
    values: Vec<String>,
}

async fn scene(sync_mode: &str) -> Result<Scene> {
    let s3 = S3::start()?;
    let [paris, berlin] = [spec(1), spec(1)].map(|spec| {
        s3.tiering(spec)
            .with("log.remote.storage.enable", "true")
            .with("remote.log.restore.interval.ms", "500")
            .with("log.retention.check.interval.ms", "200")
            .with("mirror.bootstrap.wait.ms", "0")
    });
    let room = slots::take(&[&paris, &berlin]).await?;
    let mut sites = Sites::without_clusters()?;
    let mut paris = sites.format(PARIS, BERLIN, paris).await?;
    let mut berlin = sites.format(BERLIN, PARIS, berlin).await?;
    [&paris, &berlin].into_iter().try_for_each(|cluster| bootstrap_listeners::add(cluster, Some(&paris)))?;
    let spare = paris.copy()?;
    Sites::launch(&mut [&mut paris, &mut berlin]).await?;
    let mut stage = Stage { sites, paris: Side::of(paris), berlin: Side::of(berlin) };
    stage.berlin.hold(room);
    stage.mirror(&[(TOPIC, 1)]).await?;
    let values = fill(&mut stage.paris, TOPIC, "old", 5).await?;
    stage.caught_up(TOPIC, 0).await?;
    if sync_mode != "off" {
        stage.sites.kagami(&format!("{ALTER} mirror.sync.mode={sync_mode}")).await?;
        await_sync(&stage.sites, BERLIN, "in_sync").await?;
    }
    Ok(Scene { stage, spare, s3, values })
}

fn destroy(side: &mut Side) -> Result<()> {
    NODES.into_iter().try_for_each(|id| side.cluster.kill(id))
}

async fn rebuild(sites: &Sites, side: &mut Side, point: &Point, end: usize) -> Result<()> {
    site_loss::rebuild(sites, &mut side.cluster, &point.flags()).await?;
    side.client = side.client.another();
    side.await_end(TOPIC, 0, end as i64).await
}

/// The command with this verb, of those that the status prints for the code.
async fn step(sites: &Sites, site: &str, code: &str, verb: &str) -> Result<String> {
    let lines = await_remedies(sites, site, code).await?;
    lines
        .iter()
        .find(|line| line.starts_with(verb))
        .cloned()
        .with_context(|| format!("no {verb} in {lines:?}"))
}

/// Runs a dry run as it was printed, and then in earnest.
async fn confirm(sites: &Sites, line: &str) -> Result<Value> {
    ensure!(line.contains("--dry-run"), "no dry run: {line}");
    sites.run_until(line, |told| told.code == 0).await?;
    let output = sites.kagami(&line.replace("--dry-run", "--yes -o json")).await?;
    Ok(serde_json::from_str(&output)?)
}

fn has_finding(status: &Value, code: &str) -> bool {
    status["findings"].as_array().into_iter().flatten().any(|found| found["code"] == code)
}

/// A mirror keeps its connections open, so one look after the cluster has written new points is enough.
async fn ensure_quiet(sites: &Sites, site: &str, side: &Side, other: &str) -> Result<()> {
    next_point(sites, site).await?;
    let open = connections(side.cluster.pid(1)?, sites.far_address(other).parse()?).unwrap_or_default();
    ensure!(open.is_empty(), "{site} is connected to {other}: {open:?}");
    ensure!(
        !bootstrap_listeners::is_open_at(&side.cluster, 0).await,
        "the bootstrap listener of {site} is open"
    );
    Ok(())
}

async fn await_health(sites: &Sites, site: &str) -> Result<()> {
    sites.run_until(&format!("status --cluster {site}"), |told| told.code == 0).await.map(drop)
}

#[tokio::test]
async fn a_rebuilt_standby_fetches_only_new_records_and_confirms_none_until_its_mode_is_set() -> Result<()> {
    let Scene { mut stage, s3: _s3, mut values, .. } = Box::pin(scene("strict")).await?;
    let (point, saved) = (next_point(&stage.sites, BERLIN).await?, values.len());
    values.extend(fill(&mut stage.paris, TOPIC, "new", 1).await?);
    destroy(&mut stage.berlin)?;
    rebuild(&stage.sites, &mut stage.berlin, &point, saved).await?;
    ensure_quiet(&stage.sites, BERLIN, &stage.berlin, PARIS).await?;

    confirm(&stage.sites, &step(&stage.sites, BERLIN, "paused", "mirror resume").await?).await?;
    stage.caught_up(TOPIC, 0).await?;
    // One batch is new, and five came from the bucket. Each has about 10 kB.
    stage.berlin.await_gauge(1, "mirror_fetched_bytes_total", 10_000.0..25_000.0).await?;
    ensure!(committed_from(&mut stage.berlin, TOPIC, 0).await? == values);
    stage.sites.kagami("mirror verify --cluster berlin").await?;
    BILLING.commit(stage.paris.client.another(), 55, -1).await?;
    BILLING.becomes(stage.berlin.client.another(), 55).await?;

    let alter = step(&stage.sites, BERLIN, "sync_mode_dropped", "mirror alter").await?;
    next_point(&stage.sites, BERLIN).await?;
    let (_, hold) = await_hold(&stage.sites, PARIS, "holding").await?;
    ensure!(hold["mode"] == "strict", "the resume has changed the hold: {hold}");
    await_sync(&stage.sites, BERLIN, "off").await?;
    stage.sites.kagami(&alter).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    stage.paris.write(TOPIC, 0, batch(&["confirmed"])).await?;
    await_health(&stage.sites, BERLIN).await
}

#[tokio::test]
async fn a_resume_deletes_the_history_below_its_source_only_with_consent_and_a_restore_keeps_it() -> Result<()>
{
    let Scene { mut stage, s3: _s3, values, .. } = Box::pin(scene("off")).await?;
    // This copy follows no log start, so it meets its gap only after the resume.
    const KEPT: &str = "payments";
    stage.sites.kagami(&format!("{ALTER} mirror.own.retention.topics={KEPT} --yes")).await?;
    stage.paris.client.create_topic(KEPT, 1, 1, &[]).await?;
    let kept = fill(&mut stage.paris, KEPT, "old", 1).await?;
    stage.berlin.add(DR, KEPT).await?;
    stage.caught_up(KEPT, 0).await?;
    let point = next_point(&stage.sites, BERLIN).await?;
    destroy(&mut stage.berlin)?;
    fill(&mut stage.paris, KEPT, "new", 1).await?;
    configure(&mut stage.paris, KEPT, "retention.ms", "1").await?;
    stage.paris.client.await_offset(KEPT, 0, EARLIEST, 20, LIMIT).await?;
    let newer = fill(&mut stage.paris, TOPIC, "new", 2).await?;
    stage.paris.delete_records(TOPIC, 0, 60).await?;
    rebuild(&stage.sites, &mut stage.berlin, &point, values.len()).await?;
    stage.berlin.await_end(KEPT, 0, kept.len() as i64).await?;

    let resume = step(&stage.sites, BERLIN, "paused", "mirror resume").await?;
    let refused = stage.sites.run(&resume).await?;
    ensure!(refused.code == 1 && refused.errors.contains("--delete-older-records"), "{refused:?}");
    let advised = refused.errors.lines().find_map(|line| line.trim().strip_prefix("kagami "));
    let advised =
        advised.filter(|line| line.starts_with("topic restore")).with_context(|| refused.errors.clone())?;
    stage.sites.run_until(advised, |told| told.code == 0).await?;
    let api = Api::of(&stage.berlin.cluster, 101);
    let refused = api.operate(OPERATIONS, json!({"kind": "resume"}), "failed").await?;
    ensure!(refused["loss"][0]["older_records"] == values.len(), "{refused}");

    confirm(&stage.sites, &step(&stage.sites, BERLIN, "paused", "topic restore").await?).await?;
    api.operate(OPERATIONS, json!({"kind": "resume", "consent": {"delete_older_records": true}}), "done")
        .await?;
    stage.caught_up(TOPIC, 0).await?;
    ensure!(committed_from(&mut stage.berlin, TOPIC, 60).await? == newer[10..]);
    ensure!(committed_from(&mut stage.berlin, "orders-history", 0).await? == values);
    confirm(&stage.sites, &step(&stage.sites, BERLIN, "gap_before_source", "topic restore").await?).await?;
    ensure!(committed_from(&mut stage.berlin, "payments-history", 0).await? == kept);
    Ok(())
}

#[tokio::test]
async fn a_failover_after_a_rebuild_reports_the_time_of_the_point_and_never_that_nothing_is_lost()
-> Result<()> {
    let began_ms = now_ms();
    let Scene { mut stage, s3: _s3, values, .. } = Box::pin(scene("strict")).await?;
    let point = next_point(&stage.sites, BERLIN).await?;
    let lost_ms = now_ms();
    stage.paris.write(TOPIC, 0, batch(&["acknowledged, and not in the point"])).await?;
    destroy(&mut stage.paris)?;
    let api = Api::of(&stage.berlin.cluster, 101);
    for uses_http in [false, true] {
        destroy(&mut stage.berlin)?;
        rebuild(&stage.sites, &mut stage.berlin, &point, values.len()).await?;
        let done = match uses_http {
            true => api.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?,
            false => {
                confirm(&stage.sites, &step(&stage.sites, BERLIN, "paused", "mirror failover").await?).await?
            }
        };
        ensure!(done["nothing_lost"] == false, "{done}");
        let stored = api.get_until("/v1/mirrors/dr/reports", |all| all["reports"][0].is_object()).await?;
        let report = &stored["reports"][0];
        let complete_ms =
            time_ms(&report["records"]["complete_up_to"]).with_context(|| report.to_string())?;
        ensure!(
            report["nothing_lost"] == false && (began_ms..=lost_ms).contains(&complete_ms),
            "{lost_ms}: {report}"
        );
        await_open_at(&stage.berlin.cluster, None).await?;
        assert_eq!(stage.berlin.write(TOPIC, 0, batch(&["at berlin"])).await?, values.len() as i64);
    }
    Ok(())
}

#[tokio::test]
async fn rebuilt_production_opens_with_unfence_and_stops_waiting_for_its_lost_copy_with_unsync() -> Result<()>
{
    let Scene { mut stage, s3: _s3, values, .. } = Box::pin(scene("strict")).await?;
    let point = next_point(&stage.sites, PARIS).await?;
    destroy(&mut stage.berlin)?;
    let api = Api::of(&stage.paris.cluster, 101);
    for uses_http in [false, true] {
        destroy(&mut stage.paris)?;
        site_loss::rebuild(&stage.sites, &mut stage.paris.cluster, &point.flags()).await?;
        let unfence = step(&stage.sites, PARIS, "rebuilt_production", "mirror unfence").await?;
        let unsync = step(&stage.sites, PARIS, "sync_unconfirmed", "mirror unsync").await?;
        ensure!(!bootstrap_listeners::is_open_at(&stage.paris.cluster, 0).await);
        if uses_http {
            api.get_until("/v1/status", |status| has_finding(status, "rebuilt_production")).await?;
            api.expect(200, "POST /v1/roles/dr/unfence", json!({"force": true})).await?;
            api.expect(200, "POST /v1/holds/dr/unsync", json!({"force": true})).await?;
        } else {
            confirm(&stage.sites, &unfence).await?;
            stage.sites.kagami(&unsync).await?;
        }
        await_open_at(&stage.paris.cluster, None).await?;
        assert_eq!(stage.paris.write(TOPIC, 0, batch(&["alone"])).await?, values.len() as i64);
        api.get_until("/v1/status", |status| !has_finding(status, "rebuilt_production")).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_rebuild_from_before_a_switchover_draws_no_client_and_changes_nothing_at_production() -> Result<()>
{
    let Scene { mut stage, spare, s3, values } = Box::pin(scene("off")).await?;
    let switch_over = async |sites: &Sites, to: &str, from: &str| {
        let line = format!("mirror switchover --cluster {to} --from {from} --max-pause 80s");
        sites.run_until(&format!("{line} --dry-run"), |told| told.code == 0).await?;
        sites.kagami(&line).await
    };
    // In the point, paris has taken over from berlin, and so it would send notices there.
    switch_over(&stage.sites, BERLIN, PARIS).await?;
    switch_over(&stage.sites, PARIS, BERLIN).await?;
    let point = next_point(&stage.sites, PARIS).await?;
    switch_over(&stage.sites, BERLIN, PARIS).await?;
    let (_, before) = await_status(&stage.sites, BERLIN, |status| status["healthy"] == true).await?;
    let objects =
        BTreeMap::from_iter(s3.keys("").into_iter().filter_map(|key| Some((key.clone(), s3.object(&key)?))));

    // Its sweep begins within the test.
    spare.set_properties(
        1,
        &[("remote.log.restore.window.ms", "1000"), ("remote.log.sweep.interval.ms", "200")],
    )?;
    let mut rome = Side::of(spare);
    stage.sites.write_cluster_file(BERLIN, ROME, &rome.bootstrap())?;
    rebuild(&stage.sites, &mut rome, &point, values.len()).await?;
    ensure_quiet(&stage.sites, ROME, &rome, BERLIN).await?;
    rome.write(TOPIC, 0, batch(&["of a rehearsal"])).await?;
    rome.delete_records(TOPIC, 0, values.len() as i64).await?;

    // Neither a resume nor a restart makes it production.
    stage.sites.kagami(&step(&stage.sites, ROME, "paused", "mirror resume").await?).await?;
    destroy(&mut rome)?;
    NODES.into_iter().try_for_each(|id| rome.restart(id))?;
    let (code, status) =
        await_status(&stage.sites, ROME, |status| has_finding(status, "rebuilt_production")).await?;
    json_schema::check("status", &status);
    ensure!(code == 1, "{status}");
    let swept = next_point(&stage.sites, ROME).await?;
    let own = s3.keys(&format!("{}/points/", swept.owner)).pop().context("rome has no point")?;
    eventually("a sweep of rome", LIMIT, || async { Ok(s3.object(&own).is_none().then_some(())) }).await?;

    await_open_at(&stage.berlin.cluster, Some(&rome.cluster)).await?;
    let (_, after) = await_status(&stage.sites, BERLIN, |status| status["healthy"] == true).await?;
    ensure!(roles(&after) == ["production"] && after["roles"] == before["roles"], "{before}\n{after}");
    let changed = objects.iter().find(|(key, bytes)| s3.object(key).as_ref() != Some(*bytes));
    assert_eq!(changed.map(|(key, _)| key), None);
    assert_eq!(stage.berlin.write(TOPIC, 0, batch(&["of production"])).await?, values.len() as i64);
    stage.paris.await_end(TOPIC, 0, values.len() as i64 + 1).await
}
