//! A failback to a Kafka that is not as the failover has left it: with a tail, restored from a backup, or empty.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use protocol::record_batch::batches;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::trip::{CANCEL_PUSH, FAIL_BACK, GO_HOME};
use super::{Case, Kafka, LIMIT, Side, Trip};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::kafka::RealKafka;
use crate::salvage;
use crate::sites::PARIS;
use crate::transactional::{Producer, Version, read_to_end};

const COMPACTED: &[(&str, &str)] = &[("cleanup.policy", "compact")];

pub(super) fn cases() -> Vec<Case> {
    cases![
        a_tail_is_saved_and_stays_at_kafka_and_groups_skip_it,
        a_writer_or_another_partition_at_kafka_stops_a_failback,
        repairs_make_the_tables_equal_also_after_a_crash,
        a_compaction_after_the_preview_stops_a_failback_until_it_is_repeated,
        a_key_whose_tombstone_has_expired_here_is_deleted_at_kafka,
        a_busy_compacted_topic_gets_repairs_only_for_tombstones_that_may_expire_soon,
        a_transaction_that_only_kafka_has_committed_is_repaired,
        an_incomplete_copy_repairs_nothing,
        a_copy_that_may_be_incomplete_repairs_only_by_force,
        a_repeated_failback_repairs_a_stray_write_in_the_middle_of_a_window,
        an_empty_topic_at_kafka_gets_the_log_from_its_start,
        no_switchover_cuts_pushed_records_that_kafka_has_deleted,
        a_restored_kafka_is_pushed_from_its_end_and_a_new_one_from_the_start,
    ]
}

/// The row of a topic in the preview of a command.
fn row<'a>(told: &'a Value, topic: &str) -> &'a Value {
    let mut rows = told["preview"]["topics"].as_array().into_iter().flatten();
    rows.find(|row| row["topic"] == topic).unwrap_or(&Value::Null)
}

fn ensure_row(told: &Value, topic: &str, wanted: Value) -> Result<()> {
    let mut fields = wanted.as_object().into_iter().flatten();
    ensure!(fields.all(|(name, value)| row(told, topic)[name] == *value), "wanted {wanted}: {told:#}");
    Ok(())
}

async fn ensure_refused(trip: &Trip, line: &str, code: &str) -> Result<()> {
    let printed = trip.refused(line).await?;
    ensure!(printed.contains(code), "kagami {line} does not tell {code}: {printed}");
    Ok(())
}

async fn await_end(side: &Side, topic: &str, end: i64) -> Result<()> {
    let what = format!("{topic} ends at {end} at {}", side.bootstrap);
    eventually(&what, LIMIT, || async { Ok((side.end(topic, 0).await? == end).then_some(())) }).await
}

async fn values(side: &Side, topic: &str, from: i64) -> Result<Vec<String>> {
    Ok(side.records(topic, 0, from).await?.into_iter().filter_map(|record| record.value).collect())
}

/// The batches of the salvage files of partition 0 whose names have this label.
fn saved(trip: &Trip, topic: &str, label: &str) -> Result<Vec<u8>> {
    let directory = trip.cluster.data_directory(trip.cluster.brokers()[0]).join(format!("salvage/{topic}-0"));
    let files = salvage::files(&directory)?.into_iter().filter(|file| file.to_string_lossy().contains(label));
    Ok(files.map(std::fs::read).collect::<std::io::Result<Vec<_>>>()?.concat())
}

fn pairs_in(bytes: &[u8]) -> Result<BTreeMap<String, String>> {
    let word = |bytes: Option<&[u8]>| String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned();
    let mut pairs = BTreeMap::new();
    for batch in batches(bytes) {
        for record in batch?.records() {
            let record = record?;
            pairs.insert(word(record.key), word(record.value));
        }
    }
    Ok(pairs)
}

fn table(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

async fn ensure_tables(trip: &Trip, topic: &str, wanted: &[(&str, &str)]) -> Result<()> {
    trip.await_pushed(topic).await?;
    let found = [trip.paris.table(topic, 0).await?, trip.berlin.table(topic, 0).await?];
    ensure!(found.iter().all(|one| *one == table(wanted)), "at Kafka, and here: {found:?}");
    Ok(())
}

async fn a_tail_is_saved_and_stays_at_kafka_and_groups_skip_it(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.write(topic, 0, "shared", 20).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.paris.write(topic, 0, "tail", 5).await?;
    let tail = trip.paris.fetch(topic, 0, 20, false).await?.remove(0).records;
    trip.berlin.write(topic, 0, "here", 20).await?;
    let groups = [("early", 12, 12), ("level", 20, 25), ("ahead", 33, 38)]
        .map(|(word, here, there)| (GroupOffset { group: trip.name(word), topic }, here, there));
    for (group, here, _) in groups {
        group.commit(&trip.berlin, here, -1).await?;
    }
    groups[1].0.commit(&trip.paris, 23, -1).await?;

    let preview = trip.fail_back("--dry-run").await?;
    ensure_row(
        &preview,
        topic,
        json!({"to_push": 20, "kept_there": 5, "repairs": 0, "pads": 0, "shifts": [5]}),
    )?;
    ensure!(
        preview.to_string().contains(groups[0].0.group),
        "it names the group that reads the tail: {preview:#}"
    );
    ensure!(trip.paris.end(topic, 0).await? == 25 && saved(&trip, topic, "kafka")?.is_empty());

    trip.fail_back("").await?;
    let push = &trip.await_pushed(topic).await?[0]["push"];
    ensure!(push["shared_offset"] == 20 && push["shift"] == 5, "{push}");
    ensure!(saved(&trip, topic, "kafka-tail")? == tail, "the salvage file has the bytes of the tail");
    ensure!(values(&trip.paris, topic, 25).await? == values(&trip.berlin, topic, 20).await?);
    for (group, _, there) in groups {
        group.becomes(&trip.paris, there).await?;
    }
    let folder = trip.cluster.data_directory(1).join(format!("salvage/{topic}-0"));
    let mut files = std::fs::read_dir(folder)?.flatten().map(|entry| entry.path());
    let file = files.find(|path| path.to_string_lossy().contains("kafka-offsets"));
    let table = file.map(std::fs::read_to_string).transpose()?.unwrap_or_default();
    ensure!(
        table.contains(&format!("{}\t{topic}\t0\t23\n", groups[1].0.group)),
        "the saved offsets: {table}"
    );
    trip.go_home().await?;
    trip.await_equal().await
}

async fn a_writer_or_another_partition_at_kafka_stops_a_failback(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.write(topic, 0, "shared", 3).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.paris.write(topic, 0, "tail", 1).await?;
    let writing = async {
        loop {
            trip.paris.write(topic, 0, "tail", 1).await?;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let stopped: Result<()> = tokio::select! {
        failed = writing => failed,
        refused = ensure_refused(&trip, FAIL_BACK, "kafka_has_writers") => refused,
    };
    stopped?;
    trip.paris.grow(topic, 2).await?;
    ensure_refused(&trip, FAIL_BACK, "kafka_has_more_partitions").await
}

async fn repairs_make_the_tables_equal_also_after_a_crash(kafka: Kafka) -> Result<()> {
    let mut trip = Trip::start(&kafka).await?;
    let topic = trip.topic("table", 1, COMPACTED).await?;
    let old = ["changed", "deleted", "pushed", "same", "untouched"].map(|key| (key, Some("old")));
    trip.paris.write_keys(topic, 0, &old).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    let lost = Some("tail");
    let tail =
        [("changed", lost), ("deleted", None), ("added", lost), ("pushed", lost), ("same", Some("old"))];
    trip.paris.write_keys(topic, 0, &tail).await?;
    trip.berlin.write_keys(topic, 0, &[("pushed", Some("new"))]).await?;

    let preview = trip.fail_back("--dry-run").await?;
    ensure_row(&preview, topic, json!({"kept_there": 5, "repairs": 3, "shifts": [8]}))?;
    let mut changes = preview["preview"]["changes"].as_array().into_iter().flatten();
    let names_key =
        |change: &Value| change["kind"] == "tombstones" && change["text"].to_string().contains("added");
    ensure!(changes.any(names_key), "{preview:#}");

    // The leader dies between the two kinds of repairs.
    let broker = trip.cluster.brokers()[0];
    trip.cluster.faults(broker).hold("mirror.push.repair")?;
    let interrupted = trip.sites.spawn(FAIL_BACK)?;
    trip.cluster.faults(broker).reached("mirror.push.repair").await?;
    trip.cluster.kill(broker)?;
    drop(interrupted);
    ensure!(trip.paris.end(topic, 0).await? == 12, "two of three repairs have arrived");
    trip.cluster.faults(broker).release("mirror.push.repair")?;
    trip.cluster.start_node(broker)?;

    let wanted =
        [("changed", "old"), ("deleted", "old"), ("pushed", "new"), ("same", "old"), ("untouched", "old")];
    ensure_tables(&trip, topic, &wanted).await?;
    ensure!(trip.paris.end(topic, 0).await? == 14, "each repair is written once");
    ensure!(pairs_in(&saved(&trip, topic, "kafka-deleted")?)? == table(&[("added", "tail")]));
    Ok(())
}

async fn fail_over_two_keys(kafka: &Kafka) -> Result<(Trip, &'static str)> {
    let trip = Trip::start_as(kafka, ClusterSpec::new(1, 1).with("log.cleaner.backoff.ms", "50")).await?;
    let topic = trip.topic("table", 1, COMPACTED).await?;
    trip.paris.write_keys(topic, 0, &[("gone", Some("old")), ("stays", Some("old"))]).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    Ok((trip, topic))
}

/// Deletes the key `gone` at berlin, and lets the cleaner remove its tombstone.
async fn expire_tombstone(trip: &Trip, topic: &str) -> Result<()> {
    let eager = [("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0"), ("delete.retention.ms", "1")];
    trip.berlin.set_configs(topic, &eager.map(|(key, value)| (key, Some(value)))).await?;
    trip.berlin.write_keys(topic, 0, &[("gone", None)]).await?;
    eventually("the tombstone has expired", LIMIT, || async {
        trip.berlin.write_keys(topic, 0, &[("filler", Some("new"))]).await?;
        let records = trip.berlin.records(topic, 0, 0).await?;
        Ok(records.iter().all(|record| record.key.as_deref() != Some("gone")).then_some(()))
    })
    .await?;
    trip.berlin.set_configs(topic, &eager.map(|(key, _)| (key, None))).await
}

async fn a_compaction_after_the_preview_stops_a_failback_until_it_is_repeated(kafka: Kafka) -> Result<()> {
    const BEFORE_PUSH: &str = "switchover.before@Starting";
    let (trip, topic) = fail_over_two_keys(&kafka).await?;
    let faults = trip.cluster.faults(trip.cluster.brokers()[0]);
    faults.hold(BEFORE_PUSH)?;
    let compacting = async {
        faults.reached(BEFORE_PUSH).await?;
        expire_tombstone(&trip, topic).await?;
        faults.release(BEFORE_PUSH)
    };
    tokio::try_join!(ensure_refused(&trip, FAIL_BACK, "repair_refused"), compacting)?;
    ensure!(trip.paris.end(topic, 0).await? == 2, "Kafka has got a repair that no preview has shown");

    ensure_row(&trip.fail_back("").await?, topic, json!({"repairs": 1}))?;
    ensure_tables(&trip, topic, &[("filler", "new"), ("stays", "old")]).await
}

async fn a_key_whose_tombstone_has_expired_here_is_deleted_at_kafka(kafka: Kafka) -> Result<()> {
    let (trip, topic) = fail_over_two_keys(&kafka).await?;
    expire_tombstone(&trip, topic).await?;

    let told = trip.fail_back("").await?;
    ensure_row(&told, topic, json!({"kept_there": 0, "repairs": 1, "shifts": [1]}))?;
    ensure!(!told["preview"]["notes"].to_string().contains("left_at_source"), "there is no tail: {told:#}");
    ensure_tables(&trip, topic, &[("filler", "new"), ("stays", "old")]).await?;
    ensure!(pairs_in(&saved(&trip, topic, "kafka-deleted")?)? == table(&[("gone", "old")]));
    Ok(())
}

/// Deletes one more of the old keys in each turn, and gives the cleaner work.
async fn delete_keys(side: &Side, topics: [&str; 2], keys: &[String]) -> Result<()> {
    for key in keys {
        for topic in topics {
            side.write_keys(topic, 0, &[(key, None), ("counter", Some(key))]).await?;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

async fn a_busy_compacted_topic_gets_repairs_only_for_tombstones_that_may_expire_soon(
    kafka: Kafka,
) -> Result<()> {
    const SHORT: Duration = Duration::from_secs(20);
    let berlin = ClusterSpec::new(1, 1).with("log.cleaner.backoff.ms", "50");
    let trip = Trip::start_as(&kafka, berlin.with("broker.session.timeout.ms", "9000")).await?;
    let topics = [trip.topic("long", 1, COMPACTED).await?, trip.topic("short", 1, COMPACTED).await?];
    let ([long, short], keys) = (topics, Vec::from_iter((0..20_000).map(|key| key.to_string())));
    for topic in topics {
        let old = Vec::from_iter(keys.iter().map(|key| (key.as_str(), Some("old"))));
        trip.paris.write_keys(topic, 0, &old).await?;
    }
    trip.mirror().await?;
    trip.await_equal().await?;
    trip.fail_over().await?;
    for topic in topics {
        let eager = [("segment.ms", Some("1000")), ("min.cleanable.dirty.ratio", Some("0"))];
        trip.berlin.set_configs(topic, &eager).await?;
    }
    trip.berlin.set_configs(short, &[("delete.retention.ms", Some(&SHORT.as_millis().to_string()))]).await?;
    let failing_back = async {
        tokio::time::sleep(SHORT / 2).await;
        trip.fail_back("").await
    };
    let told = tokio::select! {
        ended = delete_keys(&trip.berlin, topics, &keys) => bail!("the writer has ended: {ended:?}"),
        told = failing_back => told?,
    };
    ensure_row(&told, long, json!({"kept_there": 0, "repairs": 0, "shifts": [0]}))?;
    ensure!(row(&told, short)["repairs"].as_i64() > Some(0), "{told:#}");
    for topic in topics {
        eventually("the tables are equal", LIMIT, || async {
            trip.await_pushed(topic).await?;
            Ok((trip.paris.table(topic, 0).await? == trip.berlin.table(topic, 0).await?).then_some(()))
        })
        .await?;
    }
    Ok(())
}

async fn a_transaction_that_only_kafka_has_committed_is_repaired(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("table", 1, COMPACTED).await?;
    trip.paris.write_keys(topic, 0, &[("key", Some("old"))]).await?;
    trip.mirror().await?;
    // The copy gets the first transaction without its marker, which stands behind the open second one.
    let mut producers = Vec::new();
    for word in ["first", "second"] {
        let mut producer = Producer::start(&trip.paris, trip.name(word), Version::One, 600_000).await?;
        producer.key = Some(if word == "first" { "key" } else { "other" });
        producer.send(topic, 0, &[word.to_owned()]).await?;
        producers.push(producer);
    }
    producers[0].end(true).await?;
    await_end(&trip.berlin, topic, 2).await?;
    trip.fail_over().await?;
    producers[1].end(false).await?;

    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;
    for side in [&trip.paris, &trip.berlin] {
        let committed = read_to_end(&mut side.client(), topic, 0).await?;
        ensure!(committed.last().is_some_and(|(_, value)| value == "old"), "{committed:?}");
    }
    Ok(())
}

async fn an_incomplete_copy_repairs_nothing(kafka: Kafka) -> Result<()> {
    let slow = ClusterSpec::new(1, 1).with("mirror.replication.throttled.rate", "1000");
    let trip = Trip::start_as(&kafka, slow).await?;
    let topic = trip.topic("table", 1, COMPACTED).await?;
    let value = "v".repeat(900_000);
    for key in 0..12 {
        trip.paris.write_keys(topic, 0, &[(&key.to_string(), Some(&value))]).await?;
    }
    let faults = trip.cluster.faults(trip.cluster.brokers()[0]);
    faults.hold("mirror.fetch")?;
    let flags = format!("--cluster berlin --mirror dr --topic {topic}");
    for line in [format!("mirror create {flags} --source paris"), format!("mirror add {flags}")] {
        trip.sites.run_until(&line, |outcome| outcome.code == 0).await?;
    }
    faults.reached("mirror.fetch").await?;
    trip.berlin.set_configs(topic, &[("mirror.replication.throttled.replicas", Some("*"))]).await?;
    faults.release("mirror.fetch")?;
    eventually("the first batch", LIMIT, || async {
        Ok((trip.berlin.end(topic, 0).await? > 0).then_some(()))
    })
    .await?;
    trip.fail_over().await?;
    ensure!(trip.berlin.end(topic, 0).await? < 12, "the copy has ended too early for this case");
    ensure_refused(&trip, &format!("{FAIL_BACK} --force"), "copy_incomplete").await?;
    ensure!(trip.paris.end(topic, 0).await? == 12);
    Ok(())
}

async fn a_copy_that_may_be_incomplete_repairs_only_by_force(kafka: Kafka) -> Result<()> {
    let mut trip = Trip::start(&kafka).await?;
    let topic = trip.topic("table", 1, COMPACTED).await?;
    trip.paris.write_keys(topic, 0, &[("copied", Some("old"))]).await?;
    trip.mirror().await?;
    // After its restart, the leader never hears how far Kafka is.
    let broker = trip.cluster.brokers()[0];
    trip.cluster.kill(broker)?;
    trip.paris.write_keys(topic, 0, &[("missed", Some("tail"))]).await?;
    trip.cluster.faults(broker).hold("mirror.fetch")?;
    trip.cluster.start_node(broker)?;
    trip.cluster.faults(broker).reached("mirror.fetch").await?;
    trip.fail_over().await?;
    trip.cluster.faults(broker).release("mirror.fetch")?;

    ensure_refused(&trip, FAIL_BACK, "it is not known whether").await?;
    trip.fail_back("--force").await?;
    ensure_tables(&trip, topic, &[("copied", "old")]).await
}

async fn a_repeated_failback_repairs_a_stray_write_in_the_middle_of_a_window(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("table", 1, COMPACTED).await?;
    trip.paris.write_keys(topic, 0, &[("a", Some("old"))]).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    for key in ["b", "c", "d"] {
        trip.berlin.write_keys(topic, 0, &[(key, Some("new"))]).await?;
    }
    let group = GroupOffset { group: trip.name("readers"), topic };
    group.commit(&trip.berlin, 2, -1).await?;
    // The first batch goes alone, and arrives behind the stray. The other two stay unsent.
    let faults = trip.cluster.faults(trip.cluster.brokers()[0]);
    faults.hold("mirror.push.send")?;
    let starting = trip.sites.spawn(FAIL_BACK)?;
    faults.reached("mirror.push.send").await?;
    trip.paris.write_keys(topic, 0, &[("a", Some("stray")), ("x", Some("stray"))]).await?;
    faults.release("mirror.push.send")?;
    trip.await_state(topic, "FAILED").await?;
    starting.finish().await?;

    trip.fail_back("").await?;
    ensure_tables(&trip, topic, &[("a", "old"), ("b", "new"), ("c", "new"), ("d", "new")]).await?;
    let found = values(&trip.paris, topic, 0).await?;
    ensure!(found == ["old", "stray", "stray", "new", "old", "new", "new"], "{found:?}");
    // Before the second pushed record lie a pad and two repairs.
    group.becomes(&trip.paris, 7).await?;
    trip.go_home().await?;
    trip.await_equal().await
}

async fn an_empty_topic_at_kafka_gets_the_log_from_its_start(kafka: Kafka) -> Result<()> {
    // Offset 312 is a marker. Without its pad, the records behind it fall by one more.
    for (flags, later) in [("", 9), ("--no-padding", 8)] {
        let trip = Trip::start(&kafka).await?;
        let topic = trip.topic("orders", 1, &[]).await?;
        trip.paris.write(topic, 0, "shared", 305).await?;
        trip.mirror().await?;
        trip.fail_over().await?;
        trip.berlin.write(topic, 0, "before", 6).await?;
        let mut producer = Producer::start(&trip.berlin, trip.name("id"), Version::One, 60_000).await?;
        producer.send(topic, 0, &["committed".to_owned()]).await?;
        producer.end(true).await?;
        await_end(&trip.berlin, topic, 313).await?;
        trip.berlin.write(topic, 0, "after", 3).await?;
        trip.berlin.delete_records(topic, 0, 305).await?;
        let groups = [("expired", 100, 0), ("first", 305, 0), ("early", 310, 5), ("later", 314, later)]
            .map(|(word, here, there)| (GroupOffset { group: trip.name(word), topic }, here, there));
        for (group, here, _) in groups {
            group.commit(&trip.berlin, here, -1).await?;
        }

        trip.paris.delete_topic(topic).await?;
        if flags.is_empty() {
            trip.topic("orders", 1, &[]).await?;
            trip.paris.write(topic, 0, "unrelated", 1).await?;
            ensure_refused(&trip, FAIL_BACK, "topic_id_mismatch").await?;
            trip.paris.delete_topic(topic).await?;
        }
        // The failback itself tells the newest shift, which falls as soon as the push has passed the marker.
        let planned = trip.succeed(&format!("{FAIL_BACK} --dry-run {flags}")).await?;
        ensure_row(&planned, topic, json!({"to_push": 11, "shifts": [-305]}))?;
        trip.fail_back(flags).await?;
        trip.await_pushed(topic).await?;
        ensure!(values(&trip.paris, topic, 0).await? == values(&trip.berlin, topic, 305).await?);
        for (group, _, there) in groups {
            group.becomes(&trip.paris, there).await?;
        }
        trip.go_home().await?;
        trip.await_equal().await?;
    }
    Ok(())
}

async fn no_switchover_cuts_pushed_records_that_kafka_has_deleted(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.berlin.write(topic, 0, "here", 5).await?;
    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;
    trip.paris.delete_records(topic, 0, 7).await?;
    ensure_refused(&trip, GO_HOME, "pushed_records_gone").await?;
    ensure!(trip.berlin.write(topic, 0, "still", 1).await? == 10);
    Ok(())
}

fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    let status = std::process::Command::new("cp").arg("-a").arg(from).arg(to).status()?;
    ensure!(status.success(), "cp {}: {status}", from.display());
    Ok(())
}

/// A backup of an idle broker is as good as its disk after a power cut.
fn back_up(real: &RealKafka) -> Result<TempDir> {
    let backup = TempDir::with_prefix("kafka-backup-")?;
    copy_folder(&real.data_directory(1), &backup.path().join("data"))?;
    Ok(backup)
}

async fn restore(real: &RealKafka, backup: &TempDir) -> Result<()> {
    real.kill()?;
    std::fs::remove_dir_all(real.data_directory(1))?;
    copy_folder(&backup.path().join("data"), &real.data_directory(1))?;
    real.start_again().await
}

async fn a_restored_kafka_is_pushed_from_its_end_and_a_new_one_from_the_start(new: Kafka) -> Result<()> {
    let (real, kafka) = new.another(&ClusterSpec::new(0, 1)).await?;
    let trip = Trip::start(&kafka).await?;
    let (topic, torn) = (trip.topic("orders", 1, &[]).await?, trip.topic("torn", 1, &[]).await?);
    let group = GroupOffset { group: trip.name("readers"), topic };
    trip.paris.write(topic, 0, "backed-up", 10).await?;
    let mut producer = Producer::start(&trip.paris, trip.name("id"), Version::One, 600_000).await?;
    producer.send(torn, 0, &["committed after the backup".to_owned()]).await?;
    let before_failover = back_up(&real)?;
    producer.end(true).await?;
    trip.paris.write(topic, 0, "lost", 10).await?;
    group.commit(&trip.paris, 15, -1).await?;
    trip.mirror().await?;
    await_end(&trip.berlin, torn, 2).await?;
    group.becomes(&trip.berlin, 15).await?;
    trip.fail_over().await?;
    trip.berlin.write(topic, 0, "here", 5).await?;

    restore(&real, &before_failover).await?;
    // The next producer of that name aborts the transaction that the backup has open.
    Producer::start(&trip.paris, trip.name("id"), Version::One, 600_000).await?;
    ensure_refused(&trip, FAIL_BACK, "transaction_differs").await?;
    let only = format!("--topic {topic}");
    ensure_row(&trip.fail_back(&only).await?, topic, json!({"to_push": 15, "kept_there": 0, "shifts": [0]}))?;
    ensure!(trip.await_pushed(topic).await?[0]["push"]["shared_offset"] == 10);
    ensure!(trip.paris.records(topic, 0, 0).await? == trip.berlin.records(topic, 0, 0).await?);
    group.becomes(&trip.paris, 15).await?;

    // This time Kafka loses pushed records.
    let during_push = back_up(&real)?;
    trip.berlin.write(topic, 0, "pushed twice", 5).await?;
    group.commit(&trip.berlin, 28, -1).await?;
    trip.await_pushed(topic).await?;
    group.becomes(&trip.paris, 28).await?;
    restore(&real, &during_push).await?;
    trip.await_state(topic, "FAILED").await?;
    trip.paris.write(topic, 0, "stray", 7).await?;
    ensure_row(&trip.fail_back(&only).await?, topic, json!({"to_push": 5, "kept_there": 7, "shifts": [7]}))?;
    trip.await_pushed(topic).await?;
    ensure!(values(&trip.paris, topic, 32).await? == values(&trip.berlin, topic, 25).await?);
    group.becomes(&trip.paris, 35).await?;

    // That Kafka is lost for good, and another cluster takes its name.
    trip.succeed(CANCEL_PUSH).await?;
    drop(real);
    let paris = Side::new(&new.bootstrap);
    trip.name_cluster(PARIS, &paris.bootstrap)?;
    trip.refused(FAIL_BACK).await?;
    trip.fail_back(&only).await?;
    await_end(&paris, topic, 30).await?;
    ensure!(paris.records(topic, 0, 0).await? == trip.berlin.records(topic, 0, 0).await?);
    group.becomes(&paris, 28).await?;
    trip.go_home().await?;
    paris.write(topic, 0, "home", 1).await?;
    await_end(&trip.berlin, topic, 31).await
}
