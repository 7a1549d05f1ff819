//! ConsumerGroupDescribe.

use common::service::Call;
use protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};

use crate::api::{BrokerContext, authorized_operations};

pub async fn handle(
    _: &Call,
    broker: &BrokerContext,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let operations = authorized_operations::group(request.include_authorized_operations);
    let groups = request.group_ids.into_iter().map(|id| async move {
        let group = broker.groups.describe_consumers(id).await;
        if group.error_code == 0 { group.with_authorized_operations(operations) } else { group }
    });
    ConsumerGroupDescribeResponse::default().with_groups(super::in_order(groups).await)
}
