//! DescribeTransactions: the state of transactional ids that this broker coordinates.

use common::security::acl::Resource;
use common::service::Call;
use protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};

use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.into_iter().map(|id| {
        let mut state = broker.transactions.describe(id);
        state.topics.retain(|topic| call.sees(Resource::Topic(&topic.topic)));
        state
    });
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}
