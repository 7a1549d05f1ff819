//! PURE: what a cluster that was rebuilt from a restore point must still do before it serves clients: place the
//! partitions on its new brokers, and commit the point's group offsets (ADR 133).

use std::collections::BTreeMap;

use crate::ids::*;

use super::fields::fields;
use super::image::MetadataImage;
use super::tier::RestorePoint;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rebuilt {
    /// Of the point's snapshot.
    pub point_offset: MetadataOffset,
    /// By the clock of the point's writer.
    pub point_ms: i64,
    pub unplaced: Option<Unplaced>,
    pub pending_groups: Option<PendingGroups>,
    /// For each partition of a copy, the time up to which the point has its source's records. `None`: not known.
    pub complete_ms: BTreeMap<TopicId, Vec<Option<i64>>>,
}

fields!(Rebuilt { point_offset, point_ms, unplaced, pending_groups, complete_ms });

/// Only a broker knows its rack, so the partitions get their replicas when all these brokers run.
#[derive(Clone, Debug, PartialEq)]
pub struct Unplaced {
    pub brokers: Vec<BrokerId>,
    pub replication_factors: BTreeMap<TopicId, i16>,
}

fields!(Unplaced { brokers, replication_factors });

/// The coordinators of these partitions of `__consumer_offsets` have not committed the point's offsets yet.
#[derive(Clone, Debug, PartialEq)]
pub struct PendingGroups {
    pub point: RestorePoint,
    pub partitions: Vec<i32>,
}

fields!(PendingGroups { point, partitions });

impl MetadataImage {
    pub fn unplaced(&self) -> Option<&Unplaced> {
        self.rebuilt.as_ref()?.unplaced.as_ref()
    }

    /// While there are some, no group coordinator answers a client.
    pub fn pending_groups(&self) -> Option<&PendingGroups> {
        self.rebuilt.as_ref()?.pending_groups.as_ref()
    }

    pub fn is_rebuilding(&self) -> bool {
        self.unplaced().is_some() || self.pending_groups().is_some()
    }

    /// The brokers for which the placement waits.
    pub fn awaited_by_rebuild(&self) -> Vec<BrokerId> {
        let named = self.unplaced().into_iter().flat_map(|unplaced| &unplaced.brokers).copied();
        named.filter(|id| !self.brokers.get(id).is_some_and(|broker| broker.is_active())).collect()
    }
}
