//! At the source: the intent to claim a term, and the lift after a win (W3).

use std::sync::Arc;

use common::metadata::MetadataRecord;
use common::metadata::synchronous::{Lift, SyncHold};
use common::metadata::witness::Mode;
use kagami_mirror::witness::claims::Step;
use kagami_mirror::witness::holds::source_of;
use kagami_mirror::witness::proposal::WitnessProposal;
use protocol::ErrorCode;

use super::entries;
use crate::control::mirror::operation::Deciding;
use crate::control::result::{ControlError, refuse};

pub(super) fn decide(
    deciding: &Deciding<'_>,
    proposal: &WitnessProposal,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (image, term) = (deciding.image, proposal.term);
    let hold = image.sync_hold(&proposal.copy_cluster_id, &proposal.mirror);
    let Some((hold, source)) = hold.and_then(|hold| Some((hold, source_of(image, hold)?))) else {
        return refuse(ErrorCode::UnknownMirror, "this cluster has no such hold with a witness");
    };
    let present = source.held.agreement;
    match proposal.step {
        Step::Observe if present.settings.mode == Mode::Observe && present.term == term => {
            Ok(entries::observed(deciding, proposal))
        }
        Step::Claim if source.may_lift(term) => Ok(entries::intent(deciding, proposal)),
        Step::Act if source.may_lift(term) => {
            let lift = Some(Lift { id: image.offset.next().0, is_forced: false, is_granted: true });
            let detail = format!("continues without cluster {}", hold.copy_cluster_id);
            let mut records = entries::done(deciding, proposal, "unsync", &detail);
            records.push(MetadataRecord::SyncHold {
                hold: Arc::new(SyncHold { lift, ..SyncHold::clone(hold) }),
            });
            Ok(records)
        }
        _ => refuse(ErrorCode::PolicyViolation, format!("this cluster may not lift the hold in term {term}")),
    }
}
