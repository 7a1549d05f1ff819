//! Today's programs open the directories of each release.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use common::metadata::features::{FLOOR_LEVEL, METADATA_LEVEL};
use common::metadata::snapshot;
use kagami_tests::eventually::eventually;
use kagami_tests::http::get;

use super::fixture::{Fixture, Interface, commits, kagami, nodes, start, values};
use super::{bucket, mirror_state};
use crate::support::{LIMIT, Side, TOPIC_RESOURCE, batch};

#[test]
fn the_floor_is_the_level_of_the_last_release() -> Result<()> {
    assert_eq!(Interface::of(commits().last().context("no release")?)?.level, Some(FLOOR_LEVEL));
    Ok(())
}

#[tokio::test]
async fn the_directories_of_each_release_open_whole_and_can_be_upgraded() -> Result<()> {
    for commit in commits() {
        Box::pin(open_and_upgrade(commit)).await.context(commit)?;
    }
    Ok(())
}

async fn open_and_upgrade(commit: &str) -> Result<()> {
    let level = Interface::of(commit)?.level;
    let has_mirror_state = level >= Some(mirror_state::LEVEL);
    let mut fixture = Fixture::unpack(commit).await?;
    let Fixture { paris, berlin, bucket, .. } = &mut fixture;
    start(paris).await?;
    if has_mirror_state {
        mirror_state::ensure_the_source_waits_for_its_copy(paris).await?;
    }
    start(berlin).await?;
    let topics = kagami(berlin, "topic list").await?;
    ensure!(topics.contains("local") && !topics.contains("deleted"), "{topics}");
    assert_eq!(values(berlin, "local").await?, ["a", "b"]);
    let configs = berlin.configs(TOPIC_RESOURCE, "local", None).await?;
    for (key, value) in
        [("cleanup.policy", "compact"), ("flush.ms", "9000"), ("max.message.bytes", "2000000")]
    {
        assert_eq!(configs[key].as_deref(), Some(value), "{key}");
    }
    write_to_both(paris, berlin, &["old level"]).await?;
    if has_mirror_state {
        Box::pin(mirror_state::ensure_intact(paris, berlin, &["old level"])).await?;
    }
    if let Some(s3) = bucket {
        Box::pin(bucket::ensure_intact(s3, paris, berlin, &["old level"])).await?;
        for (line, stored) in [("user list", "shop"), ("quota list --json", "1048576")] {
            ensure!(kagami(berlin, line).await?.contains(stored), "{line} lacks {stored}");
        }
    }
    if level >= Some(bucket::CHAINS_LEVEL) {
        Box::pin(bucket::ensure_a_chain_restores(berlin)).await?;
    }
    for side in [&*berlin, &*paris] {
        await_equal_metadata(side).await?;
        let status = kagami(side, "status --wait").await?;
        ensure!(status.contains(&format!("metadata level {FLOOR_LEVEL}")), "{status}");
        kagami(side, "quorum upgrade").await?;
    }

    nodes(berlin).into_iter().rev().try_for_each(|node| berlin.stop(node))?;
    let stored = std::fs::read(berlin.cluster.data_directory(1).join("metadata.snapshot"))?;
    assert_eq!(snapshot::read(&stored)?.metadata_level(), METADATA_LEVEL);
    start(berlin).await?;
    write_to_both(paris, berlin, &["old level", "new level"]).await?;
    if has_mirror_state {
        Box::pin(mirror_state::ensure_intact(paris, berlin, &["old level", "new level"])).await?;
    }
    if let Some(s3) = bucket {
        Box::pin(bucket::ensure_intact(s3, paris, berlin, &["old level", "new level"])).await?;
    }
    Ok(())
}

/// Writes the last value. The mirror copies on, and the topics that were failed over keep and take their own records.
async fn write_to_both(paris: &mut Side, berlin: &mut Side, written: &[&str]) -> Result<()> {
    let record = batch(&written[written.len() - 1..]);
    for topic in ["payments", "refunds"] {
        berlin.write(topic, 0, record.clone()).await?;
        assert_eq!(values(berlin, topic).await?, [&["a", "b", "after"], written].concat(), "{topic}");
    }
    let offset = paris.write("orders", 0, record.clone()).await?;
    eventually("the copy of the record", LIMIT, || async {
        Ok((berlin.client.another().end_offset("orders", 0, true).await? > offset).then_some(()))
    })
    .await?;
    assert_eq!(values(berlin, "orders").await?, [&["a", "b"], written].concat());
    berlin.refusal("orders", 0, record).await.map(drop)
}

/// The broker goes on from its stored image, and the controllers replay their logs. So two readers must agree.
async fn await_equal_metadata(side: &Side) -> Result<()> {
    ensure!(side.cluster.log(1).contains("metadata of the last run loaded"), "the broker dropped its image");
    eventually("equal metadata", LIMIT, || async {
        let mut digests = BTreeSet::new();
        for node in nodes(side) {
            digests.insert(get(&side.cluster.metrics_address(node), "/metadata").await?.body);
        }
        ensure!(digests.len() == 1, "{digests:?}");
        Ok(Some(()))
    })
    .await
}
