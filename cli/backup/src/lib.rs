//! The engines of `kagami backup`, `restore` and `revert`, which run the daemons' own code in the command (ADR 191).
//!
//! - `run` writes a backup with `embedded` nodes, and `points` judges its restore points.
//! - `restore` sends a point to Apache Kafka, `revert` takes an accident back there, and `rebuild` makes a Kagami
//!   cluster of a point.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

#[macro_use]
extern crate cli_support;

pub mod committed;
pub mod embedded;
pub mod kafka_name;
pub mod points;
pub mod rebuild;
pub mod record_lines;
pub mod restore;
pub mod revert;
pub mod run;
pub mod store;
