//! For automatic failover, a standby keeps asking the source's brokers whether they are alive and use the same witness.
//! This answers that form of ConfirmCopies, and notes that the standby is still in contact (ADR 149).

use common::metadata::witness::Folder;
use common::service::Call;
use protocol::ErrorCode;
use protocol::mirror::synchronous::{
    AnchorTrouble, ConfirmCopiesRequest, ConfirmCopiesResponse, SourceAnswer, StandbyQuestion,
};
use tracing::warn;
use uuid::Uuid;

use super::fetch_commits::require_copy;
use crate::api::BrokerContext;
use broker_mirroring::witness::error::WitnessError;

/// Only a trial waits for anything.
pub(super) async fn answer(
    call: &Call,
    broker: &BrokerContext,
    request: &ConfirmCopiesRequest,
    question: &StandbyQuestion,
) -> ConfirmCopiesResponse {
    // A stranger's questions would keep an isolated broker serving.
    if let Err(why) = require_copy(call, &request.copy_cluster_id) {
        let error_code = ErrorCode::TopicAuthorizationFailed.code();
        return ConfirmCopiesResponse { error_code, error_message: Some(why.into()), ..Default::default() };
    }
    let witness = &broker.mirroring.witness;
    let mut answer =
        SourceAnswer { cluster_id: broker.node.cluster_id.to_string().into(), ..Default::default() };
    if !question.trial_folder.is_nil() {
        match witness.has_anchor(Folder(question.trial_folder.as_u128())).await {
            Ok(true) => answer.anchored_folder = question.trial_folder,
            Ok(false) => answer.trouble = AnchorTrouble::NoAnchor,
            Err(error) => {
                warn!(%error, "a standby wants automatic failover, but this broker cannot use the witness");
                answer.trouble = trouble(&error);
            }
        }
    } else if let Some(hold) = call.image.sync_hold(&request.copy_cluster_id, &request.mirror_name)
        && let Some(agreement) = hold.agreement()
    {
        let now_ms = broker.mirroring.clock.steady_ms();
        broker.moving.standing_back.note_question(hold, question.unanswered_ms, now_ms);
        let folder = witness.view(&agreement).anchored_folder();
        answer.anchored_folder = folder.map_or(Uuid::nil(), |folder| Uuid::from_u128(folder.0));
        answer.trouble = witness.last_error(&agreement).as_ref().map_or(AnchorTrouble::None, trouble);
    }
    ConfirmCopiesResponse { answer: Some(answer), ..Default::default() }
}

fn trouble(error: &WitnessError) -> AnchorTrouble {
    match error {
        WitnessError::NoStore => AnchorTrouble::NoStore,
        WitnessError::Store(_) => AnchorTrouble::Unreachable,
        WitnessError::CreatesTwice | WitnessError::TwoWinners => AnchorTrouble::CreatesTwice,
        WitnessError::NoAnchor(_) | WitnessError::ForeignObject(_) => AnchorTrouble::NoAnchor,
    }
}
