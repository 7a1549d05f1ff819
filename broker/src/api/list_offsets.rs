//! ListOffsets: offsets by time. 4 checks leader epochs, 5 knows OFFSET_NOT_AVAILABLE, 7 the offset with
//! the largest timestamp, 8, 9 and 11 positions of tiered logs.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::*;
use common::service::Call;
use futures::future::select_all;
use protocol::ErrorCode;
use protocol::fetch::ANY_REPLICA_READER;
use protocol::messages::list_offsets_request::ListOffsetsPartition;
use protocol::messages::list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};
use tokio::time::{Instant, timeout_at};

use super::BrokerContext;
use broker_log::{READ_PATIENCE, TimestampedOffset};
use broker_replica::error::ReadFailure;
use broker_replica::fetch_session::PartitionKey;
use broker_replica::list_offset::{ListLimits, Listing, OffsetQuery};
use broker_replica::read::Isolation;
use broker_replica::{Partition, ReplicaManager};

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

const FIRST_VERSION_WITH_OFFSET_NOT_AVAILABLE: i16 = 5;
const FIRST_VERSION_WITH_LEADER_EPOCH: i16 = 4;
const NOT_FOUND: i64 = -1;

/// The lookup of one partition.
struct Lookup {
    /// Of its topic in the answer, and of the partition in that topic.
    place: (usize, usize),
    partition: Arc<Partition>,
    listing: Listing,
}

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
    let (mut topics, mut lookups) = (Vec::with_capacity(request.topics.len()), Vec::new());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            let key = PartitionKey {
                topic_id: TopicId::ZERO,
                topic: Some(topic.name.clone()),
                partition: wanted.partition_index,
            };
            let begun = match twice.contains(&(&topic.name, wanted.partition_index)) {
                true => Err(ErrorCode::InvalidRequest),
                false => begin(replicas, &key, wanted, request.replica_id.0, isolation, version),
            };
            let code = match begun {
                Ok((partition, listing)) => {
                    lookups.push(Lookup { place: (topics.len(), partitions.len()), partition, listing });
                    // Unless the lookup ends in time.
                    ErrorCode::RequestTimedOut
                }
                Err(code) => code,
            };
            partitions.push(refused(wanted.partition_index, code));
        }
        topics.push(
            ListOffsetsTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions),
        );
    }
    let asked_ms = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0);
    let patience = asked_ms.map_or(READ_PATIENCE, Duration::from_millis).min(READ_PATIENCE);
    Box::pin(look_up(lookups, &mut topics, version, patience)).await;
    ListOffsetsResponse::default().with_topics(topics)
}

fn begin(
    replicas: &ReplicaManager,
    key: &PartitionKey,
    wanted: &ListOffsetsPartition,
    replica_id: i32,
    isolation: Isolation,
    version: i16,
) -> Result<(Arc<Partition>, Listing), ErrorCode> {
    if version < first_version_with(wanted.timestamp) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = replicas.resolve(key).map_err(|error| error.code())?;
    let query = match wanted.timestamp {
        LATEST if replica_id == ANY_REPLICA_READER => OffsetQuery::LogEnd,
        LATEST => OffsetQuery::Latest,
        EARLIEST => OffsetQuery::Earliest,
        EARLIEST_LOCAL => OffsetQuery::EarliestLocal,
        MAX_TIMESTAMP => OffsetQuery::MaxTimestamp,
        LATEST_TIERED => OffsetQuery::LatestTiered,
        EARLIEST_PENDING_UPLOAD => OffsetQuery::EarliestPendingUpload,
        timestamp if timestamp >= 0 => OffsetQuery::Timestamp(timestamp),
        _ => return Err(ErrorCode::UnsupportedVersion),
    };
    let leader_epoch = (wanted.current_leader_epoch >= 0).then_some(LeaderEpoch(wanted.current_leader_epoch));
    Ok((partition, Listing::new(leader_epoch, query, isolation)))
}

/// The partitions wait for the remote tier at the same time.
async fn look_up(
    mut lookups: Vec<Lookup>,
    topics: &mut [ListOffsetsTopicResponse],
    version: i16,
    patience: Duration,
) {
    let (mut limits, deadline) = (ListLimits::default(), Instant::now() + patience);
    loop {
        let mut delays = Vec::new();
        for mut lookup in std::mem::take(&mut lookups) {
            let listed = lookup.partition.continue_listing(&mut lookup.listing, &mut limits).await;
            let answer = &mut topics[lookup.place.0].partitions[lookup.place.1];
            let index = answer.partition_index;
            match listed {
                Ok(found) => *answer = answered(index, found),
                Err(ReadFailure::NotNow(not_now)) if !not_now.is_refused() => {
                    delays.push(not_now.passed());
                    lookups.push(lookup);
                }
                Err(ReadFailure::OffsetNotAvailable) if version < FIRST_VERSION_WITH_OFFSET_NOT_AVAILABLE => {
                    *answer = refused(index, ErrorCode::LeaderNotAvailable);
                }
                Err(failure) => *answer = refused(index, failure.code()),
            }
            if version < FIRST_VERSION_WITH_LEADER_EPOCH {
                answer.leader_epoch = LeaderEpoch::UNKNOWN.0;
            }
        }
        if delays.is_empty() || Instant::now() >= deadline {
            return;
        }
        let _ = timeout_at(deadline, select_all(delays)).await;
    }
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
