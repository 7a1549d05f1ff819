//! ImportScramCredentials: an operator or a mirror stores another cluster's SCRAM credentials, so that users keep their
//! passwords after a failover.

use protocol::ErrorCode;
use protocol::mirror::{ImportScramCredentialsRequest, ImportScramCredentialsResponse};

use super::failure;
use crate::api::ApiContext;
use crate::control::{ControlError, scram_import};

pub async fn handle(
    context: &ApiContext,
    request: ImportScramCredentialsRequest,
) -> ImportScramCredentialsResponse {
    if request.mirror_name.is_none() && request.deletions.is_empty() {
        return store(context, request).await;
    }
    let error = ControlError::new(ErrorCode::InvalidRequest, "only a broker may name a mirror or deletions");
    let (error_code, error_message) = super::refusal(&error);
    ImportScramCredentialsResponse { error_code, error_message, ..Default::default() }
}

/// Also for the broker that coordinates a mirror.
pub async fn store(
    context: &ApiContext,
    request: ImportScramCredentialsRequest,
) -> ImportScramCredentialsResponse {
    let written = context.controller.write("ImportScramCredentials", move |op| {
        scram_import::import(op.image, op.settings, &request, op.random)
    });
    match written.await {
        Ok(committed) => ImportScramCredentialsResponse { results: committed.response, ..Default::default() },
        Err(error) => {
            let (error_code, error_message) = failure(&error);
            ImportScramCredentialsResponse { error_code, error_message, ..Default::default() }
        }
    }
}
