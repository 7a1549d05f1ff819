//! PURE: the rules W1 to W13 of automatic failover with a witness (ADR 149). No daemon calls them yet.
//!
//! They know nothing of the simulation. Each `now_ms` is from the steady clock of the machine that keeps the value, and
//! only durations travel between machines.

pub mod claims;
pub mod operators;
pub mod source;
pub mod standby;
pub mod terms;
