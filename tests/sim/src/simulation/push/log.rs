//! The partition here. Its replicas have the same committed records, but each has a cleaner of its own.

use std::collections::BTreeSet;

use broker_mirroring::to_kafka::push::{LocalRead, Piece};

pub const REPLICAS: usize = 3;

#[derive(Default)]
pub struct Log {
    /// For each offset: the first offset of its batch. `None`: a marker or an aborted record.
    batches: Vec<Option<i64>>,
    pub start: i64,
    pub stable_end: i64,
    cleaned: [BTreeSet<i64>; REPLICAS],
}

impl Log {
    pub fn end(&self) -> i64 {
        self.batches.len() as i64
    }

    pub fn append(&mut self, count: usize, is_committed: bool) {
        let batch = is_committed.then_some(self.end());
        self.batches.extend(std::iter::repeat_n(batch, count));
    }

    pub fn clean(&mut self, replica: usize, offset: i64) {
        if offset < self.stable_end {
            self.cleaned[replica].insert(offset);
        }
    }

    /// A record that no cleaner has removed.
    pub fn is_owed(&self, offset: i64) -> bool {
        self.batches[offset as usize].is_some() && self.cleaned.iter().all(|gone| !gone.contains(&offset))
    }

    /// At most `most` offsets. A new leader's `stable_end` can lag.
    pub fn read(&self, replica: usize, from: i64, most: i64, stable_end: i64) -> LocalRead {
        let mut read = LocalRead {
            end: from.max(stable_end.min(from + most)),
            log_start: self.start,
            stable_end,
            log_end: self.end(),
            ..LocalRead::default()
        };
        // A read takes whole batches.
        let batch_at = |offset: i64| self.batches.get(offset as usize).copied().flatten();
        while read.end > from
            && read.end < stable_end
            && batch_at(read.end).is_some_and(|first| first < read.end)
        {
            read.end += 1;
        }
        for offset in from.max(self.start)..read.end {
            let Some(batch) = batch_at(offset) else { continue };
            if self.cleaned[replica].contains(&offset) {
                read.cleaned = Some(offset);
                continue;
            }
            match read.pieces.last_mut() {
                Some(last) if last.end() == offset && last.offset >= batch => last.count += 1,
                _ => read.pieces.push(Piece { offset, count: 1 }),
            }
        }
        read
    }
}
