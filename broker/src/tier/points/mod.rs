//! Restore points, and the sweep that they guide (ADR 109). Nothing here needs a running cluster.
//!
//! - `format` and `reading`: the bytes of a point, and how they come from the bucket.
//! - `history`: what the points have of a topic. `ends` and `offsets`: where a restored topic and its groups stand.
//! - `sweep` decides what may go, and `sweeping` deletes it. `folders` looks at the owners of a bucket.

pub mod ends;
pub mod folders;
pub mod format;
mod history;
pub mod offsets;
pub mod older;
pub mod reading;
mod sweep;
pub mod sweeping;

pub use sweep::{due_for_adoption, needs_of};

#[cfg(test)]
mod tests;
