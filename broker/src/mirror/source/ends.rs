//! PURE: the question for the high watermarks of the source's partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::LeaderEpoch;
use protocol::StrBytes;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{ListOffsetsRequest, TopicName};

const LATEST: i64 = -1;
const CONSUMER_REPLICA_ID: i32 = -1;

pub fn of(partition: i32, source_epoch: LeaderEpoch) -> ListOffsetsPartition {
    ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_current_leader_epoch(source_epoch.0)
        .with_timestamp(LATEST)
}

pub fn request(wanted: &BTreeMap<Arc<str>, Vec<ListOffsetsPartition>>) -> ListOffsetsRequest {
    let topics = wanted.iter().map(|(name, partitions)| {
        let name = TopicName(StrBytes::from_string(name.to_string()));
        ListOffsetsTopic::default().with_name(name).with_partitions(partitions.clone())
    });
    ListOffsetsRequest::default().with_replica_id(CONSUMER_REPLICA_ID.into()).with_topics(topics.collect())
}
