//! ConsumerGroupDescribe.

use common::security::acl::Resource;
use common::service::Call;
use protocol::messages::consumer_group_describe_response::DescribedGroup;
use protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use protocol::rights::{Kind, Verb};

use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let with_operations = request.include_authorized_operations;
    let groups = request
        .group_ids
        .into_iter()
        .map(|id| async move { shown(call, broker.groups.describe_consumers(id).await, with_operations) });
    ConsumerGroupDescribeResponse::default().with_groups(super::in_order(groups).await)
}

fn shown(call: &Call, group: DescribedGroup, with_operations: bool) -> DescribedGroup {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let checked = assignments
        .flat_map(|assignment| &assignment.topic_partitions)
        .try_for_each(|topic| call.require(Verb::Describe, Kind::Topic, &topic.topic_name));
    if let Err(denied) = checked {
        return DescribedGroup::default()
            .with_group_id(group.group_id)
            .with_error_code(denied.code().code())
            .with_error_message(Some(denied.to_string().into()));
    }
    let operations =
        call.operations_if(with_operations && group.error_code == 0, Resource::Group(&group.group_id));
    group.with_authorized_operations(operations)
}
