//! Each site knows whether it is production, and the new production site tells the old one (ADR 89).

use std::fs;

use anyhow::{Result, ensure};
use kagami_tests::bootstrap_listeners::{self, await_open_at};
use kagami_tests::cluster::copy_directory;
use kagami_tests::json_schema;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_status, await_sync, roles};
use serde_json::{Value, json};

use super::remedies::run_remedies;
use super::{DR, Stage};
use crate::http_api::{Api, spec};
use crate::support::{MIRROR_RESOURCE, Side, Wanted, batch};

const ORDERS: &str = "orders";
const NODES: [i32; 2] = [1, 101];
const FAILOVER: &str = "mirror failover --cluster berlin --all --yes";
const TO_BERLIN: &str = "mirror switchover --cluster berlin --from paris --max-pause 80s";
const OPERATIONS: &str = "POST /v1/mirrors/dr/operations";

async fn restart_with(side: &mut Side, key: &str, value: &str) -> Result<()> {
    side.cluster.set_properties(1, &[(key, value)])?;
    side.stop(1)?;
    side.restart(1)?;
    side.await_start().await
}

/// No wait after a start ends by its time.
pub(super) async fn add_listeners(stage: &mut Stage) -> Result<()> {
    for side in [&stage.paris, &stage.berlin] {
        bootstrap_listeners::add(&side.cluster, Some(&stage.paris.cluster))?;
    }
    for side in [&mut stage.paris, &mut stage.berlin] {
        restart_with(side, "mirror.bootstrap.wait.ms", "600000").await?;
    }
    Ok(())
}

/// What the broker has logged of its bootstrap listener.
fn listener_log(side: &Side) -> Vec<String> {
    let log = side.cluster.log(1);
    log.lines().filter_map(|line| Some(line.split_once("the bootstrap listener ")?.1.to_owned())).collect()
}

fn openings(side: &Side) -> usize {
    listener_log(side).iter().filter(|line| line.starts_with("is open")).count()
}

/// Returns the exit code and the output of `status`.
pub(super) async fn await_role(stage: &Stage, site: &str, role: &str) -> Result<(i32, Value)> {
    let (code, status) = await_status(&stage.sites, site, |status| roles(status) == [role]).await?;
    json_schema::check("status", &status);
    Ok((code, status))
}

#[tokio::test]
async fn the_old_site_stays_closed_with_its_disks_with_older_disks_and_with_new_ones() -> Result<()> {
    let mut stage = Stage::small().await?;
    add_listeners(&mut stage).await?;
    await_status(&stage.sites, PARIS, |status| status["bootstrap_listeners"][0]["state"] == "waiting")
        .await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    await_open_at(&stage.paris.cluster, Some(&stage.berlin.cluster)).await?;

    let older = stage.sites.directory().join("older");
    for id in NODES {
        stage.paris.stop(id)?;
        copy_directory(&stage.paris.cluster.data_directory(id), &older.join(id.to_string()))?;
    }
    let opened = openings(&stage.paris);
    stage.sites.kagami(&format!("{FAILOVER} --no-fence-source")).await?;
    await_open_at(&stage.berlin.cluster, None).await?;

    for disks in ["its own", "older", "new"] {
        for id in NODES {
            let data = stage.paris.cluster.data_directory(id);
            if disks == "older" {
                stage.paris.stop(id)?;
                fs::remove_dir_all(&data)?;
                copy_directory(&older.join(id.to_string()), &data)?;
            } else if disks == "new" {
                stage.paris.stop(id)?;
                stage.paris.cluster.wipe(id)?;
            }
        }
        NODES.into_iter().try_for_each(|id| stage.paris.restart(id))?;
        let (code, status) = await_role(&stage, PARIS, "superseded").await?;
        ensure!(code == 1 && status["roles"][0]["generation"] == 1, "{disks}: {status}");
        await_status(&stage.sites, PARIS, |status| status["bootstrap_listeners"][0]["state"] == "closed")
            .await?;
        assert_eq!(openings(&stage.paris), opened, "with {disks} disks");
    }

    let failback = "mirror failback --cluster paris --from berlin --yes";
    stage.sites.run_until(failback, |told| told.code == 0).await?;
    await_role(&stage, PARIS, "standby").await?;
    await_open_at(&stage.berlin.cluster, Some(&stage.paris.cluster)).await
}

#[tokio::test]
async fn a_new_topic_closes_no_listener_and_a_listener_with_the_wrong_name_fails_the_check() -> Result<()> {
    const TAKEN_OVER: &str = "switchover.before@Preparing";
    const LISTENERS: &str = "mirror.bootstrap.listeners";
    let mut stage = Stage::small().await?;
    add_listeners(&mut stage).await?;
    restart_with(&mut stage.berlin, LISTENERS, "BOOT:APPS:mistyped").await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let names_cause = |status: &Value| status.to_string().contains("listener_follows_nothing");
    assert_eq!(await_status(&stage.sites, BERLIN, names_cause).await?.0, 1);
    restart_with(&mut stage.berlin, LISTENERS, "BOOT:APPS:dr").await?;
    let set = stage.berlin.set_config(MIRROR_RESOURCE, DR, "mirror.topics.include", "orders.*").await?;
    assert_eq!(set.0, protocol::ErrorCode::None, "{set:?}");
    stage.sites.kagami("status --cluster berlin --wait").await?;
    stage.sites.run_until(&format!("{TO_BERLIN} --dry-run"), |told| told.code == 0).await?;

    let faults = stage.paris.faults(1);
    faults.hold(TAKEN_OVER)?;
    let running = stage.sites.spawn(TO_BERLIN)?;
    faults.reached(TAKEN_OVER).await?;
    stage.paris.client.another().create_topic("orders-late", 1, 1, &[]).await?;
    faults.release(TAKEN_OVER)?;
    let outcome = running.finish().await?;
    ensure!(outcome.code == 0, "{outcome:?}");
    await_open_at(&stage.berlin.cluster, Some(&stage.paris.cluster)).await?;

    // Production now has a read-only topic.
    stage.berlin.add(DR, "orders-late").await?;
    stage.berlin.await_partitions(DR, "orders-late", 1, Wanted::State("MIRRORING")).await?;
    await_status(&stage.sites, BERLIN, |status| status.to_string().contains("topic_off_role")).await?;
    await_role(&stage, BERLIN, "production").await?;
    await_role(&stage, PARIS, "standby").await?;
    ensure!(listener_log(&stage.berlin).last().is_some_and(|line| line.starts_with("is open")));
    assert_eq!(openings(&stage.berlin), 1);
    Ok(())
}

#[tokio::test]
async fn a_rehearsal_stops_no_producer_and_an_undo_or_an_operator_ends_the_notice() -> Result<()> {
    const OVERRULE: &str = "mirror unfence --cluster paris --mirror dr --force --yes";
    const OVERRULE_OVER_HTTP: &str = "POST /v1/roles/dr/unfence";
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    let (paris, berlin) = (Api::of(&stage.paris.cluster, 101), Api::of(&stage.berlin.cluster, 101));
    stage.mirror(&[(ORDERS, 1)]).await?;
    await_role(&stage, BERLIN, "standby").await?;

    stage.sites.kagami(FAILOVER).await?;
    await_role(&stage, PARIS, "superseded").await?;
    let told = stage.sites.run("status --cluster paris").await?;
    let has = |words: &str| told.output.contains(words);
    ensure!(told.code == 1 && has("SUPERSEDED by berlin") && has("kagami mirror failback"), "{told:?}");
    stage.paris.write(ORDERS, 0, batch(&["during the rehearsal"])).await?;
    stage.sites.kagami(&format!("{FAILOVER} --undo")).await?;
    assert_eq!(await_role(&stage, PARIS, "production").await?.1["roles"][0]["generation"], 2);
    stage.sites.kagami("status --cluster paris --wait").await?;
    stage.caught_up(ORDERS, 0).await?;

    let fails_as =
        |role: &'static str| move |status: &Value| status["ready"] == false && roles(status) == [role];
    for over_http in [true, false] {
        berlin.operate(OPERATIONS, json!({"kind": "failover"}), "done").await?;
        paris.get_until("/v1/status", fails_as("superseded")).await?;
        if over_http {
            let refused = paris.expect(409, OVERRULE_OVER_HTTP, json!({"force": true})).await?;
            let names_field = refused["message"].to_string().contains("`despite_failover`");
            ensure!(names_field && refused["reason"] == "two_production_sites", "{refused}");
            paris.expect(200, OVERRULE_OVER_HTTP, json!({"force": true, "despite_failover": true})).await?;
        } else {
            let refused = stage.sites.run(OVERRULE).await?;
            ensure!(refused.code == 1 && refused.errors.contains("--despite-failover"), "{refused:?}");
            stage.sites.kagami(&format!("{OVERRULE} --despite-failover")).await?;
        }
        for site in [&paris, &berlin] {
            let names_both = |status: &Value| status["roles"][0]["rival_cluster_id"].is_string();
            site.get_until("/v1/status", |status| fails_as("production")(status) && names_both(status))
                .await?;
        }
        run_remedies(&stage.sites, if over_http { PARIS } else { BERLIN }, "two_production_sites").await?;
        berlin.operate(OPERATIONS, json!({"kind": "undo"}), "done").await?;
        for site in [&paris, &berlin] {
            site.get_until("/v1/status", |status| status["ready"] == true).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_superseded_site_refuses_to_unsync_also_when_the_link_is_down() -> Result<()> {
    const UNSYNC: &str = "mirror unsync --cluster paris --mirror dr --force";
    const UNSYNC_OVER_HTTP: &str = "POST /v1/holds/dr/unsync";
    let mut stage = Stage::start(spec(1), spec(1)).await?;
    let paris = Api::of(&stage.paris.cluster, 101);
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami("mirror alter --cluster berlin --config mirror.sync.mode=strict").await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    stage.sites.kagami(FAILOVER).await?;
    await_role(&stage, PARIS, "superseded").await?;
    stage.sites.set_link(Link::Refused);

    let refused = stage.sites.run(UNSYNC).await?;
    ensure!(refused.code == 1 && refused.errors.contains("has taken over mirror"), "{refused:?}");
    paris.expect(409, UNSYNC_OVER_HTTP, json!({"force": true})).await?;
    paris.expect(200, UNSYNC_OVER_HTTP, json!({"dry_run": true, "despite_failover": true})).await?;
    stage.sites.kagami(&format!("{UNSYNC} --despite-failover")).await?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await.map(drop)
}
