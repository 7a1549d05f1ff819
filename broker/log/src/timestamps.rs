//! Offsets by time, for ListOffsets. A search goes in steps of one batch, and unpacks without the log's lock.

use std::ops::{ControlFlow, Deref};
use std::path::PathBuf;

use bytes::Bytes;
use common::ids::{LeaderEpoch, Offset};
use protocol::record_batch::{BatchHeader, HEADER_BYTES, TimestampType, batches};

use super::batch::compression::UNPACKED_CEILING_BYTES;
use super::batch::record_walk::{WalkError, walk_records};
use super::error::{LogError, ReadError};
use super::log::Log;
use super::read::{LogSlice, SlicePlace};
use super::segment::scanner::SWEEP_BYTES;
use super::segment::{LOG, Segment};

/// A thread walks through so many bytes of records within milliseconds.
const LIGHT_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampedOffset {
    pub timestamp_ms: i64,
    pub offset: Offset,
    /// -1 where it is not known.
    pub leader_epoch: LeaderEpoch,
}

/// How large a batch one step may unpack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    Light,
    /// For a thread that may block.
    Heavy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeStep {
    Done(Option<TimestampedOffset>),
    /// The search needs another step, with at least this effort.
    Again(Effort),
    OverBudget,
}

/// What the searches of one request have unpacked in vain. The header of a copied batch can claim a time that none of
/// its records has. Honest logs cost nothing here, so a request may name any number of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchBudget {
    wasted_bytes: usize,
}

impl SearchBudget {
    fn waste(&mut self, bytes: usize) {
        // Even for a tiny batch, a step reads so many bytes of headers.
        self.wasted_bytes = self.wasted_bytes.saturating_add(bytes.max(SWEEP_BYTES));
    }

    fn is_spent(self) -> bool {
        self.wasted_bytes >= UNPACKED_CEILING_BYTES
    }
}

#[derive(Clone, Copy, Debug)]
pub struct TimeSearch {
    /// `None`: the greatest timestamp of the log.
    timestamp_ms: Option<i64>,
    /// The batches below this offset do not hold the record, unless the log was cut since.
    from: i64,
    truncations: u64,
}

/// A batch whose header claims the wanted time.
struct Candidate {
    path: PathBuf,
    place: SlicePlace,
    header: BatchHeader,
    timestamp_ms: i64,
    log_start: i64,
}

enum Look {
    At(Candidate),
    /// The search has passed some evicted batches.
    Further,
    Nothing,
}

impl TimeSearch {
    /// For the first record, by offset, with a timestamp at or above `timestamp_ms`.
    pub fn at_or_after(timestamp_ms: i64) -> TimeSearch {
        TimeSearch { timestamp_ms: Some(timestamp_ms), ..TimeSearch::greatest() }
    }

    /// For the first record with the greatest timestamp of all.
    pub fn greatest() -> TimeSearch {
        TimeSearch { timestamp_ms: None, from: 0, truncations: 0 }
    }

    /// Looks into one batch. If `log` is the guard of a lock, the step drops it before it unpacks the batch.
    pub fn step(
        &mut self,
        log: impl Deref<Target = Log>,
        effort: Effort,
        budget: &mut SearchBudget,
    ) -> Result<TimeStep, ReadError> {
        if self.truncations != log.truncations() {
            (self.from, self.truncations) = (0, log.truncations());
        }
        let batch = match self.look_at_evicted(&log)? {
            Look::At(batch) => Some(batch),
            Look::Further => return Ok(TimeStep::Again(Effort::Light)),
            Look::Nothing => self.next_candidate(&log)?,
        };
        let Some(batch) = batch else { return Ok(TimeStep::Done(None)) };
        let is_light = effort == Effort::Light;
        let heavier = if budget.is_spent() { TimeStep::OverBudget } else { TimeStep::Again(Effort::Heavy) };
        if is_light && batch.header.size_bytes() > LIGHT_BYTES {
            return Ok(heavier);
        }
        let bytes = batch.read()?;
        drop(log);

        let compression = batch.header.compression().map_err(|error| batch.corrupt(&error))?;
        let most_bytes = if is_light { LIGHT_BYTES } else { UNPACKED_CEILING_BYTES };
        let (mut found, mut walked_bytes) = (None, bytes.len());
        let body = &bytes[HEADER_BYTES..];
        let walked = walk_records(compression, body, batch.header.records_count, most_bytes, |record| {
            walked_bytes = walked_bytes.max(record.end);
            found = batch.wanted(record.offset_delta, record.timestamp_delta);
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        match walked {
            Ok(()) if found.is_some() => return Ok(TimeStep::Done(found)),
            Ok(()) => self.from = batch.header.next_offset(),
            Err(WalkError::TooLarge { .. }) if is_light => return Ok(heavier),
            Err(error) => {
                budget.waste(most_bytes);
                return Err(batch.corrupt(&error));
            }
        }
        // The header of the log's first batch may speak of records that are deleted.
        if batch.header.base_offset < batch.log_start {
            return Ok(TimeStep::Again(Effort::Light));
        }
        budget.waste(walked_bytes);
        Ok(if budget.is_spent() { TimeStep::OverBudget } else { TimeStep::Again(Effort::Light) })
    }

    /// Takes all steps on this thread. `log` gives the log for each step.
    pub fn finish<L: Deref<Target = Log>>(
        mut self,
        log: impl Fn() -> L,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        let mut budget = SearchBudget::default();
        loop {
            match self.step(log(), Effort::Heavy, &mut budget)? {
                TimeStep::Done(found) => return Ok(found),
                TimeStep::Again(_) => {}
                TimeStep::OverBudget => {
                    let reason = "too many batches claim a time that none of their records has";
                    return Err(LogError::corrupt(&log().directory, reason).into());
                }
            }
        }
    }

    fn look_at_evicted(&mut self, log: &Log) -> Result<Look, ReadError> {
        let Some(evicted) = log.evicted_from(Offset(self.from)) else { return Ok(Look::Nothing) };
        let remote = log.remote()?;
        if self.timestamp_ms.is_none() {
            let on_disk = greatest_timestamp(&log.segments)?.map(|(timestamp_ms, _)| timestamp_ms);
            self.timestamp_ms = remote.newest_ms(evicted.clone())?.filter(|newest| Some(*newest) >= on_disk);
        }
        let Some(timestamp_ms) = self.timestamp_ms else { return Ok(Look::Nothing) };
        let bytes = match remote.first_reaching(timestamp_ms, evicted.clone())? {
            Some(first) => log.evicted_batches(first.max(evicted.start)..evicted.end, LIGHT_BYTES)?,
            None => None,
        };
        let Some(bytes) = bytes else {
            self.from = evicted.end.0;
            return Ok(Look::Nothing);
        };
        for batch in batches(&bytes).map_while(Result::ok) {
            if claims(&batch.header, timestamp_ms) {
                return Ok(Look::At(Candidate {
                    path: PathBuf::new(),
                    place: SlicePlace::Memory(bytes.slice_ref(batch.bytes)),
                    header: batch.header,
                    timestamp_ms,
                    log_start: log.log_start,
                }));
            }
            self.from = batch.header.next_offset();
        }
        Ok(Look::Further)
    }

    fn next_candidate(&self, log: &Log) -> Result<Option<Candidate>, LogError> {
        let log_start = log.log_start;
        let mut segments = &log.segments[log.segment_for(log_start)..];
        let timestamp_ms = match self.timestamp_ms {
            Some(timestamp_ms) => {
                segments = &log.segments[log.segment_for(log_start.max(self.from))..];
                timestamp_ms
            }
            None => {
                let Some((timestamp_ms, index)) = greatest_timestamp(segments)? else { return Ok(None) };
                segments = &segments[index..=index];
                timestamp_ms
            }
        };
        for segment in segments {
            if segment.max_timestamp()?.is_none_or(|max| max.timestamp_ms < timestamp_ms)
                || segment.size_bytes() == 0
            {
                continue;
            }
            let mut start = segment.position_by_time(timestamp_ms)?;
            if self.from > segment.base_offset() {
                let Some(next) = segment.holding(self.from)? else { continue };
                start = start.max(next.position);
            }
            let mut scanner = segment.scanner(start, SWEEP_BYTES)?;
            while let Some((position, header)) = scanner.next()? {
                if claims(&header, timestamp_ms) && header.last_offset() >= log_start.max(self.from) {
                    let (path, place) =
                        (segment.path(LOG), SlicePlace::File { file: segment.file()?, position });
                    return Ok(Some(Candidate { path, place, header, timestamp_ms, log_start }));
                }
            }
        }
        Ok(None)
    }
}

/// Markers are no records. A batch that a cleaner has emptied keeps its time.
fn claims(header: &BatchHeader, timestamp_ms: i64) -> bool {
    header.max_timestamp >= timestamp_ms && !header.is_control() && header.records_count != 0
}

/// With the index of the first segment that holds it.
fn greatest_timestamp(segments: &[Segment]) -> Result<Option<(i64, usize)>, LogError> {
    let mut greatest: Option<(i64, usize)> = None;
    for (index, segment) in segments.iter().enumerate() {
        if let Some(max) = segment.max_timestamp()?
            && greatest.is_none_or(|(timestamp_ms, _)| max.timestamp_ms > timestamp_ms)
        {
            greatest = Some((max.timestamp_ms, index));
        }
    }
    Ok(greatest)
}

impl Candidate {
    /// The record with these deltas, if it answers the search.
    fn wanted(&self, offset_delta: i32, timestamp_delta: i64) -> Option<TimestampedOffset> {
        let header = &self.header;
        // Copied batches were not looked into when they came.
        if !(0..=header.last_offset_delta).contains(&offset_delta) {
            return None;
        }
        let offset = header.base_offset + i64::from(offset_delta);
        let timestamp_ms = match header.timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp,
            TimestampType::CreateTime => header.base_timestamp.wrapping_add(timestamp_delta),
        };
        (offset >= self.log_start && timestamp_ms >= self.timestamp_ms).then_some(TimestampedOffset {
            timestamp_ms,
            offset: Offset(offset),
            leader_epoch: LeaderEpoch(header.leader_epoch),
        })
    }

    fn read(&self) -> Result<Bytes, LogError> {
        let slice = LogSlice {
            place: self.place.clone(),
            length: self.header.size_bytes(),
            first_offset: Offset(self.header.base_offset),
            end_offset: Offset(self.header.next_offset()),
        };
        slice.read_in(&self.path)
    }

    fn corrupt(&self, error: &dyn std::fmt::Display) -> ReadError {
        match self.place {
            SlicePlace::File { position, .. } => {
                LogError::corrupt(&self.path, format!("at byte {position}: {error}")).into()
            }
            SlicePlace::Memory(_) => {
                ReadError::RemoteDamage(format!("at offset {}: {error}", self.header.base_offset))
            }
        }
    }
}
