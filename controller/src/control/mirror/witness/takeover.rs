//! At the standby: commits the intent to claim the witness, and starts the failover after a win (W4, W7, W11).

use common::ids::{BrokerId, LeaderEpoch};
use common::metadata::MetadataRecord;
use common::metadata::witness::Mode;
use kagami_mirror::synchronous::witness::claims::{Side, Step};
use kagami_mirror::synchronous::witness::proposal::WitnessProposal;
use kagami_mirror::synchronous::witness::takeover::{coordinator_of, failover_of, finding_of, standby_of};
use protocol::ErrorCode;

use super::entries;
use crate::control::mirror::operation::{Deciding, start_claimed};
use crate::control::result::{ControlError, refuse};

pub(super) fn decide(
    deciding: &mut Deciding<'_>,
    sender: BrokerId,
    proposal: &WitnessProposal,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (image, mirror, period) = (deciding.image, proposal.mirror.as_str(), proposal.term);
    let not_armed = || refuse(ErrorCode::InvalidRequest, "the mirror is not armed in this term");
    // The coordinator's metadata may be older, and lack a topic that is not synchronous.
    let request = image.synchronous.requests.get(mirror).filter(|it| finding_of(image, mirror, it).is_none());
    let Some(standby) = request.map(|request| standby_of(image, mirror, request)) else { return not_armed() };
    let is_present = coordinator_of(image, mirror) == Some((sender, LeaderEpoch(proposal.coordinator_epoch)));
    let observes = standby.proof.is_some_and(|it| (it.term, it.settings.mode) == (period, Mode::Observe));
    match proposal.step {
        _ if !standby.has_replicas => {
            refuse(ErrorCode::NotEnoughReplicas, "too few replicas are in sync to finish a failover")
        }
        Step::Observe if observes && is_present => Ok(entries::observed(deciding, proposal)),
        Step::Claim if standby.may_fail_over(period, is_present) => Ok(entries::intent(deciding, proposal)),
        Step::Act if standby.may_fail_over(period, is_present) => {
            let (mut failover, id) = (failover_of(mirror), deciding.random.topic_id().0);
            (failover.id, failover.note.id) = (id, id);
            match start_claimed(deciding, failover, &|_, _| true, Some((period, Side::Standby))) {
                Ok(started) => Ok(started.records),
                Err(refusal) => refuse(refusal.code, refusal.reason.to_string()),
            }
        }
        _ => not_armed(),
    }
}
