//! DescribeCluster on a controller's listener (KIP-919): the controllers, and which one is active. It refuses a client
//! that asks for brokers, as version 0 does. A process on a cloned disk refuses all clients while the original runs.

use common::security::acl::Resource;
use common::service::Call;
use protocol::error_code::ErrorCode;
use protocol::messages::describe_cluster_response::DescribeClusterBroker;
use protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use protocol::rights::{Kind, Verb};

use super::text;
use crate::api::ApiContext;
use crate::quorum::await_election;

const ENDPOINT_TYPE_BROKER: i8 = 1;
const ENDPOINT_TYPE_CONTROLLER: i8 = 2;

pub async fn handle(
    call: &Call,
    context: &ApiContext,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    // Version 0 has no endpoint type: a refusal keeps the default.
    let mut response = DescribeClusterResponse::default();
    if let Err(denied) = call.require(Verb::Alter, Kind::Cluster, "") {
        return response
            .with_error_code(denied.code().code())
            .with_error_message(Some(text(denied.to_string())));
    }
    let refused = match request.endpoint_type {
        // Clients retry after this code. A controller that has just moved counts as a copy for some seconds.
        ENDPOINT_TYPE_CONTROLLER if context.raft.is_copy() == Some(true) => Some((
            ErrorCode::NotController,
            format!(
                "this process runs on a copy of controller {}, and has found the original running: stop the copy, \
                 or make it a cluster of its own with `kagami storage separate`",
                context.node.id
            ),
        )),
        ENDPOINT_TYPE_CONTROLLER => None,
        ENDPOINT_TYPE_BROKER => Some((
            ErrorCode::MismatchedEndpointType,
            "this listener belongs to a controller, brokers were asked for: use a broker's listener"
                .to_owned(),
        )),
        other => Some((
            ErrorCode::UnsupportedEndpointType,
            format!("endpoint type {other} is neither 1 (brokers) nor 2 (controllers)"),
        )),
    };
    if let Some((code, message)) = refused {
        return response.with_error_code(code.code()).with_error_message(Some(text(message)));
    }
    let controllers = context.controller_endpoints().await;
    // After an answer without an active controller, Kafka's admin client does not ask again, and its call times out.
    let leader = await_election(context.controller.status()).await;
    response.endpoint_type = ENDPOINT_TYPE_CONTROLLER;
    response.cluster_id = text(&*context.node.cluster_id);
    response.controller_id = BrokerId(leader.and_then(|leader| i32::try_from(leader).ok()).unwrap_or(-1));
    response.cluster_authorized_operations =
        call.operations_if(request.include_cluster_authorized_operations, Resource::Cluster);
    response.brokers = controllers
        .into_iter()
        .filter_map(|(id, endpoints)| {
            let endpoint = endpoints.into_iter().next()?;
            Some(
                DescribeClusterBroker::default()
                    .with_broker_id(BrokerId(id))
                    .with_host(text(endpoint.host))
                    .with_port(i32::from(endpoint.port)),
            )
        })
        .collect();
    response
}
