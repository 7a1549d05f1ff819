//! What controllers and brokers share: identifiers, metadata records and the *image* (the cluster's metadata in memory)
//! that replaying them gives, configuration, security, the process, the listener and the Kafka client. A *mirror*
//! copies topics from another cluster, its *source*. A file marked PURE uses no I/O, clock or lock.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod adoption;
pub mod client;
pub mod config;
pub mod disks;
mod expression;
pub mod ids;
pub mod metadata;
pub mod mirror_state;
pub mod names;
pub mod network;
pub mod pauses;
pub mod process;
pub mod process_user;
pub mod rate;
pub mod restore;
pub mod security;
pub mod service;
pub mod text;
pub mod topic_patterns;
pub mod words;
