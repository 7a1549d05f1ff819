//! The answers that make a client look for its cluster again. Each has an error that clients retry, and none names a
//! leader: a client would take this cluster's newer leader epoch along, and then ignore the other cluster's leaders.

use std::sync::Arc;

use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::security::acl::Resource;
use common::service::Call;
use protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnTopicResult;
use protocol::messages::metadata_response::MetadataResponseTopic;
use protocol::messages::{GroupId, MetadataRequest, MetadataResponse, ProduceResponse, TopicName};
use protocol::outcome::refuse;
use protocol::{ErrorCode, Request, Response};
use uuid::Uuid;

use super::{Departure, standing_back};
use crate::api::current_leader::leads_elsewhere;
use crate::api::{BrokerContext, handler};
use broker_replica::error::{PartitionError, ReadFailure};
use broker_replica::fetch::FetchAnswer;

/// KIP-1102.
const FIRST_METADATA_WITH_REBOOTSTRAP: i16 = 13;
/// After REBOOTSTRAP_REQUIRED in Metadata, franz-go fails the records that wait.
const FRANZ_GO: &str = "kgo";

/// For each request but Produce and Fetch.
pub async fn answer(
    call: &Call,
    broker: &BrokerContext,
    request: Request,
    departure: Departure,
) -> Option<Response> {
    let code = match departure {
        Departure::Everything => refusal(&request),
        _ if names_moved_topic(call, &request, departure) => refusal(&request),
        Departure::MovedTopics | Departure::HeldTopics => match member_of(&request) {
            Some(group) if reads_moved_topic(call, broker, group, departure).await => refusal(&request),
            _ => None,
        },
    };
    let Some(code) = code else { return handler(call, broker, request).await };
    // Only after a lost connection does each client ask for metadata, and resolve a name again.
    call.session.dismiss();
    match &request {
        Request::Metadata(request) => Some(metadata(call, request).into()),
        other => refuse(other, call.version(), code, None),
    }
}

/// `None`: the request is served, although its client is sent away.
pub fn refusal(request: &Request) -> Option<ErrorCode> {
    use Request as R;
    Some(match request {
        R::Metadata(_) => ErrorCode::RebootstrapRequired,
        R::FindCoordinator(_) => ErrorCode::CoordinatorNotAvailable,
        R::ListOffsets(_) | R::OffsetForLeaderEpoch(_) | R::ShareFetch(_) | R::ShareAcknowledge(_) => {
            ErrorCode::NotLeaderOrFollower
        }
        // Only this coordinator knows whether the transaction has committed.
        R::EndTxn(end) if end.committed => return None,
        R::InitProducerId(init) if init.transactional_id.is_none() => return None,
        R::InitProducerId(_)
        | R::AddPartitionsToTxn(_)
        | R::AddOffsetsToTxn(_)
        | R::TxnOffsetCommit(_)
        | R::EndTxn(_)
        | R::JoinGroup(_)
        | R::SyncGroup(_)
        | R::Heartbeat(_)
        | R::ConsumerGroupHeartbeat(_)
        | R::ShareGroupHeartbeat(_)
        | R::OffsetCommit(_)
        | R::OffsetFetch(_) => ErrorCode::NotCoordinator,
        _ => return None,
    })
}

fn metadata(call: &Call, request: &MetadataRequest) -> MetadataResponse {
    let is_franz_go = call.session.software().is_some_and(|software| software.name == FRANZ_GO);
    if call.version() >= FIRST_METADATA_WITH_REBOOTSTRAP && !is_franz_go {
        return MetadataResponse::default().with_error_code(ErrorCode::RebootstrapRequired.code());
    }
    // If no broker is named, franz-go goes back to its bootstrap addresses.
    let topics = request.topics.iter().flatten().map(|asked| {
        MetadataResponseTopic::default()
            .with_name(asked.name.clone())
            .with_topic_id(asked.topic_id)
            .with_error_code(ErrorCode::LeaderNotAvailable.code())
    });
    MetadataResponse::default().with_topics(topics.collect())
}

/// Newer versions name a topic by its id.
fn topic_id(image: &MetadataImage, name: Option<&TopicName>, id: Uuid) -> TopicId {
    name.and_then(|name| image.topic(name.as_str())).map_or(TopicId(id), |topic| topic.id)
}

fn names_moved_topic(call: &Call, request: &Request, departure: Departure) -> bool {
    let image = &*call.image;
    let has_moved = |name: Option<&TopicName>, id: Uuid| {
        image
            .topic_by_id(topic_id(image, name, id))
            .is_some_and(|topic| departure.takes(image, topic.id) && call.sees(Resource::Topic(&topic.name)))
    };
    match request {
        // A consumer with a pattern names no topic.
        Request::Metadata(_) if call.session.is_sent_away() => true,
        Request::Metadata(request) => {
            request.topics.iter().flatten().any(|topic| has_moved(topic.name.as_ref(), topic.topic_id))
        }
        Request::OffsetCommit(request) => {
            request.topics.iter().any(|topic| has_moved(Some(&topic.name), topic.topic_id))
        }
        Request::ShareFetch(request) => request.topics.iter().any(|topic| has_moved(None, topic.topic_id)),
        Request::ShareAcknowledge(request) if departure == Departure::HeldTopics => {
            request.topics.iter().any(|topic| has_moved(None, topic.topic_id))
        }
        Request::TxnOffsetCommit(request) => {
            request.topics.iter().any(|topic| has_moved(Some(&topic.name), Uuid::nil()))
        }
        Request::AddPartitionsToTxn(request) => {
            request.v3_and_below_topics.iter().any(|topic| has_moved(Some(&topic.name), Uuid::nil()))
        }
        _ => false,
    }
}

/// A member that stayed here would read the same partitions as the members at the other cluster.
fn member_of(request: &Request) -> Option<&GroupId> {
    match request {
        Request::JoinGroup(request) => Some(&request.group_id),
        Request::Heartbeat(request) => Some(&request.group_id),
        Request::ConsumerGroupHeartbeat(request) => Some(&request.group_id),
        _ => None,
    }
}

async fn reads_moved_topic(
    call: &Call,
    broker: &BrokerContext,
    group: &GroupId,
    departure: Departure,
) -> bool {
    let image = &*call.image;
    let holds = image.synchronous.holds.values().filter(|_| departure == Departure::HeldTopics);
    let moved = image
        .fences
        .keys()
        .chain(holds.flat_map(|hold| hold.topics.keys()))
        .filter(|id| departure.takes(image, **id));
    let names: Vec<Arc<str>> = moved.filter_map(|id| Some(image.topic_by_id(*id)?.name.clone())).collect();
    !names.is_empty() && broker.groups.reads_any(group, names).await == Ok(true)
}

/// Looks at the answer, because the sides can change while a fetch waits.
pub fn amend_fetch(
    call: &Call,
    broker: &BrokerContext,
    image: &MetadataImage,
    answer: &mut FetchAnswer,
) -> bool {
    let Some(departure) = broker.moving.departure(call, image) else { return false };
    let mut is_sent_away = false;
    for fetched in &mut answer.partitions {
        let topic = topic_id(image, fetched.key.topic.as_ref(), fetched.key.topic_id.0);
        if departure.takes(image, topic) && !matches!(fetched.result, Err(ReadFailure::Denied)) {
            fetched.result = Err(PartitionError::NotLeader.into());
            is_sent_away = true;
        }
    }
    if is_sent_away {
        call.session.note_sent_away();
    }
    is_sent_away
}

pub fn amend_produce(call: &Call, broker: &BrokerContext, response: &mut ProduceResponse) {
    for topic in &mut response.responses {
        for partition in &mut topic.partition_responses {
            let is_read_only = partition.error_code == ErrorCode::ReadOnlyTopic.code();
            if !is_read_only && !ErrorCode::from_code(partition.error_code).is_some_and(leads_elsewhere) {
                continue;
            }
            let image = broker.replicas.image();
            let id = topic_id(&image, Some(&topic.name), topic.topic_id);
            if broker.moving.departure(call, &image).is_some_and(|departure| departure.takes(&image, id)) {
                call.session.note_sent_away();
                partition.error_code = ErrorCode::NotLeaderOrFollower.code();
                partition.error_message = Some("the topic has moved to another cluster".into());
                partition.current_leader = Default::default();
                response.node_endpoints.clear();
            } else if is_read_only && broker.moving.asks_to_retry(call, &image, id) {
                partition.error_code = ErrorCode::NotEnoughReplicas.code();
                partition.error_message = Some("a change of sides is under way".into());
            }
            if broker.moving.standing_back.refuses_writes(&image, id) {
                partition.error_message = Some(standing_back::REFUSAL.into());
            }
        }
    }
}

/// The answer to a client's AddPartitionsToTxn. It adds all partitions or none, so all get the same error.
pub fn amend_added(call: &Call, broker: &BrokerContext, topics: &mut [AddPartitionsToTxnTopicResult]) {
    let image = broker.replicas.image();
    let must_wait = |topic: &AddPartitionsToTxnTopicResult| {
        let mut partitions = topic.results_by_partition.iter();
        partitions.any(|partition| partition.partition_error_code == ErrorCode::ReadOnlyTopic.code())
            && broker.moving.asks_to_retry(call, &image, topic_id(&image, Some(&topic.name), Uuid::nil()))
    };
    if topics.iter().any(must_wait) {
        for partition in topics.iter_mut().flat_map(|topic| &mut topic.results_by_partition) {
            partition.partition_error_code = ErrorCode::ConcurrentTransactions.code();
        }
    }
}
