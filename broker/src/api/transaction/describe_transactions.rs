//! DescribeTransactions: the state of transactional ids that this broker coordinates.

use common::service::Call;
use protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse};

use crate::api::BrokerContext;

pub async fn handle(
    _: &Call,
    broker: &BrokerContext,
    request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    let states = request.transactional_ids.into_iter().map(|id| broker.transactions.describe(id));
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}
