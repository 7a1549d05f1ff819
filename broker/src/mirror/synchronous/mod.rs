//! Synchronous mirroring at the copy (ADR 74): its leaders confirm records, and its coordinator asks the source to wait.

pub mod confirmer;
pub mod confirming;
pub mod findings;
pub mod holder;
pub mod progress;
