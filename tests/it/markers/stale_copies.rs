//! A copy that has missed a tombstone is not ready, whatever its own configs are, and is copied anew.

use anyhow::{Result, ensure};
use kagami_mirror::reason::ReasonCode::{self, SourceDiffers, StaleCompaction};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::segments;
use protocol::record_batch::batches;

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

    let (code, page, _) = here
        .run_kagami(&["mirror", "verify", "--bootstrap-server", &here.bootstrap(), "--mirror", MIRROR])
        .await?;
    ensure!(code == 1, "{page}");
    let all_know = || async { Ok(folders.iter().all(|folder| folder.join(NOTE).exists()).then_some(())) };
    eventually("the note at all replicas", LIMIT, all_know).await?;
    let leader = here.leader(TOPIC, 0).await?;
    here.kill(leader)?;
    here.restart(leader)?;
    fails_until_copied_anew(here, SourceDiffers, &[1, 2]).await
}

#[tokio::test]
async fn a_difference_that_starts_no_new_copy_fails_the_verdict_until_the_log_is_copied_anew() -> Result<()> {
    let mut pair = Pair::start(never_cleans(1), cleans(2)).await?;
    pair.here
        .set_config(MIRROR_RESOURCE, MIRROR, "mirror.topic.properties.exclude", "cleanup.policy")
        .await?;
    copy_a_key(&mut pair, &CONFIGS[1..]).await?;
    pair.here.set_config(TOPIC_RESOURCE, TOPIC, "cleanup.policy", "compact").await?;
    pair.source.write(TOPIC, 0, keyed(&[("deleted", None)])).await?;
    let here = &pair.here;
    write_until(&mut pair.source, "the key is gone here", async |_: &mut Side| {
        let is_gone = |keys: Vec<String>| !keys.is_empty() && keys.iter().all(|key| key == "filler");
        [1, 2].into_iter().all(|broker| keys(here, broker).is_ok_and(is_gone))
    })
    .await?;
    let here = &mut pair.here;
    await_status(here, 0, "").await?;
    ensure!(verify(here).await? == 1);
    await_status(here, 1, SourceDiffers.text()).await?;

    await_noted(here, true).await?;
    [1, 2].into_iter().try_for_each(|broker| here.stop(broker))?;
    [1, 2].into_iter().try_for_each(|broker| here.restart(broker))?;
    await_status(here, 1, SourceDiffers.text()).await?;

    here.set_config(TOPIC_RESOURCE, TOPIC, "cleanup.policy", "delete").await?;
    await_status(here, 0, "").await?;
    await_noted(here, false).await?;
    ensure!(verify(here).await? == 0);
    Ok(())
}

#[tokio::test]
async fn records_that_the_source_has_lost_fail_the_verdict_until_a_comparison_passes() -> Result<()> {
    let mut pair = Pair::start(never_cleans(1), never_cleans(2)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    for key in ["first", "lost", "last"] {
        pair.source.write(TOPIC, 0, keyed(&[(key, Some("value"))])).await?;
    }
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    let folder = segments::partition_directory(&pair.source.cluster.data_directory(1), TOPIC, 0);
    let (path, whole) = (segments::files(&folder, "log")?.remove(0), segments::read(&folder)?);
    let held = Vec::from_iter(batches(&whole).map_while(Result::ok).map(|batch| batch.bytes));
    for (bytes, exit_code) in [([held[0], held[2]].concat(), 1), (held.concat(), 0)] {
        pair.source.stop(1)?;
        std::fs::write(&path, bytes)?;
        // With these two files the source takes the gap for a cleaner's work.
        std::fs::remove_file(folder.join("log-manifest"))?;
        std::fs::write(folder.join("compacted-end-checkpoint"), "0\n1\n3\n")?;
        pair.source.restart(1)?;
        pair.source.await_end(TOPIC, 0, 3).await?;
        ensure!(verify(&pair.here).await? == exit_code);
        await_noted(&pair.here, exit_code == 1).await?;
        await_status(&pair.here, exit_code, if exit_code == 1 { "in offsets 1 to 2" } else { "" }).await?;
        ensure!(keys(&pair.here, 1)? == ["first", "lost", "last"]);
    }
    Ok(())
}

async fn verify(here: &Side) -> Result<i32> {
    Ok(here
        .run_kagami(&["mirror", "verify", "--bootstrap-server", &here.bootstrap(), "--mirror", MIRROR])
        .await?
        .0)
}

async fn await_noted(here: &Side, is_noted: bool) -> Result<()> {
    eventually("the manifests of both replicas", LIMIT, || async {
        for broker in [1, 2] {
            let folder = segments::partition_directory(&here.cluster.data_directory(broker), TOPIC, 0);
            let manifest = std::fs::read_to_string(folder.join("log-manifest"))?;
            ensure!(manifest.contains("differs") == is_noted, "broker {broker}: {manifest}");
        }
        Ok(Some(()))
    })
    .await
}
