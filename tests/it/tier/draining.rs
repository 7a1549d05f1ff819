//! A drain while the bucket has lost records.

use std::fs;

use anyhow::{Context, Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::segments;

use super::mending::{LATEST_TIERED, await_reason, objects};
use super::{EVICTING, TOPIC, await_eviction, committed_from, configure, fill, spec};
use crate::support::{LIMIT, Side};

const LOST: &str = "The bucket has lost an object that the move needs (orders-0)";

/// Repeats the drain until it ends with this exit code and prints these words. Returns all that it has printed.
async fn drain_until(side: &Side, broker: i32, wanted_code: i32, words: &str) -> Result<String> {
    let line = format!("broker drain --node-id {broker} --timeout 2 --bootstrap-server {}", side.bootstrap());
    let arguments = Vec::from_iter(line.split(' '));
    eventually(words, LIMIT, || async {
        let (code, output, errors) = side.run_kagami(&arguments).await?;
        let printed = format!("{output}{errors}");
        ensure!(code == wanted_code && printed.contains(words), "exit code {code}: {printed}");
        Ok(Some(printed))
    })
    .await
}

/// Returns the broker of the only replica, which has evicted the 10 records.
async fn one_evicted_replica(s3: &S3) -> Result<(Side, i32)> {
    let mut side = Side::start(spec(s3, 2)).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    fill(&mut side, TOPIC, "evicted", 1).await?;
    let leader = side.leader(TOPIC, 0).await?;
    await_eviction(&side, leader, TOPIC, 10).await?;
    Ok((side, leader))
}

#[tokio::test]
async fn a_new_replica_that_needs_a_lost_object_names_it_as_the_cause() -> Result<()> {
    let s3 = S3::start()?;
    let (side, old) = one_evicted_replica(&s3).await?;
    let (key, _) = objects(&s3).pop().context("no object")?;
    let content = s3.delete(&key)?;

    drain_until(&side, old, 3, LOST).await?;
    await_reason(&side, ReasonCode::LogDamaged, Some("offsets 0 to 9 in the bucket")).await?;
    await_reason(&side, ReasonCode::RemoteUnreachable, None).await?;
    s3.put(&key, content);
    drain_until(&side, old, 0, "for good").await.map(drop)
}

#[tokio::test]
async fn a_leader_with_the_last_copy_names_the_lost_object_as_the_cause() -> Result<()> {
    let s3 = S3::start()?;
    let (mut side, old) = one_evicted_replica(&s3).await?;
    configure(&mut side, TOPIC, "local.retention.bytes", "-1").await?;
    let kept = fill(&mut side, TOPIC, "kept", 1).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 19, LIMIT).await?;
    s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/logs/"));
    s3.delete(&objects(&s3).pop().context("no object")?.0)?;

    drain_until(&side, old, 3, LOST).await?;
    s3.heal();
    drain_until(&side, old, 0, "for good").await?;
    side.client.forget_leaders();
    ensure!(committed_from(&mut side, TOPIC, 10).await? == kept);
    Ok(())
}

/// Returns the leader and its stopped follower. The bucket has lost the first 10 records, which only the follower has.
async fn last_copy_at_stopped_follower(s3: &S3) -> Result<(Side, i32, i32)> {
    let mut side = Side::start(spec(s3, 2)).await?;
    side.client.create_topic(TOPIC, 1, 2, &[("remote.storage.enable", "true")]).await?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    fill(&mut side, TOPIC, "old", 1).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 9, LIMIT).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.stop(follower)?;
    configure(&mut side, TOPIC, "local.retention.bytes", "0").await?;
    await_eviction(&side, leader, TOPIC, 10).await?;
    s3.delete(&objects(s3).pop().context("no object")?.0)?;
    Ok((side, leader, follower))
}

#[tokio::test]
async fn a_broker_that_was_emptied_while_it_was_stopped_keeps_and_reports_its_last_copy() -> Result<()> {
    let s3 = S3::start()?;
    let (mut side, leader, follower) = last_copy_at_stopped_follower(&s3).await?;
    side.reassign(TOPIC, &[leader]).await?;
    side.await_replicas(TOPIC, &[leader]).await?;
    ensure!(!drain_until(&side, follower, 0, "could not be checked").await?.contains("for good"));
    side.restart(follower)?;
    ensure!(!drain_until(&side, follower, 0, "*-stray (1 file").await?.contains("for good"));
    Ok(())
}

#[tokio::test]
async fn a_running_follower_that_moves_away_keeps_and_reports_its_last_copy() -> Result<()> {
    let s3 = S3::start()?;
    let (mut side, leader, follower) = last_copy_at_stopped_follower(&s3).await?;
    s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/logs/"));
    side.restart(follower)?;
    let directory = segments::partition_directory(&side.cluster.data_directory(follower), TOPIC, 0);
    eventually("the follower notices the loss", LIMIT, || async {
        Ok(fs::read_to_string(directory.join("log-manifest"))?.contains("remote-loss").then_some(()))
    })
    .await?;
    side.reassign(TOPIC, &[leader]).await?;
    side.await_replicas(TOPIC, &[leader]).await?;
    ensure!(!drain_until(&side, follower, 0, "*-stray (1 file").await?.contains("for good"));
    Ok(())
}

/// Returns the leader and its frozen follower. The bucket has lost the first 10 records, which only the follower has.
async fn last_copy_at_frozen_follower(s3: &S3, session_ms: &str) -> Result<(Side, i32, i32)> {
    let mut side = Side::start(spec(s3, 3).with("broker.session.timeout.ms", session_ms)).await?;
    side.client.create_topic(TOPIC, 1, 2, &[("remote.storage.enable", "true")]).await?;
    for last in [9, 19] {
        fill(&mut side, TOPIC, "old", 1).await?;
        side.client.await_offset(TOPIC, 0, LATEST_TIERED, last, LIMIT).await?;
    }
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.faults(leader).set_disk_fill(80)?;
    await_eviction(&side, leader, TOPIC, 20).await?;
    side.pause(follower)?;
    s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/logs/"));
    s3.delete(&objects(s3).first().context("no object")?.0)?;
    Ok((side, leader, follower))
}

#[tokio::test]
async fn a_follower_that_was_fenced_while_it_moved_away_keeps_its_last_copy() -> Result<()> {
    let s3 = S3::start()?;
    let (mut side, leader, follower) = last_copy_at_frozen_follower(&s3, "1500").await?;
    side.await_isr_of(TOPIC, 0, &[leader]).await?;
    side.reassign(TOPIC, &[leader]).await?;
    side.resume(follower)?;
    drain_until(&side, follower, 0, "*-stray (1 file").await.map(drop)
}

#[tokio::test]
async fn a_move_waits_until_the_leaving_follower_has_heard_of_a_lost_object() -> Result<()> {
    let s3 = S3::start()?;
    let (mut side, leader, follower) = last_copy_at_frozen_follower(&s3, "60000").await?;
    let new = 6 - leader - follower;
    side.reassign(TOPIC, &[leader, new]).await?;
    eventually("two attempts to tell the follower", LIMIT, || async {
        Ok((side.lines(leader, &["has not heard of a lost object"]).len() >= 2).then_some(()))
    })
    .await?;
    ensure!(side.lines(new, &["begins an empty local log"]).is_empty());
    side.resume(follower)?;
    side.await_replicas(TOPIC, &[leader, new]).await?;
    drain_until(&side, follower, 0, "*-stray (1 file").await.map(drop)
}
