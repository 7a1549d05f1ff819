//! Only the leader has a batch, and that batch rots.

use std::fs;

use anyhow::{Context, ensure};
use protocol::ErrorCode;

use super::*;
use crate::storage::every_file::await_status;
use crate::support::{Pair, TOPIC_RESOURCE, batch, values_of};

/// Waits for the value "rots" in a broker's log, and flips one of its bits.
async fn rot(side: &Side, broker: i32) -> Result<()> {
    eventually("the batch and its successor", LIMIT, || async {
        let file = segment_files(side, broker)?.pop().context("no segment")?;
        let mut bytes = fs::read(&file)?;
        ensure!(values_of(&bytes)?.ends_with(&["rots".to_owned(), "behind".to_owned()]));
        let place = bytes.windows(4).position(|value| value == b"rots").context("no value")?;
        bytes[place] ^= 1;
        let file = fs::File::options().write(true).open(file)?;
        Ok(Some(std::os::unix::fs::FileExt::write_all_at(&file, &bytes, 0)?))
    })
    .await
}

#[tokio::test]
async fn a_batch_that_no_replica_has_is_given_up_and_fails_the_status() -> Result<()> {
    for is_killed in [true, false] {
        let mut side = Side::start(ClusterSpec::new(1, 2)).await?;
        side.client.create_topic(TOPIC, 1, 2, &[]).await?;
        side.write(TOPIC, 0, batch(&["before"])).await?;
        side.stop(2)?;
        side.await_isr_of(TOPIC, 0, &[1]).await?;
        for value in ["rots", "behind"] {
            side.write(TOPIC, 0, batch(&[value])).await?;
        }
        ensure!(
            side.set_config(TOPIC_RESOURCE, TOPIC, "min.insync.replicas", "2").await?.0 == ErrorCode::None
        );
        rot(&side, 1).await?;
        let rotten = side.replica(1, TOPIC, 0)?;
        if is_killed {
            side.kill(1)?;
            side.restart(1)?;
        }
        side.restart(2)?;
        side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
        assert_eq!(side.write(TOPIC, 0, batch(&["later"])).await?, 3);
        assert_eq!(values_of(&side.equal_replicas(TOPIC, 0).await?)?, ["before", "behind", "later"]);
        let data = side.cluster.data_directory(1);
        let mut folders = fs::read_dir(&data)?.flatten().map(|entry| entry.path());
        let kept =
            folders.find(|path| path.to_string_lossy().ends_with("-stray")).context("no old folder")?;
        ensure!(segments::read(&kept)? == rotten);

        side.stop(1)?;
        side.await_led_by(TOPIC, 0, 2).await?;
        side.restart(1)?;
        side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
        await_status(&side, 1, &["lost-records"]).await?;
        fs::remove_file(data.join("orders-0/lost-records"))?;
        await_status(&side, 0, &[]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_copy_takes_an_uncommitted_batch_from_its_source_again() -> Result<()> {
    let mut pair =
        Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 2).with("min.insync.replicas", "2")).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.source.write(TOPIC, 0, batch(&["before"])).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    let (leader, follower) = (pair.here.leader(TOPIC, 0).await?, pair.here.follower(TOPIC, 0).await?);
    pair.here.kill(follower)?;
    for value in ["rots", "behind"] {
        pair.source.write(TOPIC, 0, batch(&[value])).await?;
    }
    rot(&pair.here, leader).await?;
    assert_eq!(pair.here.end(TOPIC, 0).await?, 1);
    pair.here.restart(follower)?;
    all_hold(&pair.here, &pair.source.replica(1, TOPIC, 0)?).await
}
