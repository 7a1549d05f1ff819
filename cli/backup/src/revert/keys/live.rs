//! One partition at Kafka: reads it up to the last stable offset, and appends corrections.

use std::cell::Cell;
use std::collections::HashMap;
use std::io::Write;
use std::ops::Range;
use std::time::Duration;

use broker_log::AbortedTransaction;
use bytes::{BufMut, Bytes, BytesMut};
use cli_support::admin::observe::now_ms;
use cli_support::failure::Failure;
use common::ids::{Offset, ProducerId};
use common::words::some_of;
use protocol::ErrorCode;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::fetch_response::PartitionData;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{FetchRequest, ProduceRequest};
use protocol::record_batch::{
    BatchBuilder, Compression, HEADER_BYTES, RecordHeader, batches, set_compression, set_crc,
};

use super::rule::{HEADER, header_value};
use crate::committed::{Log, OwnedRow, Piece};
use crate::record_lines::text_of;
use crate::restore::account::partition_name;
use crate::restore::kafka::{Kafka, Place, TIMEOUT_MS, check, topic_name};

const READ_COMMITTED: i8 = 1;
const FETCH_BYTES: i32 = 8 << 20;
/// The last versions that name a topic by its name.
const FETCH_BY_NAME: i16 = 12;
const PRODUCE_BY_NAME: i16 = 12;
const MOST_BATCH_BYTES: usize = 1 << 20;
/// For the lengths, the timestamp and our header.
const RECORD_OVERHEAD_BYTES: usize = 128;

#[derive(Clone, Copy)]
pub struct Partition<'a> {
    pub kafka: &'a Kafka,
    pub place: Place<'a>,
}

/// Appends to one partition.
pub struct Writer<'a> {
    pub partition: Partition<'a>,
    pub window: Range<i64>,
    pub largest_batch_bytes: usize,
    /// Kafka Streams takes a record's timestamp for the time of its event.
    pub keeps_timestamps: bool,
    /// The producer's id, and its next sequence number.
    pub producer: Cell<Option<(i64, i32)>>,
}

impl Partition<'_> {
    pub fn name(self) -> String {
        partition_name(self.place.topic, self.place.partition)
    }

    /// The inner error is the log start, if that lies above the offset.
    async fn fetch(self, from: i64, most_bytes: i32) -> Result<Result<PartitionData, i64>, Failure> {
        let wanted = FetchPartition::default().with_partition(self.place.partition).with_fetch_offset(from);
        let topic = FetchTopic::default()
            .with_topic(topic_name(self.place.topic))
            .with_partitions(vec![wanted.with_partition_max_bytes(most_bytes)]);
        let request = FetchRequest::default().with_isolation_level(READ_COMMITTED).with_topics(vec![topic]);
        let fetching = async |address: &str, route: &_| {
            let answer = self.kafka.ask_at(address, request.clone(), FETCH_BY_NAME).await?;
            let told = answer.responses.into_iter().flat_map(|topic| topic.partitions).next();
            let told = told.ok_or_else(|| Failure::not_told(&self.name()))?;
            if told.error_code != ErrorCode::OffsetOutOfRange.code() {
                return check(&self.name(), told.error_code, None).map(|()| Ok(told));
            }
            let ends = crate::restore::kafka::ends(route).await?;
            match ends.log_start > from {
                true => Ok(Err(ends.log_start)),
                false if ends.log_end >= from => {
                    Err(Failure::timed_out(format!("{} has a new leader", self.name())))
                }
                false => Err(Failure::refused(format!(
                    "{} ends below offset {from}, so Kafka has lost records",
                    self.name()
                ))),
            }
        };
        self.kafka.at_leader(self.place, fetching).await
    }

    /// From the log start to the last stable offset.
    pub async fn stable_offsets(self) -> Result<Range<i64>, Failure> {
        let mut from = 0;
        loop {
            match Box::pin(self.fetch(from, 1)).await? {
                Ok(told) => return Ok(from..told.last_stable_offset.max(from)),
                Err(log_start) => from = log_start,
            }
        }
    }

    /// Until all transactions below this offset have ended.
    pub async fn await_stable(self, end: i64) -> Result<(), Failure> {
        let waiting = async || match Box::pin(self.fetch(end, 1)).await? {
            Ok(told) if told.last_stable_offset < end => {
                Err(Failure::timed_out(format!("{} has a transaction that stays open", self.name())))
            }
            _ => Ok(()),
        };
        self.kafka.patiently(waiting).await
    }
}

impl Log for Partition<'_> {
    async fn piece_from(&mut self, from: i64) -> Result<Option<Piece>, Failure> {
        let told = match Box::pin(self.fetch(from, FETCH_BYTES)).await? {
            Ok(told) => told,
            Err(log_start) => return Ok(Some(Piece { offsets: from..log_start, ..Piece::default() })),
        };
        let (bytes, mut markers, mut end) =
            (told.records.unwrap_or_default(), HashMap::<i64, Vec<i64>>::new(), None);
        for header in batches(&bytes).map_while(Result::ok).map(|batch| batch.header) {
            end = Some(header.next_offset());
            if header.is_control() {
                markers.entry(header.producer_id).or_default().push(header.base_offset);
            }
        }
        // Kafka names only where an aborted transaction begins.
        let aborted = told.aborted_transactions.into_iter().flatten().map(|it| {
            let own = markers.get(&it.producer_id.0).map_or(&[][..], Vec::as_slice);
            let marker =
                Offset(own.get(own.partition_point(|at| *at < it.first_offset)).copied().unwrap_or(i64::MAX));
            let (producer_id, first_offset) = (ProducerId(it.producer_id.0), Offset(it.first_offset));
            AbortedTransaction { producer_id, first_offset, last_offset: marker, last_stable_offset: marker }
        });
        let mut aborted = Vec::from_iter(aborted);
        aborted.sort_by_key(|it| it.first_offset);
        let offsets = from..end.unwrap_or(told.last_stable_offset);
        Ok((!offsets.is_empty()).then_some(Piece { offsets, bytes, aborted }))
    }
}

impl Writer<'_> {
    /// How many of the first rows fit one batch.
    pub fn fitting(&self, rows: &[OwnedRow]) -> usize {
        let mut room = self.largest_batch_bytes.min(MOST_BATCH_BYTES).saturating_sub(HEADER_BYTES);
        let fits = |row: &&OwnedRow| {
            let length = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
            let headers: usize =
                row.headers.iter().map(|(name, value)| name.len() + length(value) + 10).sum();
            room = room.saturating_sub(row.key.len() + length(&row.value) + headers + RECORD_OVERHEAD_BYTES);
            room > 0
        };
        rows.iter().take_while(fits).count().max(1).min(rows.len())
    }

    fn batch(&self, rows: &[&OwnedRow], seen: i64, (id, sequence): (i64, i32)) -> Bytes {
        let (ours, now_ms) = (header_value(&self.window, seen), now_ms());
        let mut builder = BatchBuilder::new().producer(id, 0, sequence);
        for row in rows {
            let others = row.headers.iter().filter(|(name, _)| name != HEADER.as_bytes());
            let others =
                Vec::from_iter(others.map(|(name, value)| (String::from_utf8_lossy(name), value.as_deref())));
            let others = others.iter().map(|(name, value)| RecordHeader { name, value: *value });
            let headers =
                Vec::from_iter(others.chain([RecordHeader { name: HEADER, value: Some(ours.as_bytes()) }]));
            let time_ms =
                if self.keeps_timestamps && row.timestamp_ms >= 0 { row.timestamp_ms } else { now_ms };
            builder.push(time_ms, Some(&row.key), row.value.as_deref(), &headers);
        }
        let plain = builder.build();
        if plain.len() <= self.largest_batch_bytes {
            return plain;
        }
        // Its producer must have compressed this record too. Writes to memory cannot fail.
        let mut packed = BytesMut::from(&plain[..HEADER_BYTES]).writer();
        let _ = flate2::write::GzEncoder::new(&mut packed, flate2::Compression::best())
            .write_all(&plain[HEADER_BYTES..]);
        let mut packed = packed.into_inner();
        set_compression(&mut packed, Compression::Gzip);
        set_crc(&mut packed);
        packed.freeze()
    }

    /// Returns the offsets of the batch, once all transactions below its end have ended.
    pub async fn append(&self, rows: &[&OwnedRow], seen: i64) -> Result<Range<i64>, Failure> {
        let Partition { kafka, place } = self.partition;
        let (id, sequence) = match self.producer.take() {
            Some(producer) => producer,
            None => (kafka.new_producer_id().await?, 0),
        };
        let data = PartitionProduceData::default().with_index(place.partition);
        let topic = TopicProduceData::default()
            .with_name(topic_name(place.topic))
            .with_partition_data(vec![data.with_records(Some(self.batch(rows, seen, (id, sequence))))]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(vec![topic]);
        // A write would also reach a new topic of this name, so a new answer checks the id.
        kafka.forget_leaders(place.topic);
        let sending = async |address: &str, _: &_| {
            let answer = kafka.ask_at(address, request.clone(), PRODUCE_BY_NAME).await?;
            let told = answer.responses.into_iter().flat_map(|topic| topic.partition_responses).next();
            let told = told.ok_or_else(|| Failure::not_told(&self.partition.name()))?;
            let keys = || some_of(rows.iter().map(|row| text_of(&row.key)));
            let what = if told.error_code == 0 {
                String::new()
            } else {
                format!("{}, the keys {}", self.partition.name(), keys())
            };
            check(&what, told.error_code, told.error_message.as_deref()).map(|()| told.base_offset)
        };
        let first = Box::pin(kafka.at_leader(place, sending)).await?;
        self.producer.set(sequence.checked_add(rows.len() as i32).map(|next| (id, next)));
        kafka.advances_in(Duration::ZERO);
        let offsets = first..first + rows.len() as i64;
        Box::pin(self.partition.await_stable(offsets.end)).await.map(|()| offsets)
    }
}
