//! Runs the pure decisions of `control` on the Raft log. An *image* is the cluster's metadata in memory. On the active
//! controller, one task, the *writer*, decides each request on the *draft*, which is the committed image plus the
//! changes in flight. It appends the resulting records as a *batch*, and replies when they are committed. Every
//! controller replays the committed batches into its image, and keeps the newest for the brokers that subscribe.

pub mod controller;
mod dial;
pub mod disk;
pub mod listener;
mod narrate;
pub mod operation;
pub mod pending;
pub mod publisher;
pub mod state;
mod status;

pub use controller::QuorumController;
pub use listener::MetadataListener;
pub use operation::{Committed, OperationContext, WriteError};
pub use publisher::Publisher;
pub use status::{ControllerStatus, await_election};
