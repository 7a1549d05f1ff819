//! ListGroups: clients ask every broker for the groups that it coordinates.

use common::security::acl::Resource;
use common::service::Call;
use protocol::messages::{ListGroupsRequest, ListGroupsResponse};

use crate::api::BrokerContext;

pub async fn handle(call: &Call, broker: &BrokerContext, request: ListGroupsRequest) -> ListGroupsResponse {
    match broker.groups.list(request).await {
        Ok(mut groups) => {
            if !call.sees(Resource::Cluster) {
                groups.retain(|group| call.sees(Resource::Group(&group.group_id)));
            }
            ListGroupsResponse::default().with_groups(groups)
        }
        Err(why) => ListGroupsResponse::default().with_error_code(why.code()),
    }
}
