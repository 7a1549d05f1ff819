//! Counts the removed offsets that ordinary retention would have kept. The previous point keeps their objects alive.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::time::Duration;

use broker_log::{RecordPlace, walk_records};
use common::ids::{Offset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::tier::PartitionTier;
use common::process::concurrent::join_all;
use protocol::record_batch::{Batch, NO_TIMESTAMP, batches};
use tokio::time::{Instant, timeout_at};
use tracing::warn;

use super::{Comparison, Removal};
use crate::objects::{ObjectError, Objects};
use crate::points::ends::first_reaching;
use crate::points::reading::AT_ONCE;
use crate::reader::history::History;

/// The new point waits for so long.
const PATIENCE: Duration = Duration::from_secs(30);
/// The source's clock decides what is overdue, and may be ahead by a tenth of the retention, up to this time.
const MOST_SKEW_MS: i64 = 3_600_000;
/// Of one batch, unpacked.
const MOST_FILLER_BYTES: usize = 4 << 20;

#[derive(Clone, Copy)]
pub struct Survey<'a> {
    pub objects: &'a Objects,
    pub comparison: Comparison<'a>,
    /// The snapshot of the previous point. It is empty if it cannot be read.
    pub previous: &'a MetadataImage,
    /// It also has the objects beyond the moment of the new point.
    pub present: &'a MetadataImage,
    pub now_ms: i64,
}

fn is_filler(batch: &Batch<'_>) -> bool {
    let (header, mut is_empty) = (&batch.header, true);
    header.max_timestamp == NO_TIMESTAMP
        && header.compression().is_ok_and(|codec| {
            let visit = |record: &RecordPlace| {
                is_empty = record.key_bytes.is_none_or(|bytes| bytes == 0) && record.value_is_null;
                if is_empty { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            };
            walk_records(codec, batch.body(), header.records_count, MOST_FILLER_BYTES, visit).is_ok()
        })
        && is_empty
}

impl Survey<'_> {
    /// A removal that cannot be checked counts as early, because a missed wipe is worse than a false alarm.
    pub async fn early_offsets(self, removals: &[Removal]) -> HashMap<TopicId, i64> {
        let (until, mut early, mut unchecked) =
            (Instant::now() + PATIENCE, HashMap::<TopicId, i64>::new(), 0);
        for removals in removals.chunks(AT_ONCE) {
            let looks = Vec::from_iter(removals.iter().map(|it| timeout_at(until, self.overdue_end(it))));
            for (Removal { id, offsets, .. }, found) in removals.iter().zip(join_all(looks).await) {
                let overdue_end = found.ok().and_then(Result::ok);
                unchecked += usize::from(overdue_end.is_none());
                let count =
                    offsets.end.0 - overdue_end.unwrap_or(offsets.start).clamp(offsets.start, offsets.end).0;
                let sum = early.entry(id.topic_id).or_default();
                *sum = sum.saturating_add(count);
            }
        }
        if unchecked > 0 {
            warn!(
                partitions = unchecked,
                "cannot read whether removed records were overdue, so they count as removed early"
            );
        }
        early
    }

    /// Retention by time stops at the first record that is not overdue. Retention by size leaves at least its limit.
    async fn overdue_end(self, removal: &Removal) -> Result<Offset, ObjectError> {
        let Removal { id, offsets, retention } = removal;
        let kept_ms = retention.ms - (retention.ms / 10).min(MOST_SKEW_MS);
        let since_ms = self.now_ms.saturating_sub(kept_ms);
        if since_ms > self.comparison.previous.written_ms || self.may_be_full(removal).await? {
            return Ok(offsets.end);
        }
        let Some(log) = self.previous.saved(*id) else { return Ok(offsets.start) };
        let since_ms = match retention.ms {
            // Fillers have no time, so the search passes them.
            i64::MAX if self.begins_with_fillers(log, offsets.start).await => 0,
            i64::MAX => return Ok(offsets.start),
            _ => since_ms,
        };
        for range in log.ranges_within(offsets.start, offsets.end) {
            if let Some(first) = first_reaching(self.objects, &range, since_ms).await? {
                return Ok(first);
            }
        }
        Ok(offsets.end)
    }

    /// `kagami restore` advances a log with empty records, and deletes them again.
    async fn begins_with_fillers(self, tier: &PartitionTier, from: Offset) -> bool {
        let history = History { objects: self.objects, tier };
        let read = Box::pin(history.batches_from(from)).await;
        read.is_ok_and(|(bytes, _)| {
            batches(&bytes).next().is_some_and(|first| first.is_ok_and(|it| is_filler(&it)))
        })
    }

    /// The bucket lacks the newest records, so half of the limit is enough. A late partition may lack any amount.
    async fn may_be_full(self, Removal { id, retention, .. }: &Removal) -> Result<bool, ObjectError> {
        if retention.bytes == i64::MAX {
            return Ok(false);
        }
        if self.comparison.next.moment.as_ref().is_some_and(|moment| moment.late.contains_key(id)) {
            return Ok(true);
        }
        let mut size_bytes = 0_u64;
        for range in self.present.saved(*id).map(|log| log.ranges.as_slice()).unwrap_or_default() {
            let listed = self.objects.size_bytes(&range.run, range.from..range.end).await;
            size_bytes = size_bytes.saturating_add(listed.map_err(ObjectError::NotNow)?);
        }
        Ok(size_bytes >= retention.bytes.unsigned_abs() / 2)
    }
}
