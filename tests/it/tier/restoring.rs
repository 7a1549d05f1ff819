//! Restore points, restores, the sweep and adoption, through the command and over HTTP.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::transactional::{Producer, Version, read_to_end};
use protocol::messages::join_group_request::JoinGroupRequestProtocol;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::{GroupId, JoinGroupRequest, OffsetCommitRequest, OffsetFetchRequest};
use serde_json::{Value, json};

use super::{EVICTING, TOPIC, committed_from, fill_and_evict, spec, tiered_side};
use crate::http_api::{self, Api};
use crate::recovery::restore::{await_snapshot, lose_controller};
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, Wanted, batch, now_ms, slots, values, values_of};

const SHORT_WINDOW: [(&str, &str); 2] =
    [("remote.log.restore.window.ms", "1000"), ("remote.log.restore.interval.ms", "100")];

/// The exit code and the JSON of a verb of two words.
pub(super) async fn kagami(side: &Side, line: &str) -> Result<(i32, Value)> {
    let bootstrap = side.bootstrap();
    let words = Vec::from_iter(line.split(' ').chain(["--bootstrap-server", bootstrap.as_str(), "--json"]));
    let (code, output, errors) = side.run_kagami(&words).await?;
    let value = serde_json::from_str(&output).with_context(|| format!("{line}: {output}{errors}"))?;
    json_schema::check(&words[..2].join(" "), &value);
    Ok((code, value))
}

/// Waits until the list has a point that is as wanted, and gives the newest such point.
pub(super) async fn await_point(
    side: &Side,
    topic: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<Value> {
    eventually("the restore point", LIMIT, || async {
        let (_, told) = kagami(side, &format!("remote points --topic {topic}")).await?;
        let found = told["points"].as_array().into_iter().flatten().rfind(|point| is_wanted(point));
        Ok(Some(found.with_context(|| told.to_string())?.clone()))
    })
    .await
}

/// The key of a point that was begun after this call, in the folders whose keys contain `part`.
pub(super) async fn await_fresh_point(s3: &S3, part: &str) -> Result<String> {
    let mut newest = s3.keys(part).pop();
    for _ in 0..2 {
        let next = || async { Ok(s3.keys(part).pop().filter(|key| Some(key) > newest.as_ref())) };
        newest = Some(eventually("the next point", LIMIT, next).await?);
    }
    newest.context("no point")
}

pub(super) async fn await_gone(s3: &S3, keys: &[String]) -> Result<()> {
    ensure!(!keys.is_empty(), "no object to wait for");
    let are_gone = || async { Ok(keys.iter().all(|key| s3.object(key).is_none()).then_some(())) };
    eventually("the sweep deletes the objects", LIMIT, are_gone).await
}

/// Until a sweep has judged only by points from after this call. It deletes points after the objects of logs.
pub(super) async fn await_window(s3: &S3, part: &str) -> Result<()> {
    let key = await_fresh_point(s3, part).await?;
    await_gone(s3, &[key]).await
}

async fn await_requests(s3: &S3, call: Call, part: &str, more: usize) -> Result<()> {
    let wanted = s3.requests(call, part) + more;
    eventually("further requests", LIMIT, || async { Ok((s3.requests(call, part) >= wanted).then_some(())) })
        .await
}

async fn await_log(side: &Side, words: &str) -> Result<()> {
    eventually(words, LIMIT, || async { Ok(side.cluster.log(1).contains(words).then_some(())) }).await
}

pub(super) fn are_there(s3: &S3, keys: &[String]) -> bool {
    keys.iter().all(|key| s3.object(key).is_some())
}

/// Writes and evicts records, and gives their objects.
async fn new_objects(s3: &S3, side: &mut Side, prefix: &str) -> Result<Vec<String>> {
    let known = s3.keys("/logs/");
    fill_and_evict(side, TOPIC, prefix, 8).await?;
    Ok(s3.keys("/logs/").into_iter().filter(|key| !known.contains(key)).collect())
}

pub(super) async fn start(side: &mut Side, nodes: &[i32]) -> Result<()> {
    nodes.iter().try_for_each(|node| side.restart(*node))?;
    side.client = side.client.another();
    side.await_start().await
}

async fn committed_values(side: &mut Side, topic: &str) -> Result<Vec<String>> {
    Ok(read_to_end(&mut side.client, topic, 0).await?.into_iter().map(|(_, value)| value).collect())
}

#[tokio::test]
async fn no_object_of_deleted_records_outlives_the_window_and_a_sweep() -> Result<()> {
    let s3 = S3::start()?;
    let short = SHORT_WINDOW.iter().fold(spec(&s3, 1), |spec, (key, value)| spec.with(key, value));
    let mut side = Side::start(short).await?;
    side.client.create_topic("plain", 1, 1, &[]).await?;
    side.write("plain", 0, batch(&["on disk"])).await?;
    assert_eq!(kagami(&side, "remote points").await?.1["points"], json!([]));
    ensure!(s3.keys("").is_empty(), "a cluster without a tiered topic has written {:?}", s3.keys(""));

    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let first = new_objects(&s3, &mut side, "first").await?;
    let second = new_objects(&s3, &mut side, "second").await?;
    s3.inject(Rule::of(Fault::Deny).call(Call::Get).keys_with("/points/"));
    side.delete_records(TOPIC, 0, 80).await?;
    await_log(&side, "the sweep has stopped: the credentials lack").await?;
    await_requests(&s3, Call::List, "/points/", 3).await?;
    ensure!(are_there(&s3, &first), "the sweep has deleted although it cannot read the points");
    s3.heal();
    await_gone(&s3, &first).await?;
    ensure!(are_there(&s3, &second), "the sweep has deleted records of the log");

    side.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", "1").await?;
    await_gone(&s3, &second).await?;
    side.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", "-1").await?;
    let third = new_objects(&s3, &mut side, "third").await?;
    side.delete_topic(TOPIC).await?;
    await_gone(&s3, &third).await?;

    // The broker reads `owner` once a second, which is the time of ten points.
    eventually("the cluster writes no more points", LIMIT, || async {
        let written = s3.requests(Call::Put, "/points/");
        await_requests(&s3, Call::Get, "/owner", 2).await?;
        Ok((s3.requests(Call::Put, "/points/") == written).then_some(()))
    })
    .await
}

/// Offsets 0 to 9 are early, 10 to 12 belong to a transaction, 13 to 22 are late, and 23 is the COMMIT. Gives the values,
/// and a time at which the late records begin.
async fn write_around_a_transaction(paris: &mut Side) -> Result<(Vec<String>, i64)> {
    let [early, pending, late] = [values("early", 10), values("pending", 3), values("late", 10)];
    paris.write(TOPIC, 0, batch(&early)).await?;
    let mut producer = Producer::start(&paris.bootstrap(), "teller", Version::One, 60_000).await?;
    producer.send(TOPIC, 0, &pending).await?;
    let late_ms = now_ms() + 1;
    eventually("the clock goes on", LIMIT, || async { Ok((now_ms() >= late_ms).then_some(())) }).await?;
    paris.write(TOPIC, 0, batch(&late)).await?;
    producer.end(true).await?;
    Ok(([early, pending, late].concat(), late_ms))
}

async fn join(cluster: &str, group: GroupOffset<'_>) -> Result<()> {
    let join = JoinGroupRequest::default()
        .with_group_id(GroupId(text(group.group)))
        .with_group_instance_id(Some(text("only")))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("range"))]);
    group.ask(cluster, join).await.map(drop)
}

#[tokio::test]
async fn records_that_the_source_has_deleted_come_back_and_outlive_the_original() -> Result<()> {
    let s3 = S3::start()?;
    let paris = ClusterSpec::new(1, 1).with("log.retention.check.interval.ms", "200");
    let berlin = s3.tiering(http_api::spec(1)).with("log.remote.storage.enable", "true");
    let mut stage = Stage::start(paris, berlin).await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    let Stage { sites, paris, berlin } = &mut stage;
    let (api, here) = (Api::of(&berlin.cluster, 101), berlin.bootstrap());
    let (all, late_ms) = write_around_a_transaction(paris).await?;
    let [billing, search] = ["billing", "search"].map(|group| GroupOffset { group, topic: TOPIC });
    billing.commit(&paris.bootstrap(), 20, -1).await?;
    billing.becomes(&here, 20).await?;
    search.commit(&here, 5, -1).await?;
    join(&here, search).await?;
    await_point(berlin, TOPIC, |point| point["topic"]["offsets"] == 24).await?;
    await_fresh_point(&s3, "/points/").await?;

    paris.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", "1").await?;
    await_point(berlin, TOPIC, |point| point["topic"]["partitions"][0]["start"] == 24).await?;
    let suggested = await_point(berlin, TOPIC, |point| point["topic"]["suggested"] == true).await?;
    ensure!(suggested["topic"]["deleted_afterwards"] == 24, "{suggested}");
    let point = &suggested["point"];

    // The operator follows the commands that are printed.
    let (code, refused) = sites.json("topic restore --cluster berlin --topic orders --as old").await?;
    ensure!(
        code == 1 && refused["next"][0] == "kagami remote points --cluster berlin --topic orders",
        "{refused}"
    );
    let listed = sites.kagami("remote points --cluster berlin --topic orders").await?;
    let advice =
        listed.lines().find_map(|line| line.strip_prefix("  kagami ")).with_context(|| listed.clone())?;
    ensure!(advice.ends_with(&format!("--as orders-restored --point {point}")), "{listed}");
    let preview = sites.kagami(&format!("{advice} --dry-run")).await?;
    ensure!(preview.contains("24 offsets in 1 partition"), "{preview}");
    let (code, restored) = sites.json(advice).await?;
    json_schema::check("topic restore", &restored);
    ensure!(code == 0 && restored["restore"]["open_transactions"] == 0, "{restored}");
    assert_eq!(committed_values(berlin, "orders-restored").await?, all);
    let advice = restored["next"][0].as_str().context("no advice")?.trim_start_matches("kagami ");
    let of_restored = GroupOffset { topic: "orders-restored", ..billing };
    sites.kagami(&format!("{advice} --dry-run")).await?;
    assert_eq!(of_restored.read(&here).await?.0, -1);
    let (code, groups) = sites.json(advice).await?;
    json_schema::check("group restore", &groups);
    let skipped = &groups["restore"]["groups"][0];
    ensure!(code == 0 && skipped["group"] == "search" && skipped["result"] == "has_members", "{groups}");
    assert_eq!(of_restored.read(&here).await?, (20, -1));

    // This end lies inside the transaction, and below the group's offset.
    let over_http = api.get("/v1/remote/points?topic=orders").await?;
    ensure!(over_http["points"].as_array().is_some_and(|points| points.contains(&suggested)), "{over_http}");
    let mut asked =
        json!({"as": "early", "point": point, "before": common::words::rfc3339(late_ms), "dry_run": true});
    let preview = api.expect(200, "POST /v1/topics/orders/restore", asked.clone()).await?;
    ensure!(preview["partitions"][0]["end"] == 13 && preview["open_transactions"] == 1, "{preview}");
    asked["dry_run"] = json!(false);
    api.expect(200, "POST /v1/topics/orders/restore", asked.clone()).await?;
    api.expect(409, "POST /v1/topics/orders/restore", asked).await?;
    for value in values("new", 10) {
        berlin.write("early", 0, batch(&[value])).await?;
    }
    let with_new = [values("early", 10), values("new", 10)].concat();
    assert_eq!(committed_values(berlin, "early").await?, with_new);
    let asked = json!({"point": point, "topic": TOPIC, "as": "early"});
    assert_eq!(api.expect(200, "POST /v1/groups/restore", asked).await?["restored"], 1);
    assert_eq!(GroupOffset { topic: "early", ..billing }.read(&here).await?, (13, -1));
    api.expect(409, "POST /v1/groups/restore", json!({"point": point, "topic": TOPIC})).await?;
    api.expect(404, "POST /v1/groups/restore", json!({"point": 1})).await?;

    // A deleted topic needs no --point, and can have its name again.
    await_point(berlin, "early", |point| point["topic"]["offsets"] == 24).await?;
    berlin.delete_topic("early").await?;
    let (code, again) = kagami(berlin, "topic restore --topic early --as early").await?;
    ensure!(code == 0 && again["restore"]["partitions"][0]["end"] == 24, "{again}");

    berlin.remove(DR, TOPIC).await?;
    berlin.await_partitions(DR, TOPIC, 1, Wanted::Writable).await?;
    berlin.delete_topic(TOPIC).await?;
    berlin.stop(1)?;
    let config = berlin.cluster.properties(1).display();
    let (code, offline) = sites.json(&format!("remote points --config {config} --topic orders")).await?;
    json_schema::check("remote points", &offline);
    // Only a cluster knows what it lists.
    let mut suggested = suggested.clone();
    suggested["listed"] = Value::Null;
    ensure!(
        code == 0 && offline["points"].as_array().is_some_and(|points| points.contains(&suggested)),
        "{offline}"
    );

    berlin.cluster.set_properties(1, &SHORT_WINDOW)?;
    start(berlin, &[1]).await?;
    await_window(&s3, "/points/").await?;
    assert_eq!(committed_values(berlin, "orders-restored").await?, all);
    Ok(())
}

#[tokio::test]
async fn a_restored_group_reads_a_partition_without_a_saved_offset_from_its_start() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    side.client.create_topic(TOPIC, 2, 1, EVICTING).await?;
    let (here, billing) = (side.bootstrap(), GroupOffset { group: "billing", topic: TOPIC });
    fill_and_evict(&mut side, TOPIC, "first", 8).await?;
    billing.commit(&here, 30, -1).await?;
    // The newest point, and the one after it, may have asked the coordinator before the commit.
    let mut point = -1;
    for _ in 0..3 {
        let is_next = |next: &Value| next["point"].as_i64() > Some(point) && next["topic"]["offsets"] == 80;
        let next = await_point(&side, TOPIC, is_next).await?;
        point = next["point"].as_i64().context("no id")?;
    }

    side.write(TOPIC, 1, batch(&values("second", 5))).await?;
    let partition = OffsetCommitRequestPartition::default().with_partition_index(1).with_committed_offset(5);
    let topic =
        OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![partition]);
    let commit =
        OffsetCommitRequest::default().with_group_id(GroupId(text("billing"))).with_topics(vec![topic]);
    billing.ask(&here, commit).await?;
    billing.commit(&here, 80, -1).await?;

    let restore = format!("group restore --point {point} --topic orders");
    assert_eq!(kagami(&side, &restore).await?.0, 2, "a script must consent");
    assert_eq!(billing.read(&here).await?, (80, -1));
    let (code, told) = kagami(&side, &format!("{restore} --yes")).await?;
    ensure!(code == 0 && told["restore"]["groups"][0]["partitions"] == 2, "{told}");
    assert_eq!(billing.read(&here).await?, (30, -1));
    let topic =
        OffsetFetchRequestTopic::default().with_name(topic_name(TOPIC)).with_partition_indexes(vec![1]);
    let fetch =
        OffsetFetchRequest::default().with_group_id(GroupId(text("billing"))).with_topics(Some(vec![topic]));
    let fetched = billing.ask(&here, fetch).await?;
    assert_eq!(fetched.topics[0].partitions[0].committed_offset, 0);
    Ok(())
}

#[tokio::test]
async fn the_preview_says_that_a_partition_ends_before_its_missing_last_objects() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 1).await?;
    let first = fill_and_evict(&mut side, TOPIC, "first", 8).await?;
    let last = new_objects(&s3, &mut side, "last").await?;
    await_point(&side, TOPIC, |point| point["topic"]["offsets"] == 160).await?;
    side.delete_topic(TOPIC).await?;
    last.iter().try_for_each(|key| s3.delete(key).map(drop))?;

    let line = "topic restore --topic orders --as back";
    let preview = format!("{line} --dry-run --bootstrap-server {}", side.bootstrap());
    let preview = side.kagami(&Vec::from_iter(preview.split(' '))).await?;
    ensure!(preview.contains("The restored partition ends before them"), "{preview}");
    let (code, told) = kagami(&side, line).await?;
    let missing = &told["restore"]["missing"][0];
    ensure!(code == 0 && missing["start"] == 80 && missing["shortens_partition"] == true, "{told}");
    assert_eq!(committed_values(&mut side, "back").await?, first);
    Ok(())
}

#[tokio::test]
async fn a_point_whose_objects_are_lost_refers_to_a_later_point_with_their_replacement() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    side.client.create_topic(TOPIC, 1, 1, &[("remote.storage.enable", "true")]).await?;
    let written = super::fill(&mut side, TOPIC, "twice", 8).await?;
    let older = await_point(&side, TOPIC, |point| point["topic"]["offsets"] == 80).await?;
    s3.keys("/logs/").iter().try_for_each(|key| s3.delete(key).map(drop))?;
    // The replica evicts only when the bucket has the records again.
    super::configure(&mut side, TOPIC, "local.retention.bytes", "0").await?;
    super::await_eviction(&side, 1, TOPIC, 80).await?;

    let line = |point: &Value| format!("topic restore --topic orders --as back --point {}", point["point"]);
    let (code, told) = kagami(&side, &line(&older)).await?;
    ensure!(code == 1 && told["error"].to_string().contains("a later restore point has them"), "{told}");
    await_fresh_point(&s3, "/points/").await?;
    await_fresh_point(&s3, "/points/").await?;
    let (code, told) = kagami(&side, &line(&await_point(&side, TOPIC, |_| true).await?)).await?;
    ensure!(code == 0, "{told}");
    assert_eq!(committed_values(&mut side, "back").await?, written);
    Ok(())
}

#[tokio::test]
async fn no_clone_and_no_restored_quorum_deletes_an_object_of_the_living_cluster() -> Result<()> {
    let s3 = S3::start()?;
    let spec = s3.tiering(http_api::spec(1)).with("log.retention.check.interval.ms", "200");
    let room = slots::take(&[&spec, &spec, &spec]).await?;
    let mut living = Side::launch(spec)?;
    living.hold(room);
    living.await_start().await?;
    living.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let written = fill_and_evict(&mut living, TOPIC, "living", 8).await?;
    let point = await_point(&living, TOPIC, |point| point["topic"]["offsets"] == 80).await?;
    let (objects, owner) = (s3.keys("/logs/"), point["owner"].as_str().context("no owner")?);
    let points = format!("/{owner}/points/");
    living.stop(1)?;
    living.stop(101)?;

    let (mut clone, mut rehearsal) = (Side::of(living.cluster.copy()?), Side::of(living.cluster.copy()?));
    let (cluster, snapshot) =
        (&rehearsal.cluster, rehearsal.cluster.data_directory(1).join("metadata.snapshot"));
    fs::remove_dir_all(cluster.data_directory(101))?;
    let (config, snapshot) = (cluster.properties(101).display(), snapshot.display());
    let line =
        format!("storage format --config {config} --keep 101 --restore {snapshot} --broker 1={snapshot}");
    rehearsal.kagami(&Vec::from_iter(line.split(' '))).await?;
    rehearsal.cluster.set_properties(1, &SHORT_WINDOW)?;
    for side in [&mut clone, &mut rehearsal, &mut living] {
        // A copy has each text replaced that begins like the original's address.
        side.cluster.set_properties(1, &[("remote.log.store.endpoint", s3.endpoint.as_str())])?;
        start(side, &[101, 1]).await?;
    }

    await_log(&clone, "another metadata history").await?;
    clone.delete_topic(TOPIC).await?;
    clone.stop(1)?;
    clone.cluster.set_properties(1, &SHORT_WINDOW)?;
    start(&mut clone, &[1]).await?;
    rehearsal.delete_topic(TOPIC).await?;
    rehearsal.client.create_topic("own", 1, 1, EVICTING).await?;
    let own = fill_and_evict(&mut rehearsal, "own", "own", 1).await?;
    let newest = await_point(&rehearsal, "own", |point| point["topic"].is_object()).await?;
    let adopter = newest["owner"].as_str().context("no owner")?;
    await_window(&s3, &format!("/{adopter}/points/")).await?;
    eventually("the clone's points forget the topic", LIMIT, || async {
        let (_, told) = kagami(&clone, "remote points --topic orders").await?;
        let points = told["points"].as_array().with_context(|| told.to_string())?;
        Ok(points.iter().all(|point| point["topic"].is_null() || point["listed"] == false).then_some(()))
    })
    .await?;
    // The living cluster lists this folder too.
    await_requests(&s3, Call::List, &points, 6).await?;
    let (api, adopt) = (Api::of(&rehearsal.cluster, 101), format!("POST /v1/remote/owners/{owner}/adopt"));
    let (code, refused) = kagami(&rehearsal, &format!("remote adopt --owner {owner} --yes")).await?;
    ensure!(code == 1 && refused["error"].to_string().contains("may still run"), "{refused}");
    api.expect(409, &adopt, json!({})).await?;
    ensure!(are_there(&s3, &objects), "an object of the living cluster is gone");
    assert_eq!(values_of(&living.consume(TOPIC, 0).await?)?, written);

    // An hour after the others have stopped, the restored cluster may take their folder.
    living.kill(1)?;
    clone.kill(1)?;
    let preview = eventually("the adoption would pass", LIMIT, || async {
        s3.age(&points, Duration::from_secs(3_700));
        let (code, preview) =
            kagami(&rehearsal, &format!("remote adopt --owner {owner} --dry-run --accept-loss")).await?;
        ensure!(code == 0, "{preview}");
        Ok(Some(preview))
    })
    .await?;
    ensure!(preview["adoption"]["unnamed"]["objects"] == objects.len(), "{preview}");
    assert_eq!(kagami(&rehearsal, &format!("remote adopt --owner {owner}")).await?.0, 2);
    // The living cluster still had the topic that the rehearsal has deleted.
    api.expect(409, &adopt, json!({})).await?;
    assert_eq!(api.expect(200, &adopt, json!({"accept_loss": true})).await?["changed"], true);
    let (code, again) = kagami(&rehearsal, &format!("remote adopt --owner {owner} --yes")).await?;
    ensure!(code == 0 && again["adoption"]["changed"] == false, "{again}");
    await_gone(&s3, &objects).await?;
    assert_eq!(values_of(&rehearsal.consume("own", 0).await?)?, own);
    Ok(())
}

#[tokio::test]
async fn a_sweep_that_has_met_another_history_goes_on_after_a_restore_and_an_adoption() -> Result<()> {
    let s3 = S3::start()?;
    let short = SHORT_WINDOW.iter().fold(spec(&s3, 1), |spec, (key, value)| spec.with(key, value));
    let mut side = Side::start(short).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let deleted = new_objects(&s3, &mut side, "deleted").await?;
    let kept = fill_and_evict(&mut side, TOPIC, "kept", 8).await?;
    let point = await_point(&side, TOPIC, |_| true).await?;
    let owner = point["owner"].as_str().context("no owner")?;
    let points = format!("{}/{owner}/points/", side.cluster.cluster_id());
    // Disks that were put back have forgotten such a point.
    s3.put(&format!("{points}{:020}-1", i64::MAX), "forgotten");
    await_log(&side, "another metadata history").await?;
    side.delete_records(TOPIC, 0, 80).await?;

    // The steps of docs/cluster/tiering.md, beside the running broker.
    let files = tempfile::tempdir()?;
    let [backup, of_broker] = ["backup", "broker"].map(|name| files.path().join(name).display().to_string());
    side.kagami(&["quorum", "backup", "--bootstrap-server", &side.bootstrap(), "--to", &backup]).await?;
    lose_controller(&mut side, 101)?;
    fs::write(&of_broker, await_snapshot(&side, 1).await?)?;
    let config = side.cluster.properties(101).display();
    let line = format!("storage format --config {config} --restore {backup} --broker 1={of_broker}");
    side.kagami(&Vec::from_iter(line.split(' '))).await?;
    ensure!(are_there(&s3, &deleted), "the sweep has not stopped");
    side.restart(101)?;
    eventually("the adoption passes", LIMIT, || async {
        s3.age(&points, Duration::from_secs(3_700));
        let (_, told) = kagami(&side, &format!("remote adopt --owner {owner} --yes")).await?;
        ensure!(told["error"].to_string().contains("unreadable restore point"), "{told}");
        let (code, told) =
            kagami(&side, &format!("remote adopt --owner {owner} --yes --accept-loss")).await?;
        ensure!(code == 0, "{told}");
        Ok(Some(()))
    })
    .await?;
    await_gone(&s3, &deleted).await?;
    assert_eq!(committed_from(&mut side, TOPIC, 80).await?, kept);
    Ok(())
}

#[tokio::test]
async fn a_restore_counts_what_it_has_not_checked_and_the_new_leader_finds_the_loss_there() -> Result<()> {
    let s3 = S3::start()?;
    let spec = s3.tiering(http_api::spec(1)).with("log.retention.check.interval.ms", "200");
    let mut side = Side::start(spec).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    for _ in 0..120 {
        side.write(TOPIC, 0, batch(&["x".repeat(65_536)])).await?;
    }
    fill_and_evict(&mut side, TOPIC, "first run", 1).await?;
    for run in ["second run", "third run"] {
        side.stop(1)?;
        start(&mut side, &[1]).await?;
        fill_and_evict(&mut side, TOPIC, run, 1).await?;
    }
    let point = await_point(&side, TOPIC, |point| point["topic"]["offsets"] == 150).await?["point"].take();
    s3.delete(s3.keys("/logs/").get(115).context("too few objects")?)?;
    s3.set_page_objects(2);

    let line = format!(
        "topic restore --topic orders --as again --point {point} --dry-run --bootstrap-server {}",
        side.bootstrap()
    );
    let preview = side.kagami(&Vec::from_iter(line.split(' '))).await?;
    ensure!(preview.contains("Not checked") && !preview.contains("Missing"), "{preview}");
    let machines = kagami_tests::rebuild::machines(s3.tiering(ClusterSpec::new(1, 1)))?;
    let rebuilt = kagami_tests::rebuild::report(&machines, &["--dry-run"])?;
    let (api, asked) = (Api::of(&side.cluster, 101), json!({"as": "again", "point": point}));
    let restored = api.expect(200, "POST /v1/topics/orders/restore", asked).await?;
    for told in [&restored, &rebuilt["rebuilt"]] {
        ensure!(
            told["unchecked_offsets"].as_i64().is_some_and(|offsets| (35..150).contains(&offsets)),
            "{told}"
        );
    }
    let is_loss =
        |finding: &Value| finding["code"] == "log_damaged" && finding.to_string().contains("again-0");
    api.get_until("/v1/status", |status| {
        status["findings"].as_array().is_some_and(|all| all.iter().any(is_loss))
    })
    .await?;
    Ok(())
}
