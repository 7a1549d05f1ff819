//! BackUpMetadata: returns a snapshot of the committed metadata, from which an operator can restore a lost quorum.

use std::time::Duration;

use common::metadata::snapshot;
use common::process::concurrent::spawn_blocking;
use common::service::Call;
use protocol::error_code::ErrorCode;
use protocol::quorum::{BackUpMetadataRequest, BackUpMetadataResponse};

use super::text;
use crate::api::ApiContext;

pub async fn handle(
    _: &Call,
    context: &ApiContext,
    request: BackUpMetadataRequest,
) -> BackUpMetadataResponse {
    let patience = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    match committed(context, patience).await {
        Ok(bytes) => BackUpMetadataResponse { snapshot: bytes.into(), ..Default::default() },
        Err(code) => BackUpMetadataResponse {
            error_code: code.code(),
            error_message: Some(text(code.message())),
            ..Default::default()
        },
    }
}

async fn committed(context: &ApiContext, patience: Duration) -> Result<Vec<u8>, ErrorCode> {
    if !context.controller.is_active() {
        return Err(ErrorCode::NotController);
    }
    // A controller that was deposed must not answer from an old image.
    let confirmed = tokio::time::timeout(patience, context.raft.read_index()).await;
    confirmed.map_err(|_| ErrorCode::RequestTimedOut)?.map_err(|_| ErrorCode::NotController)?;
    let image = context.image();
    let written = spawn_blocking(move || snapshot::write(&image)).await;
    written.map_err(|_| ErrorCode::UnknownServerError)
}
