//! ProposeTier: a broker asks to commit a change of tiered storage, such as an upload or a restore point. An object in
//! the bucket counts only after that commit. `control::tier` decides.

use common::metadata::tier::TierProposal;
use protocol::proto::controller as wire;
use tonic::Status;

use super::{ApiContext, sender};
use crate::control::ControlError;
use crate::control::tier::propose;

pub async fn propose_tier(
    context: &ApiContext,
    request: wire::ProposeTierRequest,
) -> Result<wire::ProposeTierResponse, Status> {
    let sender = sender(request.broker_id, request.broker_epoch);
    let proposals: Option<Vec<TierProposal>> =
        request.proposals.iter().map(|bytes| TierProposal::from_bytes(bytes)).collect();
    let proposals = proposals.ok_or_else(|| Status::invalid_argument("unreadable proposal"))?;
    let outcome = context
        .controller
        .write("tier", move |op| propose(op.image, op.settings, sender, &proposals, op.wall_ms, op.random))
        .await;
    match outcome {
        Ok(committed) => Ok(wire::ProposeTierResponse {
            results: committed.response.into_iter().map(result).collect(),
            metadata_offset: committed.offset.0,
            ..Default::default()
        }),
        Err(error) => {
            let (error_code, error_message) = context.refused(error)?;
            Ok(wire::ProposeTierResponse {
                error_code,
                error_message,
                results: Vec::new(),
                metadata_offset: -1,
            })
        }
    }
}

fn result(decided: Result<(), ControlError>) -> wire::propose_tier_response::Result {
    match decided {
        Ok(()) => wire::propose_tier_response::Result::default(),
        Err(error) => wire::propose_tier_response::Result {
            error_code: i32::from(error.code.code()),
            error_message: error.message,
        },
    }
}
