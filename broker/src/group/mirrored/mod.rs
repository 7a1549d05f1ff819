//! PURE: what mirrors mean for groups (docs/run/mirror/group-offsets.md).
//!
//! - `admission.rs`: whether a mirror may write the offsets of a group.
//! - `cuts.rs`: offsets follow the cuts of their partitions.
//! - `drills.rs`: which groups a test has created during a drill.
//! - `fields.rs`: what an offset of a copy stores beside Kafka's fields.
//! - `retention.rs`: when an offset of a copy may expire.
//! - `stamps.rs`: offsets that travel with the transactions of a synchronous mirror.
//! - `third_clusters.rs`: which offsets the mirror of another cluster does not get.

mod admission;
mod cuts;
mod drills;
mod fields;
mod retention;
mod stamps;
mod third_clusters;

pub(super) use admission::{LastUses, is_marked};
pub(super) use cuts::RecentCuts;
pub(super) use drills::TestGroup;
pub(super) use fields::stored_fields;
pub use retention::FullRounds;
