//! When the standby stops answering, a leader at the source asks the witness whether it may continue alone. If it may,
//! the controller *lifts* the hold, which ends the wait for the copy (W3 of ADR 149).

use std::collections::BTreeSet;
use std::time::Duration;

use common::metadata::synchronous::SyncHold;
use common::metadata::witness::Agreement;
use common::process::fault;
use kagami_mirror::synchronous::witness::claims::{Side, Step};
use kagami_mirror::synchronous::witness::holds::{has_leader, source_of};
use kagami_mirror::synchronous::witness::proposal::WitnessProposal;
use tokio::time::sleep;
use tracing::{debug, warn};

use crate::api::BrokerContext;
use crate::api::moving::standing_back::{has_witness, review};

/// Each look visits the held partitions of this broker.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// Each attempt commits an intent, and the witness may be down for hours.
const PAUSE_AFTER_ATTEMPT: Duration = Duration::from_millis(300);
const CONTROLLER_PATIENCE: Duration = Duration::from_secs(5);

/// While no hold has a witness, no timer runs.
pub async fn keep_contending(broker: &BrokerContext) {
    let mut images = broker.metadata.watch();
    // The sync periods whose present outage is in the history.
    let mut observed = BTreeSet::new();
    while images.wait_for(|image| has_witness(image)).await.is_ok() {
        let holds = Vec::from_iter(broker.metadata.image().synchronous.holds.values().cloned());
        let observed_before = std::mem::take(&mut observed);
        for hold in &holds {
            let Some(agreement) = hold.agreement() else { continue };
            let contender = Contender { broker, hold, agreement };
            match contender.step() {
                Step::Wait => {}
                Step::Observe => {
                    if observed_before.contains(&agreement.term) || contender.commit(Step::Observe).await {
                        observed.insert(agreement.term);
                    }
                }
                step @ (Step::Claim | Step::Act) => {
                    contender.attempt(step).await;
                    sleep(PAUSE_AFTER_ATTEMPT).await;
                }
            }
        }
        sleep(LOOK_INTERVAL).await;
    }
}

struct Contender<'a> {
    broker: &'a BrokerContext,
    hold: &'a SyncHold,
    agreement: Agreement,
}

impl Contender<'_> {
    /// By the newest metadata, because the sync period can end or the standby can return during each call.
    fn step(&self) -> Step {
        let (broker, mirroring) = (self.broker, &self.broker.mirroring);
        let image = review(broker);
        let hold = image.sync_hold(&self.hold.copy_cluster_id, &self.hold.mirror);
        let Some(hold) = hold.filter(|hold| hold.agreement() == Some(self.agreement)) else {
            return Step::Wait;
        };
        let Some((source, watch)) = source_of(&image, hold).zip(broker.moving.standing_back.watch(hold))
        else {
            return Step::Wait;
        };
        // A commit can be overdue at a broker that leads no held partition.
        let is_overdue = !broker.transactions.blocked_partitions(hold).is_empty();
        if !is_overdue && !has_leader(&image, hold, mirroring.broker) {
            return Step::Wait;
        }
        let winner = mirroring.witness.view(&self.agreement).winner(self.agreement.term);
        watch.step(&source, winner, is_overdue, mirroring.clock.steady_ms())
    }

    async fn attempt(&self, step: Step) {
        if step == Step::Claim && self.commit(Step::Claim).await && self.step() == Step::Claim {
            self.broker.mirroring.witness.claim(&self.agreement, Side::Source).await;
        }
        if self.step() != Step::Act {
            return;
        }
        fault::point("mirror.witness.lift", &self.hold.mirror).await;
        if self.commit(Step::Act).await {
            warn!(mirror = %self.hold.mirror, "the witness has allowed this cluster to continue without its standby");
        }
    }

    /// Returns whether the controller has committed the step.
    async fn commit(&self, step: Step) -> bool {
        let proposal = WitnessProposal {
            mirror: self.hold.mirror.to_string(),
            copy_cluster_id: self.hold.copy_cluster_id.to_string(),
            term: self.agreement.term,
            side: Side::Source,
            step,
            coordinator_epoch: -1,
        };
        let answer = self.broker.controller.propose_mirror(proposal.proposal(), CONTROLLER_PATIENCE).await;
        debug!(mirror = %self.hold.mirror, ?step, ?answer, "proposed a step towards a lift");
        answer.is_ok_and(|answer| {
            answer.error_code == 0 && answer.results.first().is_some_and(|result| result.error_code == 0)
        })
    }
}
