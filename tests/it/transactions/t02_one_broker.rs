//! Deadlines and refusals of the coordinator, as a client meets them.

use anyhow::{Result, bail, ensure};
use kagami_tests::client::{Client, text};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::transactional::{Producer, Version, read_to_end};
use protocol::messages::{DescribeTransactionsRequest, InitProducerIdRequest, ProducerId, TransactionalId};
use protocol::{ErrorCode, Request, Response, outcome};

use crate::support::{LIMIT, Side};

const TOPIC: &str = "paid";

async fn start(spec: ClusterSpec, timeout_ms: i32) -> Result<(Side, Producer)> {
    let mut side = Side::start(spec.with("transaction.state.log.num.partitions", "1")).await?;
    side.client.create_topic(TOPIC, 1, 1, &[]).await?;
    let producer = Producer::start(&side.bootstrap(), "pay", Version::Two, timeout_ms).await?;
    Ok((side, producer))
}

fn describe(id: &str) -> Request {
    DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId(text(id))]).into()
}

async fn refusal(side: &Side, request: Request, version: i16) -> Result<Option<ErrorCode>> {
    let response = Client::new(&side.bootstrap()).call_any(request, version).await?;
    Ok(outcome::first_error(&response).and_then(|(code, _)| ErrorCode::from_code(code)))
}

#[tokio::test]
async fn case_47_a_silent_producer_is_aborted_and_then_forgotten() -> Result<()> {
    let spec = ClusterSpec::new(1, 1)
        .with("transaction.abort.timed.out.transaction.cleanup.interval.ms", "50")
        .with("transaction.remove.expired.transaction.cleanup.interval.ms", "50");
    let (mut side, mut producer) = start(spec, 600_000).await?;
    producer.send(TOPIC, 0, &["never".to_owned()]).await?;
    ensure!(side.client.end_offset(TOPIC, 0, true).await? == 0, "the transaction holds readers back");
    side.await_gauge(1, "transactions_open", 1.0..=1.0).await?;
    side.cluster.faults(1).skew_clock(200_000)?;
    side.await_gauge(1, "transaction_oldest_age_seconds", 200.0..600.0).await?;
    side.cluster.faults(1).skew_clock(600_001)?;
    ensure!(read_to_end(&mut side.client, TOPIC, 0).await?.is_empty(), "the record is visible");
    producer.await_state("CompleteAbort").await?;
    for (gauge, value) in
        [("transactional_ids", 1.0), ("transactions_open", 0.0), ("transactions_ending", 0.0)]
    {
        side.await_gauge(1, gauge, value..=value).await?;
    }
    ensure!(producer.end(true).await.is_err(), "an aborted transaction was committed");

    side.cluster.faults(1).skew_clock(8 * 86_400_000)?;
    let gone = eventually("the id expires", LIMIT, || refusal(&side, describe("pay"), 0)).await?;
    ensure!(gone == ErrorCode::TransactionalIdNotFound, "{gone:?}");
    Ok(())
}

#[tokio::test]
async fn case_46_bad_input_gets_its_error_and_changes_nothing() -> Result<()> {
    use ErrorCode as E;
    let (side, mut producer) = start(ClusterSpec::new(1, 1), 900_000).await?;
    let id = |id: &str| TransactionalId(text(id));
    let init = |name: &str, timeout_ms| {
        InitProducerIdRequest::default()
            .with_transactional_id(Some(id(name)))
            .with_transaction_timeout_ms(timeout_ms)
    };
    let held =
        |epoch| init("pay", 1).with_producer_id(ProducerId(producer.identity.id)).with_producer_epoch(epoch);
    let (add, end) = (|| producer.add_request(&[(TOPIC, 0)]), || producer.end_request(true));
    let table: Vec<(Request, i16, ErrorCode)> = vec![
        (init("pay", 900_001).into(), 5, E::InvalidTransactionTimeout),
        (init("pay", 0).into(), 5, E::InvalidTransactionTimeout),
        (init("", 1).into(), 5, E::InvalidRequest),
        (held(-1).into(), 5, E::InvalidRequest),
        (held(99).into(), 4, E::ProducerFenced),
        (held(99).into(), 3, E::InvalidProducerEpoch),
        (add().with_v3_and_below_producer_epoch(-5).into(), 2, E::ProducerFenced),
        (add().with_v3_and_below_producer_epoch(99).into(), 1, E::InvalidProducerEpoch),
        (add().with_v3_and_below_transactional_id(id("foreign")).into(), 3, E::InvalidProducerIdMapping),
        (producer.add_offsets_request().with_transactional_id(id("")).into(), 4, E::InvalidRequest),
        (producer.add_offsets_request().with_producer_epoch(99).into(), 1, E::InvalidProducerEpoch),
        (end().into(), 5, E::InvalidTxnState),
        (end().with_producer_id(ProducerId(-1)).into(), 5, E::InvalidProducerIdMapping),
        (end().with_producer_epoch(i16::MAX).into(), 5, E::ProducerFenced),
        (describe(""), 0, E::InvalidRequest),
        (describe("foreign"), 0, E::TransactionalIdNotFound),
    ];
    // Creates the topic of the groups, which AddOffsetsToTxn needs.
    producer.stable_offset(TOPIC, 0).await?;
    for (request, version, expected) in table {
        let found = refusal(&side, request.clone(), version).await?;
        ensure!(found == Some(expected), "version {version} of {request:?}: {found:?}");
    }
    ensure!(
        producer.await_state("Empty").await?.producer_epoch == producer.identity.epoch,
        "the epoch has moved"
    );
    Ok(())
}

#[tokio::test]
async fn case_49_one_partition_that_takes_no_marker_keeps_all_partitions_out() -> Result<()> {
    let (mut side, mut producer) = start(ClusterSpec::new(1, 1), 60_000).await?;
    let mut source = Side::launch(ClusterSpec::new(1, 1))?;
    source.await_start().await?;
    source.client.create_topic("copied", 1, 1, &[]).await?;
    side.kagami(&[
        "mirror",
        "create",
        "--bootstrap-server",
        &side.bootstrap(),
        "--mirror",
        "m",
        "--source",
        &source.bootstrap(),
    ])
    .await?;
    side.kagami(&[
        "mirror",
        "add",
        "--bootstrap-server",
        &side.bootstrap(),
        "--mirror",
        "m",
        "--topic",
        "copied",
    ])
    .await?;
    side.client.await_leaders("copied", 1).await?;
    for (partition, expected) in [
        (("missing", 0), ErrorCode::UnknownTopicOrPartition),
        ((TOPIC, -1), ErrorCode::UnknownTopicOrPartition),
        (("copied", 0), ErrorCode::ReadOnlyTopic),
        ((common::names::TRANSACTION_TOPIC, 0), ErrorCode::InvalidTopicException),
    ] {
        let response = side.client.call_any(producer.add_request(&[(TOPIC, 0), partition]).into(), 3).await?;
        let Response::AddPartitionsToTxn(added) = &response else { bail!("{response:?}") };
        let codes = added
            .results_by_topic_v3_and_below
            .iter()
            .map(|topic| topic.results_by_partition[0].partition_error_code);
        ensure!(codes.eq([ErrorCode::OperationNotAttempted.code(), expected.code()]), "{added:?}");
    }
    producer.await_state("Empty").await.map(drop)
}
