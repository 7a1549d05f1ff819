//! A partition at Apache Kafka, as far as a push meets it: which batches and markers its leader appends, and what its
//! replicas have.

use std::fmt;

use broker_mirroring::to_kafka::push::Header;
use protocol::ErrorCode;

pub const PRODUCER: i64 = 7;
const STRANGER: i64 = 8;
/// Kafka answers a repeat of so many batches with the old offset.
const REMEMBERED_BATCHES: usize = 5;

#[derive(Clone, Copy)]
pub struct Entry {
    pub header: Header,
    /// The offset here of the first record. `None`: a marker, or the batch of another producer.
    pub first_record: Option<i64>,
}

impl Entry {
    pub fn end(&self) -> i64 {
        self.header.base_offset + i64::from(self.header.count)
    }

    pub fn is_foreign(&self) -> bool {
        self.header.producer_id != PRODUCER && !self.header.is_marker
    }
}

#[derive(Default)]
pub struct Kafka {
    pub entries: Vec<Entry>,
    pub high_watermark: i64,
    /// The entries before this index have left no producer state.
    forgotten: usize,
    /// Rises with each new leader, which ends all connections.
    pub leader_epoch: u32,
}

impl Kafka {
    pub fn log_end(&self) -> i64 {
        self.entries.last().map_or(0, Entry::end)
    }

    /// Newest first.
    fn remembered(&self) -> impl Iterator<Item = &Header> {
        let headers = self.entries[self.forgotten..].iter().rev().map(|entry| &entry.header);
        headers.filter(|header| header.producer_id == PRODUCER)
    }

    fn append(&mut self, header: Header, first_record: Option<i64>) -> i64 {
        let base_offset = self.log_end();
        self.entries.push(Entry { header: Header { base_offset, ..header }, first_record });
        base_offset
    }

    /// The base offset. A repeat is told by its sequences, whatever records it has.
    pub fn produce(
        &mut self,
        epoch: i16,
        sequence: i32,
        count: i32,
        first_record: i64,
    ) -> Result<i64, ErrorCode> {
        if let Some(known) = self.remembered().next().map(|newest| newest.producer_epoch) {
            if epoch < known {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            let of_epoch = self.remembered().take_while(|header| header.producer_epoch == epoch);
            let batches =
                Vec::from_iter(of_epoch.filter(|header| !header.is_marker).take(REMEMBERED_BATCHES));
            if let Some(same) = batches.iter().find(|old| (old.base_sequence, old.count) == (sequence, count))
            {
                return Ok(same.base_offset);
            }
            if sequence != batches.first().map_or(0, |last| last.base_sequence + last.count) {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
        }
        Ok(self.append(header(PRODUCER, epoch, sequence, count), Some(first_record)))
    }

    /// A repeated pad is appended again.
    pub fn pad(&mut self, epoch: i16) -> Result<i64, ErrorCode> {
        if self.remembered().next().is_some_and(|newest| epoch < newest.producer_epoch) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        Ok(self.append(Header { is_marker: true, ..header(PRODUCER, epoch, -1, 1) }, None))
    }

    pub fn stray(&mut self, count: i32) {
        self.append(header(STRANGER, 0, 0, count), None);
    }

    pub fn replicate(&mut self, up_to: i64) {
        self.high_watermark = self.high_watermark.max(up_to);
    }

    /// A clean election. The new leader has `kept` of the batches above the high watermark.
    pub fn elect(&mut self, kept: usize) {
        let replicated = self.entries.partition_point(|entry| entry.end() <= self.high_watermark);
        self.entries.truncate(replicated + kept);
        self.forgotten = self.forgotten.min(self.entries.len());
        self.leader_epoch += 1;
    }

    pub fn forget_producer(&mut self) {
        self.forgotten = self.entries.len();
    }

    /// From the batch that holds `from`, up to `end`.
    pub fn between(&self, from: i64, end: i64) -> &[Entry] {
        let below = |offset| self.entries.partition_point(|entry| entry.end() <= offset);
        &self.entries[below(from).min(below(end))..below(end)]
    }

    /// The pushed records among these offsets: the offset here, and that at Kafka.
    pub fn records(&self, from: i64, end: i64) -> impl Iterator<Item = (i64, i64)> {
        self.between(from, end).iter().flat_map(|entry| {
            let (first, base) = (entry.first_record, entry.header.base_offset);
            (0..i64::from(entry.header.count)).filter_map(move |index| Some((first? + index, base + index)))
        })
    }
}

pub fn header(producer_id: i64, producer_epoch: i16, base_sequence: i32, count: i32) -> Header {
    Header { base_offset: 0, count, producer_id, producer_epoch, base_sequence, is_marker: false }
}

impl fmt::Display for Kafka {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Kafka {}/{}", self.high_watermark, self.log_end())
    }
}
