//! DeleteShareGroupOffsets: a group without members forgets whole topics.

use common::security::acl::{Operation, Resource};
use common::service::Call;
use protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use uuid::Uuid;

use super::{told, told_denial, told_result, topic_id};
use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    mut request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let mut response = DeleteShareGroupOffsetsResponse::default();
    let denied =
        request.topics.extract_if(.., |topic| !call.may(Operation::Read, Resource::Topic(&topic.topic_name)));
    response.responses.extend(denied.map(|topic| {
        let mut refused = DeleteShareGroupOffsetsResponseTopic::default().with_topic_name(topic.topic_name);
        (refused.error_code, refused.error_message) = told_denial();
        refused
    }));
    let names = request.topics.iter().map(|topic| topic.topic_name.as_str().to_owned()).collect();
    match broker.groups.delete_share_offsets(&broker.share_states, &request.group_id, Some(names)).await {
        Ok(results) => response.responses.extend(request.topics.into_iter().map(|topic| {
            let id = topic_id(call, &topic.topic_name);
            let (code, message) = told_result(results.get(&id));
            let has_no_offsets = !id.is_zero() && !results.contains_key(&id);
            let message =
                if has_no_offsets { Some("the group has no offsets for this topic".into()) } else { message };
            DeleteShareGroupOffsetsResponseTopic::default()
                .with_topic_name(topic.topic_name)
                .with_topic_id(if has_no_offsets { Uuid::nil() } else { id.0 })
                .with_error_code(code)
                .with_error_message(message)
        })),
        Err(why) => (response.error_code, response.error_message) = told(&why),
    }
    response
}
