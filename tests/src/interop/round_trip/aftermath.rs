//! What an operation leaves behind at Kafka: the tombstones of a repair, and the fence of a Kagami that has died.

use anyhow::{Result, ensure};

use super::trip::{FAIL_BACK, LEAVE};
use super::{Case, Kafka, LIMIT, Trip};
use crate::eventually::eventually;
use crate::sites::Running;
use crate::transactional::{Producer, Version};

pub(super) fn cases() -> Vec<Case> {
    cases![
        a_repair_writes_no_tombstone_for_a_key_that_has_moved_to_another_partition,
        a_switchover_that_loses_kagami_ends_with_the_way_to_lift_the_fence,
        a_failback_that_loses_kagami_ends_with_the_way_to_lift_the_fence,
    ]
}

async fn a_repair_writes_no_tombstone_for_a_key_that_has_moved_to_another_partition(
    kafka: Kafka,
) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("table", 1, &[("cleanup.policy", "compact")]).await?;
    trip.paris.write_keys(topic, 0, &[("shared", Some("old"))]).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    let tail = ["moved", "moving", "ended", "added"].map(|key| (key, Some("tail")));
    trip.paris.write_keys(topic, 0, &tail).await?;
    trip.berlin.grow(topic, 2).await?;
    trip.berlin
        .write_keys(topic, 1, &[("moved", Some("new")), ("ended", Some("new")), ("ended", None)])
        .await?;
    let mut open = Producer::start(&trip.berlin, trip.name("writer"), Version::One, 600_000).await?;
    open.key = Some("moving");
    open.send(topic, 1, &["new".to_owned()]).await?;

    trip.fail_back("").await?;
    open.end(true).await?;
    trip.await_pushed(topic).await?;
    let tombstones =
        trip.paris.records(topic, 0, 0).await?.into_iter().filter(|record| record.value.is_none());
    let deleted = Vec::from_iter(tombstones.filter_map(|record| record.key));
    ensure!(deleted == ["ended", "added"], "the repair has deleted {deleted:?}");
    Ok(())
}

async fn fenceable(trip: &Trip) -> Result<&'static str> {
    let topic = trip.topic("orders", 1, &[("max.message.bytes", "500000")]).await?;
    trip.mirror().await?;
    Ok(topic)
}

async fn ensure_death_is_explained(mut trip: Trip, running: Running, topic: &str) -> Result<()> {
    for node in trip.cluster.controllers().into_iter().chain(trip.cluster.brokers()) {
        trip.cluster.kill(node)?;
    }
    let outcome = running.finish().await?;
    ensure!(trip.paris.configs(topic).await?["max.message.bytes"] == "78", "Kafka is not fenced");
    let lift = format!(
        "kafka-configs.sh --bootstrap-server {} --alter --topic {topic} --add-config max.message.bytes=500000 \
         --delete-config compression.type",
        trip.paris.bootstrap
    );
    let says_it = outcome.errors.contains("be fenced") && outcome.errors.trim_end().ends_with(&lift);
    ensure!(outcome.code != 0 && says_it, "{outcome:?}");
    crate::remedy::paste(&lift).await?;
    eventually("the fence is lifted", LIMIT, || async {
        Ok((trip.paris.configs(topic).await?["max.message.bytes"] == "500000").then_some(()))
    })
    .await
}

async fn a_switchover_that_loses_kagami_ends_with_the_way_to_lift_the_fence(kafka: Kafka) -> Result<()> {
    const BEHIND_FENCE: &str = "switchover.second_look";
    let trip = Trip::start(&kafka).await?;
    let (topic, faults) = (fenceable(&trip).await?, trip.cluster.faults(trip.cluster.brokers()[0]));
    faults.hold(BEHIND_FENCE)?;
    let mut running = trip.sites.spawn(&format!("{LEAVE} --force --max-pause 10s --timeout 10"))?;
    faults.reached(BEHIND_FENCE).await?;
    running.await_text("can move").await?;
    ensure_death_is_explained(trip, running, topic).await
}

async fn a_failback_that_loses_kagami_ends_with_the_way_to_lift_the_fence(kafka: Kafka) -> Result<()> {
    const BEFORE_LIFT: &str = "borrowed.write";
    let trip = Trip::start(&kafka).await?;
    let (topic, faults) = (fenceable(&trip).await?, trip.cluster.faults(trip.cluster.brokers()[0]));
    trip.succeed(&format!("{LEAVE} --force")).await?;
    faults.hold(BEFORE_LIFT)?;
    let mut running = trip.sites.spawn(&format!("{FAIL_BACK} --timeout 15"))?;
    faults.reached(BEFORE_LIFT).await?;
    running.await_text("restored config").await?;
    ensure_death_is_explained(trip, running, topic).await
}
