//! What one replica loses, no other replica deletes.

use std::fs;

use anyhow::ensure;

use super::*;
use crate::support::Pair;

#[tokio::test]
async fn removed_old_segments_come_back_and_no_site_deletes_them() -> Result<()> {
    let mut pair = Pair::start(checks_retention(2), checks_retention(1)).await?;
    let whole = old_records(&mut pair.source).await?;
    pair.mirror(TOPIC, 1).await?;
    let source = &mut pair.source;
    let (leader, damaged) = (source.leader(TOPIC, 0).await?, source.follower(TOPIC, 0).await?);
    source.stop(damaged)?;
    segment_files(source, damaged)?[..2].iter().try_for_each(fs::remove_file)?;
    source.restart(damaged)?;
    source.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    source.stop(leader)?;
    source.await_led_by(TOPIC, 0, damaged).await?;
    source.restart(leader)?;
    source.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    all_hold(source, &whole).await?;
    ensure!(source.consume(TOPIC, 0).await? == whole);
    all_hold(&pair.here, &whole).await
}

#[tokio::test]
async fn only_the_clock_of_the_leader_expires_records() -> Result<()> {
    let mut side = Side::start(checks_retention(2)).await?;
    let whole = old_records(&mut side).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.faults(follower).skew_clock(100 * DAY_MS)?;
    side.faults(leader).skew_clock(17 * DAY_MS + DAY_MS / 2)?;
    all_hold(&side, &whole[whole.len() / 4..]).await
}

#[tokio::test]
async fn a_leader_with_a_rotten_batch_gives_up_the_lead_and_copies_the_batch() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 3)).await?;
    let whole = old_records(&mut side).await?;
    let damaged = side.leader(TOPIC, 0).await?;
    side.faults(damaged).hold(SWAP)?;
    let file = &segment_files(&side, damaged)?[1];
    let (mut bytes, magic) = (fs::read(file)?, 16);
    bytes[magic] ^= 0x40;
    fs::write(file, bytes)?;
    ensure!(side.client.fetch(TOPIC, 0, 1, false).await?.error_code != 0);

    let others: Vec<i32> = (1..=3).filter(|broker| *broker != damaged).collect();
    side.await_isr_of(TOPIC, 0, &others).await?;
    side.faults(damaged).release(SWAP)?;
    side.await_isr_of(TOPIC, 0, &[1, 2, 3]).await?;
    ensure!(side.leader(TOPIC, 0).await? != damaged);
    all_hold(&side, &whole).await
}
