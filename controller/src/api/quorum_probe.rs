//! Each second, the active controller asks the voters whether their disks accept test writes. It passes the result to
//! the brokers, which warn the operator if the quorum could not store a failover (ADR 128).

use std::sync::Arc;
use std::time::Duration;

use common::process::concurrent::join_all;
use parking_lot::Mutex;
use protocol::proto::controller::quorum_probe::Outcome;
use protocol::proto::controller::{DiskProbe, QuorumProbe};
use raft_log::QuorumReplica;
use tokio::time::{Instant, sleep};

use super::ApiContext;
use crate::control::quorum_probe::join;

const ASK_EVERY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct LastSurvey(Mutex<Option<(Instant, Outcome)>>);

impl LastSurvey {
    pub(super) fn for_brokers(&self) -> QuorumProbe {
        let outcome = self.0.lock().clone().map(|(asked, outcome)| match outcome {
            Outcome::SyncedMsAgo(age_ms) => {
                Outcome::SyncedMsAgo(age_ms.saturating_add(asked.elapsed().as_millis() as u64))
            }
            other => other,
        });
        QuorumProbe { outcome }
    }
}

pub async fn keep_asking(context: Arc<ApiContext>) {
    let work = async {
        let mut status = context.controller.status();
        while status.wait_for(|status| status.active).await.is_ok() {
            while context.controller.is_active() {
                let asked = Instant::now();
                let outcome = survey(&context).await;
                *context.quorum_probe.0.lock() = outcome.map(|outcome| (asked, outcome));
                sleep(ASK_EVERY).await;
            }
            *context.quorum_probe.0.lock() = None;
        }
    };
    context.shutdown.run_until_cancelled(work).await;
}

async fn survey(context: &ApiContext) -> Option<Outcome> {
    let voters = context.raft.status().voters;
    let mut asking = Vec::new();
    for voter in &voters {
        asking.push(ask(context, voter));
    }
    let answers = Vec::from_iter(join_all(asking).await.into_iter().flatten());
    join(voters.len(), &answers)
}

async fn ask(context: &ApiContext, replica: &QuorumReplica) -> Option<(i32, DiskProbe)> {
    let id = i32::try_from(replica.voter.node_id).ok()?;
    if id == context.node.id {
        return Some((id, context.disk.last_probe()));
    }
    let answer = context.peers.identify(id, &replica.address).await?;
    // A controller on a new disk answers at the same address, but it is not this voter.
    let is_voter = context.raft.incarnation_of(replica.voter) == Some(answer.incarnation);
    is_voter.then_some((id, answer.disk?.probe?))
}
