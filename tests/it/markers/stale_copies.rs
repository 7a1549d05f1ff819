//! A copy that has missed a tombstone is not ready, whatever its own configs are, and is copied anew.

use anyhow::{Result, ensure};
use common::mirror::reason::ReasonCode::{self, SourceDiffers, StaleCompaction};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::segments;

use super::t04_cleaned_away::{CONFIGS, TOPIC, await_keys, clean_up_to, cleans, keys, write_until};
use crate::mirror::await_config;
use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Pair, Side, TOPIC_RESOURCE, keyed};

const SWAP: &str = "replica.refill.swap";
const BROKER_RESOURCE: i8 = 4;

fn never_cleans(brokers: i32) -> ClusterSpec {
    ClusterSpec::new(1, brokers).with("log.cleaner.backoff.ms", "3600000")
}

async fn await_status(side: &Side, exit_code: i32, words: &str) -> Result<()> {
    eventually("the status", LIMIT, || async {
        let (code, page, _) = side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap()]).await?;
        ensure!(code == exit_code && page.contains(words), "{page}");
        Ok(Some(()))
    })
    .await
}

async fn copy_a_key(pair: &mut Pair, configs: &[(&str, &str)]) -> Result<()> {
    pair.source.client.create_topic(TOPIC, 1, 1, configs).await?;
    pair.source.write(TOPIC, 0, keyed(&[("deleted", Some("value"))])).await?;
    pair.mirror(TOPIC, 1).await?;
    await_keys(&pair.here, "deleted", "filler").await
}

/// No refill can end afterwards.
async fn miss_the_tombstone(pair: &mut Pair) -> Result<()> {
    let here = pair.here.bootstrap();
    pair.here.kagami(&["mirror", "pause", "--bootstrap-server", &here]).await?;
    pair.source.write(TOPIC, 0, keyed(&[("deleted", None)])).await?;
    clean_up_to(&mut pair.source, 2).await?;
    pair.here.cluster.brokers().into_iter().try_for_each(|broker| pair.here.faults(broker).hold(SWAP))?;
    pair.here.kagami(&["mirror", "resume", "--bootstrap-server", &here]).await.map(drop)
}

async fn fails_until_copied_anew(here: &Side, code: ReasonCode, held: &[i32]) -> Result<()> {
    await_status(here, 1, code.text()).await?;
    held.iter().try_for_each(|broker| here.faults(*broker).release(SWAP))?;
    await_keys(here, "filler", "deleted").await?;
    await_status(here, 0, "").await
}

#[tokio::test]
async fn the_configs_of_the_source_decide_whether_a_copy_is_stale() -> Result<()> {
    for key in ["cleanup.policy", "delete.retention.ms"] {
        let mut pair = Pair::start(cleans(1), never_cleans(1)).await?;
        pair.here.set_config(MIRROR_RESOURCE, MIRROR, "mirror.topic.properties.exclude", key).await?;
        copy_a_key(&mut pair, &CONFIGS).await?;
        miss_the_tombstone(&mut pair).await?;
        fails_until_copied_anew(&pair.here, StaleCompaction, &[1]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_copy_with_the_empty_policy_is_copied_anew_and_warns_after_a_failover() -> Result<()> {
    let mut pair = Pair::start(cleans(1), never_cleans(1)).await?;
    copy_a_key(&mut pair, &CONFIGS[1..]).await?;
    pair.source.set_config(BROKER_RESOURCE, "", "log.cleanup.policy", "compact").await?;
    await_config(&mut pair.here, TOPIC_RESOURCE, TOPIC, "cleanup.policy", "").await?;
    miss_the_tombstone(&mut pair).await?;
    fails_until_copied_anew(&pair.here, StaleCompaction, &[1]).await?;

    pair.source.kill(1)?;
    pair.here.remove(MIRROR, TOPIC).await?;
    await_status(&pair.here, 0, "grows without a limit").await
}

#[tokio::test]
async fn a_stale_follower_fails_the_verdict() -> Result<()> {
    let mut pair = Pair::start(never_cleans(1), cleans(3)).await?;
    copy_a_key(&mut pair, &CONFIGS).await?;
    let away = pair.here.follower(TOPIC, 0).await?;
    pair.here.stop(away)?;
    pair.source.write(TOPIC, 0, keyed(&[("deleted", None)])).await?;
    let (leader, here) = (pair.here.leader(TOPIC, 0).await?, &pair.here);
    write_until(&mut pair.source, "the tombstone is gone here", async |_: &mut Side| {
        keys(here, leader).is_ok_and(|keys| !keys.is_empty() && keys.iter().all(|key| key == "filler"))
    })
    .await?;
    pair.here.faults(away).hold(SWAP)?;
    pair.here.restart(away)?;
    await_status(&pair.here, 1, StaleCompaction.text()).await?;
    pair.here.faults(away).release(SWAP)?;
    await_status(&pair.here, 0, "").await?;
    ensure!(keys(&pair.here, away)?.iter().all(|key| key == "filler"));
    Ok(())
}

#[tokio::test]
async fn what_verify_finds_outlives_the_leader_and_starts_a_new_copy_on_all_replicas() -> Result<()> {
    const NOTE: &str = "missed-cleaning";
    let mut pair = Pair::start(cleans(1), never_cleans(2)).await?;
    copy_a_key(&mut pair, &CONFIGS).await?;
    miss_the_tombstone(&mut pair).await?;
    pair.caught_up(TOPIC, 0).await?;
    let here = &mut pair.here;
    here.equal_replicas(TOPIC, 0).await?;
    let folders = [1, 2].map(|id| segments::partition_directory(&here.cluster.data_directory(id), TOPIC, 0));
    // An older release leaves a stale copy without these files.
    [1, 2].into_iter().try_for_each(|broker| here.kill(broker))?;
    for (broker, folder) in (1..).zip(&folders) {
        [NOTE, "log-manifest"].iter().try_for_each(|file| std::fs::remove_file(folder.join(file)))?;
        here.restart(broker)?;
    }
    await_status(here, 0, "").await?;

    let (code, page, _) =
        here.run_kagami(&["verify", "--bootstrap-server", &here.bootstrap(), "--mirror", MIRROR]).await?;
    ensure!(code == 1, "{page}");
    let all_know = || async { Ok(folders.iter().all(|folder| folder.join(NOTE).exists()).then_some(())) };
    eventually("the note at all replicas", LIMIT, all_know).await?;
    let leader = here.leader(TOPIC, 0).await?;
    here.kill(leader)?;
    here.restart(leader)?;
    fails_until_copied_anew(here, SourceDiffers, &[1, 2]).await
}
