//! A copy takes from its source again what it lacks.

use std::fs;
use std::process::Command;

use anyhow::ensure;
use kagami_mirror::reason::ReasonCode;
use protocol::ErrorCode;

use super::*;
use crate::support::{MIRROR, MIRROR_RESOURCE, Pair, TOPIC_RESOURCE, Wanted, batch};

/// The retention of the copy deletes all records. Returns the bytes of the source's log.
async fn empty_the_copy(pair: &mut Pair) -> Result<Vec<u8>> {
    let whole = old_records(&mut pair.source).await?;
    let exclude = "mirror.topic.properties.exclude";
    ensure!(
        pair.here.set_config(MIRROR_RESOURCE, MIRROR, exclude, "retention.ms").await?.0 == ErrorCode::None
    );
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    all_hold(&pair.here, &[]).await?;
    Ok(whole)
}

async fn keep_for_ever(side: &mut Side) -> Result<()> {
    ensure!(side.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", "-1").await?.0 == ErrorCode::None);
    Ok(())
}

#[tokio::test]
async fn a_replica_that_is_elected_before_its_refill_takes_the_older_records_from_its_follower() -> Result<()>
{
    let mut pair = Pair::start(ClusterSpec::new(1, 1), checks_retention(2)).await?;
    let whole = empty_the_copy(&mut pair).await?;
    let Pair { source, here } = &mut pair;
    let (refilled, late) = (here.leader(TOPIC, 0).await?, here.follower(TOPIC, 0).await?);
    here.faults(late).hold(SWAP)?;
    keep_for_ever(here).await?;
    here.faults(late).reached(SWAP).await?;
    here.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    source.kill(1)?;
    here.kill(refilled)?;
    here.await_led_by(TOPIC, 0, late).await?;
    here.faults(late).release(SWAP)?;
    // Neither replica remembers more than its files tell.
    here.stop(late)?;
    [late, refilled].into_iter().try_for_each(|broker| here.restart(broker))?;
    here.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    here.remove(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    all_hold(here, &whole).await?;

    // The same log start is an order, if the leader has decided it while the follower was away.
    here.stop(refilled)?;
    here.delete_records(TOPIC, 0, 4).await?;
    here.restart(refilled)?;
    let has_deleted = || async { Ok(here.replica(refilled, TOPIC, 0)?.is_empty().then_some(())) };
    eventually("the follower deletes", LIMIT, has_deleted).await
}

#[tokio::test]
async fn older_records_come_back_along_a_chain() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), checks_retention(1)).await?;
    let mut last = Side::launch(checks_retention(1))?;
    let whole = empty_the_copy(&mut pair).await?;
    last.await_start().await?;
    last.create_mirror(MIRROR, &pair.here.bootstrap()).await?;
    last.add(MIRROR, TOPIC).await?;
    last.await_end(TOPIC, 0, 4).await?;
    keep_for_ever(&mut pair.here).await?;
    all_hold(&last, &whole).await
}

#[tokio::test]
async fn an_emptied_copy_is_filled_again_on_all_replicas_when_its_retention_allows() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), checks_retention(2)).await?;
    let whole = empty_the_copy(&mut pair).await?;
    let eleven_and_a_half_days = (11 * DAY_MS + DAY_MS / 2).to_string();
    for (retention_ms, kept) in [(&*eleven_and_a_half_days, &whole[whole.len() / 2..]), ("-1", &whole[..])] {
        ensure!(
            pair.here.set_config(TOPIC_RESOURCE, TOPIC, "retention.ms", retention_ms).await?.0
                == ErrorCode::None
        );
        all_hold(&pair.here, kept).await?;
    }
    ensure!(pair.here.consume(TOPIC, 0).await? == whole);
    pair.source.write(TOPIC, 0, batch(&["later"])).await?;
    all_hold(&pair.here, &pair.source.replica(1, TOPIC, 0)?).await
}

#[tokio::test]
async fn the_only_replica_of_a_copy_fills_its_hole_from_the_source_through_a_crash() -> Result<()> {
    let mut pair =
        Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1).with("log.roll.ms", "3600000")).await?;
    let whole = old_records(&mut pair.source).await?;
    pair.mirror(TOPIC, 1).await?;
    all_hold(&pair.here, &whole).await?;
    pair.source.write(TOPIC, 0, batch(&["in a new segment"])).await?;
    pair.caught_up(TOPIC, 0).await?;
    pair.here.stop(1)?;
    fs::write(&segment_files(&pair.here, 1)?[0], [])?;

    let between_renames = "log.replace.rename";
    pair.here.faults(1).hold(between_renames)?;
    pair.here.restart(1)?;
    pair.here.faults(1).reached(between_renames).await?;
    pair.here.kill(1)?;
    pair.here.faults(1).release(between_renames)?;
    pair.source.kill(1)?;
    pair.here.restart(1)?;
    pair.here.await_start().await?;
    pair.here.await_end(TOPIC, 0, 5).await?;
    all_hold(&pair.here, &pair.source.replica(1, TOPIC, 0)?).await
}

/// Stops all nodes, changes the data directory of each node, and starts them again.
async fn while_stopped(side: &mut Side, change: impl Fn(&std::path::Path) -> Result<()>) -> Result<()> {
    let nodes = [side.cluster.brokers(), side.cluster.controllers()].concat();
    for node in &nodes {
        side.stop(*node)?;
        change(&side.cluster.data_directory(*node))?;
    }
    nodes.iter().rev().try_for_each(|node| side.restart(*node))?;
    side.await_start().await
}

#[tokio::test]
async fn a_restored_cluster_does_not_copy_from_its_own_copy() -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    old_records(&mut pair.source).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    let Pair { source, here } = &mut pair;
    while_stopped(here, |data| {
        ensure!(
            Command::new("cp").arg("-a").arg(data).arg(data.with_extension("snapshot")).status()?.success()
        );
        Ok(())
    })
    .await?;
    here.remove(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    source.create_mirror("back", &here.bootstrap()).await?;
    source.add("back", TOPIC).await?;
    source.await_partitions("back", TOPIC, 1, Wanted::State("MIRRORING")).await?;
    while_stopped(here, |data| {
        fs::remove_dir_all(data)?;
        Ok(fs::rename(data.with_extension("snapshot"), data)?)
    })
    .await?;

    let failed = here.await_partitions(MIRROR, TOPIC, 1, Wanted::State("FAILED")).await?;
    ensure!(
        failed[0].reason.as_ref().is_some_and(|reason| reason.contains(ReasonCode::NoWritableSide.text())),
        "{failed:?}"
    );
    here.remove(MIRROR, TOPIC).await?;
    here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    ensure!(here.write(TOPIC, 0, batch(&["after the failover"])).await? == 4);
    Ok(())
}
