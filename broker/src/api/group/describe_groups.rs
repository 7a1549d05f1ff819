//! DescribeGroups.

use common::security::acl::Resource;
use common::service::Call;
use protocol::ErrorCode;
use protocol::messages::describe_groups_response::DescribedGroup;
use protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};

use crate::api::BrokerContext;

/// Before this version a group that does not exist is dead, and no error.
const FIRST_VERSION_WITH_NOT_FOUND: i16 = 6;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let with_operations = request.include_authorized_operations;
    let groups = request.groups.into_iter().map(|id| async move {
        let described = broker.groups.describe(id.clone()).await;
        let mut group = described
            .unwrap_or_else(|why| DescribedGroup::default().with_group_id(id).with_error_code(why.code()));
        if call.version() < FIRST_VERSION_WITH_NOT_FOUND {
            group.error_message = None;
            if group.error_code == ErrorCode::GroupIdNotFound.code() {
                group.error_code = ErrorCode::None.code();
            }
        }
        let is_there = group.error_code == ErrorCode::None.code();
        let operations = call.operations_if(with_operations && is_there, Resource::Group(&group.group_id));
        group.with_authorized_operations(operations)
    });
    DescribeGroupsResponse::default().with_groups(super::in_order(groups).await)
}
