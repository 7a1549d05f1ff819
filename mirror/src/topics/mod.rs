//! PURE: the topics and partitions of one mirror.

pub mod expiry;
pub mod partitions;
pub mod pause;
pub mod skipped;
pub mod substitute_id;
pub mod summary;
