//! The leader of a copy dies with batches that no follower has. The source is restored, and writes other records under
//! the same offsets and leader epoch, which the next leader copies. Then the first leader returns.
//!
//! Guards rules.md#copied-tails-are-compared.

use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::salvage;
use tokio::time::{Instant, sleep};

use super::*;
use crate::support::{MIRROR, Side, values_of};

const TAIL_RECORDS: usize = 15;

#[tokio::test]
async fn a_former_leader_replaces_the_tail_that_a_restored_source_has_written_again() -> Result<()> {
    let (mut pair, former) = replace_tail().await?;
    let expected = [values("source", AT_SOURCE), values("other", TAIL_RECORDS)].concat();
    returns(&mut pair.here, former, &expected).await
}

#[tokio::test]
async fn a_former_leader_replaces_its_tail_also_if_it_returns_after_the_failover() -> Result<()> {
    let (mut pair, former) = replace_tail().await?;
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    pair.here.write(TOPIC, 0, batch(&values("own", OWN))).await?;
    let expected = [values("source", AT_SOURCE), values("other", TAIL_RECORDS), values("own", OWN)].concat();
    returns(&mut pair.here, former, &expected).await
}

/// As soon as the former leader is in sync, it has the leader's records, and has saved exactly the replaced ones.
async fn returns(here: &mut Side, former: i32, expected: &[String]) -> Result<()> {
    here.restart(former)?;
    here.client.await_isr(TOPIC, 3, LIMIT).await?;
    assert_eq!(values_of(&here.replica(former, TOPIC, 0)?)?, expected);
    here.equal_replicas(TOPIC, 0).await?;
    let saved = salvage::batches(&here.cluster.data_directory(former).join("salvage"), TOPIC, 0)?;
    assert_eq!(values_of(&saved)?, values("lost", TAIL_RECORDS));
    Ok(())
}

/// Returns the former leader, which is down.
async fn replace_tail() -> Result<(Pair, i32)> {
    let mut pair = start(ClusterSpec::new(1, 3).with("replica.lag.time.max.ms", "120000")).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    pair.here.client.await_isr(TOPIC, 3, LIMIT).await?;

    let nodes = [1, pair.source.cluster.controllers()[0]];
    let directories = nodes.map(|node| pair.source.cluster.data_directory(node));
    for (node, directory) in nodes.iter().zip(&directories) {
        pair.source.stop(*node)?;
        copy(directory, &directory.with_extension("backup"))?;
    }
    let former = pair.here.leader(TOPIC, 0).await?;
    let followers = Vec::from_iter(pair.here.cluster.brokers().into_iter().filter(|id| *id != former));
    let applying = pair.here.place("replica.fetched.apply", TOPIC, 0).await?;
    for follower in &followers {
        pair.here.faults(*follower).hold(&applying)?;
    }
    let lost_epoch = start_and_write_tail(&mut pair.source, nodes, "lost").await?;
    await_copy_at(&pair, former).await?;
    for node in nodes {
        pair.source.kill(node)?;
    }
    pair.here.kill(former)?;
    pair.here.await_isr_of(TOPIC, 0, &followers).await?;

    for directory in directories {
        std::fs::remove_dir_all(&directory)?;
        std::fs::rename(directory.with_extension("backup"), directory)?;
    }
    let epoch = start_and_write_tail(&mut pair.source, nodes, "other").await?;
    ensure!(epoch == lost_epoch, "the tails are of the epochs {lost_epoch} and {epoch}");
    let leader = pair.here.leader(TOPIC, 0).await?;
    await_copy_at(&pair, leader).await?;
    for follower in followers {
        pair.here.faults(follower).release(&applying)?;
    }
    pair.caught_up(TOPIC, 0).await?;
    Ok((pair, former))
}

/// Returns the leader epoch of the tail.
async fn start_and_write_tail(source: &mut Side, nodes: [i32; 2], prefix: &str) -> Result<i32> {
    for node in nodes {
        source.restart(node)?;
    }
    source.await_start().await?;
    for records in values(prefix, TAIL_RECORDS).chunks(5) {
        source.write(TOPIC, 0, batch(records)).await?;
    }
    Ok(source.partition(TOPIC, 0).await?.leader_epoch)
}

/// Waits until the broker has the whole log of the source on its disk, committed or not.
async fn await_copy_at(pair: &Pair, broker: i32) -> Result<()> {
    let (wanted, deadline) = (pair.source.replica(1, TOPIC, 0)?, Instant::now() + LIMIT);
    while !pair.here.replica(broker, TOPIC, 0).is_ok_and(|copied| copied == wanted) {
        ensure!(Instant::now() < deadline, "broker {broker} has not copied the tail");
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
