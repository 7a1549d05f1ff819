//! Transactions at a standby that no client has ever used.

use anyhow::{Result, ensure};
use common::names::{OFFSETS_TOPIC, TRANSACTION_TOPIC};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::sites::{BERLIN, PARIS, Sites};
use kagami_tests::transactional::{Producer, Refused, Version};
use protocol::ErrorCode;

use crate::recovery::Stage;
use crate::support::{LIMIT, Side, slots};

const ORDERS: &str = "orders";
const REPLICAS: &str = "transaction.state.log.replication.factor";

async fn producer_at_paris(stage: &mut Stage) -> Result<Producer> {
    stage.mirror(&[(ORDERS, 1)]).await?;
    Producer::start(stage.paris.client.another(), "billing", Version::Two, 60_000).await
}

async fn commit(producer: &mut Producer) -> Result<()> {
    producer.send(ORDERS, 0, &["paid".to_owned()]).await?;
    producer.send_offset(ORDERS, 0, 1).await?;
    producer.end(true).await
}

async fn await_finding(stage: &Stage) -> Result<()> {
    let words = ReasonCode::NoTransactionCoordinator.text();
    let told = stage.sites.run_until("status --cluster berlin", |told| told.output.contains(words)).await?;
    ensure!(told.code == 1 && told.output.contains(REPLICAS), "{told:?}");
    Ok(())
}

/// The copy has no transaction, so nothing has told berlin that it needs the coordinators.
async fn moved_producer() -> Result<(Stage, Producer)> {
    let mut stage = Stage::small().await?;
    let mut producer = producer_at_paris(&mut stage).await?;
    stage.sites.kagami("mirror failover dr --cluster berlin --all --yes").await?;
    ensure!(stage.berlin.client.topic(TRANSACTION_TOPIC).await.is_err());
    producer.move_to(&stage.berlin.bootstrap());
    Ok((stage, producer))
}

async fn aborts_and_goes_on(producer: &mut Producer, first: Result<()>) -> Result<()> {
    let refusal = first.as_ref().err().and_then(|error| error.downcast_ref::<Refused>());
    ensure!(matches!(refusal, Some(Refused(_, ErrorCode::TransactionAbortable))), "{first:?}");
    producer.end(false).await?;
    commit(producer).await
}

#[tokio::test]
async fn the_first_offsets_of_a_moved_producer_create_its_coordinator() -> Result<()> {
    let (_stage, mut producer) = moved_producer().await?;
    let first = producer.send_offset(ORDERS, 0, 0).await;
    aborts_and_goes_on(&mut producer, first).await
}

#[tokio::test]
async fn the_first_record_of_a_moved_producer_creates_its_coordinator() -> Result<()> {
    let (_stage, mut producer) = moved_producer().await?;
    let first = producer.send(ORDERS, 0, &["first".to_owned()]).await;
    aborts_and_goes_on(&mut producer, first).await
}

#[tokio::test]
async fn a_standby_creates_its_coordinators_with_all_replicas_once_its_last_broker_has_registered()
-> Result<()> {
    let paris = ClusterSpec::new(1, 1);
    let berlin = ClusterSpec::new(1, 2)
        .with("mirror.state.topic.replication.factor", "1")
        .with("default.replication.factor", "1");
    let _room = slots::take(&[&paris, &berlin]).await?;
    let mut sites = Sites::without_clusters()?;
    let mut paris = sites.format(PARIS, BERLIN, paris).await?;
    let mut berlin = sites.format(BERLIN, PARIS, berlin).await?;
    [101, 1].into_iter().try_for_each(|id| berlin.start_node(id))?;
    Sites::launch(&mut [&mut paris]).await?;
    let mut stage = Stage { sites, paris: Side::of(paris), berlin: Side::of(berlin) };
    stage.berlin.client.await_brokers(1, LIMIT).await?;
    commit(&mut producer_at_paris(&mut stage).await?).await?;
    await_finding(&stage).await?;

    stage.berlin.cluster.start_node(2)?;
    for topic in [TRANSACTION_TOPIC, OFFSETS_TOPIC] {
        stage.berlin.client.await_leaders(topic, 3).await?;
        stage.berlin.client.await_isr(topic, 2, LIMIT).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_small_standby_is_not_ready_for_transactions_until_it_asks_for_fewer_replicas() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1).with(REPLICAS, "3")).await?;
    commit(&mut producer_at_paris(&mut stage).await?).await?;
    await_finding(&stage).await?;

    stage.berlin.cluster.set_properties(1, &[(REPLICAS, "1")])?;
    stage.berlin.stop(1)?;
    stage.berlin.restart(1)?;
    stage.berlin.await_start().await?;
    stage.berlin.client.await_leaders(TRANSACTION_TOPIC, 3).await?;
    stage.sites.run_until("status --cluster berlin", |told| told.code == 0).await.map(drop)
}
