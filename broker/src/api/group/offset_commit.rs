//! OffsetCommit. Only offsets of partitions that exist are stored.

use std::collections::HashMap;
use std::sync::Arc;

use common::ids::TopicId;
use common::service::Call;
use common::service::gate::Denied;
use protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};
use protocol::rights::{Kind, Verb};
use protocol::{ErrorCode, StrBytes};

use super::{FIRST_VERSION_WITH_TOPIC_IDS, refusal};
use crate::api::BrokerContext;

pub async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let by_id = call.version() >= FIRST_VERSION_WITH_TOPIC_IDS;
    commit_known(call, broker, request, by_id, |request| broker.groups.commit(request, call.version(), None))
        .await
}

/// Hands the partitions that exist and that the client may read to `commit`, and refuses the other partitions.
pub async fn commit_known<F: Future<Output = Result<OffsetCommitResponse, ErrorCode>>>(
    call: &Call,
    broker: &BrokerContext,
    mut request: OffsetCommitRequest,
    by_id: bool,
    commit: impl FnOnce(Arc<OffsetCommitRequest>) -> F,
) -> OffsetCommitResponse {
    let mut unknown = Vec::new();
    request.topics.retain_mut(|topic| {
        let (count, why) = match find(call, topic, by_id) {
            Ok(_) if broker.moving.standing_back.refuses_writes(&call.image, TopicId(topic.topic_id)) => {
                (0, ErrorCode::NotCoordinator)
            }
            Ok(count) => (count, ErrorCode::UnknownTopicOrPartition),
            Err(why) => (0, why),
        };
        unknown.extend(take_unknown(topic, count, why));
        !topic.partitions.is_empty()
    });
    if request.topics.is_empty() {
        return OffsetCommitResponse::default().with_topics(unknown);
    }
    let request = Arc::new(request);
    let answer = match commit(request.clone()).await {
        Ok(answer) => answer,
        // More than fits into one batch of the log.
        Err(ErrorCode::UnknownServerError) => refusal(call, &*request, ErrorCode::InvalidCommitOffsetSize),
        Err(why) => refusal(call, &*request, why),
    };
    if unknown.is_empty() { answer } else { merged(unknown, answer) }
}

/// The response names each topic once. As in Kafka, the refused partitions come first.
fn merged(mut topics: Vec<OffsetCommitResponseTopic>, answer: OffsetCommitResponse) -> OffsetCommitResponse {
    let places: HashMap<_, _> =
        topics.iter().enumerate().map(|(place, topic)| (topic.topic_id, place)).collect();
    for topic in answer.topics {
        match places.get(&topic.topic_id) {
            Some(place) => topics[*place].partitions.extend(topic.partitions),
            None => topics.push(topic),
        }
    }
    OffsetCommitResponse::default().with_topics(topics)
}

/// Completes name and id. Gives the number of the topic's partitions.
fn find(call: &Call, topic: &mut OffsetCommitRequestTopic, by_id: bool) -> Result<usize, ErrorCode> {
    if by_id {
        let found = call.image.topic_by_id(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId)?;
        call.require(Verb::Read, Kind::Topic, &found.name).map_err(Denied::code)?;
        topic.name = TopicName(StrBytes::from_string(found.name.to_string()));
        Ok(found.partitions.len())
    } else {
        call.require(Verb::Read, Kind::Topic, &topic.name).map_err(Denied::code)?;
        let found = call.image.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        topic.topic_id = found.id.0;
        Ok(found.partitions.len())
    }
}

/// Takes the partitions that are not below `count` out of the request, and gives their refusal.
fn take_unknown(
    topic: &mut OffsetCommitRequestTopic,
    count: usize,
    why: ErrorCode,
) -> Option<OffsetCommitResponseTopic> {
    let exists = |index: i32| usize::try_from(index).is_ok_and(|index| index < count);
    let unknown = topic.partitions.extract_if(.., |partition| !exists(partition.partition_index));
    let partitions = unknown.map(|partition| {
        OffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(why.code())
    });
    let partitions: Vec<_> = partitions.collect();
    (!partitions.is_empty()).then(|| {
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions)
    })
}
