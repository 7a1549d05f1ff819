//! What the way home saves, and what happens if there is no room for it. The cases need the permission to mount.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use protocol::record_batch::batches;
use serde_json::json;
use tempfile::TempDir;

use super::operations::ended;
use super::trip::{FAIL_BACK, GO_HOME};
use super::{Case, Kafka, LIMIT, Trip};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::s3::S3;
use crate::small_disk::SmallDisk;
use crate::transactional::{Producer, Version};
use crate::{ports, salvage, segments};

/// A disk of this size has no room for a record of `large`.
const SMALL_BYTES: usize = 256 << 10;
const DESCRIBE: &str = "mirror describe --cluster berlin";

pub(super) fn cases() -> Vec<Case> {
    cases![
        a_standby_with_a_small_disk_goes_home_and_saves_only_what_kafka_lacks,
        a_lack_of_room_is_refused_before_the_writes_move_and_the_advice_works,
        a_copy_that_waits_for_room_goes_on_by_the_advice,
        a_whole_copy_that_waits_for_room_goes_on_by_the_advice,
        records_that_kafka_has_compacted_or_deleted_are_saved,
    ]
}

fn berlin() -> ClusterSpec {
    ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000")
}

fn large() -> String {
    "x".repeat(SMALL_BYTES)
}

fn salvage_directory(trip: &Trip) -> PathBuf {
    trip.cluster.data_directory(1).join("salvage")
}

/// The check before a switchover looks only at the salvage directory. So this is a disk that runs full after the check.
fn full_after_check(trip: &Trip, topic: &str) -> Result<Option<SmallDisk>> {
    SmallDisk::mount(salvage_directory(trip).join(format!("{topic}-0")), SMALL_BYTES)
}

/// The values in the files that the switchover has written, and the word `marker` for each marker.
fn saved(trip: &Trip, topic: &str) -> Result<Vec<String>> {
    let mut values = Vec::new();
    for file in salvage::files(&salvage_directory(trip).join(format!("{topic}-0")))? {
        if file.to_string_lossy().contains("kafka-tail") {
            continue;
        }
        for batch in batches(&std::fs::read(file)?) {
            let batch = batch?;
            for record in batch.records() {
                let value =
                    if batch.header.is_control() { b"marker" } else { record?.value.unwrap_or_default() };
                values.push(String::from_utf8_lossy(value).into_owned());
            }
        }
    }
    Ok(values)
}

async fn transaction(trip: &Trip, topic: &'static str, value: &str, commits: bool) -> Result<()> {
    let mut producer = Producer::start(&trip.berlin, trip.name("writer"), Version::Two, 60_000).await?;
    producer.send(topic, 0, &[value.to_owned()]).await?;
    producer.end(commits).await?;
    eventually("the marker", LIMIT, || async {
        let stable = trip.berlin.client().end_offset(topic, 0, true).await?;
        Ok((stable == trip.berlin.end(topic, 0).await?).then_some(()))
    })
    .await
}

/// The command line as the text advises it.
fn advised(line: &str, text: &str) -> Result<String> {
    let (_, advice) =
        text.split_once("repeat the command with ").with_context(|| format!("no advice: {text}"))?;
    let flag: String = advice.chars().take_while(|letter| *letter == '-' || letter.is_alphabetic()).collect();
    Ok(format!("{line} {flag}"))
}

async fn await_copy(trip: &Trip, topic: &str) -> Result<()> {
    let end = trip.paris.write(topic, 0, "home", 1).await? + 1;
    eventually("the copy", LIMIT, || async { Ok((trip.berlin.end(topic, 0).await? == end).then_some(())) })
        .await?;
    trip.await_equal().await
}

async fn a_standby_with_a_small_disk_goes_home_and_saves_only_what_kafka_lacks(kafka: Kafka) -> Result<()> {
    const DISK_BYTES: usize = 16 << 20;
    let (folder, s3) = (TempDir::new()?, S3::start()?);
    let Some(disk) = SmallDisk::mount(folder.path().join("disk"), DISK_BYTES)? else { return Ok(()) };
    let mut spec = s3.tiering(berlin()).with("log.retention.check.interval.ms", "200");
    spec.data.insert(1, disk.path.join("data"));
    let trip = Trip::start_as(&kafka, spec).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    let evicting = [("remote.storage.enable", Some("true")), ("local.retention.bytes", Some("0"))];
    trip.berlin.set_configs(topic, &evicting).await?;
    trip.fail_over().await?;
    // This tail shifts the offsets, so the leader needs the map of the push after that push has ended.
    trip.paris.write(topic, 0, "tail", 3).await?;
    transaction(&trip, topic, "aborted", false).await?;
    transaction(&trip, topic, "committed", true).await?;
    let directory = segments::partition_directory(&trip.cluster.data_directory(1), topic, 0);
    for _ in 0..3 {
        for _ in 0..DISK_BYTES / 3 / SMALL_BYTES + 1 {
            trip.berlin.write(topic, 0, &large(), 1).await?;
        }
        let last = format!("{:020}", trip.berlin.end(topic, 0).await?);
        eventually("the eviction", LIMIT, || async {
            let files = segments::files(&directory, "log")?;
            Ok(files
                .first()
                .and_then(|file| file.file_stem())
                .is_some_and(|name| name == &*last)
                .then_some(()))
        })
        .await?;
    }
    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;

    let page = trip.sites.kagami(GO_HOME).await?;
    ensure!(page.contains("saved at berlin: records that paris lacks"), "{page}");
    let saved = saved(&trip, topic)?;
    ensure!(saved == ["aborted", "marker"], "{} values are saved", saved.len());
    await_copy(&trip, topic).await
}

async fn a_lack_of_room_is_refused_before_the_writes_move_and_the_advice_works(kafka: Kafka) -> Result<()> {
    let host = ports::cluster_host();
    let trip =
        Trip::start_as(&kafka, berlin().at(&host).with("admin.listener", &format!("{host}:8{{id}}"))).await?;
    let api = format!("http://{host}:8{}/v1", trip.cluster.controllers()[0]);
    let Some(_disk) = SmallDisk::mount(salvage_directory(&trip), SMALL_BYTES)? else { return Ok(()) };
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.paris.write(topic, 0, &large(), 1).await?;
    let refusal = trip.refused(&format!("{FAIL_BACK} --dry-run")).await?;
    let advice = advised(FAIL_BACK, &refusal)?;
    let preview = trip.succeed(&format!("{advice} --dry-run")).await?;
    ensure!(preview.to_string().contains("only if there is room"), "{preview:#}");
    trip.succeed(&advice).await?;

    transaction(&trip, topic, &large(), false).await?;
    trip.await_pushed(topic).await?;
    let (dry_run, refusal) =
        (trip.refused(&format!("{GO_HOME} --dry-run")).await?, trip.refused(GO_HOME).await?);
    ensure!([&dry_run, &refusal].iter().all(|text| text.contains("[disk_full]")), "{dry_run}\n{refusal}");
    let told = ended(&api, &json!({"kind": "switchover_to_kafka"})).await?;
    ensure!(told["state"] == "failed" && told["reason"]["code"] == "disk_full", "{told:#}");
    trip.berlin.write(topic, 0, "still", 1).await?;

    let page = trip.sites.kagami(&advised(GO_HOME, &refusal)?).await?;
    ensure!(page.contains("not saved at berlin"), "{page}");
    await_copy(&trip, topic).await
}

/// Gives a topic that is pushed, with an aborted record for which its leader will have no room.
async fn pushed_without_room(trip: &Trip) -> Result<Option<(&'static str, SmallDisk)>> {
    let topic = trip.topic("orders", 1, &[]).await?;
    let Some(disk) = full_after_check(trip, topic)? else { return Ok(None) };
    trip.paris.write(topic, 0, "shared", 5).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    transaction(trip, topic, &large(), false).await?;
    trip.fail_back("").await?;
    Ok(Some((topic, disk)))
}

async fn await_advice(trip: &Trip) -> Result<String> {
    let told = trip.sites.run_until(DESCRIBE, |told| told.output.contains("cannot be saved")).await?;
    advised(GO_HOME, &told.output)
}

async fn a_copy_that_waits_for_room_goes_on_by_the_advice(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let Some((topic, _disk)) = pushed_without_room(&trip).await? else { return Ok(()) };
    let _first = trip.sites.spawn(GO_HOME)?;
    let advice = await_advice(&trip).await?;
    // A command that has waited in vain gives the same advice.
    let waited = trip.sites.run(&format!("{GO_HOME} --timeout 2 --max-pause 1s")).await?;
    ensure!(waited.code == 3 && advised(GO_HOME, &waited.errors)? == advice, "{waited:?}");
    trip.succeed(&format!("{advice} --dry-run")).await?;
    trip.await_state(topic, "PREPARING").await?;
    trip.succeed(&advice).await?;
    await_copy(&trip, topic).await
}

async fn a_whole_copy_that_waits_for_room_goes_on_by_the_advice(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    trip.topic("old", 1, &[]).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    // Kafka gives these topics other ids.
    let (committed, aborted) = (trip.name("committed"), trip.name("aborted"));
    let mut disks = Vec::new();
    for topic in [committed, aborted] {
        trip.berlin.client().create_topic(topic, 1, 1, &[]).await?;
        let Some(disk) = full_after_check(&trip, topic)? else { return Ok(()) };
        disks.push(disk);
        transaction(&trip, topic, &large(), topic == committed).await?;
    }
    trip.fail_back(&format!("--topic {committed}")).await?;
    trip.go_home().await?;
    ensure!(saved(&trip, committed)?.is_empty());
    await_copy(&trip, committed).await?;

    trip.fail_back(&format!("--topic {aborted}")).await?;
    let text = trip.sites.spawn(GO_HOME)?.await_text("repeat the command with").await?;
    trip.succeed(&advised(GO_HOME, &text)?).await?;
    await_copy(&trip, aborted).await
}

async fn records_that_kafka_has_compacted_or_deleted_are_saved(kafka: Kafka) -> Result<()> {
    let trip = Trip::start_as(&kafka, berlin().with("log.cleaner.backoff.ms", "3600000")).await?;
    let eager = [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    let (table, purged) = (trip.topic("table", 1, &eager).await?, trip.topic("purged", 1, &[]).await?);
    let Some(disk) = full_after_check(&trip, purged)? else { return Ok(()) };
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.fail_back("").await?;
    for word in ["deleted", "kept"] {
        trip.berlin.write(purged, 0, word, 1).await?;
    }
    transaction(&trip, purged, "aborted", false).await?;
    for pair in [("key", Some("replaced")), ("key", Some("newest"))] {
        trip.berlin.write_keys(table, 0, &[pair]).await?;
    }
    eventually("Kafka's cleaner", LIMIT, || async {
        // Each write rolls a segment.
        trip.berlin.write_keys(table, 0, &[(&uuid::Uuid::new_v4().to_string(), Some("other"))]).await?;
        trip.await_pushed(table).await?;
        Ok(trip.paris.records(table, 0, 0).await?.first().is_some_and(|first| first.offset > 0).then_some(()))
    })
    .await?;

    // Kafka deletes a record after all checks of the switchover, while the leader waits.
    disk.fill()?;
    let running = trip.sites.spawn(GO_HOME)?;
    await_advice(&trip).await?;
    trip.paris.delete_records(purged, 0, 1).await?;
    disk.empty()?;
    running.finish().await?.success(GO_HOME)?;
    let saved = [saved(&trip, table)?, saved(&trip, purged)?];
    ensure!(saved == [&["replaced"][..], &["deleted-0", "aborted", "marker"]], "{saved:?}");
    Ok(())
}
