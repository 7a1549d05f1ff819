//! DescribeConfigs.

use common::config::describe_response::{Describer, respond};
use common::service::Call;
use kagami_mirror::operation::tested_topics::{tell_lowered_min_isr, withhold_configs};
use protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use super::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let config = broker.config.current();
    let describer = Describer::Broker { id: broker.node.id, file: &config.properties };
    let mut response = respond(&call.image, describer, &request);
    withhold_configs(&call.image, &request, &mut response);
    tell_lowered_min_isr(&call.image, &request, &mut response);
    response
}
