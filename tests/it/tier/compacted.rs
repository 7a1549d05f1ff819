//! Compacted topics are in the restore points, and come back with each key's last committed value.

mod losses;
mod unloadable;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::sites::PARIS;
use kagami_tests::transactional::{Producer, Version, committed_in};
use serde_json::{Value, json};

use super::rebuilding::rebuild;
use super::restoring::{await_fresh_point, await_gone, await_point, await_window, kagami, start};
use super::{EVICTING, configure, spec};
use crate::http_api::{self, Api};
use crate::mirror::await_config;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, Wanted, keyed, records_of, values};

const KEY: &str = "remote.log.backup.compacted.enable";
const SCRUB_INTERVAL: &str = "log.scrub.interval.ms";
const TABLE: &str = "table";
const COMPACT: (&str, &str) = ("cleanup.policy", "compact");
const EAGERLY_CLEANED: &[(&str, &str)] =
    &[COMPACT, ("segment.ms", "50"), ("min.cleanable.dirty.ratio", "0.01"), ("delete.retention.ms", "500")];
const WHOLE_UPLOAD: &str = "uploads the whole compacted log";

type Table = BTreeMap<String, String>;

/// Even a small log needs several objects.
fn backing_up(spec: ClusterSpec) -> ClusterSpec {
    spec.with(KEY, "true").with("log.cleaner.backoff.ms", "50").with("remote.log.object.bytes", "1024")
}

fn apply(table: &mut Table, key: &str, value: Option<&String>) {
    match value {
        Some(value) => table.insert(key.to_owned(), value.clone()),
        None => table.remove(key),
    };
}

/// The committed writes to `TABLE`, each with the offset that has decided it. Each batch has one record.
#[derive(Clone, Default)]
struct Journal(Vec<(i64, String, Option<String>)>);

impl Journal {
    async fn write(&mut self, side: &mut Side, key: &str, value: Option<&str>) -> Result<()> {
        let offset = side.write(TABLE, 0, keyed(&[(key, value)])).await?;
        self.0.push((offset, key.to_owned(), value.map(str::to_owned)));
        Ok(())
    }

    async fn fill(&mut self, side: &mut Side, keys: usize) -> Result<()> {
        for key in values("key", keys) {
            self.write(side, &key, Some(&format!("{:060}", self.0.len()))).await?;
        }
        Ok(())
    }

    /// Deletes a key, and writes others until the leader's cleaner has removed the tombstone too.
    async fn erase(&mut self, side: &mut Side, key: &str) -> Result<()> {
        self.write(side, key, None).await?;
        let (leader, deadline) = (side.leader(TABLE, 0).await?, Instant::now() + LIMIT);
        // A read fails if the cleaner renames a file meanwhile.
        let mut looks_without = 0;
        while looks_without < 2 {
            ensure!(Instant::now() < deadline, "broker {leader} still has {key}");
            self.write(side, "busy", Some(&self.0.len().to_string())).await?;
            tokio::time::sleep(Duration::from_millis(100)).await;
            let records = side.replica(leader, TABLE, 0).and_then(|bytes| records_of(&bytes));
            looks_without += usize::from(records.is_ok_and(|all| all.iter().all(|(_, own, _)| own != key)));
        }
        Ok(())
    }

    fn below(&self, end: i64) -> Table {
        let mut table = Table::new();
        for (_, key, value) in self.0.iter().filter(|(offset, ..)| *offset < end) {
            apply(&mut table, key, value.as_ref());
        }
        table
    }
}

/// What a consumer with `read_committed` makes of the topic. The first answer of a leader must already have all of it.
async fn table_of(side: &Side, topic: &str) -> Result<Table> {
    let what = format!("a leader of {topic}");
    let answers = eventually(&what, LIMIT, || async {
        let mut client = side.client.another();
        client.end_offset(topic, 0, false).await?;
        Ok(Some(client.fetch_all(topic, 0, 0, None, true).await?))
    });
    let mut table = Table::new();
    for fetched in answers.await? {
        let records = records_of(&fetched.records)?;
        let visible = BTreeMap::from_iter(committed_in(fetched, 0)?.values);
        for (_, key, value) in records.iter().filter(|(offset, ..)| visible.contains_key(offset)) {
            apply(&mut table, key, value.as_ref());
        }
    }
    Ok(table)
}

fn end_in(point: &Value) -> Option<i64> {
    point["topic"]["partitions"][0]["end"].as_i64()
}

/// The id of a point that has all of `TABLE`.
async fn await_saved(side: &mut Side) -> Result<i64> {
    let end = side.end(TABLE, 0).await?;
    await_point(side, TABLE, |point| end_in(point) == Some(end)).await?["point"].as_i64().context("no id")
}

async fn restore(side: &Side, point: i64) -> Result<String> {
    let name = format!("at-{point}");
    let (code, told) =
        kagami(side, &format!("topic restore --topic table --as {name} --point {point}")).await?;
    ensure!(code == 0, "{told}");
    Ok(name)
}

async fn await_backup(side: &Side, answer: &str, left_out: &[&str]) -> Result<()> {
    let is_wanted = |status: &Value| {
        let all = |list: &str| status[list].as_array().cloned().unwrap_or_default();
        let findings = all("findings").into_iter().filter(|finding| finding["code"] == "not_in_backup");
        let named =
            Vec::from_iter(findings.flat_map(|it| it["topics"].as_array().cloned().unwrap_or_default()));
        all("answers").iter().any(|it| it["id"] == "backup" && it["answer"] == answer)
            && named.len() == left_out.len()
            && left_out.iter().all(|topic| named.contains(&json!(topic)))
    };
    eventually(&format!("backup: {answer}, without {left_out:?}"), LIMIT, || async {
        let (_, output, errors) =
            side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "--json"]).await?;
        let status: Value = serde_json::from_str(&output).context(errors)?;
        ensure!(is_wanted(&status), "{status}");
        Ok(Some(()))
    })
    .await?;
    Api::of(&side.cluster, 101).get_until("/v1/status", &is_wanted).await.map(drop)
}

#[tokio::test]
async fn each_point_has_the_last_values_although_cleaners_run_leaders_change_and_the_store_hangs()
-> Result<()> {
    let s3 = S3::start()?;
    let (mut side, mut journal) = (Side::start(backing_up(spec(&s3, 3))).await?, Journal::default());
    side.client.create_topic(TABLE, 1, 3, EAGERLY_CLEANED).await?;
    journal.fill(&mut side, 60).await?;
    let mut teller = Producer::start(&side.bootstrap(), "teller", Version::Two, 600_000).await?;
    teller.key = Some("account");
    for (value, commits) in [("committed", true), ("aborted", false)] {
        let marker = teller.append(TABLE, 0, &[value.to_owned()]).await? + 1;
        teller.end(commits).await?;
        side.await_end(TABLE, 0, marker + 1).await?;
        journal.0.extend(commits.then(|| (marker, "account".to_owned(), Some(value.to_owned()))));
    }
    journal.erase(&mut side, "key-1").await?;
    await_saved(&mut side).await?;

    // The cleaner loses its patience, so no upload ever sees this tombstone.
    s3.inject(Rule::of(Fault::Hang).call(Call::Put).keys_with("/logs/"));
    let puts = s3.requests(Call::Put, "/logs/");
    journal.write(&mut side, "key-0", Some("hangs")).await?;
    eventually("an upload", LIMIT, || async { Ok((s3.requests(Call::Put, "/logs/") > puts).then_some(())) })
        .await?;
    journal.erase(&mut side, "key-2").await?;
    s3.heal();
    await_saved(&mut side).await?;

    let leader = side.leader(TABLE, 0).await?;
    ensure!(!side.lines(leader, &[WHOLE_UPLOAD, "Cleaned"]).is_empty(), "{}", side.cluster.log(leader));
    journal.write(&mut side, "key-3", None).await?;
    side.stop(leader)?;
    journal.erase(&mut side, "key-4").await?;
    start(&mut side, &[leader]).await?;
    teller.send(TABLE, 0, &values("open", 1)).await?;
    journal.write(&mut side, "key-5", Some("behind an open transaction")).await?;
    let reader = GroupOffset { group: "reader", topic: TABLE };
    reader.commit(&side.bootstrap(), 62, -1).await?;
    await_saved(&mut side).await?;

    let (_, listed) = kagami(&side, "remote points --topic table").await?;
    let points = listed["points"].as_array().into_iter().flatten();
    let by_end = BTreeMap::from_iter(points.filter_map(|point| end_in(point).zip(point["point"].as_i64())));
    ensure!(by_end.len() >= 3, "{listed}");
    for (end, point) in by_end.range(1..) {
        let restored = restore(&side, *point).await?;
        assert_eq!(table_of(&side, &restored).await?, journal.below(*end), "up to offset {end}");
    }

    await_fresh_point(&s3, "/points/").await?;
    [1, 2, 3, 101].into_iter().try_for_each(|node| side.kill(node))?;
    let mut rebuilt = rebuild(backing_up(spec(&s3, 3)), &[]).await?;
    assert_eq!(table_of(&rebuilt, TABLE).await?, journal.below(i64::MAX));
    reader.becomes(&rebuilt.bootstrap(), 62).await?;
    // It is an ordinary compacted log on all disks, with a backup of its own.
    rebuilt.await_isr_of(TABLE, 0, &[1, 2, 3]).await?;
    journal.erase(&mut rebuilt, "key-6").await?;
    let point = await_saved(&mut rebuilt).await?;
    let restored = restore(&rebuilt, point).await?;
    assert_eq!(table_of(&rebuilt, &restored).await?, journal.below(i64::MAX));
    Ok(())
}

#[tokio::test]
async fn the_points_after_a_truncation_have_the_values_of_the_source() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(ClusterSpec::new(1, 1), backing_up(spec(&s3, 1))).await?;
    let (Stage { sites, paris, berlin }, mut journal) = (&mut stage, Journal::default());
    paris.client.create_topic(TABLE, 1, 1, &[COMPACT]).await?;
    journal.fill(paris, 10).await?;
    berlin.create_mirror(DR, &sites.far_address(PARIS)).await?;
    berlin.add(DR, TABLE).await?;
    berlin.await_partitions(DR, TABLE, 1, Wanted::State("MIRRORING")).await?;
    berlin.await_end(TABLE, 0, 10).await?;
    sites.kagami("mirror failover --cluster berlin --all").await?;
    let mut diverged = journal.clone();
    diverged.write(berlin, "key-0", None).await?;
    diverged.write(berlin, "only-here", Some("truncated")).await?;
    let before = await_saved(berlin).await?;

    for key in ["key-1", "key-2", "key-3"] {
        journal.write(paris, key, None).await?;
    }
    sites.kagami("mirror failover --cluster berlin --undo --yes").await?;
    berlin.await_end(TABLE, 0, 13).await?;
    let after = await_saved(berlin).await?;
    for (point, written) in [(before, diverged), (after, journal)] {
        let restored = restore(berlin, point).await?;
        assert_eq!(table_of(berlin, &restored).await?, written.below(i64::MAX));
    }
    Ok(())
}

#[tokio::test]
async fn a_copy_stays_in_complete_points_after_its_source_has_stopped_compacting_it_or_has_deleted_it()
-> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(ClusterSpec::new(1, 1), backing_up(spec(&s3, 1))).await?;
    let (Stage { sites, paris, berlin }, mut journal) = (&mut stage, Journal::default());
    paris.client.create_topic(TABLE, 1, 1, &[COMPACT]).await?;
    journal.fill(paris, 10).await?;
    berlin.create_mirror(DR, &sites.far_address(PARIS)).await?;
    berlin.add(DR, TABLE).await?;
    berlin.await_end(TABLE, 0, 10).await?;
    await_saved(berlin).await?;

    configure(paris, TABLE, COMPACT.0, "delete").await?;
    await_config(berlin, TOPIC_RESOURCE, TABLE, COMPACT.0, "delete").await?;
    journal.fill(paris, 3).await?;
    berlin.await_end(TABLE, 0, 13).await?;
    await_saved(berlin).await?;
    paris.delete_topic(TABLE).await?;
    let status = super::forgotten::await_status(berlin, "source_deleted").await?.to_string();
    ensure!(!status.contains("not_in_backup") && !status.contains("not_tiered"), "{status}");
    // The tier cannot take a formerly compacted log, so the chain stays.
    configure(berlin, TABLE, "remote.storage.enable", "true").await?;
    sites.run_until("status --cluster berlin", |told| told.output.contains("upload lag none")).await?;
    await_fresh_point(&s3, "/points/").await?;
    let earlier = await_saved(berlin).await?;
    let is_wanted =
        |point: &Value| point["point"].as_i64() > Some(earlier) && point["moment"]["complete"] == true;
    let point = await_point(berlin, TABLE, is_wanted).await?["point"].as_i64().context("no id")?;
    assert_eq!(table_of(berlin, &restore(berlin, point).await?).await?, journal.below(i64::MAX));
    Ok(())
}

#[tokio::test]
async fn the_status_names_what_a_rebuild_would_lack_and_the_sweep_keeps_only_the_present_chain() -> Result<()>
{
    let s3 = S3::start()?;
    let off = backing_up(s3.tiering(http_api::spec(1))).with(KEY, "false").with(SCRUB_INTERVAL, "500");
    let off = off.with("remote.log.restore.window.ms", "3000").with("log.remote.upload.deadline.ms", "200");
    let (mut side, mut journal) = (Side::start(off).await?, Journal::default());
    side.client.create_topic(TABLE, 1, 1, &[COMPACT]).await?;
    side.client.create_topic("tiered", 1, 1, EVICTING).await?;
    side.client.create_topic("plain", 1, 1, &[]).await?;
    journal.fill(&mut side, 30).await?;
    await_backup(&side, "yes", &[TABLE]).await?;
    assert_eq!(s3.keys("/logs/"), [""; 0]);
    // The warning outlasts the last tiered topic, and names both keys that a controller needs.
    configure(&mut side, "tiered", "remote.storage.enable", "false").await?;
    await_config(&mut side, TOPIC_RESOURCE, "tiered", "remote.storage.enable", "false").await?;
    super::forgotten::await_status(&side, &format!("{KEY}=true and remote.log.storage.system.enable=true"))
        .await?;
    configure(&mut side, "tiered", "remote.storage.enable", "true").await?;

    // A topic that has lost `compact` stays named, with tiering or without it.
    configure(&mut side, TABLE, COMPACT.0, "delete").await?;
    super::forgotten::await_status(&side, "it lacks remote.storage.enable=true").await?;
    configure(&mut side, TABLE, "remote.storage.enable", "true").await?;
    super::forgotten::await_status(&side, "give it remote.storage.enable=false and cleanup.policy=compact")
        .await?;
    for (key, value) in [("remote.storage.enable", "false"), COMPACT] {
        configure(&mut side, TABLE, key, value).await?;
    }

    side.faults(1).hold("tier.chain.commit")?;
    side.stop(101)?;
    side.cluster.set_properties(101, &[(KEY, "true")])?;
    start(&mut side, &[101]).await?;
    side.faults(1).reached("tier.chain.commit").await?;
    await_backup(&side, "unknown", &["plain"]).await?;
    let first = s3.keys("/logs/");
    await_window(&s3, "/points/").await?;
    assert_eq!(s3.keys("/logs/"), first, "the sweep spares a chain that is being written");
    side.faults(1).release("tier.chain.commit")?;
    await_backup(&side, "yes", &["plain"]).await?;

    // The leader notices a lost object, and no point needs the rest of that chain after a window.
    side.faults(1).hold("tier.chain.put")?;
    s3.delete(&first[1])?;
    let point = await_saved(&mut side).await?;
    let (code, told) =
        kagami(&side, &format!("topic restore --topic table --as torn --point {point}")).await?;
    ensure!(code == 1 && told.to_string().contains("deleted keys could return"), "{told}");
    side.faults(1).release("tier.chain.put")?;
    await_gone(&s3, &first).await?;
    let second = s3.keys("/logs/");
    assert_eq!(second.len(), first.len());

    configure(&mut side, TABLE, "remote.log.copy.disable", "true").await?;
    await_gone(&s3, &second).await?;
    let names_it = |status: &Value| status.to_string().contains("it has remote.log.copy.disable=true");
    Api::of(&side.cluster, 101).get_until("/v1/status", &names_it).await.map(drop)
}

#[tokio::test]
async fn a_new_leader_continues_the_chain_and_no_replica_serves_a_part_of_it() -> Result<()> {
    let s3 = S3::start()?;
    let (mut side, mut journal) = (
        Side::start(backing_up(s3.tiering(ClusterSpec { brokers: 2, ..http_api::spec(1) }))).await?,
        Journal::default(),
    );
    side.client.create_topic(TABLE, 1, 2, &[COMPACT, ("min.insync.replicas", "1")]).await?;
    journal.fill(&mut side, 30).await?;
    let reader = GroupOffset { group: "reader", topic: TABLE };
    reader.commit(&side.bootstrap(), 20, -1).await?;
    await_saved(&mut side).await?;
    let first = side.leader(TABLE, 0).await?;
    side.stop(first)?;
    journal.write(&mut side, "key-0", None).await?;
    start(&mut side, &[first]).await?;
    await_fresh_point(&s3, "/points/").await?;
    let point = await_saved(&mut side).await?;
    assert_eq!(side.lines(3 - first, &[WHOLE_UPLOAD]), [""; 0]);

    let (api, route) = (Api::of(&side.cluster, 101), "POST /v1/topics/table/restore");
    let refused = api
        .expect(400, route, json!({"as": "old", "point": point, "before": "2026-01-31T09:00:00Z"}))
        .await?;
    ensure!(refused.to_string().contains("is compacted"), "{refused}");
    [1, 2].into_iter().try_for_each(|broker| side.faults(broker).hold("tier.chain.load"))?;
    assert_eq!(api.expect(200, route, json!({"as": "old", "point": point})).await?["loads"], true);
    let line = format!(
        "topic restore --bootstrap-server {} --topic table --as other --point {point}",
        side.bootstrap()
    );
    let told = side.kagami(&Vec::from_iter(line.split(' '))).await?;
    ensure!(told.contains("Consumers can read it when its leaders have downloaded it"), "{told}");
    let status = super::forgotten::await_status(&side, "still being downloaded").await?;
    ensure!(status["healthy"] == false, "{status}");
    let mut findings = status["findings"].as_array().into_iter().flatten();
    ensure!(findings.any(|finding| finding["code"] == "loading"), "{status}");
    api.get_until("/v1/status", |status| status.to_string().contains("still being downloaded")).await?;
    let loader = side.leader("old", 0).await?;
    side.faults(loader).reached("tier.chain.load").await?;
    let early = side.client.another().fetch("old", 0, 0, true).await;
    ensure!(!early.is_ok_and(|fetched| fetched.error_code == 0), "a consumer has got a part of the keys");
    side.kill(loader)?;
    [1, 2].into_iter().try_for_each(|broker| side.faults(broker).release("tier.chain.load"))?;
    start(&mut side, &[loader]).await?;
    assert_eq!(table_of(&side, "old").await?, journal.below(i64::MAX));
    side.await_isr_of("old", 0, &[1, 2]).await?;
    side.equal_replicas("old", 0).await?;

    reader.commit(&side.bootstrap(), 31, -1).await?;
    for topic in ["old", TABLE] {
        api.expect(200, "POST /v1/groups/restore", json!({"point": point, "topic": TABLE, "as": topic}))
            .await?;
        assert_eq!(GroupOffset { topic, ..reader }.read(&side.bootstrap()).await?.0, 20);
    }
    Ok(())
}
