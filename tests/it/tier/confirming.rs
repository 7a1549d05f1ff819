//! No replica drops records before it has seen their objects in the bucket.

use std::fs;
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result, ensure};
use common::process::clock::utc;
use kagami_mirror::reason::ReasonCode;
use kagami_tests::cluster::copy_directory;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::transactional::{Producer, Version};
use kagami_tests::{salvage, segments};
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;
use uuid::Uuid;

use super::mending::{LATEST_TIERED, await_line, await_reason, copy_and_evict, objects, pair, set};
use super::restoring::{await_point, start};
use super::{
    TOPIC, await_eviction, committed_from, configure, fill, fill_and_evict, first_segment, spec, tiered_side,
};
use crate::start_point::holds;
use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Side, Wanted, now_ms, values, values_of};

const MEND: &str = "tier.mend.commit";
const LOCAL_BYTES: &str = "local.retention.bytes";

/// The bucket and each broker have the 200 records that it returns.
async fn upload_and_keep(side: &mut Side) -> Result<Vec<String>> {
    let brokers = side.awake_brokers();
    side.client.create_topic(TOPIC, 1, brokers.len() as i16, &[("remote.storage.enable", "true")]).await?;
    side.await_isr_of(TOPIC, 0, &brokers).await?;
    let written = fill(side, TOPIC, "old", 20).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 199, LIMIT).await?;
    Ok(written)
}

#[tokio::test]
async fn a_lost_and_a_changed_object_are_uploaded_again_before_any_replica_evicts() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 2)).await?;
    let written = upload_and_keep(&mut side).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    let objects = objects(&s3);
    let (grown, newest) = (&objects[0].0, &objects.last().context("no object")?.0);
    s3.put(grown, [&s3.object(grown).context("no object")?[..], b"more"].concat());
    s3.delete(newest)?;

    side.faults(leader).hold(MEND)?;
    side.faults(follower).set_disk_fill(80)?;
    await_reason(&side, ReasonCode::LogDamaged, Some("in the bucket")).await?;
    side.faults(leader).reached(MEND).await?;
    configure(&mut side, TOPIC, LOCAL_BYTES, "0").await?;
    let (code, status, _) = side.run_kagami(&["status", "--bootstrap-server", &side.bootstrap()]).await?;
    assert_eq!(code, 1, "{status}");
    assert_eq!([first_segment(&side, 1, TOPIC)?, first_segment(&side, 2, TOPIC)?], [0, 0]);

    side.faults(leader).release(MEND)?;
    for broker in [leader, follower] {
        await_eviction(&side, broker, TOPIC, 200).await?;
    }
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    await_reason(&side, ReasonCode::LogDamaged, None).await
}

#[tokio::test]
async fn a_loss_that_begins_below_the_local_start_costs_no_local_record_and_frees_the_disk() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 1).await?;
    fill_and_evict(&mut side, TOPIC, "old", 10).await?;
    configure(&mut side, TOPIC, LOCAL_BYTES, "-1").await?;
    let kept = fill(&mut side, TOPIC, "new", 10).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 199, LIMIT).await?;
    s3.keys("/logs/").iter().try_for_each(|key| s3.delete(key).map(drop))?;

    s3.inject(Rule::of(Fault::Deny).call(Call::Put).keys_with("/logs/"));
    configure(&mut side, TOPIC, LOCAL_BYTES, "0").await?;
    await_reason(&side, ReasonCode::LogDamaged, Some("delete the records before offset 100")).await?;
    assert_eq!(first_segment(&side, 1, TOPIC)?, 100);
    s3.heal();
    await_eviction(&side, 1, TOPIC, 200).await?;
    ensure!(committed_from(&mut side, TOPIC, 100).await? == kept);
    await_reason(&side, ReasonCode::LogDamaged, Some("offsets 0 to 99 in the bucket")).await
}

#[tokio::test]
async fn a_follower_that_fell_behind_gives_its_last_copy_to_the_bucket_before_it_attaches() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 2).with("min.insync.replicas", "1")).await?;
    let mut written = upload_and_keep(&mut side).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.stop(follower)?;
    side.await_isr_of(TOPIC, 0, &[leader]).await?;
    written.extend(fill(&mut side, TOPIC, "missed", 1).await?);
    configure(&mut side, TOPIC, LOCAL_BYTES, "0").await?;
    await_eviction(&side, leader, TOPIC, 210).await?;
    written.extend(fill(&mut side, TOPIC, "last", 1).await?);
    await_eviction(&side, leader, TOPIC, 220).await?;
    for (key, _) in objects(&s3).iter().filter(|(_, offsets)| offsets.start < 210) {
        s3.delete(key)?;
    }

    side.restart(follower)?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    await_reason(&side, ReasonCode::LogDamaged, Some("offsets 200 to 209 in the bucket")).await?;
    let answers = side.client.fetch_all(TOPIC, 0, 0, Some(200), false).await?;
    let read = Vec::from_iter(answers.iter().map(|answer| &answer.records[..])).concat();
    ensure!(values_of(&read)? == written[..200]);
    Ok(())
}

#[tokio::test]
async fn a_copy_notices_a_store_that_went_back_and_mends_it_before_anybody_reads() -> Result<()> {
    go_back_and_await_the_mend(S3::start()?, None).await
}

#[tokio::test]
async fn refused_reads_of_restore_points_do_not_hide_that_the_store_went_back() -> Result<()> {
    let refusal = Rule::of(Fault::Deny).call(Call::Get).keys_with("/points/");
    go_back_and_await_the_mend(S3::start()?, Some(refusal)).await
}

async fn go_back_and_await_the_mend(s3: S3, fault: Option<Rule>) -> Result<()> {
    let mut pair = pair(&s3, &[]).await?;
    let mut written = fill(&mut pair.source, TOPIC, "old", 10).await?;
    copy_and_evict(&mut pair).await?;
    let backup = s3.keys("/logs/");
    written.extend(fill(&mut pair.source, TOPIC, "new", 10).await?);
    await_eviction(&pair.here, 1, TOPIC, 200).await?;
    await_point(&pair.here, TOPIC, |point| point["topic"]["offsets"] == 200).await?;
    if let Some(fault) = fault {
        s3.inject(fault);
    }
    let looks = s3.requests(Call::Get, "/owner") + 2;
    eventually("two looks", LIMIT, || async {
        Ok((s3.requests(Call::Get, "/owner") >= looks).then_some(()))
    })
    .await?;

    for key in [s3.keys("/logs/"), s3.keys("/points/")].concat().iter().filter(|key| !backup.contains(key)) {
        // The sweep may have taken a point meanwhile.
        let _ = s3.delete(key);
    }
    let is_mended = || objects(&s3).last().is_some_and(|(_, offsets)| offsets.end == 200);
    eventually("the new upload", LIMIT, || async { Ok(is_mended().then_some(())) }).await?;
    await_reason(&pair.here, ReasonCode::LogDamaged, None).await?;
    pair.source.kill(1)?;
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    ensure!(committed_from(&mut pair.here, TOPIC, 0).await? == written);
    Ok(())
}

fn salvaged(side: &Side, broker: i32) -> Result<Vec<String>> {
    values_of(&salvage::batches(&side.cluster.data_directory(broker).join("salvage"), TOPIC, 0)?)
}

#[tokio::test]
async fn a_new_leader_that_fell_behind_saves_the_records_that_the_bucket_has_lost() -> Result<()> {
    let s3 = S3::start()?;
    let spec = spec(&s3, 2).with("min.insync.replicas", "1").with("unclean.leader.election.enable", "true");
    let mut side = Side::start(spec).await?;
    let written = upload_and_keep(&mut side).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.stop(follower)?;
    side.await_isr_of(TOPIC, 0, &[leader]).await?;
    fill(&mut side, TOPIC, "missed", 1).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 209, LIMIT).await?;
    side.kill(leader)?;
    for (key, _) in objects(&s3).iter().filter(|(_, offsets)| offsets.start < 200) {
        s3.delete(key)?;
    }

    side.restart(follower)?;
    await_eviction(&side, follower, TOPIC, 210).await?;
    ensure!(salvaged(&side, follower)? == written);
    Ok(())
}

#[tokio::test]
async fn a_cut_among_added_older_records_first_saves_what_it_leaves_to_the_bucket() -> Result<()> {
    let (s3, snapshot) = (S3::start()?, tempfile::tempdir()?);
    let mut pair = pair(&s3, &[]).await?;
    let mut producer = Producer::start(&pair.source.bootstrap(), "shop", Version::Two, 600_000).await?;
    producer.send(TOPIC, 0, &values("aborted", 1)).await?;
    let (mut first, start_ms) = (BatchBuilder::new(), now_ms() + 300_000);
    first.push(start_ms + 60_000, None, Some(b"first"), &[]);
    pair.source.write(TOPIC, 0, first.build()).await?;
    for node in [1, 101] {
        pair.source.stop(node)?;
        copy_directory(&pair.source.cluster.data_directory(node), &snapshot.path().join(node.to_string()))?;
    }
    start(&mut pair.source, &[101, 1]).await?;
    fill(&mut pair.source, TOPIC, "forgotten", 1).await?;
    // This aborts the transaction at offset 12, so the older record reaches that far.
    Producer::start(&pair.source.bootstrap(), "shop", Version::Two, 600_000).await?;

    set(&mut pair.here, MIRROR_RESOURCE, MIRROR, "mirror.start.offset", &utc(start_ms)).await?;
    pair.mirror(TOPIC, 1).await?;
    holds(&pair.here, TOPIC, 0, 1..13).await?;
    configure(&mut pair.here, TOPIC, "remote.storage.enable", "true").await?;
    pair.here.client.await_offset(TOPIC, 0, LATEST_TIERED, 12, LIMIT).await?;
    set(&mut pair.here, MIRROR_RESOURCE, MIRROR, "mirror.start.offset", "earliest").await?;
    holds(&pair.here, TOPIC, 0, 0..13).await?;
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;

    // The source goes back to offset 2.
    for node in [1, 101] {
        pair.source.kill(node)?;
        let data = pair.source.cluster.data_directory(node);
        fs::remove_dir_all(&data)?;
        copy_directory(&snapshot.path().join(node.to_string()), &data)?;
    }
    start(&mut pair.source, &[101, 1]).await?;
    let (code, why) = pair.here.try_add_allowing(MIRROR, TOPIC, Uuid::nil(), (false, true)).await?;
    ensure!(code == ErrorCode::None, "{why}");
    pair.here.await_end(TOPIC, 0, 2).await?;
    let saved = salvaged(&pair.here, 1)?;
    ensure!(saved.iter().any(|value| value == "first"), "{} other records are saved", saved.len());
    Ok(())
}

#[tokio::test]
async fn a_reassignment_deletes_no_replica_that_has_the_last_copy() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 2)).await?;
    side.client.create_topic(TOPIC, 1, 1, super::EVICTING).await?;
    let mut written = fill(&mut side, TOPIC, "evicted", 1).await?;
    let old = side.leader(TOPIC, 0).await?;
    await_eviction(&side, old, TOPIC, 10).await?;
    configure(&mut side, TOPIC, LOCAL_BYTES, "-1").await?;
    written.extend(fill(&mut side, TOPIC, "kept", 20).await?);
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 209, LIMIT).await?;
    // A replica that attaches reads only the newest object.
    let (lost, _) = objects(&s3).into_iter().nth_back(1).context("too few objects")?;
    s3.delete(&lost)?;

    side.reassign(TOPIC, &[3 - old]).await?;
    side.await_replicas(TOPIC, &[3 - old]).await?;
    side.client.forget_leaders();
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

#[tokio::test]
async fn a_follower_that_moves_away_keeps_the_last_copy_of_a_loss_that_nobody_had_noticed() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 3)).await?;
    side.client.create_topic(TOPIC, 1, 2, &[("remote.storage.enable", "true")]).await?;
    fill(&mut side, TOPIC, "first", 1).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 9, LIMIT).await?;
    let lost = fill(&mut side, TOPIC, "lost", 1).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 19, LIMIT).await?;
    fill(&mut side, TOPIC, "last", 1).await?;
    side.client.await_offset(TOPIC, 0, LATEST_TIERED, 29, LIMIT).await?;
    let (leader, follower) = (side.leader(TOPIC, 0).await?, side.follower(TOPIC, 0).await?);
    side.faults(leader).set_disk_fill(80)?;
    await_eviction(&side, leader, TOPIC, 30).await?;
    side.faults(leader).hold(MEND)?;
    s3.delete(&objects(&s3)[1].0)?;

    let replicas = [leader, 6 - leader - follower];
    side.reassign(TOPIC, &replicas).await?;
    side.await_replicas(TOPIC, &replicas).await?;
    let stray = eventually("the stray log", LIMIT, || async {
        let mut folders = fs::read_dir(side.cluster.data_directory(follower))?.flatten().map(|it| it.path());
        Ok(folders.find(|path| path.to_string_lossy().ends_with("-stray")))
    })
    .await?;
    ensure!(values_of(&fs::read(&segments::files(&stray, "log")?[0])?)?[10..20] == lost);
    Ok(())
}

#[tokio::test]
async fn a_damaged_disk_keeps_its_sound_records_while_their_object_is_archived() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1).with("log.scrub.interval.ms", "200")).await?;
    let written = upload_and_keep(&mut side).await?;
    s3.inject(Rule::of(Fault::Fail(403, "InvalidObjectState")).call(Call::Get).keys_with(&objects(&s3)[0].0));
    let directory = segments::partition_directory(&side.cluster.data_directory(1), TOPIC, 0);
    let segment = fs::OpenOptions::new().write(true).open(&segments::files(&directory, "log")?[0])?;
    segment.write_all_at(b"rotten", segment.metadata()?.len() - 200)?;
    await_line(&side, "cannot copy the missing records now").await?;
    assert_eq!(first_segment(&side, 1, TOPIC)?, 0);

    s3.heal();
    await_eviction(&side, 1, TOPIC, 200).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}
