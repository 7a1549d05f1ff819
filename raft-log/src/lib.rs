//! The replicated log of the controller quorum: openraft and sled, wired once. No type of openraft leaves this crate.
//!
//! The payloads are opaque here. The caller that opens a [`RaftLog`] gives it a [`Listener`], which sees every
//! committed payload once, in order, and makes and loads snapshots. Raft assumes that no disk is lost, copied or
//! restored. Operators do all three, so a voter is named by its node id and its directory id, and many modules check
//! that assumption.
//!
//! - `raft_log` is the handle. `store`, `snapshot`, `network` and `state_machine` are what openraft runs on.
//! - `founding` forms the first quorum. `announce` and `membership` change it. `early_election` replaces a dead leader.
//! - `identity` detects a copied directory, and `term` and `history` a restored one. `recovery` goes on without a lost
//!   majority, and `lineage` keeps the old voters out afterwards. `simulation` and `proof` serve the tests.
//!
//! The invariant: a controller that finds two histories stops or is refused, so that they are never mixed.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod announce;
mod config;
mod contact;
mod crash;
mod early_election;
mod error;
mod files;
pub mod first_release;
mod founding;
mod gate;
mod history;
mod identity;
mod leadership;
mod lineage;
mod listener;
mod membership;
mod network;
#[cfg(any(test, feature = "proof"))]
pub mod proof;
mod raft_log;
pub mod recovery;
#[cfg(any(test, feature = "proof"))]
pub mod simulation;
mod snapshot;
mod state_machine;
mod status;
mod store;
mod store_witness;
mod term;
mod type_config;
mod unknown_data;

pub use config::{RaftLogConfig, VoterId};
pub use error::{AppendError, MembershipError, OpenError, RaftLogError, ReadIndexError};
pub use leadership::Leadership;
pub use listener::Listener;
pub use network::dial::refuses_connections;
pub use raft_log::RaftLog;
pub use status::{QuorumReplica, QuorumStatus};
