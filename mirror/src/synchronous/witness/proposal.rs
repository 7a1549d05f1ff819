//! PURE: the request with which a broker has its own controller record the intent to claim a sync period, and after a
//! win lets the source continue alone or the standby fail over (W3, W4).

use bytes::Bytes;
use common::metadata::witness::Term;
use protocol::proto::controller::{ProposeMirrorRequest, propose_mirror_request as wire};

use super::claims::{Side, Step};

/// The position of a step is its code.
const STEPS: [Step; 3] = [Step::Observe, Step::Claim, Step::Act];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WitnessProposal {
    /// The mirror's name at the standby.
    pub mirror: String,
    /// The source needs it to find the hold.
    pub copy_cluster_id: String,
    pub term: Term,
    pub side: Side,
    /// The controller refuses `Wait`.
    pub step: Step,
    /// W7: the leader epoch under which the sender coordinates the mirror. The source has none.
    pub coordinator_epoch: i32,
}

impl WitnessProposal {
    /// The answer has one result.
    pub fn proposal(&self) -> ProposeMirrorRequest {
        let witness = wire::Witness {
            mirror: self.mirror.clone(),
            copy_cluster_id: self.copy_cluster_id.clone(),
            term: Bytes::copy_from_slice(&self.term.0.to_be_bytes()),
            is_standby: self.side == Side::Standby,
            step: STEPS.iter().position(|step| *step == self.step).map_or(-1, |code| code as i32),
            coordinator_epoch: self.coordinator_epoch,
        };
        ProposeMirrorRequest { witness: Some(witness), ..Default::default() }
    }

    pub fn of_proposal(proposed: &wire::Witness) -> Option<WitnessProposal> {
        Some(WitnessProposal {
            mirror: proposed.mirror.clone(),
            copy_cluster_id: proposed.copy_cluster_id.clone(),
            term: Term(u128::from_be_bytes(proposed.term[..].try_into().ok()?)),
            side: if proposed.is_standby { Side::Standby } else { Side::Source },
            step: *STEPS.get(usize::try_from(proposed.step).ok()?)?,
            coordinator_epoch: proposed.coordinator_epoch,
        })
    }
}
