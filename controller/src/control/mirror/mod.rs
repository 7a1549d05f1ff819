//! Decides the metadata records of mirrors (docs/development/rules.md, "Mirrored data" and "State and safety"). A
//! *mirror* keeps read-only *copies* of a *source* cluster's topics, and its *patterns* add new topics by name. An
//! *Add* makes a topic a copy, and begins an *association* with the mirror. A *cut* is a committed truncation, and a
//! *release* makes a partition writable in a failover. The *image* is the metadata in memory, and a *batch* is one
//! atomic commit.
//!
//! Each module uses only those below it in this list, which `tests/it/structure.rs` checks:
//!
//! 1. `hooks`, `rebuilt`, `separation`, `topic_events`, `propose` and `witness`: what the log's writer and the brokers call
//! 2. `operation`: failovers, failbacks, switchovers and the other stored operations
//! 3. `config_checks`, `access`, `create` and `delete`: a mirror's definition
//! 4. `sides`: which cluster accepts writes
//! 5. `topics`: the topics of a mirror
//! 6. `synchronous` and `to_kafka`
//! 7. `history`, `state_topic`, `permissions` and `lookup`

pub mod access;
pub mod config_checks;
pub mod create;
pub mod delete;
pub mod history;
pub mod hooks;
pub mod lookup;
pub mod operation;
pub mod permissions;
pub mod propose;
pub mod rebuilt;
mod separation;
pub mod sides;
pub mod state_topic;
pub mod synchronous;
pub mod to_kafka;
pub mod topic_events;
pub mod topics;
pub mod witness;
