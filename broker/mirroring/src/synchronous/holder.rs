//! Asks the source's controller about its hold for a mirror: the accepted request to wait for this copy.

use std::time::Duration;

use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::synchronous::step::Source;
use protocol::mirror::synchronous::{AlterSyncHoldRequest, HoldAction, WantedHold};
use protocol::{ApiKey, ErrorCode, Response};
use tokio::time::timeout;

use crate::metadata_sync::findings::printable;
use crate::source::SourceClient;
use crate::source::client::unexpected;
use crate::state::SourceFailure;

/// An operator waits for the answer to a trial.
const TRIAL_PATIENCE: Duration = Duration::from_secs(5);

pub enum Failure {
    Silent(String),
    Refused(ErrorCode, String),
}

impl From<SourceFailure> for Failure {
    fn from(failure: SourceFailure) -> Failure {
        Failure::Silent(printable(&failure.to_string()))
    }
}

impl From<Failure> for Reason {
    fn from(failure: Failure) -> Reason {
        match failure {
            Failure::Silent(why) => Reason::new(ReasonCode::SyncUnknown, why),
            Failure::Refused(_, why) => Reason::new(ReasonCode::SyncRefused, why),
        }
    }
}

pub async fn look(client: &SourceClient) -> Result<Source, Failure> {
    ask(client, AlterSyncHoldRequest::default()).await
}

pub async fn request(client: &SourceClient, hold: WantedHold) -> Result<Source, Failure> {
    ask(client, AlterSyncHoldRequest { action: HoldAction::Request, hold: Some(hold), ..Default::default() })
        .await
}

/// Changes nothing. `None`: the source would accept the hold, or does not tell.
pub async fn refusal(client: &SourceClient, hold: WantedHold) -> Option<Reason> {
    let (action, hold) = (HoldAction::Request, Some(hold));
    let trial = AlterSyncHoldRequest { action, hold, validate_only: true, ..Default::default() };
    match timeout(TRIAL_PATIENCE, ask(client, trial)).await.ok()? {
        // The refresh will notice a deleted topic.
        Ok(Source::Hold(_)) | Err(Failure::Silent(_) | Failure::Refused(ErrorCode::UnknownTopicId, _)) => {
            None
        }
        Ok(Source::CannotHold(why)) | Err(Failure::Refused(_, why)) => {
            Some(Reason::new(ReasonCode::SyncRefused, why))
        }
    }
}

async fn ask(client: &SourceClient, request: AlterSyncHoldRequest) -> Result<Source, Failure> {
    if !Box::pin(client.serves(ApiKey::AlterSyncHold)).await? {
        return Ok(Source::CannotHold("it is Apache Kafka".to_owned()));
    }
    let request = AlterSyncHoldRequest {
        copy_cluster_id: client.identity().own_cluster_id.clone().into(),
        mirror_name: client.mirror.to_string().into(),
        ..request
    };
    let (Response::AlterSyncHold(answer), _) = Box::pin(client.call(request.into())).await? else {
        return Err(unexpected("AlterSyncHold").into());
    };
    if answer.error_code == ErrorCode::None.code() {
        return Ok(Source::Hold(answer.hold));
    }
    let code = ErrorCode::from_peer(answer.error_code);
    let why = printable(answer.error_message.as_deref().unwrap_or(code.message()));
    match code {
        // The hold tells what is in the way.
        ErrorCode::InvalidUpdateVersion => Ok(Source::Hold(answer.hold)),
        ErrorCode::UnsupportedVersion => Ok(Source::CannotHold(why)),
        ErrorCode::UnknownTopicId => Err(Failure::Refused(code, why)),
        _ if code.retriable() || code == ErrorCode::UnknownServerError => {
            Err(Failure::Silent(format!("the controller of the source does not answer: {why}")))
        }
        _ => Err(Failure::Refused(code, why)),
    }
}
