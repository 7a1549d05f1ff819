//! A transactional producer and a `read_committed` reader for tests.

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use common::process::clock::{Clock as _, SystemClock};
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::describe_transactions_response::TransactionState;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::*;
use protocol::record_batch::{BatchBuilder, batches};
use protocol::{ApiKey, ApiRequest, ErrorCode, Request, Response, outcome};
use tokio::time::sleep;

use crate::client::{Client, Fetched, ProducerIdentity, error_name, text, topic_name};

const RETRY: Duration = Duration::from_millis(20);
/// No fault of a test lasts so long.
const STUCK: Duration = Duration::from_secs(60);

/// The transaction version that a producer speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    One,
    Two,
}

/// A broker has answered with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused(pub ApiKey, pub ErrorCode);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.0.name(), self.1.name())
    }
}

impl std::error::Error for Refused {}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Target {
    TransactionCoordinator,
    GroupCoordinator,
    Leader(&'static str, i32),
}

/// Repeats each request until the answer is final, as real clients do.
pub struct Producer {
    pub client: Client,
    pub identity: ProducerIdentity,
    /// Of the next records. A compacted topic needs a key.
    pub key: Option<&'static str>,
    /// The transactional id, and also the id of the producer's group.
    name: String,
    version: Version,
    coordinators: HashMap<Target, String>,
    sequences: HashMap<Target, i32>,
}

impl Producer {
    /// Fences the former producer of that name.
    pub async fn start(
        cluster: impl Into<Client>,
        name: &str,
        version: Version,
        timeout_ms: i32,
    ) -> Result<Producer> {
        let mut producer = Producer {
            client: cluster.into(),
            identity: ProducerIdentity { id: -1, epoch: -1 },
            key: None,
            name: name.to_owned(),
            version,
            coordinators: HashMap::new(),
            sequences: HashMap::new(),
        };
        producer.init(timeout_ms).await?;
        Ok(producer)
    }

    /// Hands in the present id and epoch, as a client of version 1 does after an abort.
    pub async fn init(&mut self, timeout_ms: i32) -> Result<()> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(ProducerId(self.identity.id))
            .with_producer_epoch(self.identity.epoch);
        let given = self.ask(Target::TransactionCoordinator, request).await?;
        self.identity = ProducerIdentity { id: given.producer_id.0, epoch: given.producer_epoch };
        self.sequences.clear();
        Ok(())
    }

    /// Goes on in another cluster, with the same id, epoch and sequences.
    pub fn move_to(&mut self, bootstrap: &str) {
        self.client = Client::new(bootstrap);
        self.coordinators.clear();
    }

    pub fn id(&self) -> TransactionalId {
        TransactionalId(text(&self.name))
    }

    pub fn add_request(&self, partitions: &[(&str, i32)]) -> AddPartitionsToTxnRequest {
        let topics = partitions.iter().map(|(topic, index)| {
            AddPartitionsToTxnTopic::default().with_name(topic_name(topic)).with_partitions(vec![*index])
        });
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id())
            .with_v3_and_below_producer_id(ProducerId(self.identity.id))
            .with_v3_and_below_producer_epoch(self.identity.epoch)
            .with_v3_and_below_topics(topics.collect())
    }

    pub fn add_offsets_request(&self) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.id())
            .with_producer_id(ProducerId(self.identity.id))
            .with_producer_epoch(self.identity.epoch)
            .with_group_id(GroupId(text(&self.name)))
    }

    pub fn end_request(&self, commit: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(self.id())
            .with_producer_id(ProducerId(self.identity.id))
            .with_producer_epoch(self.identity.epoch)
            .with_committed(commit)
    }

    pub async fn send(&mut self, topic: &'static str, partition: i32, values: &[String]) -> Result<()> {
        self.append(topic, partition, values).await.map(drop)
    }

    /// Sends one batch, and returns its first offset.
    pub async fn append(&mut self, topic: &'static str, partition: i32, values: &[String]) -> Result<i64> {
        if self.version == Version::One {
            self.ask(Target::TransactionCoordinator, self.add_request(&[(topic, partition)])).await?;
        }
        let leader = Target::Leader(topic, partition);
        let sequence = self.sequences.entry(leader).or_default();
        let batch =
            BatchBuilder::new().producer(self.identity.id, self.identity.epoch, *sequence).transactional();
        *sequence += values.len() as i32;
        let records = keyed_batch_of(batch, self.key, values);
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(records));
        let data = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id()))
            .with_acks(-1)
            .with_timeout_ms(8_000)
            .with_topic_data(vec![data]);
        let answers = self.ask(leader, request).await?.responses;
        let answer = answers.first().and_then(|topic| topic.partition_responses.first());
        Ok(answer.context("an empty answer")?.base_offset)
    }

    /// The offset counts if the transaction commits.
    pub async fn send_offset(&mut self, topic: &str, partition: i32, offset: i64) -> Result<()> {
        if self.version == Version::One {
            self.ask(Target::TransactionCoordinator, self.add_offsets_request()).await?;
        }
        let offset = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(crate::group_offset::METADATA)));
        let request = TxnOffsetCommitRequest {
            transactional_id: text(&self.name),
            group_id: GroupId(text(&self.name)),
            producer_id: self.identity.id,
            producer_epoch: self.identity.epoch,
            topics: vec![
                OffsetCommitRequestTopic::default()
                    .with_name(topic_name(topic))
                    .with_partitions(vec![offset]),
            ],
            ..TxnOffsetCommitRequest::default()
        };
        self.ask(Target::GroupCoordinator, request).await.map(drop)
    }

    /// The committed offset, as soon as no open transaction can change the offset.
    pub async fn stable_offset(&mut self, topic: &str, partition: i32) -> Result<Option<i64>> {
        let wanted = OffsetFetchRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(vec![partition]);
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text(&self.name)))
            .with_topics(Some(vec![wanted]))
            .with_require_stable(true);
        let found = self.ask(Target::GroupCoordinator, request).await?;
        let found =
            found.topics.first().and_then(|topic| topic.partitions.first()).context("an empty answer")?;
        Ok((found.committed_offset >= 0).then_some(found.committed_offset))
    }

    pub async fn end(&mut self, commit: bool) -> Result<()> {
        let ended = self.ask(Target::TransactionCoordinator, self.end_request(commit)).await?;
        if self.version == Version::Two {
            self.identity = ProducerIdentity { id: ended.producer_id.0, epoch: ended.producer_epoch };
            self.sequences.clear();
        }
        Ok(())
    }

    /// Waits until the coordinator shows the transaction in that state.
    pub async fn await_state(&mut self, state: &str) -> Result<TransactionState> {
        let deadline = Instant::now() + STUCK;
        loop {
            let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![self.id()]);
            match self.ask(Target::TransactionCoordinator, request).await?.transaction_states.pop() {
                Some(found) if found.transaction_state.as_str() == state => return Ok(found),
                other => ensure!(Instant::now() < deadline, "not {state}: {other:?}"),
            }
            sleep(RETRY).await;
        }
    }

    pub async fn address(&mut self, target: Target) -> Result<String> {
        if let Target::Leader(topic, partition) = target {
            return self.client.leader(topic, partition).await;
        }
        if let Some(known) = self.coordinators.get(&target) {
            return Ok(known.clone());
        }
        let key_type = i8::from(target == Target::TransactionCoordinator);
        let request = FindCoordinatorRequest::default().with_key(text(&self.name)).with_key_type(key_type);
        let address = match self.client.call_any(request.into(), 3).await? {
            Response::FindCoordinator(found) if found.error_code == 0 => {
                format!("{}:{}", found.host.as_str(), found.port)
            }
            other => bail!("no coordinator: {other:?}"),
        };
        self.coordinators.insert(target, address.clone());
        Ok(address)
    }

    async fn ask<R: ApiRequest>(&mut self, target: Target, request: R) -> Result<R::Response> {
        let deadline = Instant::now() + STUCK;
        loop {
            let error = match self.ask_once(target, request.clone().into()).await {
                Ok(response) => {
                    return R::Response::try_from(response).ok().context("the answer to another request");
                }
                Err(error) => error,
            };
            if error.downcast_ref().is_some_and(|Refused(_, code)| !code.retriable()) {
                return Err(error);
            }
            ensure!(Instant::now() < deadline, "{} is stuck at {target:?}: {error:#}", self.name);
            self.coordinators.remove(&target);
            self.client.forget_leaders();
            sleep(RETRY).await;
        }
    }

    async fn ask_once(&mut self, target: Target, request: Request) -> Result<Response> {
        let key = request.key();
        // The version of a request tells the broker the transaction version.
        let version = match (key, self.version) {
            (ApiKey::Produce, Version::One) => 11,
            (ApiKey::Produce, Version::Two) => 12,
            (ApiKey::OffsetFetch, _) => 7,
            (ApiKey::AddPartitionsToTxn, _) => 3,
            (_, Version::One) => 4,
            (_, Version::Two) => 5,
        };
        let address = self.address(target).await?;
        let response = self.client.call_at(&address, request, version).await?;
        match outcome::first_error(&response) {
            Some((code, _)) => {
                Err(Refused(key, ErrorCode::from_code(code).context("an unknown error")?).into())
            }
            None => Ok(response),
        }
    }
}

/// Commits the values to partition 0. A copy gets them without their marker: the marker stands behind a second
/// transaction, which has the record `behind-0` and stays open.
pub async fn commit_behind_an_open_transaction(
    bootstrap: &str,
    topic: &'static str,
    values: &[String],
) -> Result<()> {
    let mut first =
        Producer::start(Client::new(bootstrap), &format!("{topic}-first"), Version::Two, 600_000).await?;
    let mut second =
        Producer::start(Client::new(bootstrap), &format!("{topic}-second"), Version::Two, 600_000).await?;
    first.send(topic, 0, values).await?;
    second.send(topic, 0, &["behind-0".to_owned()]).await?;
    first.end(true).await
}

/// One record for each value, with the time of now.
pub fn batch_of(batch: BatchBuilder, values: &[String]) -> bytes::Bytes {
    keyed_batch_of(batch, None, values)
}

fn keyed_batch_of(batch: BatchBuilder, key: Option<&str>, values: &[String]) -> bytes::Bytes {
    let (now_ms, key) = (SystemClock::new().now_ms(), key.map(str::as_bytes));
    values.iter().fold(batch, |batch, value| batch.record(now_ms, key, Some(value.as_bytes()))).build()
}

/// What one Fetch with `read_committed` shows to an application.
#[derive(Debug)]
pub struct Read {
    /// With their offsets.
    pub values: Vec<(i64, String)>,
    pub next_offset: i64,
    /// No transaction is open in the partition, and the reader has seen every record.
    pub is_at_end: bool,
}

/// Repeats the Fetch until a leader answers.
pub async fn read_committed(client: &mut Client, topic: &str, partition: i32, offset: i64) -> Result<Read> {
    let deadline = Instant::now() + STUCK;
    let fetched = loop {
        let why = match client.fetch(topic, partition, offset, true).await {
            Ok(fetched) if fetched.error_code == 0 => break fetched,
            Ok(fetched) => error_name(fetched.error_code),
            Err(error) => format!("{error:#}"),
        };
        ensure!(Instant::now() < deadline, "{topic}-{partition} cannot be read at {offset}: {why}");
        client.forget_leaders();
        sleep(RETRY).await;
    };
    committed_in(fetched, offset)
}

/// What an application sees of an answer, from `offset` on.
pub fn committed_in(mut fetched: Fetched, offset: i64) -> Result<Read> {
    fetched.aborted.sort_unstable();
    let mut aborted = fetched.aborted.iter().peekable();
    let (mut aborting, mut values, mut next_offset) = (BTreeSet::new(), Vec::new(), offset);
    // The last batch of an answer may be cut off.
    for batch in batches(&fetched.records).map_while(Result::ok) {
        let header = &batch.header;
        next_offset = header.next_offset();
        while let Some((_, producer)) = aborted.next_if(|(first_offset, _)| *first_offset < next_offset) {
            aborting.insert(*producer);
        }
        if header.is_control() {
            aborting.remove(&header.producer_id);
        } else if !aborting.contains(&header.producer_id) {
            for (at, record) in (header.base_offset..).zip(batch.records()).filter(|(at, _)| *at >= offset) {
                values.push((at, String::from_utf8(record?.value.unwrap_or_default().to_vec())?));
            }
        }
    }
    Ok(Read { values, next_offset, is_at_end: next_offset == fetched.high_watermark })
}

/// All committed values of a partition, with their offsets. Waits until no transaction is open there.
pub async fn read_to_end(client: &mut Client, topic: &str, partition: i32) -> Result<Vec<(i64, String)>> {
    let deadline = Instant::now() + STUCK;
    // A former leader answers a Fetch too, and its high watermark can be old. Only the leader answers ListOffsets.
    let end = loop {
        match client.end_offset(topic, partition, false).await {
            Ok(end) => break end,
            Err(error) => ensure!(Instant::now() < deadline, "{error:#}"),
        }
        client.forget_leaders();
        sleep(RETRY).await;
    };
    let (mut values, mut offset) = (Vec::new(), 0);
    loop {
        let read = read_committed(client, topic, partition, offset).await?;
        values.extend(read.values);
        offset = read.next_offset;
        if read.is_at_end && offset >= end {
            return Ok(values);
        }
        ensure!(Instant::now() < deadline, "a transaction hangs at offset {offset} of {topic}-{partition}");
        sleep(RETRY).await;
    }
}
