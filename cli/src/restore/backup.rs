//! PURE: what a restore point has of the chosen topics.

use std::collections::BTreeMap;
use std::ops::Range;

use common::ids::Offset;
use common::metadata::image::ConfigMap;
use common::metadata::quotas::{Entity, Quota};
use common::metadata::tier::PartitionTier;
use common::security::acl::Acls;
use common::words::total;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The flags that decide which records Kafka gets, and at which offsets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Choice {
    /// Empty: all topics.
    pub topics: Vec<String>,
    pub new_name: Option<String>,
    pub before_ms: Option<i64>,
    pub same_offsets: bool,
}

#[derive(Default)]
pub struct Backup {
    pub point: i64,
    pub owner: String,
    pub time_ms: i64,
    /// A backup that still runs may delete the point from then on.
    pub expires_ms: i64,
    pub topics: Vec<SavedTopic>,
    pub groups: BTreeMap<String, Vec<Position>>,
    /// These two are the source's, and not those of the backup machine.
    pub acls: Acls,
    pub quotas: BTreeMap<(Entity, Quota), f64>,
    /// What does not come back, each with a label for the plan.
    pub notes: Vec<(&'static str, String)>,
}

#[derive(Default)]
pub struct SavedTopic {
    pub name: String,
    pub new_name: String,
    pub id: Uuid,
    pub configs: ConfigMap,
    /// `None`: the point does not tell the source's replication factor.
    pub replicas: Option<i16>,
    pub partitions: Vec<SavedPartition>,
}

pub struct SavedPartition {
    pub tier: PartitionTier,
    pub is_chain: bool,
    /// Only a chain may have counted its records.
    pub records: Option<i64>,
    /// The bucket has no object for these offsets.
    pub lost: Vec<Range<Offset>>,
    pub size_bytes: u64,
    /// Where the first batch begins that is not past `retention.ms`. `None`: not known.
    pub young_from: Option<i64>,
    pub group_offsets: Vec<i64>,
}

/// A group's offset, which lies within the saved offsets of its partition.
pub struct Position {
    /// An index of `Backup::topics`.
    pub topic: usize,
    pub partition: i32,
    pub offset: i64,
    pub metadata: String,
}

impl SavedTopic {
    pub fn size_bytes(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.size_bytes).fold(0, u64::saturating_add)
    }

    pub fn offsets(&self) -> i64 {
        total(self.partitions.iter().map(SavedPartition::offsets))
    }
}

impl SavedPartition {
    pub fn of(tier: PartitionTier) -> SavedPartition {
        SavedPartition {
            young_from: Some(tier.log_start.0),
            tier,
            is_chain: false,
            records: None,
            lost: Vec::new(),
            size_bytes: 0,
            group_offsets: Vec::new(),
        }
    }

    pub fn start(&self) -> i64 {
        self.tier.log_start.0
    }

    pub fn end(&self) -> i64 {
        self.tier.remote_end.0.max(self.start())
    }

    /// Those that the bucket still has.
    pub fn offsets(&self) -> i64 {
        let lost = self.lost.iter().map(|gap| (gap.end.0.min(self.end()) - gap.start.0).max(0));
        self.end() - self.start() - total(lost)
    }

    /// An estimate of the bytes below this offset.
    pub fn bytes_below(&self, offset: i64) -> u64 {
        let share = (offset - self.start()) as f64 / (self.end() - self.start()).max(1) as f64;
        (self.size_bytes as f64 * share.clamp(0.0, 1.0)) as u64
    }
}
