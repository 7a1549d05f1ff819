//! A source with too few replicas acknowledges `acks=1`, but its high watermark stands still. A copy that has reached
//! that mark is complete only up to the last time at which the source's log ended below it (ADR 161).

use common::ids::Offset;

use super::{Known, Lag};

/// Working replicas take less time to fetch a record.
const STANDING_MS: i64 = 5_000;

impl Known {
    /// The source's high watermark has long stayed below its log end.
    pub(super) fn is_withheld(&self) -> bool {
        self.log_end.is_some_and(|(end, asked_ms)| {
            Some(end) > self.source && self.vouched_ms() >= asked_ms + STANDING_MS
        })
    }

    /// When the copy last had all that the source had accepted.
    pub(super) fn complete_ms(&self) -> Option<i64> {
        let caught_up_ms = self.caught_up_ms();
        if self.is_withheld() { caught_up_ms.min(self.replicated_ms) } else { caught_up_ms }
    }
}

impl Lag {
    /// The source has told its log end. This rings no alarm, so that an idle partition rests.
    pub fn source_log_ends_at(&self, step: u32, end: Offset, asked_ms: i64) {
        let mut known = self.known.lock();
        match known.log_end {
            _ if known.step != step => return,
            Some((earlier, at_ms)) if Some(earlier) <= known.source => known.replicated_ms = Some(at_ms),
            Some((earlier, _)) if earlier <= end => return,
            _ => {}
        }
        known.log_end = Some((end, asked_ms));
    }
}
