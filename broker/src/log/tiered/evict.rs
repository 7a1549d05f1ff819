//! To evict is to delete segments whose batches the remote tier has. The log start stays.

use common::ids::Offset;
use common::process::fault;

use super::standing::Standing;
use crate::log::error::LogError;
use crate::log::log::Log;
use crate::log::retention::Retention;
use crate::log::shared_log::SharedLog;
use crate::log::truncation::marks::BatchMark;

#[derive(Clone, Copy, Debug)]
pub struct Eviction<'a> {
    /// No offset at or above it goes.
    pub below: Offset,
    /// An uploaded batch. If the log holds it, the batches up to it are those of the remote tier.
    pub mark: BatchMark,
    /// What stays on the disk: the local retention, or `Retention::NOTHING`.
    pub keeps: Retention,
    /// See `LocalBase::note`.
    pub note: &'a [u8],
}

impl SharedLog {
    /// Returns the number of segments that went. If one goes, the call holds the log's lock for several syncs.
    pub fn evict(&self, eviction: Eviction<'_>, now_ms: i64) -> Result<usize, LogError> {
        let mut log = self.maintain();
        let active_base = log.active().base_offset();
        let evicted = log.evict(eviction, self.high_watermark(), now_ms);
        if log.active().base_offset() != active_base || matches!(evicted, Ok(1..)) {
            self.keep_written();
        }
        drop(log);
        self.reporting(evicted)
    }
}

impl Log {
    pub(in crate::log) fn evict(
        &mut self,
        eviction: Eviction<'_>,
        high_watermark: Offset,
        now_ms: i64,
    ) -> Result<usize, LogError> {
        self.check_online()?;
        let Some(tier) = self.tier else { return Ok(0) };
        let proven = eviction.below.min(eviction.mark.end_offset()).min(tier.remote_end);
        // The state of the producers is unknown behind a missing range.
        let limit = proven.min(high_watermark).min(self.hole().unwrap_or(proven)).0;
        // This disk may be the only donor for what the bucket has lost.
        let needed = self
            .remote_losses()
            .into_iter()
            .map(|lost| lost.start.0)
            .find(|lost| *lost >= self.local_start());
        let limit = limit.min(needed.unwrap_or(limit));
        // Replicas are cleaned differently, so the objects may hold a value whose tombstone this log has lost.
        if limit <= self.local_start() || self.was_compacted() {
            return Ok(0);
        }
        let rolls = self.is_active_due(limit, eviction.keeps, now_ms)?;
        if (!rolls && self.evictable(limit, eviction.keeps, now_ms)? == 0)
            || self.standing(eviction.mark.end_offset(), Some(eviction.mark))? != Standing::Holds
        {
            return Ok(0);
        }
        if rolls {
            let rolled = self.roll(self.end_of_batches(), now_ms);
            self.failing(rolled)?;
        }
        let count = self.evictable(limit, eviction.keeps, now_ms)?;
        if count == 0 {
            return Ok(0);
        }
        let start = self.segments[count].base_offset();
        let last = self.marks_on_disk(Offset(start - 1), 1)?.pop().filter(|last| last.last_offset.0 < start);
        let base = self.base_at(start, last, eviction.note.to_vec())?;
        let stored = self.store_base(&base);
        self.failing(stored)?;
        fault::point_blocking("log.evict.remove", start);
        let removed = self.write_manifest_before_removal(0..count).and_then(|()| self.remove_first(count));
        // The base says that these segments are gone. A start removes what is left of them.
        self.failed |= removed.is_err();
        removed.map(|()| count)
    }

    /// Only a closed segment can go. The remote end has to move before the next segment is due.
    fn is_active_due(&mut self, limit: i64, keeps: Retention, now_ms: i64) -> Result<bool, LogError> {
        let active = self.active_mut();
        let size_bytes = active.size_bytes();
        Ok(size_bytes > 0
            && active.base_offset() < limit
            && !keeps.keeps(active.begun_ms()?, size_bytes, now_ms))
    }

    /// How many closed segments may go. Those that lie below the log start anyway do not start an eviction.
    fn evictable(&self, limit: i64, keeps: Retention, now_ms: i64) -> Result<usize, LogError> {
        let (mut newer_bytes, mut count) = (self.size_bytes(), 0);
        for index in 0..self.segments.len() - 1 {
            let stretch = self.stretch_of(index)?;
            newer_bytes -= stretch.size_bytes;
            if stretch.end.0 <= self.log_start {
                continue;
            }
            if stretch.end.0 > limit || keeps.keeps(stretch.newest_ms, newer_bytes, now_ms) {
                break;
            }
            count = index + 1;
        }
        Ok(count)
    }
}
