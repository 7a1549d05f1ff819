//! Produce. 9 is flexible, 10 names the new leader where this broker is not (KIP-951), 13 names topics
//! by id.
//!
//! Batches are patched and written where they lie in the frame. A transactional batch may first have to wait for its
//! coordinator. The requests of one connection therefore take turns, so that they reach the log in their order.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use common::ids::*;
use common::metadata::MetadataImage;
use common::network::Frame;
use common::process::fault;
use common::security::acl::{Operation, Resource};
use common::service::{Answer, Call, DoubtfulBatches, Service as _};
use protocol::messages::ProduceResponse;
use protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use protocol::produce::{ProducePartition, ProduceTopic};
use protocol::record_batch::{BatchHeader, Compression};
use protocol::{ErrorCode, StrBytes};
use tokio::time::Instant;
use tracing::debug;

use super::BrokerContext;
use super::current_leader::{CurrentLeaders, leads_elsewhere};
use super::error::ApiError;
use super::moving::refusals::amend_produce;
use super::moving::standing_back::StandingBack;
use super::produce_limits::ProduceLimits;
use super::topic_bytes::{TopicBytes, Traffic};
use super::transaction::writes::{Verified, verify};
use broker_groups::share::delivery::takes_dead_letters;
use broker_log::{AppendError, AppendOrigin, RecordError};
use broker_mirroring::drill_notes::RecordUse;
use broker_replica::permits::TransactionStep;
use broker_replica::resuming::{self, Reach};
use broker_replica::{AppendFailure, AppendOptions, ReplicaManager, Waiting};

const ALL_IN_SYNC: i16 = -1;
/// An older client would not understand what it reads back.
const FIRST_VERSION_WITH_ZSTD: i16 = 7;
/// Names the current leader from here on.
const FIRST_VERSION_WITH_LEADER: i16 = 10;

pub async fn handle(call: &Call, broker: &BrokerContext, frame: Frame) -> Answer {
    let Frame { mut body, share } = frame;
    let (replicas, version) = (&broker.replicas, call.version());
    let request = match protocol::produce::decode(&body, version) {
        Ok(request) => request,
        Err(error) => return error.into(),
    };
    let mut turn = call.session.turn_to_append().await;
    let image = replicas.image();
    let verified = match &request.transactional_id {
        _ if !(-1..=1).contains(&request.acks) => Err(ErrorCode::InvalidRequiredAcks),
        _ if broker.sends_away(call) || super::old_metadata::sends_away(call, broker) => {
            Err(ErrorCode::NotLeaderOrFollower)
        }
        None => Ok(Verified::new()),
        Some(id) if !may_transact(call, id, &request.topics, &body) => {
            Err(ErrorCode::TransactionalIdAuthorizationFailed)
        }
        // Boxed: every request allocates the size of the largest handler.
        Some(id) => {
            Box::pin(verify(call, broker, id, transactional_batches(call, &image, &request.topics, &body)))
                .await
        }
    };
    let refused = verified.as_ref().err().copied();
    let mut produce = Produce {
        replicas,
        call,
        image: &image,
        standing_back: &broker.moving.standing_back,
        verified: verified.unwrap_or_default(),
        leaders: CurrentLeaders::default(),
        waiting: Vec::new(),
        limits: ProduceLimits::new(&image, &request.topics),
        doubtful: &mut turn,
        overtakes: false,
    };
    let mut responses = Vec::with_capacity(request.topics.len());
    for (place, topic) in request.topics.iter().enumerate() {
        responses.push(produce.topic(topic, place, request.acks, refused, &mut body).await);
    }
    if let Some(counted) = &broker.topic_bytes {
        count_bytes(counted, &image, &request.topics, &responses);
    }
    note_writes(call, broker, &image, &responses);
    let Produce { leaders, waiting, overtakes, .. } = produce;
    // What was written is on its way; the frame is not needed while followers fetch it.
    drop((turn, body, share));
    if overtakes {
        // On a new connection the producer begins with the oldest batch that it still waits for.
        return Answer::Close(AppendFailure::Overtakes.to_string());
    }
    if request.acks == 0 {
        return without_answer(&responses);
    }
    if request.acks == ALL_IN_SYNC && !waiting.is_empty() {
        let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        wait(replicas, waiting, Instant::now() + timeout, &mut responses).await;
        fault::point("produce.answer", call.session.caller.address).await;
    }
    let mut response = ProduceResponse::default().with_responses(responses);
    if version >= FIRST_VERSION_WITH_LEADER {
        response.node_endpoints = leaders.endpoints(|id, host, port, rack| {
            NodeEndpoint::default().with_node_id(id).with_host(host).with_port(port).with_rack(rack)
        });
    }
    amend_produce(call, broker, &mut response);
    Answer::Response(response.into())
}

fn note_writes(
    call: &Call,
    broker: &BrokerContext,
    image: &MetadataImage,
    responses: &[TopicProduceResponse],
) {
    let written =
        responses.iter().filter(|topic| topic.partition_responses.iter().any(|it| it.error_code == 0));
    let written =
        written.map(|topic| image.topic(&topic.name).map_or(TopicId(topic.topic_id), |known| known.id));
    broker.mirroring.drills.note_use(call, RecordUse::Write, written);
}

fn count_bytes(
    counted: &TopicBytes,
    image: &MetadataImage,
    topics: &[ProduceTopic],
    answers: &[TopicProduceResponse],
) {
    for (topic, answer) in topics.iter().zip(answers) {
        let taken =
            topic.partitions.iter().zip(&answer.partition_responses).filter(|(_, it)| it.error_code == 0);
        let received = taken.map(|(partition, _)| partition.records.len()).sum();
        if received > 0 {
            let named = topic.name.as_ref().and_then(|name| image.topic(name));
            let id = named.map_or(TopicId(topic.topic_id), |known| known.id);
            counted.count(image, id, Traffic { received, sent: 0 });
        }
    }
}

fn may_transact(call: &Call, id: &str, topics: &[ProduceTopic], body: &[u8]) -> bool {
    let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
    !call.checks_rights()
        || partitions.all(|partition| transactional_header(partition, body).is_none())
        || call.may(Operation::Write, Resource::TransactionalId(id))
}

fn transactional_header(partition: &ProducePartition, body: &[u8]) -> Option<BatchHeader> {
    let header = BatchHeader::parse(body.get(partition.records.clone())?).ok();
    header.filter(|header| header.is_transactional() && header.has_producer_id())
}

fn may_write(call: &Call, image: &MetadataImage, topic: &str) -> bool {
    !call.checks_rights()
        || call.is_from_a_broker() && takes_dead_letters(image, topic)
        || call.may(Operation::Write, Resource::Topic(topic))
}

fn writable_topic(call: &Call, image: &MetadataImage, topic: &ProduceTopic) -> Result<TopicId, ErrorCode> {
    let (name, known) = match &topic.name {
        Some(name) => (name.as_str(), image.topic(name)),
        None => {
            let known = image.topic_by_id(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId)?;
            (&*known.name, Some(known))
        }
    };
    if !may_write(call, image, name) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    let known = known.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    // Clients do not write what belongs to the cluster's own coordinators.
    if super::topic_names::is_internal(&known.name) {
        Err(ErrorCode::InvalidTopicException)
    } else {
        Ok(known.id)
    }
}

/// Leaves out the batches that are refused later in any case.
fn transactional_batches(
    call: &Call,
    image: &MetadataImage,
    topics: &[ProduceTopic],
    body: &[u8],
) -> Vec<(TopicIdPartition, BatchHeader)> {
    let mut batches = Vec::new();
    for topic in topics {
        let Ok(topic_id) = writable_topic(call, image, topic) else { continue };
        for partition in &topic.partitions {
            let header = transactional_header(partition, body);
            batches.extend(header.map(|header| (TopicIdPartition::new(topic_id, partition.index), header)));
        }
    }
    batches
}

/// With acks=0 the producer waits for no answer. An error closes the connection, so that the producer notices it.
fn without_answer(responses: &[TopicProduceResponse]) -> Answer {
    let failed = |partition: &PartitionProduceResponse| partition.error_code != ErrorCode::None.code();
    if responses.iter().flat_map(|topic| &topic.partition_responses).any(failed) {
        Answer::Close("a batch with acks=0 was refused".to_owned())
    } else {
        Answer::Nothing
    }
}

/// An append that is answered once it is replicated, and its place in the response.
struct Pending {
    topic: usize,
    partition: usize,
    waiting: Waiting,
}

struct Produce<'a> {
    replicas: &'a Arc<ReplicaManager>,
    call: &'a Call,
    image: &'a MetadataImage,
    standing_back: &'a StandingBack,
    verified: Verified,
    leaders: CurrentLeaders,
    waiting: Vec<Pending>,
    limits: ProduceLimits,
    doubtful: &'a mut DoubtfulBatches,
    overtakes: bool,
}

/// The key and the sequence of an idempotent batch. Two producers with one key would only skip less.
fn numbered(topic: &ProduceTopic, partition: &ProducePartition, body: &[u8]) -> Option<(u64, i32)> {
    let batch = BatchHeader::parse(body.get(partition.records.clone())?).ok()?;
    (batch.has_producer_id() && !batch.is_transactional()).then(|| {
        // As the request names the topic: the broker may not know the topic yet.
        let mut key = DefaultHasher::new();
        (topic.name.as_ref().map(|name| name.as_str()), topic.topic_id, partition.index).hash(&mut key);
        (batch.producer_id, batch.producer_epoch).hash(&mut key);
        (key.finish(), batch.base_sequence)
    })
}

impl Produce<'_> {
    async fn topic(
        &mut self,
        topic: &ProduceTopic,
        place: usize,
        acks: i16,
        refused: Option<ErrorCode>,
        body: &mut BytesMut,
    ) -> TopicProduceResponse {
        let known = match writable_topic(self.call, self.image, topic) {
            Ok(id) if self.standing_back.refuses_writes(self.image, id) => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            known => known,
        };
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let answered = match (refused, known) {
                (Some(code), _) | (None, Err(code)) => failed(partition.index, code, None),
                (None, Ok(known)) => {
                    let id = TopicIdPartition::new(known, partition.index);
                    self.partition(id, (topic, partition), acks, (place, partitions.len()), body)
                }
            };
            if answered.error_code != ErrorCode::None.code() {
                self.call.note_error(answered.error_code);
                self.doubt(topic, partition, body);
            }
            partitions.push(answered);
            self.limits.pause_if_due().await;
        }
        TopicProduceResponse::default()
            .with_name(topic.name.clone().unwrap_or_default())
            .with_topic_id(topic.topic_id)
            .with_partition_responses(partitions)
    }

    fn doubt(&mut self, topic: &ProduceTopic, partition: &ProducePartition, body: &[u8]) {
        if let Some((key, sequence)) = numbered(topic, partition, body) {
            resuming::doubt(self.doubtful, key, sequence);
        }
    }

    fn reach(&self, topic: &ProduceTopic, partition: &ProducePartition, body: &[u8]) -> Reach {
        if self.doubtful.is_empty() {
            return Reach::UNLIMITED;
        }
        numbered(topic, partition, body)
            .map_or(Reach::UNLIMITED, |(key, sequence)| Reach::of(&*self.doubtful, key, sequence))
    }

    fn partition(
        &mut self,
        id: TopicIdPartition,
        (topic, wanted): (&ProduceTopic, &ProducePartition),
        acks: i16,
        place: (usize, usize),
        body: &mut BytesMut,
    ) -> PartitionProduceResponse {
        if self.limits.is_repeated(id) {
            let why = "the request names this partition more than once";
            return self.refused(id, ApiError::new(ErrorCode::InvalidRequest, why));
        }
        let (origin, step) = match self.verified.get(&id).cloned() {
            None => (AppendOrigin::Client, None),
            Some(Ok(permit)) => (AppendOrigin::VerifiedClient, Some(TransactionStep::Write(permit))),
            Some(Err(error)) => return self.refused(id, error),
        };
        let options = AppendOptions { acks, origin, expected_leader_epoch: None };
        let reach = self.reach(topic, wanted, body);
        let Some(records) = body.get_mut(wanted.records.clone()) else {
            return failed(wanted.index, ErrorCode::InvalidRequest, None);
        };
        if self.call.version() < FIRST_VERSION_WITH_ZSTD
            && BatchHeader::parse(records).is_ok_and(|header| header.compression() == Ok(Compression::Zstd))
        {
            return failed(wanted.index, ErrorCode::UnsupportedCompressionType, None);
        }
        match self.replicas.append_within(id, records, options, step, reach) {
            Ok(appended) => {
                // An election can still lose this batch, and the next batch of the connection would then skip it.
                if appended.is_first_since_release {
                    self.doubt(topic, wanted, body);
                }
                let info = &appended.info;
                let answer = PartitionProduceResponse::default()
                    .with_index(wanted.index)
                    .with_base_offset(info.first_offset.0)
                    .with_log_append_time_ms(info.log_append_time_ms)
                    .with_log_start_offset(info.log_start_offset.0);
                if acks == ALL_IN_SYNC {
                    let waiting = appended.waiting();
                    self.waiting.push(Pending { topic: place.0, partition: place.1, waiting });
                }
                answer
            }
            Err(failure) => self.append_failed(id, failure),
        }
    }

    fn append_failed(&mut self, id: TopicIdPartition, failure: AppendFailure) -> PartitionProduceResponse {
        self.overtakes |= matches!(failure, AppendFailure::Overtakes);
        let advice = matches!(failure, AppendFailure::ReadOnlyTopic).then(|| read_only(self.replicas, id));
        let message = advice.flatten().unwrap_or_else(|| failure.to_string());
        let mut answer = self.refused(id, ApiError::new(failure.code(), message));
        if let AppendFailure::Log(
            AppendError::InvalidRecord { records, .. } | AppendError::InvalidTimestamp { records, .. },
        ) = failure
        {
            let named = self.limits.take_record_errors(records.len());
            answer.record_errors = records.into_iter().take(named).map(record_error).collect();
            // `collect` keeps the room of all records.
            answer.record_errors.shrink_to_fit();
        }
        answer
    }

    fn refused(&mut self, id: TopicIdPartition, error: ApiError) -> PartitionProduceResponse {
        let (client, ApiError { code, message }) = (self.call.session.caller.address, error);
        debug!(%client, partition = %id, error = code.name(), reason = message.as_deref(), "append refused");
        let mut answer = failed(id.partition, code, message);
        if self.call.version() >= FIRST_VERSION_WITH_LEADER && leads_elsewhere(code) {
            let listener = self.call.listener();
            if let Some((leader, epoch)) = self.leaders.of(&self.replicas.image(), id, listener) {
                answer.current_leader =
                    LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch);
            }
        }
        answer
    }
}

async fn wait(
    replicas: &ReplicaManager,
    pending: Vec<Pending>,
    deadline: Instant,
    responses: &mut [TopicProduceResponse],
) {
    let (places, waiting): (Vec<_>, Vec<_>) =
        pending.into_iter().map(|pending| ((pending.topic, pending.partition), pending.waiting)).unzip();
    for waiting in &waiting {
        fault::point("produce.wait", waiting.partition.id()).await;
    }
    let results = replicas.wait_replicated(waiting, deadline).await;
    for ((topic, partition), result) in places.into_iter().zip(results) {
        let Err(failure) = result else { continue };
        let place = responses.get_mut(topic).and_then(|topic| topic.partition_responses.get_mut(partition));
        if let Some(answer) = place {
            *answer = failed(answer.index, failure.code(), Some(failure.to_string()));
        }
    }
}

/// The developer of an application reads this text. So the text must not advise a failover.
fn read_only(replicas: &ReplicaManager, id: TopicIdPartition) -> Option<String> {
    let image = replicas.image();
    let topic = image.topic_by_id(id.topic_id)?;
    Some(format!(
        "{} is a read-only copy (mirror {}). Write to the source cluster. Only the operator can make this copy \
         writable.",
        topic.name,
        topic.mirror.as_ref()?.mirror
    ))
}

fn failed(index: i32, code: ErrorCode, message: Option<String>) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(code.code())
        .with_base_offset(-1)
        .with_log_append_time_ms(-1)
        .with_log_start_offset(-1)
        .with_error_message(message.map(StrBytes::from_string))
}

fn record_error(error: RecordError) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage::default()
        .with_batch_index(error.batch_index)
        .with_batch_index_error_message(Some(StrBytes::from_string(error.message)))
}
