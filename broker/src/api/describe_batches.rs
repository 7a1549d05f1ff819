//! DescribeBatches (ours): lists the batches of a leader's log without their records. A follower or a mirror compares
//! them with its own log, to see where the two differ before it truncates or copies anything.

use common::ids::*;
use common::service::Call;
use protocol::ErrorCode;
use protocol::replica::{
    DescribeBatchesRequest, DescribeBatchesResponse, DescribedBatch, DescribedPartition, DescribedTopic,
    PartitionToDescribe,
};

use super::BrokerContext;
use broker_log::{BatchMark, MARKS_AT_ONCE};
use broker_replica::ReplicaManager;
use broker_replica::error::ReadFailure;

/// Of all partitions of one request, so that an answer stays below some megabytes.
const MOST_BATCHES: usize = 100_000;

/// Reads headers of batches, so it blocks.
pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: DescribeBatchesRequest,
) -> DescribeBatchesResponse {
    if !call.session.is_meant_for_this_node() {
        // Perhaps a replica of another cluster, which has the same topic ids and an outdated address.
        let error_code = ErrorCode::RebootstrapRequired.code();
        return DescribeBatchesResponse { error_code, ..Default::default() };
    }
    let mut left = MOST_BATCHES;
    let topics = request.topics.iter().map(|topic| {
        let describe = |asked| described(&broker.replicas, TopicId(topic.topic_id), asked, &mut left);
        DescribedTopic {
            topic_id: topic.topic_id,
            partitions: topic.partitions.iter().map(describe).collect(),
        }
    });
    DescribeBatchesResponse { topics: topics.collect(), ..Default::default() }
}

fn described(
    replicas: &ReplicaManager,
    topic_id: TopicId,
    asked: &PartitionToDescribe,
    left: &mut usize,
) -> DescribedPartition {
    let id = TopicIdPartition::new(topic_id, asked.partition_index);
    // One at least: an empty list says that the log ends there.
    let most = usize::try_from(asked.most_batches).unwrap_or(0).min(MARKS_AT_ONCE).min(*left).max(1);
    let read = || {
        let partition = replicas.local_partition(id)?;
        partition.describe_batches(LeaderEpoch(asked.current_leader_epoch), Offset(asked.from_offset), most)
    };
    let answer = DescribedPartition { partition_index: asked.partition_index, ..Default::default() };
    match read() {
        Ok((range, marks)) => {
            *left = left.saturating_sub(marks.len());
            DescribedPartition {
                log_start_offset: range.log_start.0,
                log_end_offset: range.log_end.0,
                compacted_end_offset: range.compacted_end.0,
                batches: marks.iter().map(described_batch).collect(),
                ..answer
            }
        }
        Err(failure) => {
            let failure: ReadFailure = failure;
            DescribedPartition { error_code: failure.code().code(), ..answer }
        }
    }
}

fn described_batch(mark: &BatchMark) -> DescribedBatch {
    DescribedBatch {
        base_offset: mark.base_offset.0,
        last_offset: mark.last_offset.0,
        leader_epoch: mark.leader_epoch.0,
        crc: mark.crc.cast_signed(),
    }
}
