//! ConsumerGroupHeartbeat.

use common::security::acl::Resource;
use common::service::Call;
use protocol::StrBytes;
use protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use uuid::Uuid;

use super::pending_takeover;
use crate::api::BrokerContext;
use broker_groups::group::ConsumerHeartbeat;

/// From this version on the client makes its own member id (KIP-1082).
const FIRST_VERSION_WITH_OWN_ID: i16 = 1;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if request.member_epoch == 0 && Box::pin(pending_takeover::refuses(call, broker, &request.group_id)).await
    {
        return ConsumerGroupHeartbeatResponse::default()
            .with_error_code(pending_takeover::ERROR.code())
            .with_error_message(Some(pending_takeover::MESSAGE.into()));
    }
    if call.version() < FIRST_VERSION_WITH_OWN_ID && request.member_epoch == 0 && request.member_id.is_empty()
    {
        request.member_id = StrBytes::from_string(Uuid::new_v4().to_string());
    }
    let sees = |topic: &str| call.sees(Resource::Topic(topic));
    broker.groups.consumer_heartbeat(ConsumerHeartbeat { request, client: super::client(call) }, &sees).await
}
