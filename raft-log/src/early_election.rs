//! Replaces a leader whose process has ended, without waiting for the election timeout (ADR 147).
//!
//! A refusal may come from a firewall, so a follower first polls the others. The poll changes nothing in the consensus.
//! If it finds no majority, the ordinary election follows at its usual time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use openraft::impls::BasicNode;
use openraft::network::{NetVote as _, RPCOption};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::vote::{RaftLeaderId as _, RaftTerm as _};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::config::VoterId;
use crate::contact::Contact;
use crate::leadership::Leadership;
use crate::network::client::PeerFactory;
use crate::network::dial::refuses_connections;
use crate::network::peers::{Peers, Use};
use crate::type_config::{LogId, Raft, TypeConfig, Vote};

/// A living leader whose connection has broken calls again with its next heartbeat.
const SILENT_HEARTBEATS: u32 = 2;

#[derive(Clone)]
pub(crate) struct EarlyElection {
    pub me: VoterId,
    pub raft: Raft,
    pub peers: Arc<Peers>,
    pub contact: Contact,
    pub heartbeat: Duration,
    pub election_timeout: Duration,
}

impl EarlyElection {
    pub async fn run(self, mut leadership: watch::Receiver<Leadership>) {
        let mut logged_dissent = None;
        while leadership.wait_for(|now| now.leader.is_some() && !now.is_leader).await.is_ok() {
            sleep(self.heartbeat).await;
            let vote = self.raft.server_metrics().borrow_watched().vote;
            if !self.has_lost(vote).await {
                continue;
            }
            let leader = *vote.leader_id.node_id();
            let membership = self.raft.server_metrics().borrow_watched().membership_config.clone();
            let last_log_id = self.raft.data_metrics().borrow_watched().last_log;
            let others = membership.voter_ids().filter(|voter| ![self.me, leader].contains(voter));
            let polls: Vec<_> = others.map(|voter| self.poll(voter, vote, last_log_id)).collect();
            let answers: Vec<_> = join_all(polls).await.into_iter().flatten().collect();
            match decide(self.me, vote, last_log_id, &answers, membership.get_joint_config()) {
                Decision::Stand if self.misses(vote) => self.stand(vote).await,
                Decision::Dissent if logged_dissent != Some(vote) => {
                    logged_dissent = Some(vote);
                    tracing::info!(
                        leader = leader.node_id,
                        "the leader refuses connections, but another voter still follows it"
                    );
                }
                _ => {}
            }
        }
    }

    /// Whether this voter misses the leader with that vote, and each known address of the leader refuses connections.
    pub async fn has_lost(&self, vote: Vote) -> bool {
        if !self.misses(vote) {
            return false;
        }
        let addresses = self.peers.addresses_of(*vote.leader_id.node_id());
        let dials = join_all(addresses.into_iter().map(refuses_connections));
        let refusals = timeout(self.election_timeout, dials).await.unwrap_or_default();
        !refusals.is_empty() && !refusals.contains(&false) && self.misses(vote)
    }

    fn misses(&self, vote: Vote) -> bool {
        // The ordinary election begins some time after the lease has ended, and the two must not compete.
        let lease = Duration::from_millis(self.raft.config().election_timeout_max);
        !self.contact.within(self.heartbeat * SILENT_HEARTBEATS)
            && self.contact.within(lease)
            && !self.contact.has_stream_of(vote.leader_id.term)
            && vote.committed
            && *vote.leader_id.node_id() != self.me
            && !self.peers.is_copy()
            && self.raft.voter_ids().any(|voter| voter == self.me)
    }

    async fn poll(&self, voter: VoterId, vote: Vote, last_log_id: Option<LogId>) -> Option<Answer> {
        // openraft never sets this field in a pre-vote, and ignores it there. So an older program keeps to its lease.
        let next = Vote::new(vote.leader_id.term.next(), self.me);
        let request = VoteRequest { vote: next, last_log_id, leadership_transfer_from: Some(vote) };
        let mut peer = PeerFactory(self.peers.clone()).peer(voter, &BasicNode::new(""), Use::Messages);
        let response = peer.pre_vote(request, RPCOption::new(self.election_timeout)).await.ok()?;
        Some((voter, response))
    }

    /// Only the candidate of a hand-over gets votes during a lease. openraft ignores the request if this voter has
    /// meanwhile voted for another candidate.
    async fn stand(&self, vote: Vote) {
        let leader = vote.leader_id.node_id().node_id;
        tracing::info!(leader, "the leader refuses the connections of a majority, so an election begins");
        let outcome = self.raft.handle_transfer_leader(TransferLeaderRequest::new(vote, self.me, None)).await;
        if !matches!(outcome, Ok(Ok(()))) {
            tracing::debug!(?outcome, "no early election");
        }
    }
}

type Answer = (VoterId, VoteResponse<TypeConfig>);

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Stand,
    /// Another voter is the better candidate, or too few have answered.
    Wait,
    /// There is no majority, and a voter that has answered has not lost the leader.
    Dissent,
}

/// PURE: of the voters that have lost the leader, the one with the newest log stands, and among equals the one with the
/// highest id. So they agree on one candidate, and all can vote for it. While the voters change, there are two sets.
fn decide(
    me: VoterId,
    vote: Vote,
    last_log_id: Option<LogId>,
    answers: &[Answer],
    voter_sets: &[BTreeSet<VoterId>],
) -> Decision {
    if answers.iter().any(|(_, answer)| answer.vote > vote) {
        return Decision::Wait;
    }
    let agreeing = answers.iter().filter(|(_, answer)| answer.vote_granted && answer.vote == vote);
    let logs: BTreeMap<VoterId, Option<LogId>> =
        agreeing.map(|(voter, answer)| (*voter, answer.last_log_id)).chain([(me, last_log_id)]).collect();
    let has_majority =
        |set: &BTreeSet<VoterId>| 2 * logs.keys().filter(|voter| set.contains(*voter)).count() > set.len();
    if !voter_sets.iter().all(has_majority) {
        let has_dissent = answers.iter().any(|(_, answer)| !answer.vote_granted && answer.vote == vote);
        return if has_dissent { Decision::Dissent } else { Decision::Wait };
    }
    let is_best = logs.iter().all(|(voter, log)| (*log, *voter) <= (last_log_id, me));
    if is_best { Decision::Stand } else { Decision::Wait }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::term::Term;

    fn voter(node_id: u64) -> VoterId {
        VoterId { node_id, ..VoterId::default() }
    }

    fn leader() -> Vote {
        Vote::new_committed(Term(7), voter(1))
    }

    fn answer(node_id: u64, vote: Vote, index: u64, vote_granted: bool) -> Answer {
        let last_log_id = Some(LogId::new(Term(7).into(), index));
        (voter(node_id), VoteResponse { vote, vote_granted, last_log_id })
    }

    fn lost(node_id: u64, index: u64) -> Answer {
        answer(node_id, leader(), index, true)
    }

    /// Those that stand, if each voter that has lost the leader gets the answers of the others.
    fn candidates(voter_sets: &[&[u64]], all: &[Answer]) -> Vec<u64> {
        let sets: Vec<BTreeSet<VoterId>> =
            voter_sets.iter().map(|set| set.iter().copied().map(voter).collect()).collect();
        let standing = all.iter().filter(|(me, own)| {
            let others: Vec<Answer> = all.iter().filter(|(other, _)| other != me).cloned().collect();
            own.vote_granted && decide(*me, own.vote, own.last_log_id, &others, &sets) == Decision::Stand
        });
        standing.map(|(me, _)| me.node_id).collect()
    }

    #[test]
    fn one_voter_stands_and_it_has_the_newest_log() {
        assert_eq!(candidates(&[&[1, 2, 3]], &[lost(2, 9), lost(3, 9)]), [3]);
        assert_eq!(candidates(&[&[1, 2, 3]], &[lost(2, 9), lost(3, 8)]), [2]);
        assert_eq!(candidates(&[&[1, 2, 3, 4, 5]], &[lost(2, 9), lost(3, 9), lost(4, 8), lost(5, 8)]), [3]);
    }

    #[test]
    fn nobody_stands_unless_a_majority_of_each_set_has_lost_the_same_leader() {
        let earlier = Vote::new_committed(Term(6), voter(1));
        assert!(candidates(&[&[1, 2, 3]], &[lost(3, 9)]).is_empty());
        assert!(candidates(&[&[1, 2, 3]], &[answer(2, leader(), 9, false), lost(3, 9)]).is_empty());
        assert!(candidates(&[&[1, 2, 3]], &[answer(2, earlier, 9, true), lost(3, 9)]).is_empty());
        assert!(candidates(&[&[1, 2, 3], &[1, 2, 3, 4]], &[lost(2, 9), lost(3, 9)]).is_empty());
    }

    #[test]
    fn nobody_stands_against_an_election_that_has_begun() {
        let candidate = answer(5, Vote::new(Term(8), voter(5)), 9, false);
        assert!(candidates(&[&[1, 2, 3, 4, 5]], &[lost(2, 9), lost(3, 9), lost(4, 9), candidate]).is_empty());
    }
}
