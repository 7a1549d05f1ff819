//! PURE: what the controller commits for an automatic failover (ADR 149, which has the rules W1 to W16).
//!
//! Under a strict mirror, the source waits for its standby. Neither site can tell a lost site from a broken network
//! link. The source wants a *lift*, which lets it continue alone, and the standby wants a failover. A *witness*, a
//! bucket at a third place, grants only one of the two in each *sync period*. That is a stretch of time in which the
//! standby has a proof of being in sync. Its random id is a `Term` in types and messages, and has nothing to do with
//! Raft's term. A site *claims* a period by creating the object of that name, and the first site wins.
//!
//! Only brokers call the witness. Before its claim, a broker has the *intent* committed here, which shows that the site
//! has its quorum. After a win it proposes the act. `lift` decides both steps at the source, and `takeover` at the
//! standby. `entries` writes the history. The conditions are in `kagami_mirror::synchronous::witness`.
//!
//! The invariant: a win counts only in its own sync period. So once the standby has won, the source acknowledges no
//! acks=all write alone, unless an operator overrules.

mod entries;
mod lift;
mod takeover;

use common::ids::BrokerId;
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_mirror::synchronous::witness::proposal::WitnessProposal;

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
