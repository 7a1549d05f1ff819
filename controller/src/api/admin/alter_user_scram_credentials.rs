//! AlterUserScramCredentials (KIP-554).

use common::service::Call;
use protocol::messages::{AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse};
use protocol::outcome::altered_users;

use super::{failure, refusal};
use crate::api::ApiContext;
use crate::control::scram;

pub async fn handle(
    _: &Call,
    context: &ApiContext,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let asked = request.clone();
    let outcome = context
        .controller
        .write("AlterUserScramCredentials", move |op| scram::alter(&op.image.scram, &asked, op.random))
        .await;
    altered_users(&request, |user| match &outcome {
        Ok(committed) => committed.response.get(user).map_or((0, None), refusal),
        Err(error) => failure(error),
    })
}
