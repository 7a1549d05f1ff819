//! Synchronous mirroring at the copy (ADR 74): its leaders confirm records, and its coordinator asks the source to wait.

pub mod commit_fetcher;
pub mod commit_lines;
pub mod confirmer;
pub mod confirming;
pub mod findings;
pub mod holder;
pub mod open_transactions;
pub mod progress;
pub mod settler;
pub mod sweeper;
