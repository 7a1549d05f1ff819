//! Automatic failover: a bucket at a third place grants either a lift or a failover (ADR 149).

mod arming;
pub mod bucket;
pub mod error;
pub mod probe;
pub mod questions;
pub mod setup;
pub mod store;
pub mod takeover;
