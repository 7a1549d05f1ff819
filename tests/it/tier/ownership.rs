//! A broker whose bucket is not the cluster's, and a cluster whose metadata has forgotten uploads.

use std::fs;

use anyhow::{Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, S3};

use super::{TOPIC, await_eviction, committed_from, fill, fill_and_evict, first_segment, tiered_side};
use crate::support::{LIMIT, Side};

const STOPS: &str = "neither uploads nor evicts";

async fn await_line(side: &Side, broker: i32, words: &[&str]) -> Result<()> {
    eventually(words[0], LIMIT, || async { Ok(side.lines(broker, words).pop().map(drop)) }).await
}

#[tokio::test]
async fn a_broker_without_the_owner_in_its_bucket_neither_uploads_nor_evicts() -> Result<()> {
    let (s3, other) = (S3::start()?, S3::start()?);
    let mut side = tiered_side(&s3, 2).await?;
    let mut written = fill_and_evict(&mut side, TOPIC, "old", 8).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);

    let url = ("remote.log.store.url", "s3://tier/elsewhere");
    let endpoint =
        [("remote.log.store.url", "s3://tier/kagami"), ("remote.log.store.endpoint", &*other.endpoint)];
    for (changes, words) in
        [(&[url][..], "the cluster keeps its objects in"), (&endpoint[..], "has no object")]
    {
        side.stop(follower)?;
        side.cluster.set_properties(follower, changes)?;
        side.restart(follower)?;
        await_line(&side, follower, &[words, STOPS]).await?;
        side.client.await_isr(TOPIC, 2, LIMIT).await?;
        written.extend(fill(&mut side, TOPIC, "new", 8).await?);
        await_eviction(&side, leader, TOPIC, written.len() as i64).await?;
        assert_eq!(first_segment(&side, follower, TOPIC)?, 80, "{words}");
    }
    ensure!(
        other.keys("").is_empty() && s3.keys("elsewhere").is_empty(),
        "the follower has written an owner"
    );

    let key = s3.keys("/owner").remove(0);
    let owner = s3.delete(&key)?;
    await_line(&side, leader, &["has no object", STOPS]).await?;
    let puts = s3.requests(Call::Put, "/logs/");
    written.extend(fill(&mut side, TOPIC, "waiting", 8).await?);
    let enough = s3.requests(Call::Get, "/owner") + 2;
    eventually("two further checks", LIMIT, || async {
        Ok((s3.requests(Call::Get, "/owner") >= enough).then_some(()))
    })
    .await?;
    assert_eq!((s3.requests(Call::Put, "/logs/"), s3.object(&key)), (puts, None));
    s3.put(&key, owner);
    await_eviction(&side, leader, TOPIC, written.len() as i64).await?;
    assert_eq!(first_segment(&side, follower, TOPIC)?, 80);
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

#[tokio::test]
async fn no_record_is_lost_if_a_recovery_forgets_commits_after_an_eviction() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 1).await?;
    let mut written = fill_and_evict(&mut side, TOPIC, "known", 8).await?;
    let snapshot = side.cluster.data_directory(1).join("metadata.snapshot");
    let backup = side.cluster.properties(1).with_file_name("backup");
    fs::write(&backup, fs::read(&snapshot)?)?;

    // The backup knows neither the end of the first run, nor the run of the next leader epoch.
    written.extend(fill_and_evict(&mut side, TOPIC, "forgotten", 8).await?);
    side.stop(1)?;
    side.restart(1)?;
    written.extend(fill_and_evict(&mut side, TOPIC, "in-another-run", 8).await?);
    side.stop(1)?;
    side.kill(101)?;
    fs::remove_dir_all(side.cluster.data_directory(101))?;
    fs::copy(&backup, &snapshot)?;

    let (config, backup) = (side.cluster.properties(101).display().to_string(), backup.display().to_string());
    let of_broker = format!("1={backup}");
    side.kagami(&["storage", "format", "--config", &config, "--restore", &backup, "--broker", &of_broker])
        .await?;
    side.restart(101)?;
    side.restart(1)?;
    await_line(&side, 1, &["the metadata has the forgotten uploads again"]).await?;
    written.extend(fill_and_evict(&mut side, TOPIC, "of-the-new-owner", 8).await?);
    assert_eq!(s3.keys("/owner").len(), 2);
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}
