//! Fetch. 7 brings sessions, 9 leader epochs, 11 racks, 12 diverging epochs (flexible), 13 topic ids,
//! 15 the follower's epoch, 16 the address of a new leader.
//!
//! The answer is a few header bytes and ranges of segment files: batches are neither decoded nor copied.

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::quotas::Quota;
use common::names::{COPY_FOLLOWER_SUFFIX, MAX_TOPIC_NAME_LENGTH};
use common::network::{Chunk, Share};
use common::security::acl::{Operation, Resource};
use common::service::{Answer, Call};
use kagami_mirror::operation::tested_topics::is_log_start_withheld;
use protocol::ErrorCode;
use protocol::fetch::{
    ANY_REPLICA_READER, Piece, RecordsPlaceholder, encode_fetch_response_frame, mark_streamed,
    stream_spacing, tell_read_from,
};
use protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
};
use protocol::messages::{
    BrokerId as WireBrokerId, FetchRequest, FetchResponse, ProducerId as WireProducerId, TopicName,
};
use protocol::mirror::synchronous::READS_REPLICATED_TAG;

use super::BrokerContext;
use super::current_leader::{CurrentLeaders, leads_elsewhere};
use super::moving::consumers::note_fetch;
use super::moving::is_from_mirror;
use super::moving::refusals::amend_fetch;
use super::topic_bytes::{TopicBytes, Traffic};
use broker_log::{LogSlice, SlicePlace};
use broker_mirroring::drill_notes::RecordUse;
use broker_replica::error::{PartitionError, ReadFailure};
use broker_replica::fetch::{FetchAnswer, FetchParams, SessionMetadata};
use broker_replica::fetch_session::{FetchPartition, FetchReader, FetchedPartition, PartitionKey};
use broker_replica::fetcher::full_disk::named_awaiting;
use broker_replica::last_batch::named_last_batch;
use broker_replica::read::{Isolation, ReadResult};

const FIRST_VERSION_WITH_SESSION: i16 = 7;
const FIRST_VERSION_WITH_RACK: i16 = 11;
const FIRST_VERSION_WITH_TOPIC_ID: i16 = 13;
const FIRST_VERSION_WITH_REPLICA_STATE: i16 = 15;
const READ_COMMITTED: i8 = 1;
/// A client that takes no byte of its answer keeps the remote tier's memory from other readers for so long.
const REMOTE_STALL: Duration = Duration::from_secs(30);

pub async fn handle(call: &Call, broker: &BrokerContext, request: FetchRequest, share: Share) -> Answer {
    let (replicas, version) = (&broker.replicas, call.version());
    let forgotten_names = request.forgotten_topics_data.iter().map(|topic| &topic.topic);
    // A session keeps the names, and hashes a name once for each partition.
    if (request.topics.iter().map(|topic| &topic.topic).chain(forgotten_names))
        .any(|name| name.len() > MAX_TOPIC_NAME_LENGTH)
    {
        return Answer::Close(format!("a topic's name has more than {MAX_TOPIC_NAME_LENGTH} bytes"));
    }
    let mut params = params(call, &request, share.bytes());
    params.max_wait = params.max_wait.min(broker.longest_fetch_wait());
    // Followers and streams keep their own pace, because producers can wait for their next request.
    if matches!(params.reader, FetchReader::Consumer(_)) && params.stream_spacing.is_none() {
        let wait = Duration::from_millis(broker.config.current().tiering.fetch_max_wait_ms);
        params.remote_wait = wait.min(broker.longest_fetch_wait());
    }
    let session = if version >= FIRST_VERSION_WITH_SESSION {
        SessionMetadata { session_id: request.session_id, session_epoch: request.session_epoch }
    } else {
        SessionMetadata::NONE
    };
    if let FetchReader::Follower { broker_id, .. } = params.reader {
        pause_copies_for(call, broker, broker_id, &request);
    }
    let (partitions, forgotten) = asked(request, version);
    let is_follower = matches!(params.reader, FetchReader::Follower { .. });
    if is_follower && !call.may(Operation::ClusterAction, Resource::Cluster) {
        return respond(call, broker, denied(session, partitions), is_follower, false);
    }
    if is_follower && !call.session.is_meant_for_this_node() {
        // Perhaps a broker of another cluster, which has the same topic ids and an outdated address. Its fetch
        // would count as that of a replica here.
        let response = FetchResponse::default().with_error_code(ErrorCode::RebootstrapRequired.code());
        return splice(&response, version, call.header.correlation_id, Vec::new());
    }
    if is_follower && call.header.client_id.as_deref().is_some_and(|id| id.ends_with(COPY_FOLLOWER_SUFFIX)) {
        call.session.move_to(replicas.copy_runtime());
    }
    if params.is_refill {
        // A replica asks for uploaded offsets only if the bucket cannot give them (ADR 110).
        for wanted in &partitions {
            if let Ok(partition) = replicas.resolve(&wanted.key) {
                partition
                    .suspect_remote(wanted.fetch_offset..Offset(wanted.fetch_offset.0.saturating_add(1)));
            }
        }
    }
    let _noted = if is_follower { None } else { note_fetch(call, broker, session, &partitions) };
    let quotas = &broker.node.quotas;
    if let Some(allowance) = quotas.fetch_allowance(call).filter(|_| !params.is_refill) {
        // Else a client could escape its mute by a new connection, and get one more batch each time.
        if allowance.overdrawn && session.session_epoch <= 0 {
            quotas.charge(call, Quota::FetchedBytes, 0);
            return Answer::Response(FetchResponse::default().into());
        }
        params.max_bytes = params.max_bytes.min(allowance.bytes);
        params.min_bytes = params.min_bytes.min(allowance.bytes);
    }
    let asks_for_stream = params.stream_spacing.is_some();
    let mut fetching = pin!(replicas.fetch(params, session, partitions, forgotten));
    let answer = match futures::poll!(fetching.as_mut()) {
        Poll::Ready(answer) => answer,
        // It waits for records, and counts among the waiting fetches instead.
        Poll::Pending => {
            drop(share);
            fetching.await
        }
    };
    if answer.partitions.iter().any(FetchedPartition::is_remote) {
        call.session.limit_stalls(REMOTE_STALL);
    }
    let is_streamed = asks_for_stream && answer.session_id != 0;
    respond(call, broker, answer, is_follower, is_streamed)
}

fn pause_copies_for(call: &Call, broker: &BrokerContext, follower: BrokerId, request: &FetchRequest) {
    let ids = named_awaiting(request);
    if !ids.is_empty()
        && call.session.is_meant_for_this_node()
        && call.may_quietly(Operation::ClusterAction, Resource::Cluster)
    {
        for partition in ids.into_iter().filter_map(|id| broker.replicas.partition(id)) {
            partition.pause_for_follower(follower);
        }
    }
}

/// For a client that poses as a follower, and for a broker that has lost its right. That broker gives up its session,
/// and then names all its partitions.
fn denied(session: SessionMetadata, partitions: Vec<FetchPartition>) -> FetchAnswer {
    let error = if session.session_epoch > 0 { ErrorCode::FetchSessionIdNotFound } else { ErrorCode::None };
    let deny =
        |wanted: FetchPartition| FetchedPartition { key: wanted.key, result: Err(ReadFailure::Denied) };
    FetchAnswer { error, session_id: 0, partitions: partitions.into_iter().map(deny).collect() }
}

/// rules.md#drill-at-a-source. A mirror of any release answers this error with a new check of its source.
fn withhold_log_starts(broker: &BrokerContext, image: &MetadataImage, answer: &mut FetchAnswer) {
    for fetched in answer.partitions.iter_mut().filter(|it| !matches!(it.result, Err(ReadFailure::Denied))) {
        let key = &fetched.key;
        let topic = match &key.topic {
            Some(name) => image.topic(name.0.as_str()),
            None => image.topic_by_id(key.topic_id),
        };
        let expects_older = || broker.replicas.resolve(key).ok()?.expects_older_records();
        if topic.is_some_and(|topic| is_log_start_withheld(topic, key.partition, expects_older)) {
            fetched.result = Err(PartitionError::NotLeader.into());
        }
    }
}

fn note_reads(call: &Call, broker: &BrokerContext, image: &MetadataImage, answer: &FetchAnswer) {
    let has_records = |read: &ReadResult| read.records.as_ref().is_some_and(|slice| slice.length > 0);
    let topics = answer.partitions.iter().filter(|it| it.result.as_ref().is_ok_and(has_records)).map(|it| {
        it.key.topic.as_ref().and_then(|name| image.topic(&name.0)).map_or(it.key.topic_id, |topic| topic.id)
    });
    broker.mirroring.drills.note_use(call, RecordUse::Read, topics);
}

fn respond(
    call: &Call,
    broker: &BrokerContext,
    mut answer: FetchAnswer,
    is_follower: bool,
    is_streamed: bool,
) -> Answer {
    let (image, quotas, version) = (broker.replicas.image(), &broker.node.quotas, call.version());
    let is_sent_away = !is_follower
        && (super::old_metadata::amend_fetch(call, broker, &mut answer)
            || amend_fetch(call, broker, &image, &mut answer));
    if !is_follower && is_from_mirror(call) {
        withhold_log_starts(broker, &image, &mut answer);
    }
    if !is_follower {
        note_reads(call, broker, &image, &answer);
    }
    let mut encoder = Encoder {
        image: &image,
        listener_name: call.listener(),
        is_follower,
        is_sent_away,
        topic_bytes: broker.topic_bytes.as_ref().filter(|_| !is_follower),
        leaders: CurrentLeaders::default(),
        topics: Vec::new(),
        slices: Vec::new(),
        first_error: (answer.error != ErrorCode::None).then_some(answer.error),
    };
    answer.partitions.into_iter().for_each(|fetched| encoder.partition(fetched));
    let Encoder { leaders, topics, slices, first_error, .. } = encoder;
    if let Some(code) = first_error {
        broker.node.metrics.observe_error(call.spec.name, code.name());
    }
    quotas.charge(call, Quota::FetchedBytes, slices.iter().flatten().map(|slice| slice.length).sum());
    let mut response = FetchResponse::default()
        .with_throttle_time_ms(call.session.throttle_time_ms())
        .with_error_code(answer.error.code())
        .with_session_id(answer.session_id)
        .with_responses(topics)
        .with_node_endpoints(leaders.endpoints(|id, host, port, rack| {
            NodeEndpoint::default().with_node_id(id).with_host(host).with_port(port).with_rack(rack)
        }));
    if is_streamed {
        mark_streamed(&mut response);
    }
    splice(&response, version, call.header.correlation_id, slices)
}

fn params<'a>(call: &'a Call, request: &FetchRequest, request_bytes: usize) -> FetchParams<'a> {
    let version = call.version();
    let (replica_id, replica_epoch) = if version >= FIRST_VERSION_WITH_REPLICA_STATE {
        (request.replica_state.replica_id.0, request.replica_state.replica_epoch)
    } else {
        (request.replica_id.0, -1)
    };
    let isolation = isolation(request.isolation_level, &request.unknown_tagged_fields);
    // Before racks were known a consumer would not understand that a follower answers.
    let may_read_followers =
        replica_id < 0 && version >= FIRST_VERSION_WITH_RACK && isolation != Isolation::Replicated;
    FetchParams {
        call,
        is_refill: replica_id == ANY_REPLICA_READER
            && call.session.is_meant_for_this_node()
            && call.may_quietly(Operation::ClusterAction, Resource::Cluster),
        reader: if replica_id >= 0 {
            FetchReader::Follower {
                broker_id: BrokerId(replica_id),
                broker_epoch: BrokerEpoch(replica_epoch),
            }
        } else {
            FetchReader::Consumer(isolation)
        },
        rack: may_read_followers.then(|| request.rack_id.clone()),
        min_bytes: usize::try_from(request.min_bytes).unwrap_or(0),
        max_bytes: usize::try_from(request.max_bytes).unwrap_or(0),
        max_wait: Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        remote_wait: Duration::ZERO,
        request_bytes,
        // The offset of a follower counts as replicated, so only the follower may move it.
        stream_spacing: stream_spacing(request).filter(|_| replica_id < 0),
    }
}

pub(super) fn isolation(level: i8, tagged_fields: &BTreeMap<i32, Bytes>) -> Isolation {
    match level {
        _ if tagged_fields.contains_key(&READS_REPLICATED_TAG) => Isolation::Replicated,
        READ_COMMITTED => Isolation::ReadCommitted,
        _ => Isolation::ReadUncommitted,
    }
}

fn asked(request: FetchRequest, version: i16) -> (Vec<FetchPartition>, Vec<PartitionKey>) {
    let by_id = version >= FIRST_VERSION_WITH_TOPIC_ID;
    let key = |topic_id: uuid::Uuid, topic: &TopicName, partition: i32| PartitionKey {
        topic_id: TopicId(topic_id),
        topic: (!by_id).then(|| topic.clone()),
        partition,
    };
    let epoch = |epoch: i32| (epoch >= 0).then_some(LeaderEpoch(epoch));
    let mut partitions = Vec::new();
    for topic in request.topics {
        // A decoded name is a part of the frame. Without a copy, a session would keep the whole frame in memory.
        let name = TopicName(topic.topic.as_str().to_owned().into());
        for wanted in topic.partitions {
            partitions.push(FetchPartition {
                key: key(topic.topic_id, &name, wanted.partition),
                fetch_offset: Offset(wanted.fetch_offset),
                log_start_offset: Offset(wanted.log_start_offset),
                leader_epoch: epoch(wanted.current_leader_epoch),
                last_fetched_epoch: epoch(wanted.last_fetched_epoch),
                last_batch: named_last_batch(&wanted).map(Box::new),
                max_bytes: usize::try_from(wanted.partition_max_bytes).unwrap_or(0),
            });
        }
    }
    let mut forgotten = Vec::new();
    for topic in request.forgotten_topics_data {
        forgotten
            .extend(topic.partitions.iter().map(|partition| key(topic.topic_id, &topic.topic, *partition)));
    }
    (partitions, forgotten)
}

struct Encoder<'a> {
    image: &'a MetadataImage,
    listener_name: &'a str,
    is_follower: bool,
    is_sent_away: bool,
    topic_bytes: Option<&'a TopicBytes>,
    leaders: CurrentLeaders,
    topics: Vec<FetchableTopicResponse>,
    slices: Vec<Option<LogSlice>>,
    first_error: Option<ErrorCode>,
}

impl Encoder<'_> {
    fn partition(&mut self, fetched: FetchedPartition) {
        let FetchedPartition { key, result } = fetched;
        let (data, slice) = match result {
            Ok(read) => found(key.partition, read),
            Err(failure) => (self.refused(&key, &failure), None),
        };
        if let (Some(counted), Some(slice)) = (self.topic_bytes, &slice) {
            let named = key.topic.as_ref().and_then(|name| self.image.topic(&name.0));
            let id = named.map_or(key.topic_id, |topic| topic.id);
            counted.count(self.image, id, Traffic { received: 0, sent: slice.length });
        }
        self.slices.push(slice);
        let name = key.topic.clone().unwrap_or_default();
        let is_same =
            |topic: &FetchableTopicResponse| topic.topic_id == key.topic_id.0 && topic.topic == name;
        match self.topics.last_mut() {
            Some(topic) if is_same(topic) => topic.partitions.push(data),
            _ => self.topics.push(
                FetchableTopicResponse::default()
                    .with_topic(name)
                    .with_topic_id(key.topic_id.0)
                    .with_partitions(vec![data]),
            ),
        }
    }

    fn refused(&mut self, key: &PartitionKey, failure: &ReadFailure) -> PartitionData {
        let code = failure.code();
        self.first_error.get_or_insert(code);
        let is_unknown = matches!(
            code,
            ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::TopicAuthorizationFailed
        );
        let mut data = partition_data(key.partition)
            .with_error_code(code.code())
            // As Kafka, where nothing was looked for.
            .with_aborted_transactions(is_unknown.then(Vec::new));
        if let ReadFailure::OutOfRange { log_start_offset, .. } = failure
            && self.is_follower
        {
            // Where the follower has to start instead.
            data.log_start_offset = log_start_offset.0;
        }
        if leads_elsewhere(code) && !self.is_sent_away {
            let topic_id = match &key.topic {
                Some(name) => self.image.topic(&name.0).map(|topic| topic.id),
                None => Some(key.topic_id),
            };
            let id = topic_id.map(|topic_id| TopicIdPartition::new(topic_id, key.partition));
            if let Some((leader, epoch)) =
                id.and_then(|id| self.leaders.of(self.image, id, self.listener_name))
            {
                data.current_leader =
                    LeaderIdAndEpoch::default().with_leader_id(leader).with_leader_epoch(epoch);
            }
        }
        data
    }
}

fn partition_data(partition: i32) -> PartitionData {
    PartitionData::default()
        .with_partition_index(partition)
        .with_high_watermark(-1)
        .with_last_stable_offset(-1)
        .with_log_start_offset(-1)
        .with_aborted_transactions(None)
}

fn found(partition: i32, read: ReadResult) -> (PartitionData, Option<LogSlice>) {
    let mut data = partition_data(partition)
        .with_high_watermark(read.high_watermark.0)
        .with_last_stable_offset(read.last_stable_offset.0)
        .with_log_start_offset(read.log_start_offset.0);
    if let Some(replica) = read.preferred_read_replica {
        data.preferred_read_replica = WireBrokerId(replica.0);
    }
    if let Some(missed) = read.missed {
        missed.tell_in(&mut data);
    }
    if let Some(difference) = read.difference {
        difference.tell_in(&mut data);
    }
    if let Some(offset) = read.streamed_from {
        tell_read_from(&mut data, offset.0);
    }
    if let Some(diverging) = read.diverging {
        data.diverging_epoch =
            EpochEndOffset::default().with_epoch(diverging.epoch.0).with_end_offset(diverging.end_offset.0);
    }
    data.aborted_transactions = read.aborted.map(|aborted| {
        let transaction = |transaction: broker_log::AbortedTransaction| {
            AbortedTransaction::default()
                .with_producer_id(WireProducerId(transaction.producer_id.0))
                .with_first_offset(transaction.first_offset.0)
        };
        aborted.into_iter().map(transaction).collect()
    });
    (data, read.records)
}

fn splice(
    response: &FetchResponse,
    version: i16,
    correlation_id: i32,
    mut slices: Vec<Option<LogSlice>>,
) -> Answer {
    let placeholders: Vec<RecordsPlaceholder> = slices
        .iter()
        .map(|slice| RecordsPlaceholder { len: slice.as_ref().map_or(0, |slice| slice.length) })
        .collect();
    let pieces = match encode_fetch_response_frame(response, version, correlation_id, &placeholders) {
        Ok(pieces) => pieces,
        Err(reason) => return Answer::Close(format!("the response cannot be written: {reason}")),
    };
    let chunk = |piece: Piece| match piece {
        Piece::Bytes(bytes) => Some(Chunk::Bytes(bytes)),
        Piece::Records(place) => {
            slices.get_mut(place).and_then(Option::take).map(|slice| match slice.place {
                SlicePlace::File { file, position } => Chunk::File { file, position, length: slice.length },
                SlicePlace::Memory(bytes) => Chunk::Bytes(bytes),
            })
        }
    };
    Answer::Chunks(pieces.into_iter().filter_map(chunk).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_follower_is_told_where_the_log_starts_and_a_consumer_is_not() {
        let image = MetadataImage::default();
        let failure = ReadFailure::OutOfRange {
            offset: Offset(3),
            log_start_offset: Offset(10),
            log_end_offset: Offset(20),
        };
        let key = PartitionKey { topic_id: TopicId::ZERO, topic: None, partition: 1 };
        for (is_follower, expected) in [(true, 10), (false, -1)] {
            let mut encoder = Encoder {
                image: &image,
                listener_name: "PLAINTEXT",
                is_follower,
                is_sent_away: false,
                leaders: CurrentLeaders::default(),
                topics: Vec::new(),
                slices: Vec::new(),
                first_error: None,
                topic_bytes: None,
            };
            let data = encoder.refused(&key, &failure);
            assert_eq!(data.error_code, ErrorCode::OffsetOutOfRange.code());
            assert_eq!(data.log_start_offset, expected);
        }
    }
}
