//! Frozen: what the command does in place of a cluster below metadata level 3.
//!
//! `direction`, `hidden` and `history` tell the direction of a failback by the histories and the clocks of both
//! clusters. They decide only for topics without a chain of writers on both sides (ADR 60). `switchover` and `fenced`
//! drive a switchover that no operation runs.

pub(super) mod direction;
mod fenced;
pub(super) mod hidden;
pub mod history;
pub(super) mod switchover;
