//! What a node has observed for the readiness check, and how long ago, so that no stale result passes (ADR 128).

use kafka_protocol::protocol::StrBytes;

use crate::wire::structure;

structure! {
    pub struct DescribedEvidence {
        kind: StrBytes,
        /// `seen`, `awaited`, `unavailable` or `not_used`.
        state: StrBytes,
        /// The time since the observation, or for how long the node has awaited the first one.
        age_ms: i64 = -1,
        /// The highest age that the node's settings explain.
        limit_ms: i64 = -1,
    }
}
