//! Restore points, and the sweep that they guide (ADR 109). Reading a point needs only the bucket.
//!
//! Only the metadata says which objects form a log. So a broker regularly writes a *restore point* into the bucket: a
//! snapshot of the metadata, with the groups' offsets. A point is *listed* while the metadata names it. The *sweep*
//! deletes the objects that neither a listed point nor an open run needs. After a recovery the cluster writes under a
//! new *owner*, and sweeps an earlier owner's folder only after an operator has *adopted* it. Any folder may hold
//! *forgotten* records, which were uploaded but are missing from the recovered metadata.
//!
//! `writing` makes a point from `format` and `compression`, `reading` gets it back, and `catalog` and `folders` find
//! all points. To restore a topic, `history` suggests a point, `ends` finds where the partitions end, and `offsets`
//! places the groups. `rebuild` does so for a whole cluster, and `wipes` notices mass deletions. `sweep` decides what
//! may go, and `sweeping` deletes it. `forgotten` and `audit` find forgotten records, and `rehearsals` and `release`
//! judge the other owners. A backup's points also have its `account`, and the topics that it has `held`.
//!
//! The invariant: only the sweep deletes a log's objects, and none that a listed point needs (rules.md#tier-sweep).

pub mod account;
pub mod anchor;
pub mod audit;
pub mod catalog;
pub mod compression;
pub mod ends;
pub mod folders;
mod forgotten;
pub mod format;
pub mod held;
mod history;
pub mod keeping;
pub mod offsets;
pub mod older;
pub mod reading;
pub mod rebuild;
pub mod rehearsals;
pub mod release;
mod sweep;
mod sweep_position;
pub mod sweeping;
mod unlisted;
pub mod wipes;
pub mod writing;

pub use sweep::{Needed, due_for_adoption, needs_of};

#[cfg(test)]
mod tests;
