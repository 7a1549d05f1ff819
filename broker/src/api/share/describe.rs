//! ShareGroupDescribe.

use common::service::Call;
use protocol::messages::share_group_describe_response::DescribedGroup;
use protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};

use super::told;
use crate::api::{BrokerContext, authorized_operations};

pub async fn handle(
    _: &Call,
    broker: &BrokerContext,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let operations = authorized_operations::group(request.include_authorized_operations);
    let mut groups = Vec::new();
    for id in request.group_ids {
        groups.push(match broker.groups.describe_share_group(&id).await {
            Ok(group) => group.with_authorized_operations(operations),
            Err(why) => {
                let (code, message) = told(&why);
                DescribedGroup::default().with_group_id(id).with_error_code(code).with_error_message(message)
            }
        });
    }
    ShareGroupDescribeResponse::default().with_groups(groups)
}
