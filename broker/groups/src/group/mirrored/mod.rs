//! PURE: what mirrors mean for the offsets of groups (docs/outage/applications.md).
//!
//! In a *copy*, a topic mirrored from a source cluster, both the mirror and this cluster's consumers commit offsets.
//! The mirror does so in periodic *rounds*, and *marks* its requests with a tagged field. A log may also get a *cut*: a
//! truncation after which other records reuse offsets. A *drill* is a failover for a test, which is undone afterwards.
//!
//! `admission` lets the mirror write only a group that no client uses here, and `fields` stores who wrote an offset.
//! `cuts` lowers the offsets above a cut, and `retention` delays expiry. `stamps` tells which of two offsets is newer.
//! `drills` finds the groups of a test, and `third_clusters` hides their offsets from the mirrors of other clusters.
//!
//! The invariant: a cut may make a group read records again, but must not make it skip the records that follow.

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
