//! Which of two clusters accepts writes: fences, site roles, and what a failover records for a later failback.

pub mod coverage;
pub mod detachment;
pub mod failover_report;
pub mod fence;
pub mod last_mirrored;
pub mod role;
pub mod source_fence;
pub mod writer_epochs;
