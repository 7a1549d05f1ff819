//! The share coordinator stores which records of a partition a share group has finished. The coordinators are the
//! leaders of `__share_group_state`, whose records are Kafka's (`protocol::share_state`).
//!
//! - `shard.rs`: what the records of one partition say, and which of these records are still needed.
//! - `batches.rs`: how new states of records combine with the stored states.
//! - `cuts.rs`: what a group forgets when the log of its partition is cut.
//! - `operations.rs`: the five questions that other brokers ask.
//! - `service.rs`: runs the operations, and shortens the log.

mod batches;
mod cuts;
mod operations;
mod service;
mod shard;

#[cfg(test)]
pub(super) use batches::combine;
pub use operations::Operation;
pub use service::ShareCoordinator;
pub use shard::StateShard;

#[cfg(test)]
mod tests;
