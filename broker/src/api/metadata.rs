//! Metadata: brokers, topics, partitions and their leaders, as one listener's clients see them.
//!
//! Version 1 tells "all" (null) from "none" (empty); 4 lets the client forbid auto-creation; 5 names
//! offline replicas; 7 the leader epoch; 8 authorized operations; 10 topic ids; 12 is asked by id.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use common::ids::{BrokerId, TopicId};
use common::metadata::MetadataImage;
use common::metadata::image::{PartitionImage, TopicImage};
use common::security::acl::{Operation, Resource};
use common::service::{Call, Node};
use protocol::StrBytes;
use protocol::error_code::ErrorCode;
use protocol::messages::metadata_request::MetadataRequestTopic;
use protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::messages::{BrokerId as WireBrokerId, MetadataRequest, MetadataResponse, TopicName};
use protocol::mirror::fingerprint::Fingerprint;

use super::BrokerContext;
use super::admin::auto_create;
use super::{old_metadata, topic_names};

/// How a listener's clients see partitions; versions differ in what counts as an error.
#[derive(Debug)]
pub struct View {
    /// The unfenced brokers that have the listener, by rising id. An answer asks about them for each replica.
    reachable: Vec<BrokerId>,
    /// From version 6 on, a leader without this listener is LISTENER_NOT_FOUND.
    tells_missing_listeners: bool,
    /// Version 0 lists only replicas that can be reached.
    hides_unreachable_replicas: bool,
}

impl View {
    /// As the newest clients see partitions.
    pub fn new(image: &MetadataImage, listener_name: &str) -> View {
        let reachable = image
            .brokers
            .iter()
            .filter(|(_, broker)| !broker.fenced && broker.endpoint(listener_name).is_some());
        View {
            reachable: reachable.map(|(id, _)| *id).collect(),
            tells_missing_listeners: true,
            hides_unreachable_replicas: false,
        }
    }

    fn of_version(self, version: i16) -> View {
        View { tells_missing_listeners: version >= 6, hides_unreachable_replicas: version == 0, ..self }
    }
}

/// A partition as Metadata and DescribeTopicPartitions tell of it.
pub struct PartitionView {
    pub error: ErrorCode,
    pub leader_id: i32,
    pub leader_epoch: i32,
    pub replicas: Vec<WireBrokerId>,
    pub isr: Vec<WireBrokerId>,
    pub offline_replicas: Vec<WireBrokerId>,
}

pub fn partition_view(image: &MetadataImage, partition: &PartitionImage, view: &View) -> PartitionView {
    let registration = &partition.registration;
    let reachable = |id: &BrokerId| view.reachable.binary_search(id).is_ok();
    let listed = |ids: &[BrokerId]| -> Vec<WireBrokerId> {
        let shown = ids.iter().filter(|id| !view.hides_unreachable_replicas || reachable(id));
        shown.map(|id| WireBrokerId(id.0)).collect()
    };
    let replicas = listed(&registration.replicas);
    let isr = listed(&registration.isr);
    let is_offline = |id: &BrokerId| !reachable(id) || !image.has_replica_directory(registration, *id);
    let offline_replicas =
        registration.replicas.iter().filter(|id| is_offline(id)).map(|id| WireBrokerId(id.0)).collect();
    let (error, leader_id) = match registration.leader {
        Some(leader) if reachable(&leader) => {
            let incomplete =
                replicas.len() < registration.replicas.len() || isr.len() < registration.isr.len();
            (if incomplete { ErrorCode::ReplicaNotAvailable } else { ErrorCode::None }, leader.0)
        }
        Some(leader) if image.brokers.get(&leader).is_some_and(|broker| !broker.fenced) => {
            let error = if view.tells_missing_listeners {
                ErrorCode::ListenerNotFound
            } else {
                ErrorCode::LeaderNotAvailable
            };
            (error, -1)
        }
        _ => (ErrorCode::LeaderNotAvailable, -1),
    };
    PartitionView {
        error,
        leader_id,
        leader_epoch: registration.leader_epoch.0,
        replicas,
        isr,
        offline_replicas,
    }
}

/// The topics a request names that are not there and that it would have created.
pub fn topics_to_create(image: &MetadataImage, request: &MetadataRequest, version: i16) -> Vec<Arc<str>> {
    // Before version 4 a client could not forbid it.
    if version >= 4 && !request.allow_auto_topic_creation {
        return Vec::new();
    }
    let mut names = BTreeSet::new();
    for topic in request.topics.iter().flatten() {
        let Some(name) = topic.name.as_ref().map(|name| name.0.as_str()) else { continue };
        // A name that waits for its mirror topic belongs to the mirror.
        let ours = image.topic(name).is_some()
            || image.pending_mirror_topics.contains_key(name)
            || topic_names::is_internal(name);
        if topic.topic_id.is_nil() && !ours && topic_names::is_valid(name) {
            names.insert(Arc::from(name));
        }
    }
    names.into_iter().collect()
}

/// The client that asks, and the broker that it asks.
pub struct Asker<'a> {
    pub broker_id: i32,
    pub cluster_id: &'a str,
    pub listener_name: &'a str,
    pub version: i16,
}

impl<'a> Asker<'a> {
    pub fn new(call: &'a Call, node: &'a Node) -> Asker<'a> {
        Asker {
            broker_id: node.id,
            cluster_id: &node.cluster_id,
            listener_name: call.listener(),
            version: call.version(),
        }
    }
}

pub async fn handle(call: &Call, broker: &BrokerContext, request: MetadataRequest) -> MetadataResponse {
    let asker = Asker::new(call, &broker.node);
    let (mut image, mut not_creatable) = (call.image.clone(), BTreeSet::new());
    let is_sent_away = old_metadata::sends_away(call, broker);
    if is_sent_away {
        image = old_metadata::without_this_broker(call, broker);
    } else if let Some(response) = with_fingerprint(call, &request, &asker) {
        return response;
    } else if broker.config.current().auto_create_topics_enable {
        let mut wanted = topics_to_create(&call.image, &request, call.version());
        not_creatable.extend(wanted.extract_if(.., |name| !may_create(call, name)));
        if !wanted.is_empty() {
            // Boxed: a call to the controller is large, and every request allocates the size of the largest handler.
            Box::pin(auto_create::create_topics(call, broker, wanted)).await;
            image = broker.metadata.image();
        }
    }
    let mut response = describe(&image, &request, &asker);
    apply_rights(call, &request, &not_creatable, &mut response);
    if is_sent_away {
        old_metadata::amend_metadata(call, &mut response);
    }
    response
}

/// `None`: the client has not asked for a fingerprint, or its request may change the metadata.
pub fn with_fingerprint(
    call: &Call,
    request: &MetadataRequest,
    asker: &Asker<'_>,
) -> Option<MetadataResponse> {
    let known =
        Fingerprint::find(&request.unknown_tagged_fields).filter(|_| !request.allow_auto_topic_creation)?;
    let (present, no_topics) =
        (fingerprint(call, asker), MetadataRequest::default().with_topics(Some(Vec::new())));
    let mut response = describe(&call.image, if known == present { &no_topics } else { request }, asker);
    apply_rights(call, request, &BTreeSet::new(), &mut response);
    Some(response.with_unknown_tagged_fields(present.tagged_fields()))
}

/// Of all that the topics in an answer depend on, apart from the question. Brokers with the same metadata agree on it.
fn fingerprint(call: &Call, asker: &Asker<'_>) -> Fingerprint {
    let (mut hasher, caller) = (DefaultHasher::new(), &call.session.caller);
    let policy = call.authorizer.as_ref().map(|it| (&it.policy.super_users, it.policy.allow_if_no_acl));
    (asker.cluster_id, call.image.offset.0, call.image.term.0, asker.listener_name, asker.version)
        .hash(&mut hasher);
    (caller.principal.as_str(), caller.address.ip(), policy).hash(&mut hasher);
    Fingerprint::of(hasher.finish())
}

fn may_create(call: &Call, name: &str) -> bool {
    let topic = Resource::Topic(name);
    call.sees(topic)
        && (call.may_quietly(Operation::Create, Resource::Cluster) || call.may(Operation::Create, topic))
}

fn apply_rights(
    call: &Call,
    request: &MetadataRequest,
    not_creatable: &BTreeSet<Arc<str>>,
    response: &mut MetadataResponse,
) {
    let named = request.topics.as_deref().unwrap_or_default();
    if named.is_empty() {
        response
            .topics
            .retain(|topic| topic.name.as_ref().is_some_and(|name| call.sees(Resource::Topic(name))));
    }
    let is_denied = |name: &TopicName| {
        !call.may(Operation::Describe, Resource::Topic(name)) || not_creatable.contains(name.as_str())
    };
    for (asked, topic) in named.iter().zip(&mut response.topics) {
        if topic.name.as_ref().is_some_and(is_denied) {
            // Repeats only what the client has sent: no id for a name, and no name for an id.
            *topic = unknown_topic(asked, ErrorCode::TopicAuthorizationFailed).with_is_internal(false);
        }
    }
    for topic in response.topics.iter_mut().filter(|topic| topic.error_code == ErrorCode::None.code()) {
        if let Some(name) = &topic.name {
            topic.topic_authorized_operations =
                call.operations_if(request.include_topic_authorized_operations, Resource::Topic(name));
        }
    }
    response.cluster_authorized_operations =
        call.operations_if(request.include_cluster_authorized_operations, Resource::Cluster);
}

/// The answer for a client with all rights. Named topics keep the order of the request.
pub fn describe(image: &MetadataImage, request: &MetadataRequest, asker: &Asker<'_>) -> MetadataResponse {
    let view = &View::new(image, asker.listener_name).of_version(asker.version);
    let mut response = MetadataResponse::default();
    let administrator = administrator(image, asker.broker_id);
    response.brokers = brokers(image, asker.listener_name, administrator);
    response.cluster_id = Some(StrBytes::from_string(asker.cluster_id.to_owned()));
    response.controller_id = WireBrokerId(administrator);
    let known = |topic: &Arc<TopicImage>| known_topic(image, topic, view);
    response.topics = match &request.topics {
        None => all_topics(image).map(known).collect(),
        Some(topics) if topics.is_empty() && asker.version == 0 => all_topics(image).map(known).collect(),
        Some(topics) => topics
            .iter()
            .map(|topic| match find(image, topic, asker.version) {
                Ok(found) => known(found),
                Err(error) => unknown_topic(topic, error),
            })
            .collect(),
    };
    response
}

pub(super) fn all_topics(image: &MetadataImage) -> impl Iterator<Item = &Arc<TopicImage>> {
    image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id))
}

fn find<'a>(
    image: &'a MetadataImage,
    topic: &MetadataRequestTopic,
    version: i16,
) -> Result<&'a Arc<TopicImage>, ErrorCode> {
    if version < 12 && (topic.name.is_none() || !topic.topic_id.is_nil()) {
        return Err(ErrorCode::InvalidRequest);
    }
    if !topic.topic_id.is_nil() {
        return image.topic_by_id(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId);
    }
    let name = topic.name.as_ref().map_or("", |name| name.0.as_str());
    match image.topic(name) {
        Some(topic) => Ok(topic),
        None if topic_names::is_valid(name) => Err(ErrorCode::UnknownTopicOrPartition),
        None => Err(ErrorCode::InvalidTopicException),
    }
}

fn known_topic(image: &MetadataImage, topic: &TopicImage, view: &View) -> MetadataResponseTopic {
    let mut answer = MetadataResponseTopic::default();
    answer.name = Some(TopicName(StrBytes::from_string(topic.name.to_string())));
    answer.topic_id = topic.id.0;
    answer.is_internal = topic_names::is_listed_as_internal(&topic.name);
    answer.partitions = topic
        .partitions
        .iter()
        .enumerate()
        .map(|(index, partition)| {
            let seen = partition_view(image, partition, view);
            let mut partition = MetadataResponsePartition::default();
            partition.error_code = seen.error.code();
            partition.partition_index = index as i32;
            partition.leader_id = WireBrokerId(seen.leader_id);
            partition.leader_epoch = seen.leader_epoch;
            partition.replica_nodes = seen.replicas;
            partition.isr_nodes = seen.isr;
            partition.offline_replicas = seen.offline_replicas;
            partition
        })
        .collect();
    answer
}

fn unknown_topic(topic: &MetadataRequestTopic, error: ErrorCode) -> MetadataResponseTopic {
    let mut answer = MetadataResponseTopic::default();
    answer.error_code = error.code();
    answer.name = topic.name.clone();
    answer.topic_id = topic.topic_id;
    answer.is_internal = topic.name.as_ref().is_some_and(|name| topic_names::is_internal(&name.0));
    answer
}

fn brokers(image: &MetadataImage, listener_name: &str, administrator: i32) -> Vec<MetadataResponseBroker> {
    let alive = image.brokers.iter().filter(|(id, broker)| !broker.fenced || id.0 == administrator);
    alive
        .filter_map(|(id, broker)| {
            let endpoint = broker.endpoint(listener_name)?;
            let mut answer = MetadataResponseBroker::default();
            answer.node_id = WireBrokerId(id.0);
            answer.host = StrBytes::from_string(endpoint.host.clone());
            answer.port = i32::from(endpoint.port);
            answer.rack = broker.rack.clone().map(StrBytes::from_string);
            Some(answer)
        })
        .collect()
}

/// Where clients shall send what they think belongs to "the controller": any broker forwards it, so
/// the one they talk to is as good as another, unless it is fenced. If all brokers are fenced, this broker names itself:
/// after an answer without brokers, librdkafka asks nobody for minutes.
pub fn administrator(image: &MetadataImage, broker_id: i32) -> i32 {
    let alive = |id: &i32| image.brokers.get(&BrokerId(*id)).is_some_and(|broker| !broker.fenced);
    if alive(&broker_id) {
        return broker_id;
    }
    image.brokers.iter().find(|(_, broker)| !broker.fenced).map_or(broker_id, |(id, _)| id.0)
}
