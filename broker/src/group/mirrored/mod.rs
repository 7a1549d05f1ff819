//! PURE: what mirrors mean for groups (docs/run/group-offsets.md).
//!
//! - `admission.rs`: whether a mirror may write the offsets of a group.
//! - `cuts.rs`: offsets follow the cuts of their partitions.
//! - `retention.rs`: when an offset of a copy may expire.

mod admission;
mod cuts;
mod retention;

pub(super) use admission::LastUses;
pub(super) use cuts::RecentCuts;
pub use retention::FullRounds;
