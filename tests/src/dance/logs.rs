//! The partitions of a dance, and what a consumer reads from them at Kagami or at Kafka.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use protocol::Response;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::record_batch::batches;
use tokio::time::sleep;

use super::LIMIT;
use super::check::{Record, records};
use crate::client::{Client, error_name, topic_name};
use crate::eventually::eventually;

pub const ORDERS: &str = "orders";
pub const PAYMENTS: &str = "payments";
pub const TOPICS: [(&str, i32); 2] = [(ORDERS, 4), (PAYMENTS, 1)];
/// The place of the partition that has only its history, beside busy partitions of the same topic.
pub const IDLE: usize = 3;
/// The place of the partition that also gets transactions.
pub const TRANSACTIONAL: usize = 4;
const EARLIEST: i64 = -2;

/// A partition whose records have numbers as their values.
#[derive(Clone, Copy, Debug)]
pub struct Partition {
    /// The checks name a partition by its place among all partitions of the dance.
    pub place: usize,
    pub topic: &'static str,
    pub index: i32,
    /// The records below this offset have old timestamps.
    pub old_end: i64,
    /// A start point, a retention or a deletion lets a log begin here, but no later.
    pub shared_from: i64,
}

impl Partition {
    pub fn new(place: usize, topic: &'static str, index: i32) -> Partition {
        Partition { place, topic, index, old_end: 0, shared_from: 0 }
    }

    /// Those of `TOPICS`.
    pub fn first_ones() -> Vec<Partition> {
        let all = TOPICS.into_iter().flat_map(|(topic, count)| (0..count).map(move |index| (topic, index)));
        all.enumerate().map(|(place, (topic, index))| Partition::new(place, topic, index)).collect()
    }

    /// What a consumer reads from this offset on, or from the log start. Open and aborted transactions count too.
    pub async fn records(self, site: &Client, from: i64) -> Result<Vec<Record>> {
        read(site, self.topic, self.index, from).await?.records(self.place)
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// For each partition: its records from its offset on. All partitions are read at once.
pub async fn records_of(
    site: &Client,
    partitions: &[Partition],
    offsets: &[i64],
) -> Result<Vec<Vec<Record>>> {
    try_join_all(partitions.iter().zip(offsets).map(|(partition, from)| partition.records(site, *from))).await
}

pub struct Log {
    pub start: i64,
    /// The high watermark when the reading began.
    pub end: i64,
    /// By their first offsets. Some may lie behind `end`.
    pub batches: BTreeMap<i64, Bytes>,
}

impl Log {
    pub fn records(&self, place: usize) -> Result<Vec<Record>> {
        let each: Result<Vec<_>> = self.batches.values().map(|batch| records(place, batch)).collect();
        Ok(each?.concat())
    }
}

pub async fn start(client: &mut Client, topic: &str, index: i32) -> Result<i64> {
    let asked = ListOffsetsPartition::default().with_partition_index(index).with_timestamp(EARLIEST);
    let asked = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![asked]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![asked]);
    let leader = client.leader(topic, index).await?;
    let Response::ListOffsets(answer) = client.call_at(&leader, request.into(), 6).await? else {
        bail!("the answer to another request")
    };
    let told = answer.topics.first().and_then(|topic| topic.partitions.first()).context("an empty answer")?;
    ensure!(told.error_code == 0, "the start of {topic}-{index}: {}", error_name(told.error_code));
    Ok(told.offset)
}

/// Reads from `from` on, or from the log start if that is higher. Kafka answers without records if a quota applies or
/// its remote store is slow, so the reader asks again from where it was.
pub async fn read(site: &Client, topic: &str, index: i32, from: i64) -> Result<Log> {
    read_at(site, None, topic, index, from).await
}

/// The same at the replica with this address, in place of the leader.
pub async fn read_at(
    site: &Client,
    replica: Option<&str>,
    topic: &str,
    index: i32,
    from: i64,
) -> Result<Log> {
    let bounds = || async {
        let mut client = site.another();
        let offsets =
            (start(&mut client, topic, index).await?, client.end_offset(topic, index, false).await?);
        Ok(Some((client, offsets)))
    };
    let (mut client, (first, end)) =
        eventually(&format!("the offsets of {topic}-{index}"), LIMIT, bounds).await?;
    let mut log = Log { start: first, end, batches: BTreeMap::new() };
    let (mut offset, began) = (from.max(first), Instant::now());
    while offset < end {
        if let Some(address) = replica {
            client.assume_leader(topic, index, address);
        }
        let why = match client.fetch(topic, index, offset, false).await {
            Ok(fetched) if fetched.error_code == 0 => {
                let before = offset;
                // The last batch of an answer may be cut off.
                for batch in batches(&fetched.records).map_while(Result::ok) {
                    log.batches.insert(batch.header.base_offset, fetched.records.slice_ref(batch.bytes));
                    offset = batch.header.next_offset();
                }
                if offset > before {
                    continue;
                }
                "no records".to_owned()
            }
            Ok(fetched) => error_name(fetched.error_code),
            Err(error) => format!("{error:#}"),
        };
        ensure!(began.elapsed() < LIMIT, "{topic}-{index} cannot be read at offset {offset}: {why}");
        client.forget_leaders();
        // A retention may have passed the reader.
        log.start = start(&mut client, topic, index).await.unwrap_or(log.start);
        offset = offset.max(log.start);
        sleep(Duration::from_millis(20)).await;
    }
    Ok(log)
}
