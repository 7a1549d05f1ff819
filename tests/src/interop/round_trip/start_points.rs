//! A copy with a start point or a longer history goes to Kafka and back.

use anyhow::{Result, ensure};

use super::trip::GO_HOME;
use super::{Kafka, LIMIT, Side, Trip};
use crate::eventually::eventually;

pub(super) fn cases() -> Vec<super::Case> {
    cases![
        an_idle_partition_at_its_start_point_costs_the_copy_no_record,
        a_longer_history_survives_the_failback_to_kafka
    ]
}

/// Until the partition has exactly so many records from this offset on, and none before it.
async fn holds(side: &Side, topic: &str, partition: i32, from: i64, count: usize) -> Result<()> {
    eventually(&format!("{topic}-{partition} has {count} records from offset {from} on"), LIMIT, || async {
        let (found, end) =
            (side.records(topic, partition, from).await?.len(), side.end(topic, partition).await?);
        ensure!((found, end) == (count, from + count as i64), "it has {found}, and ends at {end}");
        let older = side.client().fetch_all(topic, partition, from - 1, None, false).await;
        ensure!(from == 0 || older.is_err(), "it has older records");
        Ok(Some(()))
    })
    .await
}

async fn an_idle_partition_at_its_start_point_costs_the_copy_no_record(kafka: Kafka) -> Result<()> {
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 2, &[]).await?;
    for partition in [0, 1] {
        trip.paris.write(topic, partition, "old", 10).await?;
    }
    let create = format!(
        "mirror create --cluster berlin --mirror dr --source paris --topic {topic} --config mirror.start.offset=latest"
    );
    trip.sites.run_until(&create, |outcome| outcome.code == 0).await?;
    for partition in [0, 1] {
        holds(&trip.berlin, topic, partition, 10, 0).await?;
    }
    trip.paris.write(topic, 0, "copied", 100).await?;
    holds(&trip.berlin, topic, 0, 10, 100).await?;
    trip.fail_over().await?;
    trip.berlin.write(topic, 0, "here", 5).await?;
    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;

    let told = trip.succeed(&format!("{GO_HOME} --force")).await?;
    ensure!(told["preview"]["topics"][0]["copied_whole"] == false, "{told:#}");
    trip.paris.write(topic, 1, "late", 3).await?;
    holds(&trip.berlin, topic, 0, 10, 105).await?;
    holds(&trip.berlin, topic, 1, 10, 3).await
}

async fn a_longer_history_survives_the_failback_to_kafka(kafka: Kafka) -> Result<()> {
    const DAY: &str = "86400000";
    let trip = Trip::start(&kafka).await?;
    let topic = trip.topic("orders", 2, &[("retention.ms", DAY)]).await?;
    let create = format!(
        "mirror create --cluster berlin --mirror dr --source paris --topic {topic} \
         --config mirror.own.retention.topics={topic}"
    );
    trip.sites.run_until(&create, |outcome| outcome.code == 0).await?;
    // Of the second partition, Kafka keeps no record that the logs could be compared by.
    for (partition, start) in [(0, 10), (1, 15)] {
        for (word, count) in [("old", 10), ("newer", 5)] {
            trip.paris.write(topic, partition, word, count).await?;
        }
        holds(&trip.berlin, topic, partition, 0, 15).await?;
        trip.paris.delete_records(topic, partition, start).await?;
    }
    trip.fail_over().await?;
    trip.berlin.write(topic, 0, "here", 5).await?;
    trip.fail_back("").await?;
    trip.await_pushed(topic).await?;
    trip.succeed(&format!("{GO_HOME} --force")).await?;
    for (partition, count) in [(0, 23), (1, 18)] {
        trip.paris.write(topic, partition, "late", 3).await?;
        holds(&trip.berlin, topic, partition, 0, count).await?;
    }
    trip.paris.await_configs(topic, &[("retention.ms", DAY)]).await
}
