//! PURE: which of two clusters takes the writes.

pub mod borrowed_configs;
pub mod covered_topics;
pub mod direction;
pub mod pairs;
pub mod rebuilt;
pub mod role;
pub mod source_fence;
pub mod sources;
pub mod third_site;
