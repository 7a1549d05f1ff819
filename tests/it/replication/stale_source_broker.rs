//! A broker of a mirror's source loses its controller, and goes on answering with old metadata.
//!
//! Guards rules.md#believed-broker.

use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::proxy::Link;
use protocol::ErrorCode;
use tokio::time::{Instant, sleep};

use super::links::Linked;
use crate::mirror::await_config;
use crate::support::{LIMIT, MIRROR, Side, TOPIC_RESOURCE, Wanted, batch};

#[tokio::test]
async fn a_mirror_leaves_a_source_broker_that_has_lost_its_controller() -> Result<()> {
    let mut linked = Linked::start(3).await?;
    let mut here = Side::launch(ClusterSpec::new(1, 1))?;
    here.await_start().await?;
    linked.side.client.create_topic("orders", 1, 3, &[("retention.ms", "3600000")]).await?;
    let stale = linked.side.leader("orders", 0).await?;
    let stale_first = format!("{},{}", linked.side.cluster.broker_address(stale), linked.others(stale));
    here.create_mirror(MIRROR, &stale_first).await?;
    here.add(MIRROR, "orders").await?;
    here.await_partitions(MIRROR, "orders", 1, Wanted::State("MIRRORING")).await?;
    copy_record(&mut linked.side, &mut here, "orders").await?;

    // Followers that had fallen behind could not take over.
    linked.side.client.await_isr("orders", 3, LIMIT).await?;
    linked.set_control(stale, Link::Silent);
    let source = &mut linked.side;
    source.ignore(stale);
    let others: Vec<i32> = source.cluster.brokers().into_iter().filter(|id| *id != stale).collect();
    source.await_isr_of("orders", 0, &others).await?;
    copy_record(source, &mut here, "orders").await?;

    // The broker that is cut off hears of neither change.
    copy_retention(source, &mut here, "-1").await?;
    source.client.create_topic("late", 1, 2, &[]).await?;
    here.add(MIRROR, "late").await?;
    here.await_partitions(MIRROR, "late", 1, Wanted::State("MIRRORING")).await?;

    // After a restart the mirror asks that broker first.
    here.stop(1)?;
    here.restart(1)?;
    copy_record(source, &mut here, "late").await?;
    await_config(&mut here, TOPIC_RESOURCE, "orders", "retention.ms", "-1").await?;

    // A fenced broker has no say against real changes.
    source.delete_topic("late").await?;
    copy_retention(source, &mut here, "7200000").await?;
    here.await_told("its source deleted it").await?;
    here.await_partitions(MIRROR, "late", 1, Wanted::State("FAILED")).await?;
    Ok(())
}

async fn copy_record(source: &mut Side, here: &mut Side, topic: &str) -> Result<()> {
    let offset = source.write(topic, 0, batch(&["a"])).await?;
    let deadline = Instant::now() + LIMIT;
    while here.end(topic, 0).await? <= offset {
        ensure!(Instant::now() < deadline, "{topic} lacks {offset}: {:?}", here.partitions(MIRROR).await);
        sleep(Duration::from_millis(25)).await;
    }
    Ok(())
}

async fn copy_retention(source: &mut Side, here: &mut Side, value: &str) -> Result<()> {
    let (code, message) = source.set_config(TOPIC_RESOURCE, "orders", "retention.ms", value).await?;
    ensure!(code == ErrorCode::None, "retention.ms={value}: {message:?}");
    await_config(here, TOPIC_RESOURCE, "orders", "retention.ms", value).await
}
