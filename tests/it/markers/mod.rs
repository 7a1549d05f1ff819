//! Partitions and groups as participants of transactions: which writes and markers their leaders take.

mod stale_copies;
mod t01_writes;
mod t02_leader_killed;
mod t03_mirror;
mod t04_cleaned_away;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use kagami_tests::client::{Client, text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::*;
use protocol::outcome::first_error;
use protocol::record_batch::BatchBuilder;
use protocol::{ErrorCode, Request, Response};

use crate::support::{LIMIT, Side, now_ms};

const TOPIC: &str = "orders";
const GROUP: &str = "readers";
const PAUSE: Duration = Duration::from_millis(20);
/// The first version of Produce that adds its partitions to the transaction.
const ADDING: i16 = 12;

/// A transactional producer that sends only what the test tells.
#[derive(Clone, Copy)]
struct Sender {
    name: &'static str,
    id: i64,
    epoch: i16,
}

impl Sender {
    async fn start(side: &mut Side, name: &'static str) -> Result<Sender> {
        for (key_type, key) in [(0, GROUP), (1, name)] {
            done(side, FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(key)), 3)
                .await?;
        }
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(TransactionalId(text(name))))
            .with_transaction_timeout_ms(600_000);
        let given = InitProducerIdResponse::try_from(done(side, request, 4).await?).ok().context("an id")?;
        Ok(Sender { name, id: given.producer_id.0, epoch: given.producer_epoch })
    }

    /// One record for partition 0.
    fn produce(self, topic: &str, sequence: i32) -> ProduceRequest {
        let batch = BatchBuilder::new().producer(self.id, self.epoch, sequence).transactional();
        let batch = batch.record(now_ms(), Some(b"k"), Some(b"v")).build();
        let partitions = vec![PartitionProduceData::default().with_records(Some(batch))];
        let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(partitions);
        ProduceRequest::default()
            .with_transactional_id(Some(TransactionalId(text(self.name))))
            .with_acks(-1)
            .with_timeout_ms(10_000)
            .with_topic_data(vec![topic])
    }

    fn add_partition(self) -> AddPartitionsToTxnRequest {
        let topic = AddPartitionsToTxnTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![0]);
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(TransactionalId(text(self.name)))
            .with_v3_and_below_producer_id(ProducerId(self.id))
            .with_v3_and_below_producer_epoch(self.epoch)
            .with_v3_and_below_topics(vec![topic])
    }

    fn commit_offset(self, partition: i32, offset: i64) -> TxnOffsetCommitRequest {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(partition)
            .with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC));
        TxnOffsetCommitRequest {
            transactional_id: text(self.name),
            group_id: GroupId(text(GROUP)),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![topic.with_partitions(vec![partition])],
            ..Default::default()
        }
    }

    fn end(self, committed: bool) -> EndTxnRequest {
        EndTxnRequest::default()
            .with_transactional_id(TransactionalId(text(self.name)))
            .with_producer_id(ProducerId(self.id))
            .with_producer_epoch(self.epoch)
            .with_committed(committed)
    }

    /// As an operator sends the marker.
    fn abort_marker(self, topic: &str, coordinator_epoch: i32) -> WriteTxnMarkersRequest {
        let marker = WritableTxnMarker {
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![WritableTxnMarkerTopic { name: topic_name(topic), partition_indexes: vec![0] }],
            coordinator_epoch,
            ..Default::default()
        };
        WriteTxnMarkersRequest { markers: vec![marker] }
    }
}

fn error_in(response: &Response) -> ErrorCode {
    let code = first_error(response).map_or(0, |(code, _)| code);
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Asks the brokers in turn, until a broker gives an answer that a client would not wait out.
async fn ask(side: &mut Side, request: impl Into<Request>, version: i16) -> Result<Response> {
    use ErrorCode::*;
    let passing = [
        NotCoordinator,
        CoordinatorNotAvailable,
        CoordinatorLoadInProgress,
        ConcurrentTransactions,
        NotLeaderOrFollower,
        NotEnoughReplicas,
    ];
    let (request, deadline) = (request.into(), Instant::now() + LIMIT);
    loop {
        for broker in side.awake_brokers() {
            let address = side.cluster.broker_address(broker);
            match side.client.call_at(&address, request.clone(), version).await {
                Ok(response) if !passing.contains(&error_in(&response)) => return Ok(response),
                other => ensure!(Instant::now() < deadline, "{}: {other:?}", request.key().name()),
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn done(side: &mut Side, request: impl Into<Request>, version: i16) -> Result<Response> {
    let response = ask(side, request, version).await?;
    ensure!(error_in(&response).is_none(), "{response:?}");
    Ok(response)
}

async fn await_stable_offset(side: &mut Side, wanted: i64) -> Result<()> {
    let deadline = Instant::now() + LIMIT;
    loop {
        match side.client.end_offset(TOPIC, 0, true).await {
            Ok(found) if found == wanted => return Ok(()),
            other => ensure!(Instant::now() < deadline, "the last stable offset is {other:?}, not {wanted}"),
        }
        side.client.forget_leaders();
        tokio::time::sleep(PAUSE).await;
    }
}

async fn start(brokers: i16) -> Result<(Side, Sender)> {
    let mut side = Side::start(ClusterSpec::new(1, brokers.into())).await?;
    side.client.create_topic(TOPIC, 1, brokers, &[]).await?;
    // `ask` takes UNKNOWN_TOPIC_OR_PARTITION from any broker as final.
    for broker in side.cluster.brokers() {
        Client::new(&side.cluster.broker_address(broker)).await_leaders(TOPIC, 1).await?;
    }
    let sender = Sender::start(&mut side, "payer").await?;
    Ok((side, sender))
}
