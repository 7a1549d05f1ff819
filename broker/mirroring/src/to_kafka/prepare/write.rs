//! What a leader writes before its first window: salvage files here, and a pad and the repairs at Kafka.

use std::ops::Range;
use std::path::{Path, PathBuf};

use broker_log::{TailError, compress, save_fetched};
use bytes::Bytes;
use common::ids::Offset;
use kagami_mirror::reason::{ReasonCode, Refusal};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{ProduceRequest, TopicName, WriteTxnMarkersRequest};
use protocol::record_batch::{
    BatchBuilder, Compression, HEADER_BYTES, RecordHeader, increment_sequence, set_compression,
};
use protocol::{ErrorCode, Request, Response, StrBytes};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::info;

use super::chunk::Placed;
use super::read::{Kafka, Log};
use super::repair::Picking;
use super::{error_name, later, not_answered, not_known, refusal};
use crate::deps::SourceConnection;
use crate::source::client::unexpected;

const MAX_ANSWER_BYTES: usize = 1 << 20;
/// Later versions name a topic by its id, and the id here can be a stand-in.
const LAST_PRODUCE_BY_NAME: i16 = 12;
const ALL_REPLICAS: i16 = -1;
const REPAIR_BATCH_BYTES: usize = 256 << 10;
/// What a record takes at most besides its key, its value and its headers. The same for each header.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// A salvage file that is being written. If it is dropped, no file is left.
struct Saving {
    /// `None` completes the file.
    parts: mpsc::Sender<Option<Bytes>>,
    writer: JoinHandle<Result<PathBuf, TailError>>,
    label: &'static str,
}

impl Saving {
    fn begin(root: &Path, kafka: Kafka<'_>, first: i64, name: (&'static str, &'static str)) -> Saving {
        let (parts, mut arriving) = mpsc::channel(2);
        let (root, at) = (root.to_owned(), kafka.place.at.clone());
        let writer = spawn_blocking(move || {
            save_fetched(&root, &at.topic, at.partition, Offset(first), name, || arriving.blocking_recv())
        });
        Saving { parts, writer, label: name.0 }
    }

    /// False: the writer has failed, and `finish` tells why.
    async fn add(&self, bytes: Bytes) -> bool {
        self.parts.send(Some(bytes)).await.is_ok()
    }

    async fn finish(self) -> Result<(), Refusal> {
        let _ = self.parts.send(None).await;
        let file = self.writer.await.map_err(not_known)?.map_err(|error| {
            later(
                ReasonCode::LocalStorage,
                format!("the leader cannot save Kafka's records: {error}. Make room in mirror.salvage.dir"),
            )
        })?;
        info!(file = %file.display(), what = self.label, "saved records of Kafka before a push");
        Ok(())
    }
}

pub async fn save_tail(root: &Path, kafka: Kafka<'_>, mut rest: Range<i64>) -> Result<(), Refusal> {
    let saving = Saving::begin(root, kafka, rest.start, ("kafka-tail", "log"));
    while let Some(chunk) = Log::AllAt(kafka).next(&mut rest).await? {
        if !saving.add(chunk.bytes().clone()).await {
            break;
        }
    }
    saving.finish().await
}

/// Beside the tail that begins at `first`.
pub async fn save_group_offsets(
    root: &Path,
    kafka: Kafka<'_>,
    first: i64,
    table: String,
) -> Result<(), Refusal> {
    let saving = Saving::begin(root, kafka, first, ("kafka-offsets", "txt"));
    saving.add(table.into()).await;
    saving.finish().await
}

/// Saves the newest record at Kafka of each key that gets a tombstone.
pub async fn save_deleted(root: &Path, kafka: Kafka<'_>, offsets: &[i64], end: i64) -> Result<(), Refusal> {
    let Some(&first) = offsets.first() else { return Ok(()) };
    let saving = Saving::begin(root, kafka, first, ("kafka-deleted", "log"));
    let (mut picking, mut bytes) = (Picking::new(Log::AllAt(kafka), offsets, end), Vec::new());
    loop {
        let mut keep = |placed: Placed<'_>| {
            let mut batch = BatchBuilder::new().base_offset(placed.offset);
            copy_into(&mut batch, &placed);
            bytes.extend_from_slice(&batch.build());
        };
        if !picking.next_batch(&mut keep).await? || !saving.add(std::mem::take(&mut bytes).into()).await {
            return saving.finish().await;
        }
    }
}

fn copy_into(batch: &mut BatchBuilder, placed: &Placed<'_>) {
    let record = &placed.record;
    let named = Vec::from_iter(record.headers().map(|(name, value)| (String::from_utf8_lossy(name), value)));
    let headers = Vec::from_iter(named.iter().map(|(name, value)| RecordHeader { name, value: *value }));
    batch.push(placed.timestamp_ms, record.key, record.value, &headers);
}

/// Puts the repairs into batches with consecutive sequences.
pub struct Packer {
    producer: (i64, i16),
    next_sequence: i32,
    /// `max.message.bytes` here. The failback sees to it that Kafka takes as much.
    most_bytes: usize,
    open: Option<BatchBuilder>,
    full: Vec<Bytes>,
}

impl Packer {
    pub fn new(producer: (i64, i16), next_sequence: i32, most_bytes: usize) -> Packer {
        Packer { producer, next_sequence, most_bytes, open: None, full: Vec::new() }
    }

    fn batch_for(&mut self, bytes: usize) -> &mut BatchBuilder {
        let room = self.most_bytes.min(REPAIR_BATCH_BYTES);
        if self.open.as_ref().is_some_and(|open| open.size_bytes() + bytes + RECORD_OVERHEAD_BYTES > room) {
            self.close();
        }
        let ((id, epoch), sequence) = (self.producer, self.next_sequence);
        self.next_sequence = increment_sequence(sequence, 1);
        self.open.get_or_insert_with(|| BatchBuilder::new().producer(id, epoch, sequence))
    }

    pub fn copy(&mut self, placed: &Placed<'_>) {
        let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let record = &placed.record;
        let headers =
            record.headers().map(|(name, value)| name.len() + length(value) + RECORD_OVERHEAD_BYTES);
        copy_into(self.batch_for(length(record.key) + length(record.value) + headers.sum::<usize>()), placed);
    }

    pub fn delete(&mut self, key: Option<&[u8]>, now_ms: i64) {
        self.batch_for(key.map_or(0, <[u8]>::len)).push(now_ms, key, None, &[]);
    }

    pub fn close(&mut self) {
        let Some(batch) = self.open.take().map(BatchBuilder::build) else { return };
        let mut packed = batch[..HEADER_BYTES].to_vec();
        // Only compression has let such a record into the log here.
        if batch.len() > self.most_bytes
            && compress(Compression::Zstd, &batch[HEADER_BYTES..], &mut packed).is_ok()
        {
            set_compression(&mut packed, Compression::Zstd);
            self.full.push(packed.into());
        } else {
            self.full.push(batch);
        }
    }

    pub fn take_full(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.full)
    }
}

/// A connection of its own, because the client would send a request again after an error.
pub struct Writer<'a> {
    kafka: Kafka<'a>,
    connection: Box<dyn SourceConnection>,
}

impl<'a> Writer<'a> {
    pub async fn open(kafka: Kafka<'a>) -> Result<Writer<'a>, Refusal> {
        let client_id = format!("mirror-repair-{}", kafka.client.mirror);
        let opened = kafka.client.open(&kafka.place.address, &client_id, MAX_ANSWER_BYTES).await;
        Ok(Writer { kafka, connection: opened.map_err(not_answered)?.connection })
    }

    fn topic(&self) -> TopicName {
        TopicName(StrBytes::from_string(self.kafka.place.at.topic.to_string()))
    }

    async fn call(&mut self, request: Request, highest: i16) -> Result<Response, Refusal> {
        let key = request.key();
        let lacks = || refusal(ReasonCode::SourceLacksRequest, key.name());
        let version = self.connection.version_of(key).ok_or_else(lacks)?.min(highest);
        let timeout = self.kafka.client.settings().request_timeout;
        let answer = self.connection.call(request, version, timeout).await;
        answer.map_err(|error| refusal(ReasonCode::SourceSilent, error.0))
    }

    /// After a pad, Kafka refuses the lower epochs of its producer.
    pub async fn pad(&mut self, (producer_id, producer_epoch): (i64, i16)) -> Result<(), Refusal> {
        let partition_indexes = vec![self.kafka.place.at.partition];
        let topics = vec![WritableTxnMarkerTopic { name: self.topic(), partition_indexes }];
        let marker = WritableTxnMarker { producer_id, producer_epoch, topics, ..Default::default() };
        let request = Request::WriteTxnMarkers(WriteTxnMarkersRequest { markers: vec![marker] });
        let Response::WriteTxnMarkers(answer) = self.call(request, 1).await? else {
            return Err(not_answered(unexpected("WriteTxnMarkers")));
        };
        let topics = answer.markers.iter().flat_map(|marker| &marker.topics);
        accepted("a pad", topics.flat_map(|topic| &topic.partitions).map(|one| one.error_code).next())
    }

    pub async fn append(&mut self, batches: Vec<Bytes>) -> Result<(), Refusal> {
        for batch in batches {
            let partition = PartitionProduceData::default()
                .with_index(self.kafka.place.at.partition)
                .with_records(Some(batch));
            let topic =
                TopicProduceData::default().with_name(self.topic()).with_partition_data(vec![partition]);
            let timeout_ms = self.kafka.client.settings().request_timeout.as_millis();
            let request = ProduceRequest::default()
                .with_acks(ALL_REPLICAS)
                .with_timeout_ms(timeout_ms.try_into().unwrap_or(i32::MAX))
                .with_topic_data(vec![topic]);
            let Response::Produce(answer) =
                self.call(Request::Produce(request), LAST_PRODUCE_BY_NAME).await?
            else {
                return Err(not_answered(unexpected("Produce")));
            };
            let results = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
            accepted("a repair", results.map(|one| one.error_code).next())?;
        }
        Ok(())
    }
}

/// The next attempt reads Kafka's log again, so each error but a missing right can pass.
fn accepted(what: &str, code: Option<i16>) -> Result<(), Refusal> {
    let missing = |right: &str| Err(refusal(ReasonCode::KafkaRightMissing, format!("{right}, for {what}")));
    match code {
        Some(0) => Ok(()),
        Some(code) if code == ErrorCode::TopicAuthorizationFailed.code() => missing("WRITE on the topic"),
        Some(code) if code == ErrorCode::ClusterAuthorizationFailed.code() => {
            missing("ALTER on the cluster (before Kafka 3.8: CLUSTER_ACTION)")
        }
        Some(code) => Err(later(ReasonCode::PushRefused, format!("{what}: {}", error_name(code)))),
        None => Err(not_known(format!("Kafka's answer to {what} leaves the partition out"))),
    }
}
