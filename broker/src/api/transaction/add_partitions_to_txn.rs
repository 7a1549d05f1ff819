//! AddPartitionsToTxn. Up to version 3 a producer sends this request for its own transaction. From version 4 on, the
//! leaders of partitions send it for many transactions at once (KIP-890).

use common::security::acl::{Operation, Resource};
use common::service::Call;
use futures::{StreamExt as _, stream};
use protocol::ErrorCode;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction;
use protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnTopicResult;
use protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use protocol::outcome::added_partitions;

use super::{VERSION_OF_OLD_CLIENTS, known_to_client};
use crate::api::BrokerContext;
use crate::api::moving::refusals::amend_added;

const FIRST_VERSION_OF_BROKERS: i16 = 4;
const TRANSACTIONS_AT_ONCE: usize = 1_024;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if call.version() >= FIRST_VERSION_OF_BROKERS {
        if !call.may(Operation::ClusterAction, Resource::Cluster) {
            return response.with_error_code(ErrorCode::ClusterAuthorizationFailed.code());
        }
        // A broker of another cluster can do no harm here: each cluster has producer ids of its own.
        let results = stream::iter(request.transactions)
            .map(|transaction| broker.transactions.add_partitions(transaction))
            .buffered(TRANSACTIONS_AT_ONCE);
        return response.with_results_by_transaction(results.collect().await);
    }
    if let Some(topics) = denial(call, &request) {
        return response.with_results_by_topic_v3_and_below(topics);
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
    amend_added(call, broker, &mut topics);
    response.with_results_by_topic_v3_and_below(topics)
}

/// `None`: the producer has all rights that it needs. Otherwise no partition is added.
fn denial(call: &Call, request: &AddPartitionsToTxnRequest) -> Option<Vec<AddPartitionsToTxnTopicResult>> {
    let topics = &request.v3_and_below_topics;
    if !call.may(Operation::Write, Resource::TransactionalId(&request.v3_and_below_transactional_id)) {
        return Some(added_partitions(topics, |_, _| ErrorCode::TransactionalIdAuthorizationFailed.code()));
    }
    if topics.iter().all(|topic| call.may(Operation::Write, Resource::Topic(&topic.name))) {
        return None;
    }
    Some(added_partitions(topics, |name, _| {
        let may_write = call.may_quietly(Operation::Write, Resource::Topic(name));
        let why =
            if may_write { ErrorCode::OperationNotAttempted } else { ErrorCode::TopicAuthorizationFailed };
        why.code()
    }))
}
