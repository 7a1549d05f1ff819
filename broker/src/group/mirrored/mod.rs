//! PURE: what mirrors mean for groups (docs/run/group-offsets.md).
//!
//! - `admission.rs`: whether a mirror may write the offsets of a group.
//! - `cuts.rs`: offsets follow the cuts of their partitions.
//! - `retention.rs`: when an offset of a copy may expire.
//! - `stamps.rs`: offsets that travel with the transactions of a synchronous mirror.

mod admission;
mod cuts;
mod retention;
mod stamps;

pub(super) use admission::LastUses;
pub(super) use cuts::RecentCuts;
pub use retention::FullRounds;
pub(super) use stamps::copied_stamp;
