//! Frozen: the direction of a failback, by the histories and the clocks of both clusters. It decides only for topics
//! without a chain of writers on both sides (ADR 60).

pub(super) mod direction;
pub(super) mod hidden;
