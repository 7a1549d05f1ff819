//! A Kagami broker: partitions on disk in Kafka's format, replication, mirroring, and Kafka's protocol
//! on its listeners. `server` composes it; the daemon, `kagami dev`, `kagami demo` and the tests all
//! start it there.
//!
//! This crate has the handlers and the server. The layers below them are the crates in this folder (ADR 166).

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod api;
pub mod server;
