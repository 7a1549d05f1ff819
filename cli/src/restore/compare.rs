//! Reads one restored partition from Kafka, and compares it with the backup, batch by batch.

use broker::log::{UNPACKED_CEILING_BYTES, unpacked};
use broker::mirror::to_kafka::push::Route;
use bytes::Bytes;
use common::ids::Offset;
use common::process::fault;
use protocol::record_batch::{Batch, TimestampType, batches, check_crc};

use super::kafka::{ends, passing};
use super::push::{BEGIN_ANEW, Partition};
use super::records::Records;
use crate::failure::Failure;

/// Kafka's batches of records, without the pads.
struct Stored<'a> {
    of: &'a Partition<'a>,
    /// What is left of the last answer.
    rest: Bytes,
    next_offset: i64,
    end: i64,
}

impl Stored<'_> {
    async fn next_batch(&mut self) -> Result<Option<Bytes>, Failure> {
        while self.next_offset < self.end {
            let first = batches(&self.rest).next().and_then(Result::ok).map(|batch| batch.header);
            match first {
                Some(header) if header.next_offset() > self.next_offset => {
                    let batch = self.rest.split_to(header.size_bytes());
                    self.next_offset = header.next_offset();
                    if !header.is_control() {
                        return Ok(Some(batch));
                    }
                }
                _ => self.rest = self.fetch().await?,
            }
        }
        Ok(None)
    }

    async fn fetch(&self) -> Result<Bytes, Failure> {
        let from = self.next_offset;
        let fetch = async |_: &str, route: &Route| {
            let read = route.read(from).await.map_err(passing)?;
            let bytes = match read.records(Offset(from)) {
                Ok(answer) => answer.records.unwrap_or_default(),
                Err(why) => {
                    // Deleted records never return, so a retry would not help.
                    let start = ends(route).await?.log_start;
                    let lost = format!("Kafka has deleted the records below offset {start}. {BEGIN_ANEW}");
                    return Err(if start > from { Failure::refused(lost) } else { Failure::timed_out(why) });
                }
            };
            let first = batches(&bytes).next().and_then(Result::ok).map(|batch| batch.header);
            match first.filter(|header| header.next_offset() > from) {
                Some(_) => Ok(bytes),
                None => Err(Failure::refused(format!("Kafka sends a corrupt batch for offset {from}"))),
            }
        };
        Box::pin(self.of.steps.kafka.at_leader(self.of.place, fetch)).await
    }
}

fn parsed(bytes: &[u8]) -> Option<Batch<'_>> {
    check_crc(bytes).ok()?;
    batches(bytes).next()?.ok()
}

fn plain(batch: &Batch<'_>) -> Option<Vec<u8>> {
    Some(unpacked(batch.header.compression().ok()?, batch.body(), UNPACKED_CEILING_BYTES).ok()?.into_owned())
}

/// Whether a consumer gets the same keys, values, headers and timestamps. `offset`: where `stored` must begin.
pub fn is_same(saved: &[u8], stored: &[u8], offset: Option<i64>) -> bool {
    let (Some(saved), Some(stored)) = (parsed(saved), parsed(stored)) else { return false };
    let (one, other) = (&saved.header, &stored.header);
    offset.is_none_or(|offset| offset == other.base_offset)
        && (one.records_count, one.base_timestamp) == (other.records_count, other.base_timestamp)
        && other.timestamp_type() == TimestampType::CreateTime
        && (saved.body() == stored.body()
            || plain(&saved).is_some_and(|records| Some(records) == plain(&stored)))
}

pub async fn run(of: &Partition<'_>) -> Result<(), Failure> {
    fault::point("restore.compare", of.name()).await;
    let record = of.steps.record(of.place.topic, of.place.partition)?;
    let (mut from, next_offset) =
        record.map.first().map_or((0, 0), |first| (first.from, first.from + first.shift));
    let mut stored = Stored { of, rest: Bytes::new(), next_offset, end: record.window.kafka_end };
    let mut records = Records::new(of.steps.bucket, of.log);
    while from < of.log.end() {
        if of.is_abandoned.get() {
            return Ok(());
        }
        let mut held = records.held_from(from, false).await?;
        for piece in held.pieces() {
            let (saved, found) = (held.take(piece, 0, 0, 0), stored.next_batch().await?);
            let offset = of.keeps_offsets.then_some(piece.offset);
            if !saved.zip(found).is_some_and(|(saved, found)| is_same(&saved, &found, offset)) {
                return Err(Failure::refused(format!(
                    "Kafka's batch below offset {} differs from the backup's batch at offset {}. {BEGIN_ANEW}",
                    stored.next_offset, piece.offset
                )));
            }
        }
        of.meter.advance(of.log.bytes_below(held.end).saturating_sub(of.log.bytes_below(from)));
        from = held.end;
    }
    if stored.next_batch().await?.is_some() {
        let why = format!(
            "Kafka has a batch below offset {} that the backup lacks. {BEGIN_ANEW}",
            stored.next_offset
        );
        return Err(Failure::refused(why));
    }
    Ok(())
}
