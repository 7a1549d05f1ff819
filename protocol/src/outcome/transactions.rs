//! Refusals of what a transaction coordinator is asked.

use crate::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use crate::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use crate::messages::describe_transactions_response::TransactionState;
use crate::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use crate::messages::*;

/// The answer to AddPartitionsToTxn for one transaction, with the error code that `code_of` gives each partition.
pub fn added_partitions(
    topics: &[AddPartitionsToTxnTopic],
    code_of: impl Fn(&TopicName, i32) -> i16,
) -> Vec<AddPartitionsToTxnTopicResult> {
    let results = topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|&index| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(index)
                .with_partition_error_code(code_of(&topic.name, index))
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    });
    results.collect()
}

/// The error stands at each partition up to version 3, and then at the whole.
pub(super) fn add_partitions(
    request: &AddPartitionsToTxnRequest,
    version: i16,
    code: i16,
) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    match version {
        ..=3 => response
            .with_results_by_topic_v3_and_below(added_partitions(&request.v3_and_below_topics, |_, _| code)),
        4.. => response.with_error_code(code),
    }
}

pub(super) fn describe(request: &DescribeTransactionsRequest, code: i16) -> DescribeTransactionsResponse {
    let refused = |id: &TransactionalId| {
        TransactionState::default().with_transactional_id(id.clone()).with_error_code(code)
    };
    let states = request.transactional_ids.iter().map(refused);
    DescribeTransactionsResponse::default().with_transaction_states(states.collect())
}

pub(super) fn offset_commit(request: &TxnOffsetCommitRequest, code: i16) -> TxnOffsetCommitResponse {
    let topics = super::groups::offset_commit(&request.topics, code).topics;
    TxnOffsetCommitResponse { topics, ..Default::default() }
}

/// The answer to WriteTxnMarkers. `next_code` gives the error codes of the partitions in the order of the request.
pub fn written_markers(
    request: &WriteTxnMarkersRequest,
    mut next_code: impl FnMut() -> i16,
) -> WriteTxnMarkersResponse {
    let markers = request.markers.iter().map(|marker| {
        let topics = marker.topics.iter().map(|topic| {
            let partitions = topic.partition_indexes.iter().map(|&index| {
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(index)
                    .with_error_code(next_code())
            });
            WritableTxnMarkerTopicResult::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        WritableTxnMarkerResult::default()
            .with_producer_id(ProducerId(marker.producer_id))
            .with_topics(topics.collect())
    });
    WriteTxnMarkersResponse::default().with_markers(markers.collect())
}
