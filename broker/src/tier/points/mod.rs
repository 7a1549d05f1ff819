//! Restore points, and the sweep that they guide (ADR 109). Nothing here needs a running cluster.
//!
//! - `format` and `compression`: the bytes of a point. `writing` makes them, and `reading` gets them from the bucket.
//! - `history`: what the points have of a topic. `ends` and `offsets`: where a restored topic and its groups stand.
//! - `sweep` decides what may go, and `sweeping` deletes it. `folders` looks at the owners of a bucket.
//! - `catalog`: all points of the bucket, listed or not. `anchor`: when an unlisted one is safe from the sweep.
//! - `forgotten` and `audit`: the records that only unused objects still have. `release`: the note of an adoption.
//! - `rehearsals`: the owners whose records the cluster does not miss. `unlisted`: the losses that a sweep notices.
//! - `rebuild`: the point from which a whole cluster comes back.
//! - `wipes`: the topics that have lost most of their records since an earlier point.

pub mod anchor;
pub mod audit;
pub mod catalog;
pub mod compression;
pub mod ends;
pub mod folders;
mod forgotten;
pub mod format;
mod history;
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
