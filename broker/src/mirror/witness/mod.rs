//! Automatic failover: a bucket at a third place grants either a lift or a failover (ADR 149).

pub mod bucket;
pub mod error;
pub mod probe;
pub mod store;
