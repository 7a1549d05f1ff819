//! ShareGroupDescribe.

use common::security::acl::{Operation, Resource};
use common::service::Call;
use protocol::ErrorCode;
use protocol::messages::share_group_describe_response::DescribedGroup;
use protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use super::told;
use crate::api::BrokerContext;
use broker_coordinator::share_states::ShareStateError;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let mut groups = Vec::new();
    for id in request.group_ids {
        groups.push(
            match broker.groups.describe_share_group(&id).await.and_then(|group| shown(call, group)) {
                Ok(group) => group
                    .with_authorized_operations(call.operations_if(with_operations, Resource::Group(&id))),
                Err(why) => {
                    let (code, message) = told(&why);
                    DescribedGroup::default()
                        .with_group_id(id)
                        .with_error_code(code)
                        .with_error_message(message)
                }
            },
        );
    }
    ShareGroupDescribeResponse::default().with_groups(groups)
}

fn shown(call: &Call, group: DescribedGroup) -> Result<DescribedGroup, ShareStateError> {
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    let is_shown = topics.all(|topic| call.may(Operation::Describe, Resource::Topic(&topic.topic_name)));
    if is_shown { Ok(group) } else { Err(ErrorCode::TopicAuthorizationFailed.into()) }
}
