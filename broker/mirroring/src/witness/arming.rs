//! Decides whether the standby is armed, for both the status and the claim. The other brokers keep the coordinator's
//! answer as a *handover*, so that one of them can still fail over if the outage also takes the coordinator (W14).
//! They confirm it with their next question, and the status says "armed" only then. Each of them also checks that it
//! has all else that a takeover needs.

use std::time::Duration;

use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::witness::Agreement;
use kagami_mirror::synchronous::witness::claims::WitnessView;
use kagami_mirror::synchronous::witness::handover::Admission;
use kagami_mirror::synchronous::witness::lookout::{Lookout, UNSURVEYED};
use kagami_mirror::synchronous::witness::standby::{Finding, Unarmed};
use kagami_mirror::synchronous::witness::takeover::{coordinator_of, standby_of, successors};
use protocol::Response;
use protocol::mirror::arming::ArmingState;
use protocol::mirror::synchronous::DescribedHandover;
use protocol::mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse};
use tokio::time::{sleep, timeout};

use super::questions::watched;
use crate::Mirroring;

/// Longer than an ordinary election.
const CONTROLLER_SILENCE: Duration = Duration::from_secs(5);
const BETWEEN_HANDOVERS: Duration = Duration::from_millis(250);
const BETWEEN_ADMISSIONS: Duration = Duration::from_millis(100);
const BETWEEN_SUCCESSOR_CHECKS: Duration = Duration::from_secs(2);
const PEER_PATIENCE: Duration = Duration::from_secs(1);

impl Mirroring {
    /// `work` also gets the time, which is read under the lock so that it never runs backwards.
    pub fn lookout<T>(&self, mirror: &str, work: impl FnOnce(&mut Lookout, i64) -> T) -> T {
        let mut lookouts = self.sync_findings.lookouts.lock();
        let now_ms = self.clock.steady_ms();
        work(lookouts.entry(mirror.into()).or_insert_with(|| Lookout::new(now_ms)), now_ms)
    }

    /// For the coordinator, when that gets no answer itself. `None`: the source has never answered this broker.
    pub fn source_answered_ms_ago(&self, mirror: &str) -> Option<i64> {
        self.sync_findings.lookouts.lock().get(mirror)?.answered_ms_ago(self.clock.steady_ms())
    }

    /// What another broker of this cluster knows of the mirror's source.
    pub(super) async fn ask_peer(&self, peer: BrokerId, mirror: &str) -> Option<DescribeMirrorsResponse> {
        let question = DescribeMirrorsRequest {
            source_contact_of: Some(mirror.to_owned().into()),
            summary_only: true,
            asking_broker: self.broker.0,
            handover_receipt: self.receipt(mirror).unwrap_or(-1),
            ..Default::default()
        };
        match timeout(PEER_PATIENCE, self.peers.call(peer, question.into(), PEER_PATIENCE)).await {
            Ok(Ok(Response::DescribeMirrors(answer))) => Some(answer),
            _ => None,
        }
    }

    fn receipt(&self, mirror: &str) -> Option<i64> {
        let image = self.cache.image();
        self.lookout(mirror, |lookout, now_ms| lookout.receipt(&image, mirror, now_ms))
    }

    /// Answers another broker's `question`, and notes whether that broker has the handover already.
    pub fn hand_over(&self, mirror: &str, question: &DescribeMirrorsRequest) -> Option<DescribedHandover> {
        let (answer, image) = (self.handover(mirror)?, self.cache.image());
        let (asker, receipt) = (BrokerId(question.asking_broker), question.handover_receipt);
        self.lookout(mirror, |lookout, _| lookout.note_receipt(&image, asker, receipt, answer.is_armed));
        Some(answer)
    }

    /// The coordinator makes a new one.
    fn handover(&self, mirror: &str) -> Option<DescribedHandover> {
        let image = self.cache.image();
        if !self.sync_findings.lookouts.lock().contains_key(mirror) {
            return None;
        }
        let duty = coordinator_of(&image, mirror).filter(|(coordinator, _)| *coordinator == self.broker);
        if duty.is_some() {
            let of_access = self.finding_of_access(&image, mirror);
            // A broker that is deposed meanwhile stops its jobs, and their findings vanish.
            if duty == coordinator_of(&self.cache.image(), mirror) {
                self.lookout(mirror, |lookout, _| lookout.renew_handover(&image, mirror, of_access));
            }
        }
        self.lookout(mirror, |lookout, now_ms| lookout.described_handover(&image, mirror, now_ms))
    }

    /// A coordinator that has no handover, for example after its restart, does not take this broker's away.
    pub(super) async fn keep_handover(&self, mirror: &str) {
        loop {
            let (image, asked_ms, sent) = (self.cache.image(), self.clock.steady_ms(), self.receipt(mirror));
            let duty = coordinator_of(&image, mirror);
            match duty.map(|(coordinator, _)| coordinator) {
                Some(coordinator) if coordinator != self.broker => {
                    if let Some(handover) =
                        self.ask_peer(coordinator, mirror).await.and_then(|it| it.handover)
                        && duty == coordinator_of(&self.cache.image(), mirror)
                    {
                        self.lookout(mirror, |it, now_ms| {
                            it.take_handover(image, &handover, asked_ms, now_ms)
                        });
                    }
                }
                _ => {
                    self.handover(mirror);
                }
            }
            // The status waits for the receipt, so a new one is sent at once.
            if sent == self.receipt(mirror) {
                sleep(BETWEEN_HANDOVERS).await;
            }
        }
    }

    /// W15: whether the first member of a copied group must try again. It can take 1.5 s to tell.
    pub async fn is_takeover_pending(&self, mirror: &str) -> bool {
        let asked_ms = self.clock.steady_ms();
        loop {
            let image = self.cache.image();
            let view = self.view_of_witness(&image, mirror);
            let (lookout, now_ms) = self.lookout(mirror, |lookout, now_ms| (lookout.clone(), now_ms));
            match lookout.admission(&image, mirror, &view, asked_ms, now_ms) {
                Admission::Admit => return false,
                Admission::Refuse => return true,
                Admission::Wait => sleep(BETWEEN_ADMISSIONS).await,
            }
        }
    }

    fn view_of_witness(&self, image: &MetadataImage, mirror: &str) -> WitnessView {
        let present = image.synchronous.requests.get(mirror).and_then(|request| request.agreement());
        present.map(|present| self.witness.view(&present)).unwrap_or_default()
    }

    /// A handover makes up only for a missing survey, so any other finding comes first.
    fn finding_of_access(&self, image: &MetadataImage, mirror: &str) -> Option<Finding> {
        let codes = self.manager.mirrors().lasting_access_findings(mirror, image);
        codes.into_iter().filter_map(Finding::of_access).min_by_key(|finding| *finding == UNSURVEYED)
    }

    pub(super) fn armed(&self, image: &MetadataImage, mirror: &str) -> Result<Agreement, Unarmed> {
        let (view, of_access) = (self.view_of_witness(image, mirror), self.finding_of_access(image, mirror));
        let (lookout, now_ms) = self.lookout(mirror, |lookout, now_ms| (lookout.clone(), now_ms));
        match lookout.armed(image, mirror, of_access, &view, now_ms) {
            Err(Unarmed::NotReady(UNSURVEYED)) => Err(Unarmed::NewCoordinator),
            armed => armed,
        }
    }

    /// Whether this broker could replace the coordinator of a mirror with the mode `on`.
    pub fn is_successor(&self, image: &MetadataImage, mirror: &str) -> bool {
        watched(image, mirror).is_some_and(|present| present.is_on())
            && successors(image, mirror).contains(&self.broker)
    }

    /// Why this successor has been unable to take over for so long that an operator must act.
    pub fn successor_lack(&self, image: &MetadataImage, mirror: &str) -> Option<String> {
        let present = watched(image, mirror)?;
        let unarmed = self.is_successor(image, mirror).then(|| self.armed(image, mirror).err()).flatten();
        let lasting = self.lookout(mirror, |lookout, now_ms| {
            lookout.successor_check.lasting_lack(unarmed, &present.settings, now_ms)
        });
        // The witness counts as unreachable only after a timeout, which is part of the outage.
        let has_lost_witness = unarmed == Some(Unarmed::WitnessUnreachable) && self.witness.is_lost(&present);
        Some(match lasting.or(unarmed.filter(|_| has_lost_witness))? {
            Unarmed::WitnessUnreachable => "it cannot use the witness".to_owned(),
            Unarmed::NotReady(Finding::Reported(code)) => format!("{} ({})", code.text(), code.name()),
            _ => "the coordinator has not told it that the copy is complete".to_owned(),
        })
    }

    /// The time of a lack must count even if nobody asks for the status.
    pub(super) async fn keep_checking_successor(&self, mirror: &str) {
        loop {
            self.successor_lack(&self.cache.image(), mirror);
            sleep(BETWEEN_SUCCESSOR_CHECKS).await;
        }
    }

    /// The state and its detail, for the status. `None`: this broker is not the coordinator.
    pub fn arming(&self, image: &MetadataImage, mirror: &str) -> Option<(ArmingState, String)> {
        coordinator_of(image, mirror).filter(|(coordinator, _)| *coordinator == self.broker)?;
        // Either the quorum is down and nothing can fail over, or another broker may be the coordinator by now.
        if self.channel.pulses.silence() >= CONTROLLER_SILENCE {
            let detail = "the coordinator reaches no active controller, and a failover needs one";
            return Some((ArmingState::NotKnown, detail.to_owned()));
        }
        let Err(cause) = self.armed(image, mirror) else {
            // The wait has no state of its own, because older commands could not decode one.
            return Some(match self.lookout(mirror, |lookout, _| lookout.awaited_successor(image, mirror)) {
                Some(id) => (ArmingState::NewCoordinator, format!("the coordinator waits for broker {id}")),
                None => (ArmingState::Armed, String::new()),
            });
        };
        let request = image.synchronous.requests.get(mirror);
        let lacks_replicas = request.is_some_and(|request| !standby_of(image, mirror, request).has_replicas);
        let detail = self.lookout(mirror, |lookout, _| match cause {
            Unarmed::NotInSync if lacks_replicas => {
                "this cluster has too few in-sync replicas to finish a failover".to_owned()
            }
            Unarmed::Off => lookout.setup_error.clone(),
            Unarmed::NotReady(Finding::MayLoseRecords) if lookout.has_group_in_use => {
                "a group is in use in this cluster, and would lack the offsets of its transactions".to_owned()
            }
            Unarmed::NotReady(Finding::Reported(code)) => format!("{} ({})", code.text(), code.name()),
            _ => String::new(),
        });
        Some((cause.into(), detail))
    }
}
