//! The upload lag counts each record that the bucket lacks, also one that may not be uploaded yet.

use anyhow::{Context, Result, ensure};
use kagami_tests::client::{text, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::s3::S3;
use kagami_tests::sites::BERLIN;
use kagami_tests::status::await_sync;
use kagami_tests::transactional::{Producer, Version};
use protocol::messages::describe_producers_request::TopicRequest;
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use protocol::messages::{
    DescribeProducersRequest, ListTransactionsRequest, ProduceRequest, TransactionalId,
    WriteTxnMarkersRequest,
};
use protocol::record_batch::BatchBuilder;
use serde_json::Value;

use super::{EVICTING, TOPIC, committed_from, configure, fill, spec};
use crate::recovery::Stage;
use crate::support::{LIMIT, Side, batch, now_ms, values};

async fn status(side: &Side) -> Result<Value> {
    let (_, output, errors) =
        side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "-o", "json"]).await?;
    serde_json::from_str(&output).context(errors)
}

/// Waits until `upload_behind` has these words and the lag counts so many bytes. Returns the finding's details.
async fn await_lag(side: &Side, words: &str, least_bytes: i64) -> Result<String> {
    eventually("the upload lag", LIMIT, || async {
        let status = status(side).await?;
        let mut findings = status["findings"].as_array().into_iter().flatten();
        let details =
            findings.find(|found| found["code"] == "upload_behind").map(|found| found["details"].to_string());
        let is_counted = status["tier"]["upload_lag_bytes"].as_i64() >= Some(least_bytes);
        ensure!(is_counted && details.as_ref().is_some_and(|details| details.contains(words)), "{status}");
        Ok(details)
    })
    .await
}

async fn await_no_lag(side: &Side) -> Result<()> {
    eventually("no upload lag", LIMIT, || async {
        let status = status(side).await?;
        ensure!(
            status["tier"]["upload_lag_bytes"] == 0 && !status.to_string().contains("upload_behind"),
            "{status}"
        );
        Ok(Some(()))
    })
    .await
}

/// The word that follows `before` in a finding.
fn word_after<'a>(details: &'a str, before: &str) -> Result<&'a str> {
    let (_, rest) = details.split_once(before).with_context(|| format!("no {before} in {details}"))?;
    rest.split([' ', '`', '.']).next().context("no word")
}

/// Follows the finding, with the requests that `kafka-transactions.sh` sends.
async fn abort_as_advised(side: &mut Side, details: &str) -> Result<()> {
    let (producer, address): (i64, _) =
        (word_after(details, "shows for producer ")?.parse()?, side.bootstrap());
    let listed = side.client.connection(&address).await?.ask(ListTransactionsRequest::default()).await?;
    if let Some(known) = listed.transaction_states.iter().find(|known| known.producer_id.0 == producer) {
        return Producer::start(&address, &known.transactional_id, Version::Two, 60_000).await.map(drop);
    }
    let name = topic_name(word_after(details, "abort --topic ")?);
    let partition_indexes = vec![word_after(details, "--partition ")?.parse()?];
    let start: i64 = word_after(details, "--start-offset ")?.parse()?;
    let topic =
        TopicRequest::default().with_name(name.clone()).with_partition_indexes(partition_indexes.clone());
    let broker = side.client.connection(&address).await?;
    let described = broker.ask(DescribeProducersRequest::default().with_topics(vec![topic])).await?;
    let mut producers = described.topics[0].partitions[0].active_producers.iter();
    let open = producers.find(|it| it.current_txn_start_offset == start).context("no such transaction")?;
    let marker = WritableTxnMarker {
        producer_id: open.producer_id.0,
        producer_epoch: open.producer_epoch.try_into()?,
        topics: vec![WritableTxnMarkerTopic { name, partition_indexes }],
        coordinator_epoch: open.coordinator_epoch.max(0),
        ..Default::default()
    };
    broker.ask(WriteTxnMarkersRequest { markers: vec![marker] }).await?;
    Ok(())
}

/// No coordinator knows this transaction.
async fn begin_hanging_transaction(side: &mut Side, producer: i64) -> Result<()> {
    let batch =
        BatchBuilder::new().producer(producer, 0, 0).transactional().record(now_ms(), None, Some(b"v"));
    let partitions = vec![PartitionProduceData::default().with_records(Some(batch.build()))];
    let topic = TopicProduceData::default().with_name(topic_name(TOPIC)).with_partition_data(partitions);
    let request = ProduceRequest::default()
        .with_transactional_id(Some(TransactionalId(text("gone"))))
        .with_acks(-1)
        .with_timeout_ms(10_000)
        .with_topic_data(vec![topic]);
    // A later version would add the partition to a transaction.
    let answer = side.client.call_at(&side.bootstrap(), request.into(), 11).await?;
    ensure!(protocol::outcome::first_error(&answer).is_none(), "{answer:?}");
    Ok(())
}

#[tokio::test]
async fn the_lag_counts_the_records_behind_an_open_transaction_and_the_advice_ends_it() -> Result<()> {
    let s3 = S3::start()?;
    let mut side =
        Side::start(spec(&s3, 1).with("transaction.partition.verification.enable", "false")).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let mut written = fill(&mut side, TOPIC, "before", 1).await?;
    let mut producer = Producer::start(&side.bootstrap(), "slow", Version::Two, 600_000).await?;
    producer.send(TOPIC, 0, &values("open", 1)).await?;
    written.extend(fill(&mut side, TOPIC, "behind", 2).await?);
    let words = format!("producer {} that began at offset 10", producer.identity.id);
    let details = await_lag(&side, &words, 20_000).await?;
    abort_as_advised(&mut side, &details).await?;
    await_no_lag(&side).await?;

    begin_hanging_transaction(&mut side, 4_242).await?;
    written.extend(fill(&mut side, TOPIC, "later", 1).await?);
    let details = await_lag(&side, "producer 4242", 10_000).await?;
    abort_as_advised(&mut side, &details).await?;
    await_no_lag(&side).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

#[tokio::test]
async fn the_lag_counts_the_records_above_a_high_watermark_that_stands_still() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 2).with("min.insync.replicas", "2")).await?;
    side.client.create_topic(TOPIC, 1, 2, EVICTING).await?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    fill(&mut side, TOPIC, "before", 1).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.stop(follower)?;
    side.await_isr_of(TOPIC, 0, &[leader]).await?;
    assert_eq!(side.client.produce_with(TOPIC, 0, batch(&["alone"]), 1, 5_000).await?.error_code, 0);
    await_lag(&side, "the high watermark stays at offset 10", 1).await?;
    side.restart(follower)?;
    await_no_lag(&side).await
}

#[tokio::test]
async fn the_lag_names_a_synchronous_copy_that_confirms_nothing() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(spec(&s3, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    configure(&mut stage.paris, TOPIC, "remote.storage.enable", "true").await?;
    let strict = "--config mirror.sync.mode=strict --config mirror.sync.timeout.ms=120000";
    stage.sites.kagami(&format!("mirror alter --cluster berlin --mirror dr {strict}")).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    fill(&mut stage.paris, TOPIC, "before", 1).await?;

    stage.sites.set_link(Link::Refused);
    stage.paris.client.produce_with(TOPIC, 0, batch(&["waits"]), -1, 400).await?;
    let words = "the synchronous copy has not confirmed the records from offset 10 on";
    await_lag(&stage.paris, words, 1).await.map(drop)
}
