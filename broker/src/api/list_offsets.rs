//! ListOffsets: offsets by time. 4 checks leader epochs, 5 knows OFFSET_NOT_AVAILABLE, 7 the offset with
//! the largest timestamp, 8, 9 and 11 positions of tiered logs, which do not exist here.

use std::collections::HashSet;

use common::ids::*;
use common::service::Call;
use protocol::ErrorCode;
use protocol::messages::list_offsets_request::ListOffsetsPartition;
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use super::BrokerContext;
use crate::log::TimestampedOffset;
use crate::replica::ReplicaManager;
use crate::replica::error::ReadFailure;
use crate::replica::fetch_session::PartitionKey;
use crate::replica::list_offset::{ListLimits, OffsetQuery};
use crate::replica::read::Isolation;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

const FIRST_VERSION_WITH_OFFSET_NOT_AVAILABLE: i16 = 5;
const FIRST_VERSION_WITH_LEADER_EPOCH: i16 = 4;
const NOT_FOUND: i64 = -1;

pub async fn handle(call: &Call, broker: &BrokerContext, request: ListOffsetsRequest) -> ListOffsetsResponse {
    let (replicas, version) = (&broker.replicas, call.version());
    let isolation = super::fetch::isolation(request.isolation_level, &request.unknown_tagged_fields);
    let mut seen = HashSet::new();
    let mut twice = HashSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let named = (&topic.name, partition.partition_index);
            if !seen.insert(named) {
                twice.insert(named);
            }
        }
    }
    let mut limits = ListLimits::default();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            if twice.contains(&(&topic.name, wanted.partition_index)) {
                partitions.push(refused(wanted.partition_index, ErrorCode::InvalidRequest));
                continue;
            }
            let key = PartitionKey {
                topic_id: TopicId::ZERO,
                topic: Some(topic.name.clone()),
                partition: wanted.partition_index,
            };
            let mut answer = match look_up(replicas, &key, wanted, isolation, version, &mut limits).await {
                Ok(found) => answered(wanted.partition_index, found),
                Err(code) => refused(wanted.partition_index, code),
            };
            if version < FIRST_VERSION_WITH_LEADER_EPOCH {
                answer.leader_epoch = LeaderEpoch::UNKNOWN.0;
            }
            partitions.push(answer);
        }
        topics.push(
            ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions),
        );
    }
    ListOffsetsResponse::default().with_topics(topics)
}

async fn look_up(
    replicas: &ReplicaManager,
    key: &PartitionKey,
    wanted: &ListOffsetsPartition,
    isolation: Isolation,
    version: i16,
    limits: &mut ListLimits,
) -> Result<Option<TimestampedOffset>, ErrorCode> {
    if version < first_version_with(wanted.timestamp) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = replicas.resolve(key).map_err(|error| error.code())?;
    let query = match wanted.timestamp {
        LATEST => OffsetQuery::Latest,
        EARLIEST => OffsetQuery::Earliest,
        EARLIEST_LOCAL => OffsetQuery::EarliestLocal,
        MAX_TIMESTAMP => OffsetQuery::MaxTimestamp,
        // Nothing is ever tiered, nor waits for it.
        LATEST_TIERED | EARLIEST_PENDING_UPLOAD => return Ok(None),
        timestamp if timestamp >= 0 => OffsetQuery::Timestamp(timestamp),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    let leader_epoch = (wanted.current_leader_epoch >= 0).then_some(LeaderEpoch(wanted.current_leader_epoch));
    partition.list_offset(leader_epoch, query, isolation, limits).await.map_err(|failure| match failure {
        ReadFailure::OffsetNotAvailable if version < FIRST_VERSION_WITH_OFFSET_NOT_AVAILABLE => {
            ErrorCode::LeaderNotAvailable
        }
        failure => failure.code(),
    })
}

/// Earlier versions refuse a special timestamp, as Kafka does.
fn first_version_with(timestamp: i64) -> i16 {
    match timestamp {
        MAX_TIMESTAMP => 7,
        EARLIEST_LOCAL => 8,
        LATEST_TIERED => 9,
        EARLIEST_PENDING_UPLOAD => 11,
        _ => 0,
    }
}

fn answered(partition: i32, found: Option<TimestampedOffset>) -> ListOffsetsPartitionResponse {
    let (timestamp, offset, epoch) = found.map_or((NOT_FOUND, NOT_FOUND, -1), |found| {
        (found.timestamp_ms, found.offset.0, found.leader_epoch.0)
    });
    ListOffsetsPartitionResponse::default()
        .with_partition_index(partition)
        .with_timestamp(timestamp)
        .with_offset(offset)
        .with_leader_epoch(epoch)
}

fn refused(partition: i32, code: ErrorCode) -> ListOffsetsPartitionResponse {
    answered(partition, None).with_error_code(code.code())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_come_with_their_versions() {
        let first =
            [LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, EARLIEST_PENDING_UPLOAD, 0];
        assert_eq!(first.map(first_version_with), [0, 0, 7, 8, 9, 11, 0]);
    }
}
