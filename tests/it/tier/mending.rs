//! Lost and damaged objects, and the rules for a tiered copy.

use std::fs;
use std::ops::Range;
use std::time::Instant;

use common::process::clock::utc;
use kagami_mirror::reason::ReasonCode;
use kagami_tests::client::Client;
use kagami_tests::s3::{Call, Fault, Rule};
use kagami_tests::sites::BERLIN;
use kagami_tests::status::await_sync;
use kagami_tests::transactional::{Producer, Version, read_to_end};
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;

use super::*;
use crate::recovery::Stage;
use crate::start_point::holds;
use crate::support::{MIRROR, MIRROR_RESOURCE, Pair, TOPIC_RESOURCE, keyed, now_ms, records_of, values};

/// ListOffsets: the last offset whose upload is committed.
pub const LATEST_TIERED: i64 = -5;

/// A source without a tier, and its topic.
pub async fn pair(s3: &S3, configs: &[(&str, &str)]) -> Result<Pair> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), spec(s3, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, configs).await?;
    Ok(pair)
}

pub async fn set(side: &mut Side, resource: i8, name: &str, key: &str, value: &str) -> Result<()> {
    let (code, message) = side.set_config(resource, name, key, value).await?;
    ensure!(code == ErrorCode::None, "{key}: {message:?}");
    Ok(())
}

/// Mirrors the topic, and tiers only the copy. Returns the offset below which the copy has evicted all records.
pub async fn copy_and_evict(pair: &mut Pair) -> Result<i64> {
    pair.mirror(TOPIC, 1).await?;
    let end = pair.caught_up(TOPIC, 0).await?;
    for (key, value) in EVICTING {
        set(&mut pair.here, TOPIC_RESOURCE, TOPIC, key, value).await?;
    }
    await_eviction(&pair.here, 1, TOPIC, end).await?;
    Ok(end)
}

/// The keys with their offsets, in ascending order.
pub fn objects(s3: &S3) -> Vec<(String, Range<i64>)> {
    let with_offsets = |key: String| {
        let mut numbers = key.rsplit('/').next()?.split('-').map(str::parse::<i64>);
        let offsets = numbers.next()?.ok()?..numbers.next()?.ok()?;
        Some((key.clone(), offsets))
    };
    let mut all = Vec::from_iter(s3.keys("/logs/").into_iter().filter_map(with_offsets));
    all.sort_by_key(|(_, offsets)| offsets.start);
    all
}

async fn await_object(s3: &S3, fits: impl Fn(&Range<i64>) -> bool) -> Result<()> {
    eventually("the object", LIMIT, || async { Ok(objects(s3).iter().any(|(_, it)| fits(it)).then_some(())) })
        .await
}

/// Waits for two further requests, so the broker has judged the answer to the first.
pub async fn await_requests(s3: &S3, call: Call, key_part: &str) -> Result<()> {
    let enough = s3.requests(call, key_part) + 2;
    eventually("two requests", LIMIT, || async { Ok((s3.requests(call, key_part) >= enough).then_some(())) })
        .await
}

/// Waits until broker 1 has logged these words.
pub async fn await_line(side: &Side, words: &str) -> Result<()> {
    eventually(words, LIMIT, || async { Ok(side.lines(1, &[words]).pop().map(drop)) }).await
}

async fn committed(side: &mut Side) -> Result<Vec<String>> {
    Ok(read_to_end(&mut side.client, TOPIC, 0).await?.into_iter().map(|(_, value)| value).collect())
}

/// Reads at this broker, whether it leads or not.
pub async fn await_corrupt(side: &Side, broker: i32, offset: i64) -> Result<()> {
    eventually("CORRUPT_MESSAGE", LIMIT, || async {
        let address = side.cluster.broker_address(broker);
        let mut client = Client::new(&address);
        client.assume_leader(TOPIC, 0, &address);
        let fetched = client.fetch(TOPIC, 0, offset, false).await?;
        Ok((fetched.error_code == ErrorCode::CorruptMessage.code()).then_some(()))
    })
    .await
}

/// Waits until the status has this reason with these words. `None`: it has no such reason.
pub async fn await_reason(side: &Side, code: ReasonCode, words: Option<&str>) -> Result<()> {
    eventually(code.name(), LIMIT, || async {
        let (_, status, errors) =
            side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap(), "-o", "json"]).await?;
        let has_code = status.contains(&format!("\"{}\"", code.name()));
        let fits = words.map_or(!has_code, |words| has_code && status.contains(words));
        ensure!(fits && status.contains("findings"), "{status} {errors}");
        Ok(Some(()))
    })
    .await
}

async fn await_noted_loss(side: &Side, broker: i32, offsets: &Range<i64>) -> Result<()> {
    let directory = segments::partition_directory(&side.cluster.data_directory(broker), TOPIC, 0);
    eventually("the finding in the manifest", LIMIT, || async {
        let manifest = fs::read_to_string(directory.join("log-manifest"))?;
        ensure!(manifest.contains(&format!("remote-loss {} {}\n", offsets.start, offsets.end)), "{manifest}");
        Ok(Some(()))
    })
    .await
}

#[tokio::test]
async fn a_copy_gets_a_deleted_object_and_a_flipped_bit_back_from_its_source() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = pair(&s3, &[]).await?;
    let written = fill(&mut pair.source, TOPIC, "old", 30).await?;
    copy_and_evict(&mut pair).await?;
    let objects = objects(&s3);
    let (deleted, last) = (&objects[1], objects.last().context("no object")?);
    pair.here.faults(1).hold("tier.mend.commit")?;
    s3.delete(&deleted.0)?;
    s3.flip_bit(&last.0, 100)?;

    await_corrupt(&pair.here, 1, deleted.1.start).await?;
    let words = format!("offsets {} to {} in the bucket", deleted.1.start, deleted.1.end - 1);
    await_reason(&pair.here, ReasonCode::LogDamaged, Some(&words)).await?;
    pair.here.faults(1).release("tier.mend.commit")?;
    assert_eq!(committed(&mut pair.here).await?, written);
    await_reason(&pair.here, ReasonCode::LogDamaged, None).await
}

#[tokio::test]
async fn an_ordinary_topic_reports_lost_objects_until_their_records_are_deleted() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 2).await?;
    fill_and_evict(&mut side, TOPIC, "old", 30).await?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    let objects = objects(&s3);
    let (flipped, deleted) = (&objects[0], &objects[3]);
    s3.flip_bit(&flipped.0, 100)?;
    await_corrupt(&side, follower, 0).await?;
    await_noted_loss(&side, leader, &flipped.1).await?;

    // No listing shows the flipped bit, and no reader asks for the deleted object.
    side.stop(leader)?;
    side.await_led_by(TOPIC, 0, follower).await?;
    s3.delete(&deleted.0)?;
    side.stop(follower)?;
    side.restart(follower)?;
    side.restart(leader)?;
    await_reason(&side, ReasonCode::LogDamaged, Some("To accept the loss")).await?;
    for broker in [leader, follower] {
        await_noted_loss(&side, broker, &flipped.1).await?;
    }
    await_noted_loss(&side, follower, &deleted.1).await?;

    side.client.forget_leaders();
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    side.delete_records(TOPIC, 0, deleted.1.end).await?;
    await_reason(&side, ReasonCode::LogDamaged, None).await
}

/// The scrub lists the objects of broker 1 all the time.
async fn a_failing_store_and_another_bucket_are_no_damage(side: &Side, s3: &S3) -> Result<()> {
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).keys_with("/logs/"));
    await_requests(s3, Call::List, "/logs/").await?;
    s3.heal();

    let mut taken = Vec::new();
    for key in [s3.keys("/owner"), s3.keys("/logs/")].concat() {
        taken.push((s3.delete(&key)?, key));
    }
    await_reason(side, ReasonCode::RemoteUnreachable, Some("has no object")).await?;
    await_requests(s3, Call::Get, "/owner").await?;
    await_reason(side, ReasonCode::LogDamaged, None).await?;
    for (bytes, key) in taken.into_iter().rev() {
        s3.put(&key, bytes);
    }
    await_reason(side, ReasonCode::RemoteUnreachable, None).await?;
    let findings = side.lines(1, &["the bucket lacks records"]);
    ensure!(findings.is_empty(), "{findings:?}");
    Ok(())
}

#[tokio::test]
async fn the_disk_and_the_bucket_repair_each_other() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1).with("log.scrub.interval.ms", "200")).await?;
    side.client.create_topic(TOPIC, 1, 1, &[("remote.storage.enable", "true")]).await?;
    let written = fill(&mut side, TOPIC, "old", 20).await?;
    await_object(&s3, |offsets| offsets.end == 200).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 199, LIMIT).await?;
    a_failing_store_and_another_bucket_are_no_damage(&side, &s3).await?;
    s3.delete(&objects(&s3)[0].0)?;
    await_object(&s3, |offsets| offsets.start == 0).await?;
    await_reason(&side, ReasonCode::LogDamaged, None).await?;

    let directory = segments::partition_directory(&side.cluster.data_directory(1), TOPIC, 0);
    let segment = fs::OpenOptions::new().write(true).open(&segments::files(&directory, "log")?[0])?;
    std::os::unix::fs::FileExt::write_all_at(&segment, b"rotten", 200)?;
    await_eviction(&side, 1, TOPIC, 10).await?;
    assert_eq!(committed(&mut side).await?, written);
    await_reason(&side, ReasonCode::LogDamaged, None).await
}

#[tokio::test]
async fn a_tiered_copy_adds_older_records_with_the_abort_that_lies_behind_its_former_start() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = pair(&s3, &[]).await?;
    let mut written = fill(&mut pair.source, TOPIC, "old", 10).await?;
    let mut producer = Producer::start(&pair.source.bootstrap(), "shop", Version::Two, 60_000).await?;
    producer.send(TOPIC, 0, &values("aborted", 1)).await?;
    let (mut first, start_ms) = (BatchBuilder::new(), now_ms() + 300_000);
    first.push(start_ms + 60_000, None, Some(b"first"), &[]);
    let start = pair.source.write(TOPIC, 0, first.build()).await?;
    written.push("first".to_owned());
    written.extend(fill(&mut pair.source, TOPIC, "new", 10).await?);
    producer.end(false).await?;
    assert_eq!(committed(&mut pair.source).await?, written);

    set(&mut pair.here, MIRROR_RESOURCE, MIRROR, "mirror.start.offset", &utc(start_ms)).await?;
    let end = copy_and_evict(&mut pair).await?;
    holds(&pair.here, TOPIC, 0, start..end).await?;
    set(&mut pair.here, MIRROR_RESOURCE, MIRROR, "mirror.start.offset", "earliest").await?;
    holds(&pair.here, TOPIC, 0, 0..end).await?;
    assert_eq!(committed(&mut pair.here).await?, written);
    assert_eq!(first_segment(&pair.here, 1, TOPIC)?, end, "the older records are only in the bucket");
    await_reason(&pair.here, ReasonCode::StartsAboveSource, None).await
}

#[tokio::test]
async fn a_tiered_copy_keeps_each_tombstone_while_its_source_gains_and_loses_compaction() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = pair(&s3, &[("delete.retention.ms", "0"), ("min.cleanable.dirty.ratio", "0")]).await?;
    pair.source.write(TOPIC, 0, keyed(&[("key", Some("value"))])).await?;
    copy_and_evict(&mut pair).await?;
    set(&mut pair.source, TOPIC_RESOURCE, TOPIC, "cleanup.policy", "compact").await?;
    await_reason(&pair.here, ReasonCode::NotCompacted, Some(TOPIC)).await?;
    pair.source.write(TOPIC, 0, keyed(&[("key", None)])).await?;
    await_eviction(&pair.here, 1, TOPIC, 2).await?;
    set(&mut pair.source, TOPIC_RESOURCE, TOPIC, "cleanup.policy", "delete").await?;
    await_reason(&pair.here, ReasonCode::NotCompacted, None).await?;

    let mut found = Vec::new();
    for offset in [0, 1] {
        let reading = eventually("the record", LIMIT, || async {
            let fetched = Client::new(&pair.here.bootstrap()).fetch(TOPIC, 0, offset, true).await?;
            Ok(records_of(&fetched.records)?.into_iter().next())
        });
        found.push(reading.await?);
    }
    assert_eq!(found, [(0, "key".to_owned(), Some("value".to_owned())), (1, "key".to_owned(), None)]);
    await_reason(&pair.here, ReasonCode::StaleCompaction, None).await
}

fn refuse_uploads(s3: &S3) {
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")).call(Call::Put).keys_with("/logs/"));
}

/// Lets the store refuse uploads, and writes at the source until the copy pauses.
async fn write_until_paused(pair: &mut Pair, s3: &S3, written: &mut Vec<String>) -> Result<()> {
    refuse_uploads(s3);
    let (deadline, cause) = (Instant::now() + LIMIT, ReasonCode::AwaitsEviction.text());
    while !pair.here.partitions(MIRROR).await?.iter().any(|it| it.reason.as_deref() == Some(cause)) {
        ensure!(Instant::now() < deadline, "the copy does not pause");
        written.extend(fill(&mut pair.source, TOPIC, "before", 1).await?);
    }
    Ok(())
}

#[tokio::test]
async fn a_copy_pauses_at_a_nearly_full_disk_of_any_replica_until_its_records_are_evicted() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = Pair::start(ClusterSpec::new(1, 1), spec(&s3, 2)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    let mut written = fill(&mut pair.source, TOPIC, "first", 1).await?;
    copy_and_evict(&mut pair).await?;
    pair.here.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    let (leader, follower) = (pair.here.leader(TOPIC, 0).await?, pair.here.follower(TOPIC, 0).await?);

    pair.here.faults(leader).set_disk_fill(10)?;
    pair.here.faults(follower).set_disk_fill(90)?;
    write_until_paused(&mut pair, &s3, &mut written).await?;
    s3.heal();
    written.extend(fill(&mut pair.source, TOPIC, "between", 1).await?);
    let end = pair.caught_up(TOPIC, 0).await?;
    await_eviction(&pair.here, leader, TOPIC, end).await?;

    pair.here.faults(follower).set_disk_fill(10)?;
    pair.here.faults(leader).set_disk_fill(90)?;
    // This batch arrives only when the pause for the follower is over.
    written.extend(fill(&mut pair.source, TOPIC, "next", 1).await?);
    pair.caught_up(TOPIC, 0).await?;
    write_until_paused(&mut pair, &s3, &mut written).await?;
    let paused_below = written.len() as i64;
    written.extend(fill(&mut pair.source, TOPIC, "during", 10).await?);
    await_reason(&pair.here, ReasonCode::AwaitsEviction, Some(TOPIC)).await?;
    assert!(pair.here.end(TOPIC, 0).await? <= paused_below);

    s3.heal();
    pair.caught_up(TOPIC, 0).await?;
    assert_eq!(committed(&mut pair.here).await?, written);
    await_reason(&pair.here, ReasonCode::AwaitsEviction, None).await
}

#[tokio::test]
async fn a_nearly_full_disk_pauses_no_synchronous_topic() -> Result<()> {
    let s3 = S3::start()?;
    let mut stage = Stage::start(ClusterSpec::new(1, 1), spec(&s3, 1)).await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    stage.sites.kagami("mirror alter --cluster berlin --mirror dr --config mirror.sync.mode=strict").await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    stage.berlin.faults(1).set_disk_fill(90)?;
    refuse_uploads(&s3);
    configure(&mut stage.berlin, TOPIC, "remote.storage.enable", "true").await?;
    fill(&mut stage.paris, TOPIC, "first", 1).await?;
    await_requests(&s3, Call::Put, "/logs/").await?;

    // Three objects, and the source acknowledges each batch only when the copy has it.
    fill(&mut stage.paris, TOPIC, "more", 20).await?;
    assert_eq!(stage.caught_up(TOPIC, 0).await?, 210);
    Ok(())
}
