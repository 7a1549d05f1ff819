//! PURE: what the controller commits when its site contends for a term (ADR 149). It never calls the witness.

mod entries;
mod lift;
mod takeover;

use common::ids::BrokerId;
use kagami_mirror::witness::claims::Side;
use kagami_mirror::witness::proposal::WitnessProposal;

use super::operation::Deciding;
use crate::control::result::{ControlError, ControllerResult};

/// A broker claims only after a result without an error.
pub fn decide(
    deciding: &mut Deciding<'_>,
    sender: BrokerId,
    proposal: &WitnessProposal,
) -> ControllerResult<Result<(), ControlError>> {
    let decided = match proposal.side {
        Side::Source => lift::decide(deciding, proposal),
        Side::Standby => takeover::decide(deciding, sender, proposal),
    };
    match decided {
        Ok(records) => ControllerResult::new(records, Ok(())),
        Err(refusal) => ControllerResult::unchanged(Err(refusal)),
    }
}
