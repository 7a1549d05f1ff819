//! AskToStop: before it shuts down, a node asks whether the quorum and the partitions can do without it. This file
//! gathers the facts on which `control::safe_stop` decides, and also asks on behalf of this controller.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::process::concurrent::join_all;
use common::process::safe_stop::StopAnswer;
use common::security::node_name::NodeName;
use protocol::proto::controller::controller_client::ControllerClient;
use protocol::proto::controller::{AskToStopRequest, AskToStopResponse};
use raft_log::{QuorumReplica, QuorumStatus};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tonic::Status;

use super::ApiContext;
use crate::control::safe_stop::{Facts, Member, Stops};

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// A member that misses one question still runs, unless Raft has not heard it for this time either.
const SILENCE_MS: i64 = 3_000;

#[derive(Default)]
pub struct StopWatch {
    /// With the term that it belongs to. Held through a whole answer, so that no decision uses older facts than the
    /// decision before it.
    stops: Mutex<(u64, Stops)>,
    is_leaving: AtomicBool,
}

impl StopWatch {
    pub fn begin_leaving(&self) {
        self.is_leaving.store(true, Ordering::Release);
    }

    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Ordering::Acquire)
    }
}

pub async fn answer(context: &ApiContext, node: NodeName) -> Result<AskToStopResponse, Status> {
    if !context.is_still_active().await {
        return Err(context.inactive());
    }
    let mut kept = context.stops.stops.lock().await;
    let term = context.controller.status().borrow().term;
    let mut stops = if kept.0 == term { kept.1.clone() } else { Stops::default() };
    let members = if stops.needs_members(node) { members(context).await } else { Vec::new() };
    let decided = context.controller.read("a node asks to stop", move |op| {
        let facts = Facts {
            image: op.image,
            settings: op.settings,
            heartbeats: &*op.heartbeats,
            members: &members,
            now_ms: op.now_ms,
        };
        let outcome = stops.ask(node, &facts);
        (stops, outcome)
    });
    let (stops, outcome) = decided.await.ok_or_else(|| context.inactive())?;
    *kept = (term, stops);
    let reason = outcome.as_ref().err().map(ToString::to_string).unwrap_or_default();
    Ok(AskToStopResponse { permitted: outcome.is_ok(), reason })
}

async fn members(context: &ApiContext) -> Vec<Member> {
    let status = context.raft.status();
    let mut asking = Vec::new();
    for replica in status.voters.iter().chain(&status.observers) {
        asking.push(member(context, replica, &status));
    }
    join_all(asking).await
}

async fn member(context: &ApiContext, replica: &QuorumReplica, status: &QuorumStatus) -> Member {
    let id = i32::try_from(replica.voter.node_id).unwrap_or(-1);
    let (votes, incarnation) = (status.voters.contains(replica), context.raft.incarnation_of(replica.voter));
    if replica.voter == context.raft.voter() {
        let stays = !context.stops.is_leaving();
        return Member { id, votes, incarnation, runs: stays, is_reliable: stays };
    }
    // The leader has heard itself just now.
    let now_ms = status.voters.iter().filter_map(|voter| voter.last_fetch_ms).max().unwrap_or(0);
    let was_heard = replica.last_fetch_ms.is_some_and(|at_ms| now_ms.saturating_sub(at_ms) <= SILENCE_MS);
    let Some(answer) = context.peers.identify(id, &replica.address).await else {
        return Member { id, votes, incarnation, runs: was_heard, is_reliable: false };
    };
    // A controller on a new disk answers at the same address, but it is not this voter.
    let is_this_member = incarnation == Some(answer.incarnation);
    let has_all = replica.log_end_index.is_some_and(|end| end >= status.committed_end_index);
    let runs = !answer.is_leaving;
    Member { id, votes, incarnation, runs, is_reliable: runs && is_this_member && was_heard && has_all }
}

/// Whether this controller may stop.
pub async fn ask(context: &ApiContext) -> StopAnswer {
    let answer = timeout(ATTEMPT_TIMEOUT, attempt(context)).await;
    answer.ok().flatten().map_or(StopAnswer::Unanswered, StopAnswer::from)
}

async fn attempt(context: &ApiContext) -> Option<AskToStopResponse> {
    let node_id = context.node.id;
    let Some(leader) = context.other_leader() else {
        return answer(context, NodeName::Controller(node_id)).await.ok();
    };
    let (_, address) = context.members().into_iter().find(|(id, _)| *id == leader)?;
    let mut client = ControllerClient::new(context.peers.channel(&address)?);
    let cluster_id = context.node.cluster_id.to_string();
    let request = AskToStopRequest { cluster_id, node_id, is_controller: true };
    client.ask_to_stop(request).await.ok().map(tonic::Response::into_inner)
}
