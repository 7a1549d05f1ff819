//! OffsetFetch. Version 2 may ask for all partitions (null), 8 asks for many groups.

use common::ids::TopicId;
use common::security::acl::Resource;
use common::service::Call;
use common::service::gate::Denied;
use protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use protocol::messages::{OffsetFetchRequest, OffsetFetchResponse, TopicName};
use protocol::rights::{Kind, Verb};
use protocol::{ErrorCode, StrBytes};

use super::{FIRST_VERSION_WITH_TOPIC_IDS, refusal};
use crate::api::BrokerContext;
use crate::api::moving::is_from_mirror;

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
    if let Err(denied) = call.require(Verb::Describe, Kind::Group, &id) {
        return OffsetFetchResponseGroup::default().with_group_id(id).with_error_code(denied.code().code());
    }
    let (asks_for_all, mut refused) = (group.topics.is_none(), Vec::new());
    if let Some(topics) = &mut group.topics {
        topics.retain_mut(|topic| {
            let refusal = if complete(call, topic, by_id) {
                call.require(Verb::Describe, Kind::Topic, &topic.name).err().map(Denied::code)
            } else {
                Some(ErrorCode::UnknownTopicId)
            };
            refused.extend(refusal.map(|why| refused_topic(topic, why)));
            refusal.is_none()
        });
    }
    let fetched = match asks_for_all && is_from_mirror(call) {
        true => broker.groups.fetch_for_mirror(group, require_stable).await,
        false => broker.groups.fetch(group, require_stable).await,
    };
    match fetched {
        Ok(mut answer) => {
            // Offsets of a topic that was deleted have no id to tell.
            answer.topics.retain(|topic| !by_id || !topic.topic_id.is_nil());
            answer.topics.retain(|topic| !asks_for_all || call.sees(Resource::Topic(&topic.name)));
            answer.topics.extend(refused);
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

/// A version sends either the name or the id: the same field that the client has sent.
fn refused_topic(topic: &OffsetFetchRequestTopics, why: ErrorCode) -> OffsetFetchResponseTopics {
    let partitions = topic.partition_indexes.iter().map(|index| {
        OffsetFetchResponsePartitions::default()
            .with_partition_index(*index)
            .with_committed_offset(-1)
            .with_metadata(Some(StrBytes::default()))
            .with_error_code(why.code())
    });
    OffsetFetchResponseTopics::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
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
