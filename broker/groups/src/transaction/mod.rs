//! The transaction coordinator (docs/reference/differences.md).
//!
//! It keeps each transactional id in a *shard*, one partition of `__transaction_state`. `steps` decides, `service` runs
//! the steps for requests, and `finisher` does the work that no client asks for. `verification` is the question that
//! the leader of a partition asks a coordinator.
//!
//! A *synchronous copy* is a mirror in another cluster for which this cluster waits, and that duty is a *hold*. The
//! copy stores each commit in its *journal* before the markers leave (`commit_sender`), so a failover can finish it.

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
