//! Advances an empty partition at Kafka to the start of the backup's log.
//!
//! Kafka accepts no batch that skips offsets. So the command writes empty records, and deletes them again. It stores
//! nothing about them: a filler's sequence follows from its offset, so Kafka refuses one that comes late or twice.
//! Fillers have no timestamp, which keeps them out of Kafka's time index. But see `hide_records`.

use std::time::Duration;

use broker_mirroring::to_kafka::push::{Event, Load, Route};
use bytes::Bytes;
use cli_support::failure::Failure;
use common::process::fault;
use common::words::number;
use protocol::ErrorCode;
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{BrokerId, DeleteRecordsRequest, ListOffsetsRequest};
use protocol::record_batch::{
    BatchBuilder, Compression, HEADER_BYTES, NO_TIMESTAMP, set_compression, set_producer,
};

use super::configs;
use super::kafka::{Ends, Kafka, Place, TIMEOUT_MS, check, ends, passing, topic_name};
use super::offsets::FILLERS_A_SECOND;
use super::push::{Partition, foreign_write};

/// The records have the next epoch, so their first batch shuts all fillers out.
pub const FILLER_EPOCH: i16 = 0;
const IN_A_BATCH: i64 = 100_000;
const BATCHES_BEFORE_DELETION: usize = 100;
const SEQUENCES: i64 = 1 << 31;
const ZSTD_LEVEL: i32 = 3;

/// A compacted topic takes only records with a key.
pub fn batch(count: i64, has_keys: bool) -> Result<Vec<u8>, Failure> {
    let mut builder = BatchBuilder::new();
    (0..count).for_each(|_| builder.push(NO_TIMESTAMP, has_keys.then_some(&[][..]), None, &[]));
    let plain = builder.build();
    let body = zstd::bulk::compress(&plain[HEADER_BYTES..], ZSTD_LEVEL);
    let mut packed =
        [&plain[..HEADER_BYTES], &body.map_err(|error| Failure::refused(error.to_string()))?[..]].concat();
    set_compression(&mut packed, Compression::Zstd);
    Ok(packed)
}

pub async fn advance(of: &Partition<'_>, start: i64) -> Result<(), Failure> {
    let mut is_done = start == 0;
    while !is_done && !of.is_abandoned() {
        let attempt = async |address: &str, route: &Route| Box::pin(round(of, start, address, route)).await;
        is_done = of.steps.kafka.at_leader(of.place, attempt).await?;
    }
    Ok(())
}

/// Deletes the fillers of the last round, and writes the next ones. True: the log is empty, and begins at `start`.
async fn round(of: &Partition<'_>, start: i64, address: &str, route: &Route) -> Result<bool, Failure> {
    let Ends { log_start, log_end, high_watermark } = ends(route).await?;
    if high_watermark < log_end {
        return Err(Failure::timed_out("Kafka's replicas have not copied the filler records"));
    }
    if log_start < log_end {
        require_only_fillers(of, route, log_start, log_end).await?;
        delete_below(of, address, log_end).await?;
    }
    if log_end > start {
        return Err(of.topic.spoil(format!("Kafka's log ends at {log_end}, which is beyond {start}")));
    }
    let (mut end, mut built) = (log_end, (0, Vec::new()));
    for _ in 0..BATCHES_BEFORE_DELETION {
        let count = (start - end).min(IN_A_BATCH);
        if count == 0 {
            break;
        }
        if built.0 != count {
            built = (count, batch(count, configs::is_compacted(&of.topic.planned.saved.configs))?);
        }
        set_producer(&mut built.1, of.steps.producer_id, FILLER_EPOCH, (end % SEQUENCES) as i32);
        // A batch goes alone, because a producer that Kafka has forgotten may begin at any sequence.
        let load = Load::Batch { bytes: Bytes::copy_from_slice(&built.1), acks_all: true };
        match Box::pin(of.send([load].into(), start)).await? {
            Event::Sent { high_watermark, .. } if high_watermark == end + count => end += count,
            Event::Sent { answers, .. } => {
                let refusal = answers.into_iter().find_map(Result::err);
                check("a filler record", refusal.map_or(0, ErrorCode::code), None)?;
                return Err(Failure::timed_out("Kafka's log does not end behind the last filler record"));
            }
            _ => return Err(Failure::not_told("a filler record")),
        }
        fault::point("restore.filled", of.name()).await;
        of.meter.advance(0, count as f64 / FILLERS_A_SECOND);
        of.steps.kafka.advances_in(Duration::ZERO);
        of.meter.say(&format!("Advanced {} to offset {} of {}.", of.name(), number(end), number(start)));
    }
    Ok(log_end == start)
}

/// Nothing but the command's own fillers may be deleted.
async fn require_only_fillers(
    of: &Partition<'_>,
    route: &Route,
    mut from: i64,
    end: i64,
) -> Result<(), Failure> {
    while from < end {
        let headers = match Event::of_read(route.read(from).await.map_err(passing)?, from) {
            Event::Headers(headers) => headers,
            Event::NotNow(reason) | Event::Trouble(reason) => return Err(passing(reason)),
            _ => Vec::new(),
        };
        let ours = (of.steps.producer_id, FILLER_EPOCH);
        if let Some(other) = headers.iter().find(|it| (it.producer_id, it.producer_epoch) != ours) {
            return Err(of.topic.spoil(foreign_write(other.base_offset)));
        }
        let next = headers.last().map(|last| last.base_offset + i64::from(last.count));
        from = next.filter(|next| *next > from).ok_or_else(|| Failure::not_told("the filler records"))?;
    }
    Ok(())
}

async fn delete_below(of: &Partition<'_>, address: &str, offset: i64) -> Result<(), Failure> {
    let partition =
        DeleteRecordsPartition::default().with_partition_index(of.place.partition).with_offset(offset);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(of.place.topic)).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    let answer = of.steps.kafka.ask_at(address, request, 2).await?;
    let what = "the deletion of the filler records";
    let told = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
    check(what, told.ok_or_else(|| Failure::not_told(what))?.error_code, None)
}

/// Kafka searches by time in one segment, the first that is new enough. It takes a segment with only fillers to be as
/// new as its file, and keeps it until its next retention check. No request can hasten that.
pub async fn hide_records(kafka: &Kafka, place: Place<'_>) -> Result<bool, Failure> {
    let first = ListOffsetsPartition::default().with_partition_index(place.partition).with_timestamp(0);
    let topic = ListOffsetsTopic::default().with_name(topic_name(place.topic)).with_partitions(vec![first]);
    let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    let search = async |address: &str, _: &Route| {
        let (what, answer) = ("a search by time", kafka.ask_at(address, request.clone(), 7).await?);
        let told = answer.topics.iter().flat_map(|topic| &topic.partitions).next();
        let told = told.ok_or_else(|| Failure::not_told(what))?;
        check(what, told.error_code, None).map(|()| told.offset < 0)
    };
    kafka.at_leader(place, search).await
}
