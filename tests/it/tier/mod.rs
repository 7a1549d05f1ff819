//! Tiered logs, with the store of the test process.

mod aws_identity;
mod azure;
mod backup_check;
mod backup_machine;
mod buckets;
mod choosing_backups;
mod compacted;
mod compression;
mod configs;
mod confirming;
mod cuts;
mod deleted_at_source;
mod directory;
mod draining;
mod elections;
mod encrypted;
mod evidence;
mod forgotten;
mod full_disks;
mod log_starts;
mod lost_backup_machine;
mod mending;
mod moments;
mod naming;
mod ownership;
mod proxy;
mod reading;
pub mod rebuilding;
mod refused_reads;
mod restores;
mod restoring;
mod source_facts;
mod status;
mod unattended;
mod upload_lag;
mod uploading;
mod wipes;
mod wrong_clocks;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::S3;
use kagami_tests::segments;
use kagami_tests::transactional::read_committed;

use crate::support::{LIMIT, Side, TOPIC_RESOURCE, batch, now_ms};

pub const TOPIC: &str = "orders";
/// A topic whose replicas evict all that the bucket has.
pub const EVICTING: &[(&str, &str)] = &[("remote.storage.enable", "true"), ("local.retention.bytes", "0")];
/// The records in a batch of `fill`. Each has about 1 KiB.
pub const BATCH_RECORDS: usize = 10;

/// One controller. Retention runs five times a second. A later `with` wins.
pub fn spec(s3: &S3, brokers: i32) -> ClusterSpec {
    s3.tiering(ClusterSpec::new(1, brokers)).with("log.retention.check.interval.ms", "200")
}

/// A cluster with one partition of `TOPIC`, which has a replica at each broker and evicts.
pub async fn tiered_side(s3: &S3, brokers: i32) -> Result<Side> {
    let mut side = Side::start(spec(s3, brokers)).await?;
    side.client.create_topic(TOPIC, 1, brokers as i16, EVICTING).await?;
    Ok(side)
}

/// Writes so many batches to partition 0, and returns their values.
pub async fn fill(side: &mut Side, topic: &str, prefix: &str, batches: usize) -> Result<Vec<String>> {
    let values = (0..batches * BATCH_RECORDS).map(|number| format!("{prefix}-{number:01000}"));
    let values = Vec::from_iter(values);
    for values in values.chunks(BATCH_RECORDS) {
        side.write(topic, 0, batch(values)).await?;
    }
    Ok(values)
}

/// Waits until the timestamp of the next record begins a new segment in a topic with `segment.ms=1`.
pub async fn await_segment_age() -> Result<()> {
    let due_ms = now_ms() + 2;
    eventually("a later timestamp", LIMIT, || async { Ok((now_ms() > due_ms).then_some(())) }).await
}

/// Where the first segment of this replica of partition 0 begins.
pub fn first_segment(side: &Side, broker: i32, topic: &str) -> Result<i64> {
    let directory = segments::partition_directory(&side.cluster.data_directory(broker), topic, 0);
    let files = segments::files(&directory, "log")?;
    let name = files.first().and_then(|file| file.file_stem()?.to_str()).context("no segment")?;
    Ok(name.parse()?)
}

/// Waits until this replica of partition 0 has no segment that begins below `offset`.
pub async fn await_eviction(side: &Side, broker: i32, topic: &str, offset: i64) -> Result<()> {
    eventually("the eviction", LIMIT, || async {
        let first = first_segment(side, broker, topic)?;
        ensure!(first >= offset, "the first segment of broker {broker} begins at {first}, below {offset}");
        Ok(Some(()))
    })
    .await
}

/// `fill`, and then waits until each awake broker has evicted the whole log. Each must have a replica.
pub async fn fill_and_evict(
    side: &mut Side,
    topic: &str,
    prefix: &str,
    batches: usize,
) -> Result<Vec<String>> {
    let values = fill(side, topic, prefix, batches).await?;
    let end = side.end(topic, 0).await?;
    for broker in side.awake_brokers() {
        await_eviction(side, broker, topic, end).await?;
    }
    Ok(values)
}

pub async fn configure(side: &mut Side, topic: &str, key: &str, value: &str) -> Result<()> {
    let (code, message) = side.set_config(TOPIC_RESOURCE, topic, key, value).await?;
    ensure!(code == protocol::ErrorCode::None, "{key}: {message:?}");
    Ok(())
}

/// What a consumer with `read_committed` gets of partition 0. Waits until no transaction is open there.
pub async fn committed_from(side: &mut Side, topic: &str, mut offset: i64) -> Result<Vec<String>> {
    let (end, deadline) = (side.end(topic, 0).await?, std::time::Instant::now() + LIMIT);
    let mut values = Vec::new();
    loop {
        let read = read_committed(&mut side.client, topic, 0, offset).await?;
        values.extend(read.values.into_iter().map(|(_, value)| value));
        offset = read.next_offset;
        if read.is_at_end && offset >= end {
            return Ok(values);
        }
        ensure!(std::time::Instant::now() < deadline, "{topic} gives no records at offset {offset}");
    }
}
