//! The bucket, and the one reader over both tiers.

use super::super::Mutation;
use super::super::ranges::{BatchId, Range, Run, Tier};
use super::World;
use super::batches::{Aborted, Producers};

#[derive(Clone, Debug)]
pub struct Object {
    pub range: Range,
    /// None where the uploader had a hole.
    pub batches: Vec<Option<BatchId>>,
    pub producers_before: Producers,
    pub producers_after: Producers,
    pub aborted: Vec<Aborted>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unread {
    NotNow,
    /// No object of the run has this offset.
    Corrupt(Run, i64),
    /// The log has no such offset.
    NoRecords,
}

impl World<'_> {
    pub fn make_object(&self, run: Run, from: i64, producers_before: Producers, ids: &[BatchId]) -> Object {
        let (producers_after, aborted) = self.batches.replay(producers_before, ids);
        let range = Range { run, from, to: from + ids.len() as i64 };
        let batches = Vec::from_iter(ids.iter().copied().map(Some));
        Object { range, batches, producers_before, producers_after, aborted }
    }

    /// The object that serves the offset, and the end of its range. Any would do, so the last to arrive is taken.
    pub fn object_at(&self, replica: usize, ranges: &[Range], offset: i64) -> Result<(&Object, i64), Unread> {
        let range = ranges.iter().find(|range| range.holds(offset)).ok_or(Unread::NoRecords)?;
        if !self.reaches_store(replica) {
            return Err(if self.play.has(Mutation::NotNowIsNoRecords) {
                Unread::NoRecords
            } else {
                Unread::NotNow
            });
        }
        let found = self.bucket.iter().rfind(|it| it.range.run == range.run && it.range.holds(offset));
        Ok((found.ok_or(Unread::Corrupt(range.run, offset))?, range.to))
    }

    pub fn read_remote(&self, replica: usize, ranges: &[Range], offset: i64) -> Result<BatchId, Unread> {
        let (object, _) = self.object_at(replica, ranges, offset)?;
        object.batches[(offset - object.range.from) as usize].ok_or(Unread::NoRecords)
    }

    pub fn read(&self, replica: usize, offset: i64) -> Result<BatchId, Unread> {
        let held = &self.replicas[replica];
        match held.log.slice(offset, offset + 1) {
            Some(_) if held.log.hole == Some(offset) => Err(Unread::NotNow),
            Some(found) => Ok(found[0]),
            None => self.read_remote(replica, held.ranges(), offset),
        }
    }

    /// The producer state at an offset above the log start.
    pub fn remote_producers(&self, replica: usize, tier: &Tier, offset: i64) -> Result<Producers, Unread> {
        let (object, _) = self.object_at(replica, &tier.ranges, offset - 1)?;
        if self.play.has(Mutation::AttachTakesObjectsEnd) {
            return Ok(object.producers_after);
        }
        let below = object.batches[..(offset - object.range.from) as usize].iter().flatten();
        Ok(self.batches.replay(object.producers_before, &Vec::from_iter(below.copied())).0)
    }

    pub fn is_aborted(&self, replica: usize, producer: usize, offset: i64) -> Result<bool, Unread> {
        let held = &self.replicas[replica];
        let mut next = offset;
        while offset < held.log.local_start && held.ranges().last().is_some_and(|last| next < last.to) {
            let (object, range_end) = match self.object_at(replica, held.ranges(), next) {
                Err(Unread::Corrupt(..)) if self.play.has(Mutation::LostTrailerHasNoAborts) => break,
                found => found?,
            };
            let end = if self.play.has(Mutation::MarkersBeyondRangeCount) { i64::MAX } else { range_end };
            if object.aborted.iter().any(|it| it.marker < end && it.covers(producer, offset)) {
                return Ok(true);
            }
            let is_open = object.producers_after[producer].is_some_and(|first| first <= offset);
            if object.range.to <= end && !is_open {
                return Ok(false);
            }
            if self.play.has(Mutation::AbortsOfOneObject) {
                break;
            }
            next = object.range.to.min(range_end);
        }
        let (_, aborted) = self.batches.replay(held.log.producers, &held.log.batches);
        Ok(aborted.iter().any(|it| it.covers(producer, offset)))
    }
}
