//! PURE: the topics that a backup holds beyond its restore points, such as one that an accident has emptied (ADR 176).
//!
//! They are metadata, so each point has them all, and a backup that continues from the store loses none.

use std::sync::Arc;

use crate::ids::*;
use crate::metadata::fields::{codes, fields};

use super::{RemoteRange, Tiers};

/// The first level of `kagami.metadata.version` at which a backup holds topics and counts keys.
pub const HELD_LEVEL: i16 = 8;

/// Why the later points lack records of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossCause {
    /// By DeleteRecords, or by a changed config.
    RemovedEarly,
    /// Most keys of a compacted topic are gone.
    KeysDeleted,
    Deleted,
    /// Kafka has lost most of the log from its end.
    Truncated,
    /// No accident: the copy could not go on, and the backup has copied the topic anew.
    SetAside,
}

codes!(LossCause { 0 RemovedEarly, 1 KeysDeleted, 2 Deleted, 3 Truncated, 4 SetAside });

/// One topic as a restore point had it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldTopic {
    pub name: String,
    pub id: TopicId,
    pub point: MetadataOffset,
    pub point_ms: i64,
    pub cause: LossCause,
    /// The time of the first point that showed the loss.
    pub seen_ms: i64,
    /// The sweep spares these.
    pub ranges: Vec<RemoteRange>,
    /// The point's sections of these names, reduced to the topic.
    pub snapshot: Vec<u8>,
    pub groups: Vec<u8>,
}

fields!(HeldTopic { name, id, point, point_ms, cause, seen_ms, ranges, snapshot, groups });

pub type HeldTopics = imbl::OrdMap<(MetadataOffset, TopicId), Arc<HeldTopic>>;

impl Tiers {
    pub fn held_ranges(&self) -> Vec<RemoteRange> {
        self.held.values().flat_map(|held| held.ranges.iter().cloned()).collect()
    }

    pub(in crate::metadata) fn expire_points(&mut self, below: MetadataOffset) {
        while self.points.front().is_some_and(|point| point.offset < below) {
            self.points.pop_front();
        }
    }
}
