//! Groups of the consumer protocol (KIP-848). The coordinator assigns the partitions, and each member moves towards its
//! target at its own pace.
//!
//! - `state.rs`, `records.rs`: one group, and its records.
//! - `draft.rs`: an operation changes a copy of the group. The difference becomes the records.
//! - `heartbeat.rs`: the one request of the members. `reconcile.rs`: a member's next step towards its target.
//! - `target.rs`: when the group needs a new target. `assignor.rs`: which member gets which partition.
//! - `mixed.rs`: classic members in such a group. `migration.rs`: a group with members changes its protocol.
//! - `describe.rs`, `error.rs`, and `service.rs`, which runs the operations.

pub mod assignor;
mod describe;
mod draft;
mod error;
mod heartbeat;
mod migration;
mod mixed;
mod reconcile;
mod records;
mod service;
mod state;
mod target;

pub use heartbeat::{Heard, Heartbeat};
pub use state::ConsumerGroup;
pub use target::Seen;

#[cfg(test)]
mod tests;
