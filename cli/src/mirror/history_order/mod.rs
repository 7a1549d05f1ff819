//! Finds out which of two clusters took over last, because a failback at that one would truncate production's records.
//! It compares the times in both clusters' *histories* of commands, in which a *release* has made topics writable.
//! Frozen: it decides only where one side lacks the newer record of takeovers, a chain of writer epochs (ADR 60).

pub(super) mod direction;
pub(super) mod hidden;
pub mod history;
