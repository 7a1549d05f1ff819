//! PURE: makes a restore point show all logs at one time (ADR 136).
//!
//! A *restore point* is a snapshot of the metadata in the bucket, from which topics are restored. Each partition
//! uploads at its own pace, so the uploads end at different times. So the broker that writes a point fixes a *moment*.
//! Each leader *notes* its log end then, and uploads up to there. A partition that falls short is *late*.
//!
//! `timing` says how long the writer waits, and when a leader uploads for it. `progress` follows the notes of one
//! partition, and `snapshot` writes the ends into the point's metadata.
//!
//! The invariant: a point ends each partition at its log end of the moment, or calls it late (rules.md#tier-moment).

mod progress;
mod snapshot;
mod timing;

use std::collections::{BTreeMap, BTreeSet};

use common::ids::TopicIdPartition;

pub use progress::{Ending, History, InSnapshot, Note, Observed, Progress, Saved};
pub use snapshot::{end_at, history, in_snapshot, is_saved, saved_partitions};
pub use timing::{Patience, Wish};

/// Times are by the writer's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Moment {
    /// Each partition that is not late has all its records up to this time.
    pub complete_ms: i64,
    /// Each with the time up to which it is complete, if that is known.
    pub late: BTreeMap<TopicIdPartition, Option<i64>>,
    /// These may lack what an application wrote before it committed the point's group offsets.
    pub lack_results: BTreeSet<TopicIdPartition>,
}

impl Moment {
    pub fn is_complete(&self) -> bool {
        self.late.is_empty()
    }

    /// Only for a partition that the point holds. For a copy, the time is about the records of its source.
    pub fn complete_ms_of(&self, id: TopicIdPartition) -> Option<i64> {
        self.late.get(&id).copied().unwrap_or(Some(self.complete_ms))
    }

    /// The partitions that are late or lack results.
    pub fn named(&self) -> BTreeSet<TopicIdPartition> {
        self.late.keys().chain(&self.lack_results).copied().collect()
    }

    /// `wall_ahead_ms` turns the steady time of the ending into a date.
    pub fn add(&mut self, id: TopicIdPartition, ending: &Ending, wall_ahead_ms: i64) {
        match ending.complete_ms.map(|at_ms| at_ms.saturating_add(wall_ahead_ms).max(0)) {
            Some(at_ms) if !ending.is_late => self.complete_ms = self.complete_ms.min(at_ms),
            at_ms => self.late.extend([(id, at_ms)]),
        }
        self.lack_results.extend(ending.lacks_results.then_some(id));
    }
}
