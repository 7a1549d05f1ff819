//! Requests about share groups.

pub mod alter_offsets;
pub mod delete_offsets;
pub mod delivery;
pub mod describe;
pub mod describe_offsets;
pub mod heartbeat;
pub mod state;

use common::ids::TopicId;
use common::metadata::features::SHARE_FEATURE;
use common::service::Call;
use protocol::{ErrorCode, Request, Response, StrBytes, outcome};

use super::BrokerContext;
use broker_coordinator::share_states::ShareStateError;

/// `None`: a request that is not about share groups.
pub async fn answer(call: &Call, broker: &BrokerContext, request: Request) -> Option<Response> {
    use Request as R;
    Some(match request {
        // Also while share groups are off, because DeleteGroups needs the share coordinators.
        R::InitializeShareGroupState(request) => state::handle(call, broker, request).await.into(),
        R::ReadShareGroupState(request) => state::handle(call, broker, request).await.into(),
        R::WriteShareGroupState(request) => state::handle(call, broker, request).await.into(),
        R::DeleteShareGroupState(request) => state::handle(call, broker, request).await.into(),
        R::ReadShareGroupStateSummary(request) => state::handle(call, broker, request).await.into(),
        _ if call.image.feature_level(SHARE_FEATURE) < 1 => {
            let why = Some("share groups are off: the feature share.version is 0");
            return outcome::refuse(&request, call.version(), ErrorCode::UnsupportedVersion, why);
        }
        R::ShareFetch(request) => delivery::fetch(call, broker, request).await.into(),
        R::ShareAcknowledge(request) => delivery::acknowledge(call, broker, request).await.into(),
        R::ShareGroupHeartbeat(request) => heartbeat::handle(call, broker, request).await.into(),
        R::ShareGroupDescribe(request) => describe::handle(call, broker, request).await.into(),
        R::DescribeShareGroupOffsets(request) => describe_offsets::handle(call, broker, request).await.into(),
        R::AlterShareGroupOffsets(request) => alter_offsets::handle(call, broker, request).await.into(),
        R::DeleteShareGroupOffsets(request) => delete_offsets::handle(call, broker, request).await.into(),
        _ => return None,
    })
}

/// The error code and the error message of a response.
fn told(why: &ShareStateError) -> (i16, Option<StrBytes>) {
    // A message may quote a very long group id, and a response has only limited room for a text.
    (why.code.code(), Some(StrBytes::from_string(why.message.chars().take(1_000).collect())))
}

/// `None`: the coordinator did not know the topic or the partition.
fn told_result(result: Option<&Result<(), ShareStateError>>) -> (i16, Option<StrBytes>) {
    match result {
        Some(Ok(())) => (ErrorCode::None.code(), None),
        Some(Err(why)) => told(why),
        None => told(&ErrorCode::UnknownTopicOrPartition.into()),
    }
}

fn told_denial() -> (i16, Option<StrBytes>) {
    told(&ErrorCode::TopicAuthorizationFailed.into())
}

/// Zero: there is no such topic.
fn topic_id(call: &Call, name: &str) -> TopicId {
    call.image.topic(name).map_or(TopicId::ZERO, |topic| topic.id)
}

/// The key of a record cannot hold a longer id.
fn check_length(group: &str) -> Result<(), ErrorCode> {
    i16::try_from(group.len()).map(drop).map_err(|_| ErrorCode::InvalidGroupId)
}
