//! Transactions (docs/use/transactions.md).
//!
//! The coordinator keeps each transactional id in a shard of `__transaction_state`. `steps` decides, `service` runs
//! the steps for requests, and `finisher` does the work that no client asks for.
//! `commit_sender` brings a commit to a synchronous copy before its markers leave.
//! `verification` is the question that the leader of a partition asks a coordinator.

mod admin;
mod commit_sender;
mod error;
mod finisher;
mod marker_sender;
mod moved;
pub mod offers;
mod partitions;
mod queues;
mod routes;
mod service;
mod shard;
mod state;
pub mod steps;
pub mod verification;

pub use error::TransactionError;
pub use service::TransactionCoordinator;
pub use shard::{Entry, TransactionShard};
pub use state::{Ending, Partitions, Producer, Status, Transaction};
pub use steps::VERSION_2;
