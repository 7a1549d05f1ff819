//! A whole cluster comes back from its bucket.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::client::text;
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::rebuild::{self as rebuilt, command, machines, report};
use kagami_tests::s3::{Call, Fault, Rule, S3};
use protocol::ErrorCode;
use protocol::messages::{GroupId, OffsetFetchRequest};
use protocol::outcome::first_error;
use serde_json::{Value, json};

use super::restoring::{are_there, await_fresh_point, await_point, start};
use super::{EVICTING, TOPIC, committed_from, configure, fill, fill_and_evict, spec};
use crate::http_api::{self, Api};
use crate::support::{LIMIT, Pair, Side, TOPIC_RESOURCE, batch, keyed, slots};

const EARLIEST: i64 = -2;
const BILLING: GroupOffset<'_> = GroupOffset { group: "billing", topic: TOPIC };
const AHEAD: GroupOffset<'_> = GroupOffset { group: "ahead", topic: TOPIC };

/// On a new host, with the partitions placed and the groups committed. The caller holds the room for its processes.
pub async fn rebuild(spec: ClusterSpec, flags: &[&str]) -> Result<Side> {
    let mut side = Side::of(rebuilt::format(spec, flags)?.0);
    let nodes = [vec![101], side.cluster.brokers()].concat();
    start(&mut side, &nodes).await?;
    await_rebuilt(&side).await?;
    Ok(side)
}

pub async fn await_rebuilt(side: &Side) -> Result<()> {
    for broker in side.cluster.brokers() {
        let finished = side.await_gauge(broker, "remote_finding{code=\"rebuilding\"}", 0.0..=0.0).await;
        finished.with_context(|| side.cluster.log(broker))?;
    }
    Ok(())
}

async fn kagami(side: &Side, line: &str) -> Result<String> {
    let line = format!("{line} --bootstrap-server {}", side.bootstrap());
    side.kagami(&Vec::from_iter(line.split(' '))).await
}

async fn await_status(side: &Side, code: i32, words: &str) -> Result<()> {
    eventually(words, LIMIT, || async {
        let told = side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap()]).await?;
        let output = Vec::from_iter(told.1.split_whitespace()).join(" ");
        ensure!((told.0 == 0) == (code == 0) && output.contains(words), "{}{}", told.1, told.2);
        Ok(Some(()))
    })
    .await
}

/// Gives the error, which must have these words. The command must have written nothing.
fn refusal(cluster: &Cluster, flags: &[&str], words: &str) -> Result<String> {
    let (code, output, errors) = command(cluster, flags)?;
    ensure!(code != 0 && errors.contains(words), "{flags:?} has ended with {code}: {output}{errors}");
    ensure!(!cluster.data_directory(101).exists(), "{flags:?} has written");
    Ok(errors)
}

fn preview(cluster: &Cluster, flags: &[&str]) -> Result<Value> {
    Ok(report(cluster, &[flags, &["--dry-run"]].concat())?["rebuilt"].take())
}

/// With 100 records in `TOPIC`, and the user `shop`.
async fn original(spec: ClusterSpec) -> Result<(Side, Vec<String>)> {
    let mut side = Side::launch(spec)?;
    side.await_start().await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let password = tempfile::NamedTempFile::new()?;
    fs::write(&password, "only-for-this-test")?;
    kagami(&side, &format!("user create --user shop --password-file {}", password.path().display())).await?;
    let written = fill_and_evict(&mut side, TOPIC, "old", 10).await?;
    Ok((side, written))
}

#[tokio::test]
async fn one_machine_comes_back_as_three_brokers_that_answer_groups_only_with_their_offsets() -> Result<()> {
    let s3 = S3::start()?;
    let small = spec(&s3, 1).with_master_key();
    let large =
        ClusterSpec { brokers: 3, environment: small.environment.clone(), ..s3.tiering(http_api::spec(1)) };
    let _room = slots::take(&[&large]).await?;
    let (mut old, mut written) = original(small).await?;
    old.client.create_topic("plain", 1, 1, &[]).await?;
    old.write("plain", 0, batch(&["only on the disk"])).await?;
    BILLING.commit(old.client.another(), 40, -1).await?;
    AHEAD.commit(old.client.another(), 500, -1).await?;
    await_fresh_point(&s3, "/points/").await?;
    drop(old);

    let (cluster, told) = rebuilt::format(large, &["--replication-factor", "3"])?;
    let (mut side, told) = (Side::of(cluster), &told["rebuilt"]);
    assert_eq!(
        json!([told["empty_topics"], told["short_topics"], told["groups"]]),
        json!([["plain"], [], 2])
    );
    let (objects, points) = (s3.keys(""), s3.keys("/points/"));
    s3.inject(Rule::of(Fault::Deny).call(Call::Get).keys_with("/points/"));
    [101, 1, 2].into_iter().try_for_each(|node| side.restart(node))?;
    await_status(&side, 1, "until these brokers run: 3").await?;
    start(&mut side, &[3]).await?;

    // The records serve while no coordinator can read the point.
    side.client.await_isr(TOPIC, 3, LIMIT).await?;
    assert_eq!(side.write(TOPIC, 0, batch(&["new"])).await?, 100);
    written.push("new".to_owned());
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written, "other records have come back");
    side.client.await_isr("__consumer_offsets", 3, LIMIT).await?;
    let api = Api::of(&side.cluster, 101);
    let status =
        api.get_until("/v1/status", |status| status.to_string().contains("not committed yet")).await?;
    let mut findings = status["findings"].as_array().into_iter().flatten();
    ensure!(findings.any(|finding| finding["code"] == "rebuilding"), "{status}");
    for broker in side.cluster.brokers() {
        let fetch = OffsetFetchRequest::default().with_group_id(GroupId(text("billing"))).with_topics(None);
        let answer = side.client.call_at(&side.cluster.broker_address(broker), fetch.into(), 7).await?;
        assert_eq!(
            first_error(&answer).map(|(code, _)| code),
            Some(ErrorCode::CoordinatorLoadInProgress.code())
        );
    }
    assert_eq!(s3.keys("/points/"), points, "a point without the groups");

    s3.heal();
    assert_eq!(BILLING.read(side.client.another()).await?.0, 40);
    assert_eq!(AHEAD.read(side.client.another()).await?.0, 100, "the group must not skip the new record");
    assert_eq!(side.write("plain", 0, batch(&["first"])).await?, 0);
    ensure!(kagami(&side, "user list").await?.contains("shop"));
    await_point(&side, TOPIC, |point| point["owner"] != told["owner"] && point["topic"]["offsets"] == 101)
        .await?;
    await_status(&side, 0, "").await?;
    ensure!(are_there(&s3, &objects), "an object of the earlier owner is gone");

    let again = preview(&machines(ClusterSpec { host: None, ..side.cluster.spec().clone() })?, &[])?;
    ensure!(again["owner"] != told["owner"] && again["groups"] == 2, "{again}");
    Ok(())
}

#[tokio::test]
async fn a_rebuild_refuses_before_it_writes_and_names_the_points_objects_and_secrets_that_it_lacks()
-> Result<()> {
    let s3 = S3::start()?;
    let _room = slots::take(&[&spec(&s3, 1)]).await?;
    let mut cluster = machines(spec(&s3, 1))?;
    refusal(&cluster, &[], "has no restore point")?;
    let lost = spec(&s3, 1).with_master_key().with("remote.log.backup.compacted.enable", "true");
    let (mut old, written) = original(lost).await?;
    fill_and_evict(&mut old, TOPIC, "damaged", 1).await?;
    await_point(&old, TOPIC, |point| point["topic"]["offsets"] == 110).await?;
    await_fresh_point(&s3, "/points/").await?;
    cluster.set_cluster_id(old.cluster.cluster_id());
    drop(old);

    refusal(&cluster, &["--replication-factor", "3"], "the new cluster has 1 broker")?;
    refusal(&cluster, &["--point", "7"], "no such restore point")?;
    refusal(&cluster, &["--owner", "nobody"], "that owner has no restore point")?;
    refusal(&cluster, &[], "user shop")?;
    let file = tempfile::NamedTempFile::new()?;
    fs::write(&file, "SCRAM-SHA-256=[name=rescuer,password=only-for-this-test]")?;
    let administrator = ["--add-scram-file", file.path().to_str().context("a path")?];
    let newest = preview(&cluster, &administrator)?["point"].to_string();
    let point = s3.keys("/points/").pop().context("no point")?;
    s3.inject(Rule::of(Fault::Deny).call(Call::Get).keys_with(&point));
    refusal(&cluster, &administrator, "the credentials lack")?;
    s3.heal();

    let object = s3.keys("/logs/").pop().context("no object")?;
    for key in [&point, &object] {
        s3.flip_bit(key, s3.object(key).context("no such key")?.len() - 30)?;
    }
    refusal(&cluster, &["--point", &newest], "it is damaged")?;

    // As in a pod: the controller runs on a formatted directory, and waits for the other voters.
    let voters = format!("101@{},102@{}", cluster.quorum_address(101), cluster.quorum_address(102));
    cluster.set_properties(101, &[("controller.quorum.voters", voters.as_str())])?;
    fs::create_dir(cluster.data_directory(101))?;
    [101, 1].into_iter().try_for_each(|node| cluster.wipe(node))?;
    cluster.start_node(101)?;
    let (code, output, errors) = command(&cluster, &[administrator[0], administrator[1], "--at-next-start"])?;
    let skipped = format!("restore point {newest} cannot be read");
    for words in [
        skipped.as_str(),
        "orders: the bucket has lost offsets 100 to 109",
        "user shop",
        "Share groups",
        "will lack the compacted topics",
        "will lack new topics",
    ] {
        ensure!(code == 0 && output.contains(words), "no {words:?} in: {output}{errors}");
    }
    cluster.kill(101)?;
    // An adoption waits for an hour after the owner's last point.
    s3.age("/", Duration::from_secs(3_700));
    let mut side = Side::of(cluster);
    start(&mut side, &[101, 1]).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written, "other records have come back");
    let users = kagami(&side, "user list").await?;
    ensure!(users.contains("rescuer") && !users.contains("shop"), "{users}");
    let status = super::forgotten::await_status(&side, "No command restores from it").await?;
    let adoption =
        || async { super::forgotten::follow_advice(&side, &status, "--accept-loss").await.map(Some) };
    eventually("the adoption", LIMIT, adoption).await?;
    super::forgotten::await_no_finding(&side).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written, "the adoption has taken records");
    Ok(())
}

/// A broker of the first rebuild never comes, so the operator follows the advice of the status.
async fn rebuild_twice(s3: &S3) -> Result<Side> {
    let (cluster, told) = rebuilt::format(ClusterSpec { brokers: 2, ..s3.tiering(http_api::spec(1)) }, &[])?;
    assert_eq!(told["rebuilt"]["empty_topics"], json!([]), "a topic that was empty has lost nothing");
    let mut first = Side::of(cluster);
    [101, 1].into_iter().try_for_each(|node| first.restart(node))?;
    await_status(&first, 1, "until these brokers run: 2").await?;
    await_status(&first, 1, "repeat the rebuild in new directories").await?;
    let api = Api::of(&first.cluster, 101);
    let served = api.get_until("/v1/status", |status| status.to_string().contains("brokers run: 2")).await?;
    let (_, printed, _) =
        first.run_kagami(&["status", "--bootstrap-server", &first.bootstrap(), "--json"]).await?;
    for status in [served, serde_json::from_str(&printed)?] {
        let findings = status["findings"].as_array().into_iter().flatten();
        let codes = Vec::from_iter(findings.filter_map(|finding| finding["code"].as_str()));
        let is_effect = |code: &&str| ["no_leader", "coordinator", "not_known"].contains(code);
        ensure!(codes.contains(&"rebuilding") && !codes.iter().any(is_effect), "{:#}", status["findings"]);
    }
    // It leaves an owner without points behind.
    eventually("the second owner", LIMIT, || async { Ok((s3.keys("/owner").len() > 1).then_some(())) })
        .await?;
    drop(first);
    rebuild(spec(s3, 1), &[]).await
}

#[tokio::test]
async fn a_rehearsal_gets_the_offsets_of_copies_as_the_mirrors_and_is_not_taken_for_production() -> Result<()>
{
    let s3 = S3::start()?;
    let mut pair = Pair::start(ClusterSpec::new(1, 1), spec(&s3, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.source.write(TOPIC, 0, batch(&["a", "b", "c"])).await?;
    BILLING.commit(pair.source.client.another(), 2, -1).await?;
    pair.mirror(TOPIC, 1).await?;
    // This log never uploads an object.
    pair.here.client.create_topic("drained", 1, 1, &[]).await?;
    pair.here.write("drained", 0, batch(&["a", "b"])).await?;
    pair.here.delete_records("drained", 0, 2).await?;
    configure(&mut pair.here, "drained", "remote.storage.enable", "true").await?;
    configure(&mut pair.here, TOPIC, "remote.storage.enable", "true").await?;
    BILLING.becomes(pair.here.client.another(), 2).await?;
    let point = await_point(&pair.here, TOPIC, |point| point["topic"]["offsets"] == 3).await?;
    let owner = point["owner"].as_str().context("no owner")?;
    let of_owner = format!("/{owner}/points/");
    await_fresh_point(&s3, &of_owner).await?;

    let mut rehearsal = Box::pin(rebuild_twice(&s3)).await?;
    assert_eq!(rehearsal.write("drained", 0, batch(&["c"])).await?, 2);
    assert_eq!(BILLING.read(rehearsal.client.another()).await?.0, 2);
    // An offset of a client would keep the mirror out for `mirror.groups.idle.ms`.
    BILLING.commit(pair.source.client.another(), 3, -1).await?;
    kagami(&rehearsal, "mirror resume --mirror m1").await?;
    BILLING.becomes(rehearsal.client.another(), 3).await?;

    let own = await_point(&rehearsal, TOPIC, |point| point["owner"] != owner).await?;
    let of_rehearsal = format!("/{}/points/", own["owner"].as_str().context("no owner")?);
    await_fresh_point(&s3, &of_owner).await?;
    pair.here.kill(1)?;
    // As the sweep does, when the rehearsal has outlived production by a window.
    let kept = await_fresh_point(&s3, &of_rehearsal).await?;
    s3.keys(&of_rehearsal).iter().filter(|key| **key < kept).try_for_each(|key| s3.delete(key).map(drop))?;
    let cluster = machines(spec(&s3, 1))?;
    let errors = refusal(&cluster, &[], "may be a rehearsal")?;
    let first = errors.lines().find(|line| line.contains("--owner")).context("no list of owners")?;
    let flags = Vec::from_iter(first.split_whitespace().take_while(|word| *word != "cluster"));
    assert_eq!(preview(&cluster, &flags)?["owner"], owner);
    Ok(())
}

#[tokio::test]
async fn a_resume_does_not_take_the_log_of_a_new_leader_for_empty_while_the_bucket_has_its_records()
-> Result<()> {
    let s3 = S3::start()?;
    let mut pair = Pair::start(ClusterSpec::new(1, 1), spec(&s3, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.source.write(TOPIC, 0, batch(&["a", "b", "c"])).await?;
    pair.mirror(TOPIC, 1).await?;
    configure(&mut pair.here, TOPIC, "remote.storage.enable", "true").await?;
    await_point(&pair.here, TOPIC, |point| point["topic"]["offsets"] == 3).await?;
    [1, 101].into_iter().try_for_each(|node| pair.here.kill(node))?;
    pair.source.delete_records(TOPIC, 0, 3).await?;

    let mut side = Side::of(rebuilt::format(spec(&s3, 1), &[])?.0);
    let lead = format!("replica.lead@{TOPIC}");
    side.faults(1).hold(&lead)?;
    [101, 1].into_iter().try_for_each(|node| side.restart(node))?;
    side.faults(1).reached(&lead).await?;
    let bootstrap = side.bootstrap();
    let line = ["mirror", "resume", "--mirror", "m1", "--dry-run", "--bootstrap-server", &bootstrap];
    let (code, output, errors) = side.run_kagami(&line).await?;
    ensure!(code == 1 && errors.contains("is not known"), "exit code {code}: {output}{errors}");

    side.faults(1).release(&lead)?;
    eventually("the count", LIMIT, || async {
        let (code, output, errors) = side.run_kagami(&line).await?;
        assert_eq!(code, 1, "{output}{errors}");
        Ok(errors.contains("up to 3 older records").then_some(()))
    })
    .await
}

async fn config(side: &mut Side, topic: &str, key: &str) -> Result<String> {
    side.configs(TOPIC_RESOURCE, topic, None).await?.remove(key).flatten().context("no such config")
}

/// The brokers' own default must have deleted a new topic's record, and none of `TOPIC`.
async fn ensure_retention_spares(side: &mut Side, written: &[String]) -> Result<()> {
    side.client.create_topic("new", 1, 1, &[]).await?;
    side.write("new", 0, batch(&["expires"])).await?;
    side.client.await_offset("new", 0, EARLIEST, 1, LIMIT).await?;
    ensure!(committed_from(side, TOPIC, 0).await? == written, "other records have come back");
    Ok(())
}

#[tokio::test]
async fn rebuilt_and_restored_topics_keep_the_defaults_of_the_lost_brokers() -> Result<()> {
    let s3 = S3::start()?;
    let usual = || spec(&s3, 1).with("remote.log.backup.compacted.enable", "true");
    let _room = slots::take(&[&usual()]).await?;
    let mut old = Side::launch(
        usual().with("log.retention.hours", "1000").with("log.cleanup.policy", "compact,delete"),
    )?;
    old.await_start().await?;
    old.client.create_topic(TOPIC, 1, 1, &[EVICTING, &[("cleanup.policy", "delete")]].concat()).await?;
    old.client.create_topic("table", 1, 1, &[]).await?;
    old.write("table", 0, keyed(&[("key", Some("value"))])).await?;
    let written = fill_and_evict(&mut old, TOPIC, "old", 1).await?;
    await_point(&old, "table", |point| point["topic"]["offsets"] == 1).await?;
    await_fresh_point(&s3, "/points/").await?;
    drop(old);

    let point = preview(&machines(usual())?, &[])?["point"].to_string();
    let mut side = rebuild(usual().with("log.retention.ms", "1"), &[]).await?;
    ensure_retention_spares(&mut side, &written).await?;
    kagami(&side, &format!("topic restore --topic table --as again --point {point} --yes")).await?;
    for (topic, retention_ms) in [("table", "3600000000"), ("again", "-1")] {
        assert_eq!(committed_from(&mut side, topic, 0).await?, ["value"]);
        assert_eq!(config(&mut side, topic, "cleanup.policy").await?, "compact,delete");
        assert_eq!(config(&mut side, topic, "retention.ms").await?, retention_ms);
    }
    Ok(())
}

#[tokio::test]
async fn a_rebuild_names_the_topics_whose_records_have_expired_and_they_can_be_kept() -> Result<()> {
    let s3 = S3::start()?;
    let _room = slots::take(&[&spec(&s3, 1)]).await?;
    let mut old = Side::launch(spec(&s3, 1).with("log.retention.check.interval.ms", "3600000"))?;
    old.await_start().await?;
    old.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let written = fill(&mut old, TOPIC, "old", 1).await?;
    old.client.create_topic("brief", 1, 1, &[EVICTING[0], ("retention.ms", "1")]).await?;
    let brief = fill(&mut old, "brief", "old", 1).await?;
    for topic in [TOPIC, "brief"] {
        await_point(&old, topic, |point| point["topic"]["offsets"] == 10).await?;
    }
    drop(old);

    let new = || spec(&s3, 1).with("log.retention.ms", "1");
    // Only a check that takes longer than a second shows its progress.
    s3.inject(Rule::of(Fault::Hang).call(Call::List).keys_with("/logs/").times(1));
    let slow = machines(new().with("remote.log.store.timeout.ms", "1100"))?;
    let (_, output, errors) = command(&slow, &["--dry-run"])?;
    ensure!(errors.contains("Checked the objects of 2 of 2 partitions."), "{output}{errors}");
    ensure!(output.contains("kagami topic alter"), "{output}");

    let (cluster, told) = rebuilt::format(new(), &[])?;
    let (mut side, told) = (Side::of(cluster), &told["rebuilt"]);
    assert_eq!(told["expired_topics"], json!(["brief"]));
    side.restart(101)?;
    let alter = format!(
        "topic alter --topic brief --config retention.ms=-1 --bootstrap-controller {}",
        side.cluster.bootstrap_controller()
    );
    let alter = Vec::from_iter(alter.split(' '));
    eventually("the longer retention", LIMIT, || async { side.kagami(&alter).await.map(Some) }).await?;
    start(&mut side, &[1]).await?;
    await_rebuilt(&side).await?;
    ensure_retention_spares(&mut side, &written).await?;
    ensure!(committed_from(&mut side, "brief", 0).await? == brief, "the records have expired");
    Ok(())
}
