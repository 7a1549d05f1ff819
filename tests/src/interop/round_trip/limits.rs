//! What holds a push back or overtakes it: the memory budget, the throttle, deleted records, and a long map.

use anyhow::{Result, ensure};

use super::{Case, Kafka, Trip};
use crate::cluster::ClusterSpec;
use crate::group_offset::GroupOffset;
use crate::transactional::{Producer, Version};

const THROTTLED: &str = "mirror.replication.throttled.replicas";
const BEFORE_STORE: &str = "mirror.push.store";

pub(super) fn cases() -> Vec<Case> {
    cases![
        a_backlog_passes_a_small_budget_while_a_throttled_topic_waits,
        deleted_records_are_holes_unless_retention_can_have_taken_them,
        a_group_keeps_its_stretch_in_a_long_map,
    ]
}

async fn a_backlog_passes_a_small_budget_while_a_throttled_topic_waits(kafka: Kafka) -> Result<()> {
    let berlin = ClusterSpec::new(1, 1)
        .with("mirror.fetch.memory.bytes", "1048576")
        .with("mirror.replication.throttled.rate", "1000")
        .with("broker.session.timeout.ms", "9000");
    let trip = Trip::start_as(&kafka, berlin).await?;
    let (free, slow) = (trip.topic("free", 4, &[]).await?, trip.topic("slow", 1, &[]).await?);
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.berlin.set_configs(slow, &[(THROTTLED, Some("*"))]).await?;
    let kilobyte = "w".repeat(1_000);
    for turn in 0..40 {
        // Each second batch is larger than the half of the budget that a push may use.
        trip.berlin.write(free, turn / 10, &kilobyte, if turn % 2 == 0 { 600 } else { 20 }).await?;
        trip.berlin.write(slow, 0, &kilobyte, 20).await?;
    }
    trip.fail_back("").await?;
    trip.await_pushed(free).await?;
    for partition in 0..4 {
        let here = trip.berlin.records(free, partition, 0).await?;
        ensure!(here == trip.paris.records(free, partition, 0).await?, "partition {partition} differs");
    }
    let pushed = trip.paris.end(slow, 0).await?;
    ensure!(pushed < 400, "the throttle has let {pushed} of 800 records through");
    trip.berlin.set_configs(slow, &[(THROTTLED, None)]).await?;
    trip.await_pushed(slow).await.map(drop)
}

async fn pushed_offsets(trip: &Trip, topic: &str) -> Result<Vec<i64>> {
    trip.await_pushed(topic).await?;
    Ok(trip.paris.records(topic, 0, 0).await?.iter().map(|record| record.offset).collect())
}

async fn deleted_records_are_holes_unless_retention_can_have_taken_them(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let purged = trip.topic("purged", 1, &[("retention.ms", "-1")]).await?;
    let expiring = trip.topic("expiring", 1, &[]).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.fail_back("").await?;
    let faults = trip.cluster.faults(trip.cluster.brokers()[0]);
    for topic in [purged, expiring] {
        trip.berlin.write(topic, 0, "early", 1).await?;
        trip.await_pushed(topic).await?;
        let point = format!("{BEFORE_STORE}@{topic}-0");
        faults.hold(&point)?;
        trip.berlin.write(topic, 0, "read", 1).await?;
        faults.reached(&point).await?;
        trip.berlin.write(topic, 0, "unread", 5).await?;
        trip.berlin.delete_records(topic, 0, 5).await?;
        faults.release(&point)?;
    }
    let found = pushed_offsets(&trip, purged).await?;
    ensure!(found == [0, 1, 5, 6], "{found:?}");
    let failed = trip.await_state(expiring, "FAILED").await?;
    ensure!(failed[0]["reason"].to_string().contains("offsets 2 to 4"), "{failed:?}");
    trip.fail_back("").await?;
    let found = pushed_offsets(&trip, expiring).await?;
    ensure!(found.len() == 4, "{found:?}");
    Ok(())
}

async fn a_group_keeps_its_stretch_in_a_long_map(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 1, &[]).await?;
    trip.mirror().await?;
    trip.fail_over().await?;
    trip.fail_back("--no-padding").await?;
    let mut producer = Producer::start(&trip.berlin, trip.name("writer"), Version::Two, 60_000).await?;
    let group = GroupOffset { group: trip.name("slow"), topic };
    for turn in 0..1_200 {
        // Each marker begins a stretch.
        producer.send(topic, 0, &[turn.to_string()]).await?;
        producer.end(true).await?;
        if turn == 700 {
            trip.await_pushed(topic).await?;
            group.commit(&trip.berlin, 100, -1).await?;
            group.becomes(&trip.paris, 50).await?;
        }
    }
    trip.await_pushed(topic).await?;
    trip.go_home().await?;
    let (offset, _) = group.read(&trip.paris).await?;
    ensure!(offset == 50, "the group is at offset {offset}");
    Ok(())
}
