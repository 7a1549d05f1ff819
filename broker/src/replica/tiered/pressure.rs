//! When a mirror has to wait for room on a disk (ADR 110).

use super::facts::Stall;
use super::sight::bytes_between;
use crate::replica::partition::Partition;

/// Above the fill at which eviction ignores the local retention.
const PAUSE_PERCENT: u8 = 85;

impl Partition {
    /// Whether the disk is nearly full, and a full object of this log waits for its upload or for the synced snapshot.
    /// Neither wait needs a further record, so a pause ends by itself.
    pub fn awaits_eviction(&self) -> bool {
        let (log, high_watermark) = {
            let inner = self.lock_for_job();
            if !inner.tiered.settings.uploads {
                return false;
            }
            (inner.log.clone(), inner.state.high_watermark())
        };
        if log.directory().fill_percent() < Some(PAUSE_PERCENT) {
            return false;
        }
        let stall = self.tier_facts().and_then(|facts| facts.leader?.stall);
        if matches!(stall, Some(Stall::Compacted | Stall::WasCompacted(_))) {
            return false;
        }
        let evictable_end = self.tiering().synced.image().tier(self.id).map(|tier| tier.remote_end);
        let log = log.read();
        let from = evictable_end.map_or(log.local_start_offset(), |end| end.max(log.local_start_offset()));
        bytes_between(&log, from, log.last_stable_offset(high_watermark)) >= Some(self.tiering().object_bytes)
    }
}
