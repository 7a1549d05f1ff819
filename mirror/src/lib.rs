//! The rules of mirroring that brokers, controllers and the command share. Only `handlers` and
//! `status::group_survey::client` know of connections. All other modules are pure.
//!
//! Each module uses only those below it in this list, which tests/it/structure.rs checks.
//! - [`handlers`]: what a client may ask of a mirror, and may see of it.
//! - [`operation`]: the steps of a failover, a failback, a switchover and each other stored operation.
//! - [`synchronous`]: a source that waits for its copy, and automatic failover with a witness.
//! - [`status`]: the state of a copy: readiness, verification, and the report of a failover.
//! - [`compatibility`]: whether the source's clients and settings would work in this cluster.
//! - [`sides`]: which of two clusters takes the writes.
//! - [`topics`]: the topics and partitions of one mirror.
//! - [`reason`]: the codes, sentences and suggested commands of all findings, from the crate `kagami-reason`.

pub mod compatibility;
pub mod handlers;
pub mod operation;
pub mod sides;
pub mod status;
pub mod synchronous;
pub mod topics;

pub use kagami_reason as reason;
