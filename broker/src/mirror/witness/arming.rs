//! Whether the coordinator of a mirror would fail over by itself. The status and the claim use this one answer.

use std::time::Duration;

use common::metadata::MetadataImage;
use common::metadata::witness::Agreement;
use kagami_mirror::reason::ReasonCode;
use kagami_mirror::witness::lookout::Lookout;
use kagami_mirror::witness::standby::{Finding, Unarmed};
use kagami_mirror::witness::takeover::{coordinator_of, standby_of};
use protocol::mirror::arming::ArmingState;

use crate::mirror::Mirroring;

/// Longer than an ordinary election.
const CONTROLLER_SILENCE: Duration = Duration::from_secs(5);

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

    pub(super) fn armed(&self, image: &MetadataImage, mirror: &str) -> Result<Agreement, Unarmed> {
        let present = image.synchronous.requests.get(mirror).and_then(|request| request.agreement());
        let view = present.map(|present| self.witness.view(&present)).unwrap_or_default();
        let of_access = self.manager.mirrors().lasting_access_findings(mirror, image);
        let (lookout, now_ms) = self.lookout(mirror, |lookout, now_ms| (lookout.clone(), now_ms));
        match lookout.armed(image, mirror, of_access.into_iter().find_map(Finding::of_access), &view, now_ms)
        {
            // This coordinator has yet to compare the ACLs.
            Err(Unarmed::NotReady(Finding::Reported(ReasonCode::NotKnown))) => Err(Unarmed::NewCoordinator),
            armed => armed,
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
        let Err(cause) = self.armed(image, mirror) else { return Some((ArmingState::Armed, String::new())) };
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
