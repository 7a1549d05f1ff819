//! AddPartitionsToTxn. Up to version 3 a producer sends this request for its own transaction. From version 4 on, the
//! leaders of partitions send it for many transactions at once (KIP-890).

use common::service::Call;
use futures::{StreamExt as _, stream};
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::{VERSION_OF_OLD_CLIENTS, known_to_client};
use crate::api::BrokerContext;

const FIRST_VERSION_OF_BROKERS: i16 = 4;
const TRANSACTIONS_AT_ONCE: usize = 1_024;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if call.version() >= FIRST_VERSION_OF_BROKERS {
        // A broker of another cluster can do no harm here: each cluster has producer ids of its own.
        let results = stream::iter(request.transactions)
            .map(|transaction| broker.transactions.add_partitions(transaction))
            .buffered(TRANSACTIONS_AT_ONCE);
        return response.with_results_by_transaction(results.collect().await);
    }
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(request.v3_and_below_transactional_id)
        .with_producer_id(request.v3_and_below_producer_id)
        .with_producer_epoch(request.v3_and_below_producer_epoch)
        .with_topics(request.v3_and_below_topics);
    let mut topics =
        broker.transactions.add_partitions_in(VERSION_OF_OLD_CLIENTS, transaction).await.topic_results;
    for partition in topics.iter_mut().flat_map(|topic| &mut topic.results_by_partition) {
        partition.partition_error_code = known_to_client(call, partition.partition_error_code);
    }
    response.with_results_by_topic_v3_and_below(topics)
}
