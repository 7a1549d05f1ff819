//! PURE: the rules W1 to W16 of automatic failover with a witness (ADR 149).
//!
//! The daemons and the simulation call them. Each `now_ms` is from the steady clock of the machine that keeps the
//! value, and only durations travel between machines.

pub mod claims;
pub mod eligibility;
pub mod handover;
pub mod holds;
pub mod lookout;
pub mod manual;
pub mod new_topics;
pub mod operators;
pub mod outage;
pub mod proposal;
pub mod source;
pub mod standby;
mod status;
pub mod sync_period;
pub mod takeover;

/// The history and the report of a failover show it in place of a user.
pub const ACTOR: &str = "witness";
