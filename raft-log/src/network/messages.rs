//! The messages that openraft has changed since the first release. A quorum has controllers of two versions during an
//! upgrade, so each message keeps its released layout.

use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendResult, StreamAppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use super::{DecodeError, decode};
use crate::type_config::{LogId, Raft, Types, Vote};

/// A request for a vote or a pre-vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteCall {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// The candidate takes over from a leader, so that leader's lease does not count.
    pub is_transfer: bool,
}

impl VoteCall {
    pub fn of<C: Types>(request: VoteRequest<C>) -> VoteCall {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        VoteCall { vote, last_log_id, is_transfer: leadership_transfer_from.is_some() }
    }

    /// The call does not name the leader that hands over, so it counts for the one that this voter follows.
    pub fn request_to<C: Types>(self, raft: &Raft<C>) -> VoteRequest<C> {
        let leadership_transfer_from = self.is_transfer.then(|| raft.server_metrics().borrow_watched().vote);
        VoteRequest { vote: self.vote, last_log_id: self.last_log_id, leadership_transfer_from }
    }
}

/// Leaves out the hint of a conflict, which only shortens the leader's search.
pub(crate) fn append_answer<C: Types>(result: AppendResult<C>) -> StreamAppendResult<C> {
    result.map_err(Into::into)
}

pub(crate) fn decode_append_answer<C: Types>(body: &[u8]) -> Result<AppendResult<C>, DecodeError> {
    decode::<StreamAppendResult<C>>(body).map(|answer| answer.map_err(Into::into))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use openraft::entry::RaftEntry as _;
    use openraft::impls::BasicNode;
    use openraft::raft::{
        AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, VoteResponse,
    };
    use openraft::{EntryPayload, Membership};
    use uuid::Uuid;

    use super::*;
    use crate::config::VoterId;
    use crate::network::encode;
    use crate::term::Term;
    use crate::type_config::{Entry, Payload, SnapshotMeta, StoredMembership, TypeConfig};

    fn hex(message: &impl Serialize) -> String {
        encode(message).unwrap().iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The expected bytes are from the libraries of version 0.6.0. A dash stands for a directory id.
    #[test]
    fn each_message_has_the_layout_that_older_controllers_read() {
        let voter = |node_id| VoterId { node_id, directory_id: Uuid::from_bytes([0xdd; 16]) };
        let (vote, other) = (Vote::new_committed(Term(300), voter(1)), Vote::new(Term(301), voter(2)));
        let (first, last) = (LogId::new(Term(4).into(), 7), LogId::new(Term(300).into(), 8));
        let nodes = BTreeMap::from([1, 2].map(|id| (voter(id), BasicNode::new("h:1"))));
        let membership = Membership::new(vec![[voter(1)].into()], nodes).unwrap();
        let entries = [
            EntryPayload::Blank,
            EntryPayload::Normal(Payload(Bytes::from_static(b"ab"))),
            EntryPayload::Membership(membership.clone()),
        ];
        let append = AppendEntriesRequest::<TypeConfig> {
            vote,
            prev_log_id: Some(first),
            entries: entries.map(|payload| Entry::new(last, payload)).into(),
            leader_commit: None,
        };
        let last_membership = StoredMembership::new(Some(first), membership);
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership };
        let transferred = |answer: TransferLeaderResponse<TypeConfig>| hex(&answer);
        let vote_call = |leadership_transfer_from| {
            let request = VoteRequest { vote: other, last_log_id: Some(last), leadership_transfer_from };
            hex(&VoteCall::of::<TypeConfig>(request))
        };
        let appended = |result| hex(&append_answer::<TypeConfig>(result));
        let conflict = AppendError::Conflict { log_id: first, hint: None };
        let found = [
            vote_call(None),
            vote_call(Some(vote)),
            hex(&VoteResponse::<TypeConfig> { vote, vote_granted: true, last_log_id: Some(last) }),
            hex(&append),
            appended(Ok(Some(last))),
            appended(Err(conflict)),
            appended(Err(AppendError::HigherVote(other))),
            hex(&TransferLeaderRequest::<TypeConfig>::new(vote, voter(2), Some(last))),
            transferred(Ok(())),
            transferred(Err(TransferLeaderError::VoteChanged { expected: vote, actual: other })),
            transferred(Err(TransferLeaderError::LogNotFlushed {
                expected: Some(last),
                actual: Some(first),
            })),
            hex(&(vote, meta, 1000_u64)),
            hex(&SnapshotResponse::<TypeConfig>::new(vote)),
        ];
        let expected = [
            "ad020102-0001ac020800",
            "ad020102-0001ac020801",
            "ac020101-010101ac0208",
            "ac020101-0101040703ac020800ac020801026162ac020802010101-0201-03683a3102-03683a3100",
            "0001ac0208",
            "01000407",
            "0101ad020102-00",
            "ac020101-0102-01ac0208",
            "00",
            "0100ac020101-01ad020102-00",
            "010101ac0208010407",
            "ac020101-0101ac0208010407010101-0201-03683a3102-03683a3100e807",
            "ac020101-01",
        ];
        assert_eq!(found.map(|bytes| bytes.replace(&format!("10{}", "dd".repeat(16)), "-")), expected);
    }
}
