//! OffsetFetch. Version 2 may ask for all partitions (null), 8 asks for many groups.

use common::ids::TopicId;
use common::service::Call;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use protocol::{ErrorCode, StrBytes};

use super::{FIRST_VERSION_WITH_TOPIC_IDS, refusal};
use crate::api::BrokerContext;

const FIRST_VERSION_WITH_GROUPS: i16 = 8;

pub async fn handle(call: &Call, broker: &BrokerContext, request: OffsetFetchRequest) -> OffsetFetchResponse {
    if call.version() >= FIRST_VERSION_WITH_GROUPS {
        let groups =
            request.groups.into_iter().map(|group| fetch(call, broker, group, request.require_stable));
        return OffsetFetchResponse::default().with_groups(super::in_order(groups).await);
    }
    let topics = request.topics.as_ref().map(|topics| {
        let topics = topics.iter().map(|topic| {
            OffsetFetchRequestTopics::default()
                .with_name(topic.name.clone())
                .with_partition_indexes(topic.partition_indexes.clone())
        });
        topics.collect()
    });
    let group =
        OffsetFetchRequestGroup::default().with_group_id(request.group_id.clone()).with_topics(topics);
    let answer = fetch(call, broker, group, request.require_stable).await;
    match ErrorCode::from_code(answer.error_code) {
        Some(ErrorCode::None) => {
            OffsetFetchResponse::default().with_topics(answer.topics.into_iter().map(older_topic).collect())
        }
        why => refusal(call, &request, why.unwrap_or(ErrorCode::UnknownServerError)),
    }
}

async fn fetch(
    call: &Call,
    broker: &BrokerContext,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let (id, by_id) = (group.group_id.clone(), call.version() >= FIRST_VERSION_WITH_TOPIC_IDS);
    let mut unknown = Vec::new();
    if let Some(topics) = &mut group.topics {
        topics.retain_mut(|topic| {
            let is_known = complete(call, topic, by_id);
            if !is_known {
                unknown.push(unknown_topic(topic));
            }
            is_known
        });
    }
    match broker.groups.fetch(group, require_stable).await {
        Ok(mut answer) => {
            // Offsets of a topic that was deleted have no id to tell.
            answer.topics.retain(|topic| !by_id || !topic.topic_id.is_nil());
            answer.topics.extend(unknown);
            answer
        }
        Err(why) => OffsetFetchResponseGroup::default().with_group_id(id).with_error_code(why.code()),
    }
}

/// Adds the name to the id, or the id to the name. A topic that has only a name need not exist any more.
fn complete(call: &Call, topic: &mut OffsetFetchRequestTopics, by_id: bool) -> bool {
    if !by_id {
        topic.topic_id = call.image.topic(&topic.name).map_or(TopicId::ZERO, |found| found.id).0;
        return true;
    }
    let found = call.image.topic_by_id(TopicId(topic.topic_id));
    if let Some(found) = found {
        topic.name = TopicName(StrBytes::from_string(found.name.to_string()));
    }
    found.is_some()
}

fn unknown_topic(topic: &OffsetFetchRequestTopics) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(*index)
            .with_committed_offset(-1)
            .with_metadata(Some(StrBytes::default()))
            .with_error_code(ErrorCode::UnknownTopicId.code())
    });
    OffsetFetchResponseTopics::default().with_topic_id(topic.topic_id).with_partitions(partitions.collect())
}

fn older_topic(topic: OffsetFetchResponseTopics) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        OffsetFetchResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_committed_offset(partition.committed_offset)
            .with_committed_leader_epoch(partition.committed_leader_epoch)
            .with_metadata(partition.metadata)
            .with_error_code(partition.error_code)
    });
    OffsetFetchResponseTopic::default().with_name(topic.name).with_partitions(partitions.collect())
}
