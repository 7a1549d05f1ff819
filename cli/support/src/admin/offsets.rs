//! ListOffsets, which Apache Kafka answers too.

use std::collections::{BTreeMap, BTreeSet};

use common::client::QUICK;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::{BrokerId, ListOffsetsRequest, MetadataResponse, TopicName};

use super::metadata::address_of;
use crate::failure::Failure;
use crate::session::Session;

pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;

/// Asks each leader. A partition without a leader is missing.
pub async fn offsets(
    session: &Session,
    metadata: &MetadataResponse,
    topics: &BTreeSet<&TopicName>,
    timestamp: i64,
) -> Result<BTreeMap<(TopicName, i32), i64>, Failure> {
    let mut offsets = BTreeMap::new();
    for broker in &metadata.brokers {
        let asked = metadata.topics.iter().filter_map(|topic| {
            let name = topic.name.clone().filter(|name| topics.contains(name))?;
            let led = topic.partitions.iter().filter(|partition| partition.leader_id == broker.node_id);
            let wanted = ListOffsetsPartition::default().with_timestamp(timestamp);
            let partitions =
                led.map(|partition| wanted.clone().with_partition_index(partition.partition_index));
            Some(ListOffsetsTopic::default().with_name(name).with_partitions(partitions.collect()))
        });
        let request =
            ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(asked.collect());
        for topic in session.call_at(&address_of(broker), request, QUICK).await?.topics {
            for told in topic.partitions {
                let what = format!("{}-{}", topic.name.as_str(), told.partition_index);
                Failure::check(&what, told.error_code, None)?;
                offsets.insert((topic.name.clone(), told.partition_index), told.offset);
            }
        }
    }
    Ok(offsets)
}
