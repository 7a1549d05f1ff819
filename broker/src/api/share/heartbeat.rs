//! ShareGroupHeartbeat.

use common::service::Call;
use protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::told;
use crate::api::{BrokerContext, group};

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let answer = broker.groups.share_heartbeat(&broker.share_states, request, group::client(call)).await;
    answer.unwrap_or_else(|why| {
        let (code, message) = told(&why);
        ShareGroupHeartbeatResponse::default().with_error_code(code).with_error_message(message)
    })
}
