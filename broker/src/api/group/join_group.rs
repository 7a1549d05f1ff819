//! JoinGroup. The answer may wait for other members, up to the rebalance timeout of the slowest one.

use common::service::Call;
use protocol::StrBytes;
use protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use uuid::Uuid;

use super::pending_takeover;
use crate::api::BrokerContext;
use broker_groups::group::{Join, refused_join};

/// From this version on the name of the protocol can be null.
const FIRST_VERSION_WITHOUT_PROTOCOL: i16 = 7;

pub async fn handle(call: &Call, broker: &BrokerContext, request: JoinGroupRequest) -> JoinGroupResponse {
    // A copy, because a slice would keep the whole frame in memory.
    let member_id = StrBytes::from_string(request.member_id.to_string());
    let answer = if Box::pin(pending_takeover::refuses(call, broker, &request.group_id)).await {
        refused_join(pending_takeover::ERROR, &member_id)
    } else {
        let client = super::client(call);
        let join = Join { request, version: call.version(), client, fresh: Uuid::new_v4() };
        broker.groups.join(join).await.unwrap_or_else(|why| refused_join(why, &member_id))
    };
    if answer.error_code != 0 && call.version() >= FIRST_VERSION_WITHOUT_PROTOCOL {
        return answer.with_protocol_name(None);
    }
    answer
}
