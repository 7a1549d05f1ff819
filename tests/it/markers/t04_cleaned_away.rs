//! A replica holds the record of a transaction, and is away while a cleaner removes the ABORT marker. The producer's
//! next COMMIT marker must not commit that record (rules.md#no-marker-is-missed).

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::segments;
use kagami_tests::transactional::{Producer, Version};
use protocol::record_batch::BatchHeader;
use tokio::time::{Duration, Instant, sleep};

use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Pair, Side, TOPIC_RESOURCE, keyed, records_of};

pub(super) const TOPIC: &str = "orders";
pub(super) const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("segment.ms", "50"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("delete.retention.ms", "100"),
];

pub(super) fn cleans(brokers: i32) -> ClusterSpec {
    ClusterSpec::new(1, brokers).with("log.cleaner.backoff.ms", "50")
}

/// Begins a transaction. The key and the value of its record are `name`.
async fn begin(side: &Side, name: &'static str, version: Version) -> Result<Producer> {
    let mut producer = Producer::start(&side.bootstrap(), name, version, 600_000).await?;
    producer.key = Some(name);
    producer.send(TOPIC, 0, &[name.to_owned()]).await?;
    Ok(producer)
}

/// Returns the offset behind the marker.
async fn abort(side: &mut Side, producer: &mut Producer) -> Result<i64> {
    producer.end(false).await?;
    producer.await_state("CompleteAbort").await?;
    side.end(TOPIC, 0).await
}

async fn commit_next(producer: &mut Producer) -> Result<()> {
    producer.key = Some("committed");
    producer.send(TOPIC, 0, &["committed".to_owned()]).await?;
    producer.end(true).await
}

/// A cleaner needs new segments.
pub(super) async fn write_until(
    side: &mut Side,
    what: &str,
    mut is_met: impl AsyncFnMut(&mut Side) -> bool,
) -> Result<()> {
    let deadline = Instant::now() + LIMIT;
    while !is_met(side).await {
        ensure!(Instant::now() < deadline, "{what}: not within {LIMIT:?}");
        side.write(TOPIC, 0, keyed(&[("filler", Some("filler"))])).await?;
        sleep(Duration::from_millis(60)).await;
    }
    Ok(())
}

pub(super) async fn clean_up_to(side: &mut Side, end: i64) -> Result<()> {
    write_until(side, "the marker is gone", async |side: &mut Side| {
        let Ok(fetched) = side.client.fetch(TOPIC, 0, 0, false).await else { return false };
        BatchHeader::parse(&fetched.records).is_ok_and(|first| first.base_offset >= end)
    })
    .await
}

pub(super) fn keys(side: &Side, broker: i32) -> Result<Vec<String>> {
    Ok(records_of(&side.replica(broker, TOPIC, 0)?)?.into_iter().map(|(_, key, _)| key).collect())
}

#[tokio::test]
async fn a_follower_copies_the_transaction_again() -> Result<()> {
    let mut side = Side::start(cleans(3)).await?;
    side.client.create_topic(TOPIC, 1, 3, &CONFIGS).await?;
    // In this version both transactions have one epoch, so no batch shows that the first has ended.
    let mut producer = begin(&side, "aborted", Version::One).await?;
    let away = side.follower(TOPIC, 0).await?;
    let has = |keys: &[String], wanted: &str| keys.iter().any(|key| key == wanted);
    eventually("the record at the follower", LIMIT, || async {
        Ok(has(&keys(&side, away)?, "aborted").then_some(()))
    })
    .await?;
    side.stop(away)?;
    let end = abort(&mut side, &mut producer).await?;
    commit_next(&mut producer).await?;
    clean_up_to(&mut side, end).await?;

    side.restart(away)?;
    write_until(&mut side, "the follower has only the committed record", async |side: &mut Side| {
        keys(side, away).is_ok_and(|keys| has(&keys, "committed") && !has(&keys, "aborted"))
    })
    .await
}

#[tokio::test]
async fn a_copy_that_has_missed_a_marker_is_copied_anew() -> Result<()> {
    let mut pair = Pair::start(cleans(1), cleans(1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &CONFIGS).await?;
    let mut producer = begin(&pair.source, "aborted", Version::One).await?;
    // This transaction holds the last stable offset between the first record and its marker.
    let mut overlapping = begin(&pair.source, "overlapping", Version::Two).await?;
    let end = abort(&mut pair.source, &mut producer).await?;
    pair.mirror(TOPIC, 1).await?;
    pair.here.await_end(TOPIC, 0, 1).await?;
    pair.here.stop(1)?;
    abort(&mut pair.source, &mut overlapping).await?;
    commit_next(&mut producer).await?;
    clean_up_to(&mut pair.source, end).await?;

    pair.here.restart(1)?;
    pair.here.await_start().await?;
    await_keys(&pair.here, "committed", "aborted").await?;
    let end = pair.caught_up(TOPIC, 0).await?;
    ensure!(pair.here.client.end_offset(TOPIC, 0, true).await? == end, "no transaction stays open");
    Ok(())
}

#[tokio::test]
async fn a_copy_that_stops_compacting_gets_back_what_only_its_cleaner_removed() -> Result<()> {
    let mut pair = Pair::start(cleans(1), cleans(1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &CONFIGS[1..]).await?;
    pair.here
        .set_config(MIRROR_RESOURCE, MIRROR, "mirror.topic.properties.exclude", "cleanup.policy")
        .await?;
    pair.mirror(TOPIC, 1).await?;
    pair.here.set_config(TOPIC_RESOURCE, TOPIC, "cleanup.policy", "compact").await?;
    let here = &pair.here;
    write_until(&mut pair.source, "the copy is compacted", async |_: &mut Side| {
        let bytes = here.replica(1, TOPIC, 0).unwrap_or_default();
        BatchHeader::parse(&bytes).is_ok_and(|first| first.base_offset > 0)
    })
    .await?;
    pair.here.set_config(TOPIC_RESOURCE, TOPIC, "cleanup.policy", "delete").await?;
    let whole = pair.source.replica(1, TOPIC, 0)?;
    eventually("all records", LIMIT, || async {
        Ok((pair.here.replica(1, TOPIC, 0)? == whole).then_some(()))
    })
    .await
}

#[tokio::test]
async fn a_follower_that_has_missed_a_tombstone_is_copied_anew() -> Result<()> {
    let mut side = Side::start(cleans(3)).await?;
    side.client.create_topic(TOPIC, 1, 3, &CONFIGS).await?;
    side.write(TOPIC, 0, keyed(&[("deleted", Some("value"))])).await?;
    await_keys(&side, "deleted", "filler").await?;
    let away = side.follower(TOPIC, 0).await?;
    side.stop(away)?;
    side.write(TOPIC, 0, keyed(&[("deleted", None)])).await?;
    clean_up_to(&mut side, 2).await?;

    side.restart(away)?;
    let is_filler = |keys: Vec<String>| !keys.is_empty() && keys.iter().all(|key| key == "filler");
    eventually("the key is gone", LIMIT, || async { Ok(is_filler(keys(&side, away)?).then_some(())) }).await
}

pub(super) async fn await_keys(side: &Side, present: &str, absent: &str) -> Result<()> {
    let probe = || async {
        for broker in side.cluster.brokers() {
            let keys = keys(side, broker)?;
            ensure!(
                keys.iter().any(|key| key == present) && keys.iter().all(|key| key != absent),
                "{broker}: {keys:?}"
            );
        }
        Ok(Some(()))
    };
    eventually("the keys of all replicas", LIMIT, probe).await
}

#[tokio::test]
async fn a_copy_that_has_missed_a_tombstone_is_saved_and_copied_anew_on_all_replicas() -> Result<()> {
    let mut pair = Pair::start(cleans(1), cleans(2)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &CONFIGS).await?;
    pair.source.write(TOPIC, 0, keyed(&[("deleted", Some("value"))])).await?;
    pair.mirror(TOPIC, 1).await?;
    await_keys(&pair.here, "deleted", "filler").await?;
    [1, 2].into_iter().try_for_each(|broker| pair.here.stop(broker))?;
    pair.source.write(TOPIC, 0, keyed(&[("deleted", None)])).await?;
    clean_up_to(&mut pair.source, 2).await?;

    [1, 2].into_iter().try_for_each(|broker| pair.here.restart(broker))?;
    await_keys(&pair.here, "filler", "deleted").await?;
    let mut saved = Vec::new();
    for entry in std::fs::read_dir(pair.here.cluster.data_directory(1))? {
        let folder = entry?.path();
        if folder.to_string_lossy().ends_with("-stray") {
            saved.extend(records_of(&segments::read(&folder)?)?);
        }
    }
    ensure!(saved.iter().any(|(_, key, _)| key == "deleted"), "{saved:?}");
    Ok(())
}
