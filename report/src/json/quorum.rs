//! The controller quorum, as its leader describes it.

use common::ids::DirectoryId;
use protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use protocol::quorum::{MasterKeyUse, SealedValues};

use super::shape::{one_of, shapes};
use crate::quorum::{OBSERVER_SILENCE_MS, SILENCE_MS, is_heard_within};

one_of!(QuorumRole: "leader, voter, observer");

shapes! {
    /// The controller quorum, as its leader describes it.
    Quorum(quorum: &PartitionData, secrets: Option<&SealedValues>) {
        /// The node id of the active controller.
        leader: i32 = quorum.leader_id.0,
        leader_epoch: i32 = quorum.leader_epoch,
        high_watermark: i64 = quorum.high_watermark,
        /// The voters, and then the observers. Brokers are observers.
        nodes: Vec<QuorumNode> = {
            let voters = quorum.current_voters.iter().map(|node| QuorumNode::of(quorum, node, "voter"));
            voters.chain(quorum.observers.iter().map(|node| QuorumNode::of(quorum, node, "observer"))).collect()
        },
        /// The secrets in the metadata, by the master key that encrypts them. Null: no master key and no secret.
        secrets: Option<Secrets> = secrets.map(Secrets::of),
    }
    QuorumNode(quorum: &PartitionData, state: &ReplicaState, role: &str) {
        node: i32 = state.replica_id.0,
        directory_id: String = DirectoryId(state.replica_directory_id).to_string(),
        role: QuorumRole = QuorumRole(if state.replica_id == quorum.leader_id { "leader" } else { role }.to_owned()),
        /// -1: not known.
        log_end_offset: i64 = state.log_end_offset,
        /// -1: not known, or the leader no longer hears this node.
        lag: i64 = match state.log_end_offset {
            _ if !is_heard_within(quorum, state, if role == "voter" { SILENCE_MS } else { OBSERVER_SILENCE_MS }) => -1,
            ..0 => -1,
            end => (quorum.high_watermark - end).max(0),
        },
    }
    Secrets(sealed: &SealedValues) {
        master_keys: Vec<MasterKey> = sealed.keys.iter().map(MasterKey::of).collect(),
        /// These nodes have not reported their master keys.
        nodes_not_heard: Vec<i32> = sealed.nodes_not_heard.clone(),
        /// Secrets that are not encrypted.
        clear: i32 = sealed.clear,
        damaged: i32 = sealed.damaged,
    }
    MasterKey(key: &MasterKeyUse) {
        id: String = key.id.to_string(),
        /// New secrets are encrypted with this key.
        seals: bool = key.seals,
        values: i32 = key.values,
        /// The nodes that lack the key.
        missing_on: Vec<i32> = key.missing_on.clone(),
    }
}
