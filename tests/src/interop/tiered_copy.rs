//! A tiered topic of Kafka 4.4 is copied through a disk of a tenth of its size, and the copy takes over.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::process::clock::{Clock as _, SystemClock};
use futures::future::try_join_all;
use protocol::record_batch::BatchBuilder;
use serde_json::Value;
use tempfile::TempDir;

use super::mirroring::{MIRROR, caught_up, kagami, start};
use super::note;
use super::round_trip::Side;
use super::tiered::with_remote_storage;
use crate::client::{Client, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD};
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::foreign;
use crate::idle_groups::await_leader;
use crate::kafka::RealKafka;
use crate::s3::{Fault, Rule, S3};
use crate::small_disk::SmallDisk;
use crate::transactional::{Producer, Version, batch_of};

const LIMIT: Duration = Duration::from_secs(120);
const EARLIEST: i64 = -2;
const LATEST_TIERED: i64 = -5;
const TOPIC: &str = "history";
const PARTITIONS: i32 = 3;
const DISK_BYTES: usize = 16 << 20;
/// In each round, a partition gets an aborted transaction, a committed one, and plain batches.
const ROUNDS: usize = 8;
const ABORTED_RECORDS: usize = 3;
const COMMITTED_RECORDS: usize = 2;
const BATCH_RECORDS: usize = 10;
const RECORD_BYTES: usize = 5_000;
const PLAIN_BATCHES: usize =
    (10 * DISK_BYTES).div_ceil(PARTITIONS as usize * ROUNDS * BATCH_RECORDS * RECORD_BYTES);
/// Objects and answers shrink with the disk: what arrives after it is 85 % full has to fit into the rest.
const OBJECT_BYTES: &str = "131072";
const FETCH_BYTES: usize = 110_000;
/// Kafka then also rolls and evicts its last segment.
const EVICTING: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("segment.bytes", "4194304")];

pub async fn run() -> Result<()> {
    let (folder, s3) = (TempDir::with_prefix("store-")?, S3::start()?);
    let spec = ClusterSpec::new(0, 1).with("broker.session.timeout.ms", "20000");
    let spec = with_remote_storage(spec, &folder).await?.with("rsm.config.bytes.per.second", "1000000000");
    let kafka = RealKafka::start_as("4.4.0", &spec).await?;
    let at_kafka = kafka.bootstrap();
    let source = Side::new(&at_kafka);
    source.client().create_topic(TOPIC, PARTITIONS, 1, &EVICTING).await?;
    let times = try_join_all((0..PARTITIONS).map(|partition| fill(source.client(), partition))).await?;
    let ends = source.client().end_offsets(TOPIC, PARTITIONS, true).await?;
    await_eviction(&source, &ends).await?;

    let mount_point = TempDir::with_prefix("kagami-disk-")?;
    let disk = SmallDisk::mount(mount_point.path().to_owned(), DISK_BYTES)?;
    let (cluster, _) = start(spec_of_copy(&s3, disk.as_ref())).await?;
    let at_kagami = cluster.bootstrap();
    let copy = Side::new(&at_kagami);
    let copying = Box::pin(copy_through_disk(&cluster, &s3, &source, disk.is_some()));
    let (there, ()) = tokio::try_join!(foreign::digest(&at_kafka, TOPIC, &ends), copying)?;
    await_eviction(&copy, &ends).await?;
    ensure_verified(&cluster, &ends).await?;
    ensure!(!cluster.log(1).contains("No space left"), "the disk has run full: {}", cluster.log(1));

    add_local_records(&source, &copy).await?;
    let expected = list_offsets(&source, &times).await?;
    kafka.kill()?;
    run_at(&cluster, &format!("mirror failover --mirror {MIRROR} --all")).await?;
    let here = foreign::digest(&at_kagami, TOPIC, &ends).await?;
    ensure!(here == there, "consumers read differently: at Kafka\n{there}\nat the copy\n{here}");
    ensure_all_records(&here)?;
    for (found, expected) in list_offsets(&copy, &times).await?.into_iter().zip(expected) {
        ensure!(found == expected, "the copy answers {found:?}, and Kafka {expected:?}");
    }
    Ok(())
}

fn spec_of_copy(s3: &S3, disk: Option<&SmallDisk>) -> ClusterSpec {
    let mut spec = s3
        .tiering(ClusterSpec::new(1, 1))
        .with("broker.session.timeout.ms", "20000")
        .with("log.remote.storage.enable", "true")
        .with("remote.log.object.bytes", OBJECT_BYTES)
        .with("log.local.retention.bytes", "0")
        .with("remote.log.sweep.interval.ms", "10000");
    if let Some(disk) = disk {
        spec.data.insert(1, disk.path.join("data"));
        // The copy must pause because this disk really fills up.
        spec.disk_fill = None;
    }
    spec
}

/// Returns times to search for, before and within the transactions. None of them leads to a marker, because the
/// search of Kagami skips markers.
async fn fill(mut client: Client, partition: i32) -> Result<Vec<i64>> {
    await_leader(&client, TOPIC, partition).await?;
    let names = ["aborts", "commits"].map(|habit| format!("{habit}-{partition}"));
    let mut aborts = Producer::start(client.another(), &names[0], Version::Two, 600_000).await?;
    let mut commits = Producer::start(client.another(), &names[1], Version::Two, 600_000).await?;
    let values = vec!["x".repeat(RECORD_BYTES); BATCH_RECORDS];
    let (clock, mut times) = (SystemClock::new(), Vec::new());
    for _ in 0..ROUNDS {
        times.push(clock.now_ms());
        aborts.send(TOPIC, partition, &values[..ABORTED_RECORDS]).await?;
        commits.send(TOPIC, partition, &values[..COMMITTED_RECORDS]).await?;
        times.push(clock.now_ms());
        write(&mut client, partition, &values).await?;
        commits.end(true).await?;
        aborts.end(false).await?;
        // The copy cannot evict what follows the start of an open transaction.
        eventually("Kafka writes the markers", LIMIT, || async {
            let mut client = client.another();
            let stable = client.end_offset(TOPIC, partition, true).await?;
            Ok((stable == client.end_offset(TOPIC, partition, false).await?).then_some(()))
        })
        .await?;
        for _ in 1..PLAIN_BATCHES {
            write(&mut client, partition, &values).await?;
        }
    }
    Ok(times)
}

async fn write(client: &mut Client, partition: i32, values: &[String]) -> Result<()> {
    let produced = client.produce(TOPIC, partition, batch_of(BatchBuilder::new(), values)).await?;
    ensure!(produced.error_code == 0, "{produced:?}");
    Ok(())
}

async fn await_eviction(side: &Side, ends: &[i64]) -> Result<()> {
    for (partition, end) in (0..).zip(ends) {
        side.client().await_offset(TOPIC, partition, EARLIEST_LOCAL, *end, LIMIT).await?;
    }
    Ok(())
}

async fn run_at(cluster: &Cluster, line: &str) -> Result<String> {
    let line = format!("{line} --bootstrap-server {}", cluster.bootstrap());
    kagami(&Vec::from_iter(line.split(' '))).await
}

/// At first the store takes no object, so the disk fills up on a slow machine too.
async fn copy_through_disk(cluster: &Cluster, s3: &S3, source: &Side, is_disk_small: bool) -> Result<()> {
    s3.inject(Rule::of(Fault::Hold).keys_with("/logs/"));
    let create = format!("mirror create --mirror {MIRROR} --source {}", source.client().bootstrap());
    run_at(cluster, &format!("{create} --topic {TOPIC} --config mirror.fetch.max.bytes={FETCH_BYTES}"))
        .await?;
    let server = cluster.bootstrap();
    if is_disk_small {
        eventually("the copy pauses", LIMIT, || async {
            let (_, status, _) = cluster.kagami(&["status", "--bootstrap-server", &server, "-o", "json"])?;
            ensure!(status.contains("awaits_eviction"), "{status}");
            Ok(Some(()))
        })
        .await?;
    } else {
        note("no permission to mount a small disk, so the size of the disk is not checked");
    }
    s3.heal();
    s3.release();
    caught_up(&mut source.client(), &mut Client::new(&server), TOPIC, PARTITIONS, LIMIT).await.map(drop)
}

async fn ensure_verified(cluster: &Cluster, ends: &[i64]) -> Result<()> {
    let told = run_at(cluster, &format!("mirror verify --mirror {MIRROR} -o json")).await?;
    let rows: Vec<Value> = serde_json::from_str(&told)?;
    for (partition, end) in ends.iter().enumerate() {
        let row = rows.iter().find(|row| row["partition"] == partition).context("a partition is missing")?;
        ensure!(row["result"] == "equal" && row["from"] == 0 && row["to"] == *end, "{row}");
    }
    Ok(())
}

/// Each partition gets a record that neither site uploads. Without one, Kafka has no answer to
/// `EARLIEST_PENDING_UPLOAD`.
async fn add_local_records(source: &Side, copy: &Side) -> Result<()> {
    for (side, key) in [(source, "local.retention.ms"), (copy, "remote.upload.deadline.ms")] {
        side.set_configs(TOPIC, &[(key, Some("3600000"))]).await?;
        eventually(&format!("{key} is set"), LIMIT, || async {
            Ok(side.configs(TOPIC).await?.get(key).filter(|value| *value == "3600000").map(drop))
        })
        .await?;
    }
    for partition in 0..PARTITIONS {
        source.write(TOPIC, partition, "local", 1).await?;
    }
    caught_up(&mut source.client(), &mut copy.client(), TOPIC, PARTITIONS, LIMIT).await.map(drop)
}

#[derive(Debug, PartialEq, Eq)]
struct Listed {
    partition: i32,
    asked: i64,
    offset: i64,
    timestamp: i64,
}

async fn list_offsets(side: &Side, times: &[Vec<i64>]) -> Result<Vec<Listed>> {
    let mut answers = Vec::new();
    for (partition, times) in (0..).zip(times) {
        let positions = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD, 0];
        for asked in [&positions[..], &times[..]].concat() {
            let what = format!("ListOffsets {asked} of partition {partition}");
            let told = eventually(&what, LIMIT, || async {
                let told = side.client().list_offset(TOPIC, partition, asked, 8_000).await?;
                ensure!(told.error_code == 0, "{told:?}");
                Ok(Some(told))
            })
            .await?;
            ensure!(told.offset >= 0, "{what} has found nothing");
            answers.push(Listed { partition, asked, offset: told.offset, timestamp: told.timestamp });
        }
    }
    Ok(answers)
}

fn ensure_all_records(digest: &str) -> Result<()> {
    let committed = ROUNDS * (PLAIN_BATCHES * BATCH_RECORDS + COMMITTED_RECORDS);
    let all = committed + ROUNDS * ABORTED_RECORDS;
    for partition in 0..PARTITIONS {
        for (isolation, count) in [("read_committed", committed), ("read_uncommitted", all)] {
            let line = format!("{isolation} {partition} {count} ");
            ensure!(digest.contains(&line), "no line begins with {line:?}:\n{digest}");
        }
    }
    Ok(())
}
