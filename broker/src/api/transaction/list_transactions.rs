//! ListTransactions: clients ask every broker for the transactional ids that it coordinates.

use common::security::acl::Resource;
use common::service::Call;
use protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let mut response = broker.transactions.list(request).await;
    response.transaction_states.retain(|state| call.sees(Resource::TransactionalId(&state.transactional_id)));
    response
}
