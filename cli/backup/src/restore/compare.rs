//! Reads one restored partition from Kafka, and compares it with the backup. Batches may have been merged in other
//! places, so those that differ are compared record by record.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use broker_log::UNPACKED_CEILING_BYTES;
use broker_mirroring::to_kafka::push::Route;
use bytes::Bytes;
use cli_support::failure::Failure;
use common::ids::Offset;
use common::process::fault;
use protocol::record_batch::{BatchHeader, HEADER_BYTES, TimestampType, batches, check_crc};

use super::kafka::{ends, passing};
use super::merging::{Seen, Unpacked};
use super::push::Partition;

/// Kafka's batches of records, without the pads.
struct Stored<'a> {
    of: &'a Partition<'a>,
    /// What is left of the last answer.
    rest: Bytes,
    next_offset: i64,
    end: i64,
    /// What is left of a batch whose first records have been compared.
    begun: Option<Unpacked<'static>>,
    /// The hashes of the keys whose newest value so far Kafka lacks. `None`: Kafka must have each record.
    uncovered: Option<HashSet<u64>>,
}

pub fn deleted_below(offset: i64) -> String {
    format!("Kafka has deleted the records below offset {offset}")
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

    /// Whether Kafka's next records are those of this batch. `shift` leads from its offsets to Kafka's, if they count.
    async fn go_on_with(&mut self, saved: &[u8], shift: Option<i64>) -> Result<bool, Failure> {
        if self.uncovered.is_some() {
            return Box::pin(self.go_on_with_cleaned(saved, shift)).await;
        }
        let mut wanted = None;
        while wanted.as_ref().is_none_or(|wanted: &Unpacked<'_>| !wanted.is_empty()) {
            if self.begun.as_ref().is_none_or(Unpacked::is_empty) {
                let Some(found) = self.next_batch().await? else { return Ok(false) };
                if wanted.is_none() && has_same_bytes(saved, &found, shift) {
                    return Ok(true);
                }
                self.begun = Unpacked::of(&found, UNPACKED_CEILING_BYTES).map(Unpacked::into_owned);
            }
            wanted = wanted.or_else(|| Unpacked::of(saved, UNPACKED_CEILING_BYTES));
            if !wanted
                .as_mut()
                .zip(self.begun.as_mut())
                .is_some_and(|(saved, found)| begin_alike(saved, found, shift))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Kafka's cleaner may have removed a tombstone, or a record whose key comes again.
    async fn go_on_with_cleaned(&mut self, saved: &[u8], shift: Option<i64>) -> Result<bool, Failure> {
        let Some(mut wanted) = Unpacked::of(saved, UNPACKED_CEILING_BYTES) else { return Ok(false) };
        while let Some(record) = wanted.take() {
            while self.begun.as_ref().is_none_or(Unpacked::is_empty) {
                let Some(found) = self.next_batch().await? else { break };
                let Some(found) = Unpacked::of(&found, UNPACKED_CEILING_BYTES) else { return Ok(false) };
                self.begun = Some(found.into_owned());
            }
            let is_there =
                self.begun.as_mut().is_some_and(|it| it.take_if(|found| is_alike(&record, found, shift)));
            let key = BuildHasherDefault::<DefaultHasher>::default().hash_one(record.key);
            let uncovered = self.uncovered.get_or_insert_default();
            _ = if is_there || record.is_tombstone { uncovered.remove(&key) } else { uncovered.insert(key) };
        }
        Ok(true)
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
                    return Err(if start > from {
                        self.of.topic.spoil(deleted_below(start))
                    } else {
                        Failure::timed_out(why)
                    });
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

/// The quick case. `saved` begins at offset 0.
fn has_same_bytes(saved: &[u8], stored: &[u8], shift: Option<i64>) -> bool {
    let (Ok(one), Ok(other)) = (BatchHeader::parse(saved), BatchHeader::parse(stored)) else { return false };
    let facts = |it: &BatchHeader| (it.records_count, it.base_timestamp, it.compression().ok());
    shift.is_none_or(|shift| shift == other.base_offset)
        && facts(&one) == facts(&other)
        && other.timestamp_type() == TimestampType::CreateTime
        && saved[HEADER_BYTES..] == stored[HEADER_BYTES..]
        && check_crc(stored).is_ok()
}

/// A consumer must get the same keys, values, headers and timestamps.
fn is_alike(saved: &Seen<'_>, stored: &Seen<'_>, shift: Option<i64>) -> bool {
    (saved.timestamp, saved.content) == (stored.timestamp, stored.content)
        && shift.is_none_or(|shift| saved.offset + shift == stored.offset)
}

/// Takes records until one side has none left.
pub fn begin_alike(saved: &mut Unpacked<'_>, stored: &mut Unpacked<'_>, shift: Option<i64>) -> bool {
    while !saved.is_empty() && !stored.is_empty() {
        let Some((one, other)) = saved.take().zip(stored.take()) else { return false };
        if !is_alike(&one, &other, shift) {
            return false;
        }
    }
    true
}

pub async fn run(of: &Partition<'_>) -> Result<(), Failure> {
    fault::point("restore.compare", of.name()).await;
    let partition = of.place.partition;
    let record = of.steps.record(of.place.topic, partition)?;
    let (mut from, next_offset) =
        record.map.first().map_or((0, 0), |first| (first.from, first.from + first.shift));
    let mut stored = Stored {
        of,
        rest: Bytes::new(),
        next_offset,
        end: record.window.kafka_end,
        begun: None,
        uncovered: of.topic.is_cleaned().then(HashSet::new),
    };
    let (mut records, mut is_comparable) =
        (of.records(), !of.topic.state.borrow().beyond_bucket.contains(&partition));
    while from < of.log.end() && is_comparable {
        if of.is_abandoned() {
            return Ok(());
        }
        let mut held = match records.held_from(from, false).await {
            Err(_) if records.is_damaged_at(from) => {
                is_comparable = false;
                continue;
            }
            other => other?,
        };
        let end = held.end;
        let comparing = async {
            for piece in held.pieces() {
                let (saved, shift) = (held.take(piece, 0, 0, 0), of.keeps_offsets().then_some(piece.offset));
                if !Box::pin(stored.go_on_with(&saved.unwrap_or_default(), shift)).await? {
                    return Err(of.topic.spoil(format!(
                        "Kafka's records below offset {} differ from those of the backup's batch at offset {}",
                        stored.next_offset, piece.offset
                    )));
                }
            }
            Ok(())
        };
        tokio::join!(comparing, records.read_ahead(end)).0?;
        of.meter.advance(of.log.bytes_below(end).saturating_sub(of.log.bytes_below(from)), 0.0);
        of.steps.kafka.advances_in(Duration::ZERO);
        from = end;
    }
    if !is_comparable {
        // Kafka has taken these records, and is now the only place that has them.
        return of
            .topic
            .change(|state| (state.is_compared, _) = (false, state.beyond_bucket.insert(partition)))
            .await;
    }
    if stored.uncovered.as_ref().is_some_and(|keys| !keys.is_empty()) {
        return Err(of.topic.spoil("Kafka lacks the newest values of some keys"));
    }
    if stored.begun.as_ref().is_some_and(|rest| !rest.is_empty()) || stored.next_batch().await?.is_some() {
        return Err(of
            .topic
            .spoil(format!("Kafka has records below offset {} that the backup lacks", stored.next_offset)));
    }
    Ok(())
}
