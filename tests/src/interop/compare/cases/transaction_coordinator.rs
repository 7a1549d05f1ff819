//! What a transaction coordinator answers to a client that does not know its producer id.

use protocol::ApiKey;
use protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::messages::*;

use crate::client::{text, topic_name};
use crate::interop::compare::{Case, all, case};

const STRANGER: ProducerId = ProducerId(987_654);

fn id(name: &str) -> TransactionalId {
    TransactionalId(text(name))
}

/// The question makes the topic of the transactions, long before the other cases need the topic.
pub fn first_use() -> Vec<Case> {
    vec![case("the first transaction", 3..=3, |_, _| {
        FindCoordinatorRequest::default().with_key_type(1).with_key(text("pay"))
    })]
}

fn init(timeout_ms: i32) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(id("pay")))
        .with_transaction_timeout_ms(timeout_ms)
}

fn add(version: i16, topics: &[&str]) -> AddPartitionsToTxnRequest {
    let topic =
        |name: &&str| AddPartitionsToTxnTopic::default().with_name(topic_name(name)).with_partitions(vec![0]);
    let (request, topics) = (AddPartitionsToTxnRequest::default(), topics.iter().map(topic).collect());
    if version < 4 {
        return request
            .with_v3_and_below_transactional_id(id("pay"))
            .with_v3_and_below_producer_id(STRANGER)
            .with_v3_and_below_topics(topics);
    }
    let transaction = AddPartitionsToTxnTransaction::default().with_transactional_id(id("pay"));
    request.with_transactions(vec![transaction.with_producer_id(STRANGER).with_topics(topics)])
}

pub fn answers() -> Vec<Case> {
    let end = |name| EndTxnRequest::default().with_transactional_id(id(name)).with_producer_id(STRANGER);
    let list =
        |pattern| ListTransactionsRequest::default().with_transactional_id_pattern(Some(text(pattern)));
    vec![
        case("the next epoch", all(ApiKey::InitProducerId), |_, _| init(60_000)),
        case("a long time-out", all(ApiKey::InitProducerId), |_, _| init(900_001)),
        case("a foreign producer", 3..=5, |_, _| {
            init(60_000).with_producer_id(STRANGER).with_producer_epoch(0)
        }),
        case("a foreign producer", all(ApiKey::AddPartitionsToTxn), |_, version| add(version, &["t"])),
        case("a missing topic", all(ApiKey::AddPartitionsToTxn), |_, version| {
            add(version, &["t", "missing"])
        }),
        case("a foreign producer", all(ApiKey::AddOffsetsToTxn), |_, _| {
            AddOffsetsToTxnRequest::default().with_transactional_id(id("pay")).with_producer_id(STRANGER)
        }),
        case("a foreign producer", all(ApiKey::EndTxn), move |_, _| end("pay")),
        case("an empty id", all(ApiKey::EndTxn), move |_, _| end("")),
        case("known, unknown and empty", all(ApiKey::DescribeTransactions), |_, _| {
            DescribeTransactionsRequest::default()
                .with_transactional_ids(["pay", "nobody", ""].map(id).to_vec())
        }),
        case("an unknown state", all(ApiKey::ListTransactions), |_, _| {
            ListTransactionsRequest::default().with_state_filters(["Open", "Dead"].map(text).to_vec())
        }),
        case("a pattern", 2..=2, move |_, _| list("pa.")),
        case("a broken pattern", 2..=2, move |_, _| list("(")),
    ]
}
