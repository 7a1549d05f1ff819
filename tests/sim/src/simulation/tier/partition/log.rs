//! What a replica has on its disk.

use super::super::ranges::{BatchId, Range};
use super::batches::{Batches, Producers};

/// The note that each eviction and each attach leaves.
#[derive(Clone, Debug)]
pub struct Base {
    /// The batch before the local start.
    pub mark: BatchId,
    pub ranges: Vec<Range>,
}

#[derive(Clone, Debug, Default)]
pub struct Log {
    /// The log start up to which this replica has deleted.
    pub own_start: i64,
    pub local_start: i64,
    pub batches: Vec<BatchId>,
    /// At the local start.
    pub producers: Producers,
    pub base: Option<Base>,
    pub synced: i64,
    pub applied_cut: u64,
    /// A truncation has left nothing to go on from.
    pub must_attach: bool,
    /// A damaged batch that waits for its repair.
    pub hole: Option<i64>,
    /// For the oracle: the batches that have left the disk in this step.
    pub dropped: Vec<BatchId>,
}

impl Log {
    pub fn end(&self) -> i64 {
        self.local_start + self.batches.len() as i64
    }

    pub fn slice(&self, from: i64, to: i64) -> Option<&[BatchId]> {
        let index = |offset: i64| usize::try_from(offset - self.local_start).ok();
        self.batches.get(index(from)?..index(to)?)
    }

    /// The batch that ends at this offset. The base note stands for the last evicted batch.
    pub fn before(&self, offset: i64) -> Option<BatchId> {
        if offset == self.local_start {
            return self.base.as_ref().map(|base| base.mark);
        }
        self.slice(offset - 1, offset).map(|found| found[0])
    }

    pub fn last(&self) -> Option<BatchId> {
        self.before(self.end())
    }

    pub fn producers_at(&self, offset: i64, all: &Batches) -> Producers {
        all.replay(self.producers, self.slice(self.local_start, offset).unwrap_or_default()).0
    }

    pub fn begin_at(&mut self, offset: i64, producers: Producers, base: Option<Base>, own_start: i64) {
        let (applied_cut, dropped) = (self.applied_cut, [&self.dropped[..], &self.batches].concat());
        *self = Log {
            own_start,
            local_start: offset,
            producers,
            base,
            synced: offset,
            applied_cut,
            dropped,
            ..Log::default()
        };
    }

    pub fn drop_below(&mut self, offset: i64, base: Option<Base>, all: &Batches) {
        self.producers = self.producers_at(offset, all);
        self.dropped.extend(self.batches.drain(..(offset - self.local_start) as usize));
        (self.local_start, self.synced, self.base) = (offset, self.synced.max(offset), base);
        self.hole = self.hole.filter(|hole| *hole >= offset);
    }

    pub fn delete_below(&mut self, start: i64, all: &Batches) {
        if start <= self.own_start {
            return;
        }
        self.own_start = start;
        if self.must_attach || start < self.local_start {
            return;
        }
        if start > self.end() {
            self.begin_at(start, Producers::default(), None, start);
        } else {
            self.drop_below(start, None, all);
        }
        self.dropped.retain(|batch| all[*batch].offset >= start);
    }

    pub fn truncate(&mut self, offset: i64) {
        self.own_start = self.own_start.min(offset);
        if offset < self.local_start {
            return self.give_up();
        }
        let kept = self.batches.len().min((offset - self.local_start) as usize);
        self.dropped.extend(self.batches.drain(kept..));
        self.synced = self.synced.min(offset);
        self.hole = self.hole.filter(|hole| *hole < offset);
    }

    pub fn give_up(&mut self) {
        self.begin_at(self.own_start, Producers::default(), None, self.own_start);
        self.must_attach = true;
    }
}
