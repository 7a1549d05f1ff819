//! PURE: the topics and partitions of one mirror.
//!
//! `partitions` merges the nodes' descriptions, `summary` groups them, and `pause` judges a pause by them. `skipped`
//! and `expiry` cover topics that only one cluster has. `substitute_id` identifies a topic whose source has no ids.

pub mod expiry;
pub mod partitions;
pub mod pause;
pub mod skipped;
pub mod substitute_id;
pub mod summary;
