//! Groups of all kinds, and committed offsets. Their coordinators are the leaders of `__consumer_offsets`,
//! whose records are Kafka's (`protocol::consumer_offsets`).
//!
//! - `shard.rs`: what the records of one partition say, and the events that need no caller.
//! - `kind.rs`, `routing.rs`, `fencing.rs`: which kind a group has, and what the kind means for a request.
//! - `consumer/`: groups of the consumer protocol.
//! - `member.rs`: the members of one classic group, who may be ahead of the records.
//! - `rebalance.rs`: the steps that all members take together. `join.rs`, `sync.rs` and `leave.rs` are the members'
//!   requests.
//! - `offsets.rs`, `expiry.rs`, `admin.rs`: commits, the end of offsets, and what administrators ask.
//! - `tombstones.rs`: deletions that need several batches.
//! - `pending.rs`: offsets of open transactions.
//! - `mirrored/`: offsets that a mirror writes, and offsets of partitions that were cut.
//! - `newest_cut.rs`: the search for cuts that all shards share.
//! - `log_starts.rs`: what a consumer is told of a copied offset below the log start.
//! - `saved.rs`: offsets for restore points. `rebuilt.rs`: the first offsets of a rebuilt cluster.
//! - `test_groups.rs`: the groups that the undo of a drill removes.
//! - `share/`: the members of share groups.
//! - `service.rs`: runs these operations at the coordinator of a group.

mod admin;
mod consumer;
mod expiry;
mod fencing;
mod group_offsets;
mod join;
mod kind;
mod leave;
mod log_starts;
mod member;
mod mirrored;
mod newest_cut;
mod offsets;
mod pending;
mod rebalance;
mod rebuilt;
mod routing;
mod saved;
mod service;
mod shard;
pub mod share;
mod sync;
mod test_groups;
mod tombstones;
mod topic_offsets;

pub use consumer::Heartbeat as ConsumerHeartbeat;
pub use consumer::{Heard, assignor};
pub use join::{Client, Join};
pub use offsets::Commit;
pub use pending::end_transaction;
pub use rebalance::refused_join;
pub use service::{GroupCoordinator, answered};
pub use shard::{AllMembers, Group, GroupShard};

#[cfg(test)]
mod tests;
