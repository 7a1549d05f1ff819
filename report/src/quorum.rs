//! PURE: what a dry run concludes from the active controller's description of the quorum.

use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use protocol::quorum::CAUGHT_UP_ENTRIES;

/// A controller counts as silent if the leader has not heard it for so long.
pub(crate) const SILENCE_MS: i64 = 3_000;
/// A broker is heard only with its heartbeats.
pub(crate) const OBSERVER_SILENCE_MS: i64 = 10_000;

pub fn is_heard(quorum: &PartitionData, node: &ReplicaState) -> bool {
    is_heard_within(quorum, node, SILENCE_MS)
}

/// All these times are of the leader's clock.
pub(crate) fn is_heard_within(quorum: &PartitionData, node: &ReplicaState, silence_ms: i64) -> bool {
    let now_ms =
        quorum.current_voters.iter().map(|voter| voter.last_fetch_timestamp).max().unwrap_or_default();
    node.replica_id == quorum.leader_id
        || node.last_fetch_timestamp > now_ms.saturating_sub(silence_ms).max(0)
}

/// Why the leader would not hand over to this controller. The text goes on after the controller's name.
pub fn obstacle_to_leading(quorum: &PartitionData, node_id: i32) -> Option<&'static str> {
    let Some(voter) = quorum.current_voters.iter().find(|voter| voter.replica_id.0 == node_id) else {
        return Some("is not a voter");
    };
    if !is_heard(quorum, voter) {
        return Some("does not answer");
    }
    let lag = quorum.high_watermark.saturating_sub(voter.log_end_offset);
    (lag > CAUGHT_UP_ENTRIES.cast_signed()).then_some("has not caught up")
}
