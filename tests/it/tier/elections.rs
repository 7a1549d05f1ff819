//! The bucket outlives elections and lost disks.

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::transactional::{Producer, Version, read_to_end};
use kagami_tests::{salvage, segments};

use super::restoring::{await_point, kagami};
use super::{EVICTING, TOPIC, await_eviction, await_segment_age, committed_from, fill, first_segment, spec};
use crate::support::{LIMIT, Side, batch, values, values_of};

const WAITS: &str = "cannot lead until it has checked its log against the object store";

async fn unclean_side(s3: &S3, brokers: i32) -> Result<Side> {
    Side::start(spec(s3, brokers).with("unclean.leader.election.enable", "true")).await
}

fn folder(side: &Side, broker: i32) -> PathBuf {
    segments::partition_directory(&side.cluster.data_directory(broker), TOPIC, 0)
}

fn unavailable() -> Rule {
    Rule::of(Fault::Fail(503, "SlowDown")).keys_with("/logs/")
}

async fn committed(side: &mut Side) -> Result<Vec<String>> {
    side.client.forget_leaders();
    Ok(read_to_end(&mut side.client, TOPIC, 0).await?.into_iter().map(|(_, value)| value).collect())
}

async fn await_status(side: &Side, broker: i32, words: &str) -> Result<()> {
    let address = side.cluster.broker_address(broker);
    eventually("the status", LIMIT, || async {
        let (_, output, errors) =
            side.run_kagami(&["status", "--bootstrap-server", &address, "-o", "json"]).await?;
        ensure!(output.contains(words), "{output}{errors}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn empty_and_outdated_replicas_follow_and_lead_from_the_remote_end() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = unclean_side(&s3, 2).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let mut history = fill(&mut side, TOPIC, "old", 20).await?;
    let first = side.leader(TOPIC, 0).await?;
    let second = 3 - first;
    await_eviction(&side, first, TOPIC, 200).await?;

    // A new follower copies no history.
    side.reassign(TOPIC, &[first, second]).await?;
    side.await_replicas(TOPIC, &[first, second]).await?;
    assert_eq!(side.lines(second, &["begins an empty local log"]).len(), 1);
    assert_eq!(first_segment(&side, second, TOPIC)?, 200);

    // An empty replica wins, and waits for the store.
    side.kill(second)?;
    side.await_isr_of(TOPIC, 0, &[first]).await?;
    s3.inject(unavailable());
    let lost = fill(&mut side, TOPIC, "lost", 1).await?;
    side.kill(first)?;
    fs::remove_dir_all(folder(&side, second))?;
    side.restart(second)?;
    side.await_led_by(TOPIC, 0, second).await?;
    await_status(&side, second, WAITS).await?;
    s3.heal();
    ensure!(committed(&mut side).await? == history);
    history.extend(fill(&mut side, TOPIC, "new", 2).await?);
    await_eviction(&side, second, TOPIC, 220).await?;

    // The first leader wins again, with other records than the bucket. It keeps them until it can save them.
    side.kill(second)?;
    let salvage_directory = side.cluster.data_directory(first).join("salvage");
    let in_the_way = salvage_directory.join(format!("{TOPIC}-0"));
    fs::create_dir_all(&salvage_directory)?;
    fs::write(&in_the_way, "no folder")?;
    side.restart(first)?;
    side.await_led_by(TOPIC, 0, first).await?;
    await_status(&side, first, "from offset 200 on, and the broker cannot save its own").await?;
    await_status(&side, first, "leader_impaired").await?;
    fs::remove_file(in_the_way)?;
    ensure!(committed(&mut side).await? == history);
    let saved = salvage::batches(&salvage_directory, TOPIC, 0)?;
    ensure!(values_of(&saved)? == lost);
    Ok(())
}

#[tokio::test]
async fn the_late_upload_of_a_frozen_leader_replaces_no_record() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = unclean_side(&s3, 2).await?;
    side.client.create_topic(TOPIC, 1, 2, EVICTING).await?;
    let frozen = side.leader(TOPIC, 0).await?;
    let other = 3 - frozen;
    side.kill(other)?;
    side.await_isr_of(TOPIC, 0, &[frozen]).await?;
    s3.inject(Rule::of(Fault::Hold).call(Call::Put).keys_with("/logs/"));
    fill(&mut side, TOPIC, "old", 3).await?;
    eventually("the upload", LIMIT, || async { Ok(s3.held().pop()) }).await?;

    side.cluster.pause(frozen)?;
    side.restart(other)?;
    side.ignore(frozen);
    side.await_led_by(TOPIC, 0, other).await?;
    s3.heal();
    let new = fill(&mut side, TOPIC, "new", 2).await?;
    await_eviction(&side, other, TOPIC, 20).await?;

    s3.release();
    side.resume(frozen)?;
    side.await_isr_of(TOPIC, 0, &[frozen, other]).await?;
    ensure!(committed(&mut side).await? == new);
    let point = await_point(&side, TOPIC, |point| point["topic"]["offsets"] == 20).await?;
    let restore = format!("topic restore --topic {TOPIC} --as restored --point {}", point["point"]);
    let (code, restored) = kagami(&side, &restore).await?;
    ensure!(code == 0, "{restored}");
    ensure!(committed_from(&mut side, "restored", 0).await? == new);

    side.stop(other)?;
    side.heed(frozen);
    side.await_led_by(TOPIC, 0, frozen).await?;
    ensure!(committed(&mut side).await? == new);
    Ok(())
}

#[tokio::test]
async fn the_only_replica_outlives_lost_markers_lost_files_and_a_lost_object() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = unclean_side(&s3, 1).await?;
    side.client.create_topic(TOPIC, 1, 1, &[EVICTING, &[("segment.ms", "1")][..]].concat()).await?;

    // The second transaction stays open, so the upload ends before the COMMIT of the first.
    let mut first = Producer::start(side.client.another(), "first", Version::One, 600_000).await?;
    let mut second = Producer::start(side.client.another(), "second", Version::One, 600_000).await?;
    first.send(TOPIC, 0, &values("torn", 3)).await?;
    // The next record begins a segment.
    await_segment_age().await?;
    second.send(TOPIC, 0, &values("open", 1)).await?;
    first.end(true).await?;
    first.await_state("CompleteCommit").await?;
    await_eviction(&side, 1, TOPIC, 3).await?;
    side.kill(1)?;
    fs::remove_dir_all(folder(&side, 1))?;
    side.restart(1)?;
    assert_eq!(first.append(TOPIC, 0, &values("next", 1)).await?, 4, "an ABORT comes first");
    first.end(true).await?;
    assert_eq!(committed(&mut side).await?, ["next-0"]);

    // The object has the state of the producers, and the local record stays.
    await_eviction(&side, 1, TOPIC, 6).await?;
    s3.inject(unavailable().call(Call::Put));
    side.write(TOPIC, 0, batch(&["local"])).await?;
    side.stop(1)?;
    fs::remove_file(folder(&side, 1).join("local-start"))?;
    segments::files(&folder(&side, 1), "snapshot")?.iter().try_for_each(fs::remove_file)?;
    side.restart(1)?;
    assert_eq!(committed(&mut side).await?, ["next-0", "local"]);

    // Without the last object, only an operator can give the partition a leader.
    s3.heal();
    await_eviction(&side, 1, TOPIC, 7).await?;
    side.kill(1)?;
    fs::remove_dir_all(folder(&side, 1))?;
    s3.keys("/logs/").iter().try_for_each(|key| s3.delete(key).map(drop))?;
    side.restart(1)?;
    await_status(&side, 1, "delete the records below offset 7").await?;
    side.delete_records(TOPIC, 0, 7).await?;
    assert_eq!(side.write(TOPIC, 0, batch(&["again"])).await?, 7);
    Ok(())
}
