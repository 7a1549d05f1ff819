//! The replicated log of the controller quorum: openraft and sled, wired once.
//!
//! The log's payloads are opaque here. The caller that opens a [`RaftLog`] gives it a [`Listener`]. The listener sees
//! every committed payload once, in order. It also makes and loads snapshots of the state that it built from the
//! payloads. No type of openraft leaves this crate.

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
