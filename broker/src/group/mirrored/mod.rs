//! PURE: what mirrors mean for groups (docs/run/group-offsets.md).
//!
//! - `admission.rs`: whether a mirror may write the offsets of a group.
//! - `cuts.rs`: offsets follow the cuts of their partitions.

mod admission;
mod cuts;

pub(super) use admission::LastUses;
