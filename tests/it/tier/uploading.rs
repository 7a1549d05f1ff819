//! Uploads and evictions: what they wait for, and what a crash at each of their steps leaves.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use kagami_tests::client::Client;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, Fault, Rule, S3};
use kagami_tests::segments;
use kagami_tests::transactional::{Producer, Version};
use protocol::ErrorCode;
use protocol::record_batch::BatchBuilder;

use super::{
    EVICTING, TOPIC, await_eviction, await_segment_age, committed_from, configure, fill, fill_and_evict,
    first_segment, spec, tiered_side,
};
use crate::support::{LIMIT, Power, Side, TOPIC_RESOURCE, keyed, now_ms, values};

const SNAPSHOT: &str = "metadata.snapshot.save";
/// ListOffsets: the last offset whose upload is committed.
const LATEST_TIERED: i64 = -5;

#[tokio::test]
async fn several_objects_are_under_way_and_an_eviction_waits_for_the_synced_snapshot() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    side.client.create_topic("plain", 1, 1, &[]).await?;
    fill(&mut side, "plain", "plain", 8).await?;
    ensure!(s3.connections() == 0, "a cluster without a tiered topic has called the store");

    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    s3.inject(Rule::of(Fault::Hold).keys_with("/logs/"));
    let written = fill(&mut side, TOPIC, "old", 20).await?;
    eventually("three PUTs at once, and the same object again after a time-out", LIMIT, || async {
        let held = s3.held();
        let names = BTreeSet::from_iter(&held).len();
        Ok((names >= 3 && held.len() > names).then_some(()))
    })
    .await?;
    assert_eq!(first_segment(&side, 1, TOPIC)?, 0);

    side.faults(1).hold(SNAPSHOT)?;
    s3.heal();
    s3.release();
    side.faults(1).reached(SNAPSHOT).await?;
    // The broker reads `owner` once a second.
    let enough = s3.requests(Call::Get, "/owner") + 4;
    eventually("time for an eviction", LIMIT, || async {
        Ok((s3.requests(Call::Get, "/owner") >= enough).then_some(()))
    })
    .await?;
    assert_eq!(first_segment(&side, 1, TOPIC)?, 0);
    side.faults(1).release(SNAPSHOT)?;
    await_eviction(&side, 1, TOPIC, 200).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

/// Each round uploads records whose markers lie above the remote end, behind a transaction that is still open.
#[tokio::test]
async fn a_crash_at_any_step_loses_nothing_and_shows_no_aborted_record() -> Result<()> {
    const GATE: &str = "tier.run.open";
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    side.client.create_topic(TOPIC, 1, 1, &[EVICTING, &[("segment.ms", "1")][..]].concat()).await?;
    let (faults, bootstrap) = (side.faults(1), side.bootstrap());
    let producer = |name: &'static str| Producer::start(Client::new(&bootstrap), name, Version::Two, 600_000);
    let manifest =
        segments::partition_directory(&side.cluster.data_directory(1), TOPIC, 0).join("log-manifest");
    let steps = [GATE, "tier.upload.put", "tier.upload.flush", "tier.upload.commit", "log.evict.remove"];
    let mut expected = Vec::new();
    // Each start is a new leader epoch, which uploads nothing before it has opened its run.
    faults.hold(GATE)?;
    for (round, step) in steps.map(Some).into_iter().chain([None]).enumerate() {
        let (mut committing, mut aborting) = (producer("committing").await?, producer("aborting").await?);
        let mut open = producer("open").await?;
        expected.extend(fill(&mut side, TOPIC, &format!("round-{round}"), 3).await?);
        let committed = values(&format!("committed-{round}"), 2);
        committing.send(TOPIC, 0, &committed).await?;
        expected.extend(committed);
        aborting.send(TOPIC, 0, &values("aborted", 2)).await?;
        // A later timestamp begins a new segment.
        await_segment_age().await?;
        let stable_end = open.append(TOPIC, 0, &values("open", 2)).await?;
        committing.end(true).await?;
        aborting.end(false).await?;

        if let Some(step) = step {
            faults.crash(step)?;
            if step != GATE {
                faults.release(GATE)?;
            }
            faults.crashed(step).await?;
            side.cluster.await_exit(1).await?;
        } else {
            faults.release(GATE)?;
            await_eviction(&side, 1, TOPIC, stable_end).await?;
            side.kill(1)?;
        }
        if manifest.exists() {
            std::fs::remove_file(&manifest)?;
        }
        faults.hold(GATE)?;
        side.restart(1)?;
        // A new producer of this name aborts the open transaction.
        producer("open").await?;
        // The read begins at offset 0, so the log start has stayed.
        ensure!(committed_from(&mut side, TOPIC, 0).await? == expected, "after a crash at {step:?}");
    }
    faults.release(GATE)?;
    expected.extend(fill_and_evict(&mut side, TOPIC, "last", 1).await?);
    ensure!(committed_from(&mut side, TOPIC, 0).await? == expected);
    Ok(())
}

/// The marker lies in the active segment, above the remote end. Only the upload has a reason to flush it.
#[tokio::test]
async fn a_power_cut_does_not_take_the_commit_marker_of_uploaded_records() -> Result<()> {
    let s3 = S3::start()?;
    // A pass of retention would close the marker's segment, and a checkpoint would flush the closed segments.
    let without_upkeep = spec(&s3, 1)
        .with("log.retention.check.interval.ms", "3600000")
        .with("replica.high.watermark.checkpoint.interval.ms", "3600000");
    let (power, noting) = Power::watch(without_upkeep)?;
    let mut side = Side::start(noting).await?;
    side.client.create_topic(TOPIC, 1, 1, &[EVICTING, &[("segment.ms", "1")][..]].concat()).await?;
    let (bootstrap, began_ms, committed) = (side.bootstrap(), now_ms(), values("committed", 2));
    let producer = |name: &'static str| Producer::start(Client::new(&bootstrap), name, Version::Two, 600_000);
    let (mut committing, mut open) = (producer("committing").await?, producer("open").await?);
    committing.send(TOPIC, 0, &committed).await?;
    // A later timestamp begins a new segment, and an earlier one does not.
    await_segment_age().await?;
    let stable_end = open.append(TOPIC, 0, &values("open", 2)).await?;
    committing.end(true).await?;
    committing.await_state("CompleteCommit").await?;
    await_eviction(&side, 1, TOPIC, stable_end).await?;
    let unflushed = BatchBuilder::new().record(began_ms, None, Some("unflushed".as_bytes()));
    side.write(TOPIC, 0, unflushed.build()).await?;

    side.kill(1)?;
    let directory = segments::partition_directory(&side.cluster.data_directory(1), TOPIC, 0);
    power.cut(&segments::files(&directory, "log")?.pop().context("no segment")?)?;
    std::fs::remove_file(directory.join("log-manifest"))?;
    side.restart(1)?;
    producer("open").await?;
    assert_eq!(committed_from(&mut side, TOPIC, 0).await?, committed);
    Ok(())
}

/// The other topics have had as much time to upload and evict as this one.
async fn let_time_pass(side: &mut Side) -> Result<()> {
    fill_and_evict(side, "clock", "tick", 1).await.map(drop)
}

#[tokio::test]
async fn a_disk_with_room_evicts_only_what_exceeds_the_local_retention() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    let (topics, mut written) = (["kept", "aged", "sized"], Vec::new());
    side.client.create_topic("clock", 1, 1, EVICTING).await?;
    for topic in topics {
        let configs = [("remote.storage.enable", "true"), ("segment.ms", "1")];
        side.client.create_topic(topic, 1, 1, &configs).await?;
    }
    configure(&mut side, "aged", "local.retention.ms", "3600000").await?;
    configure(&mut side, "sized", "local.retention.bytes", "1000000").await?;
    for topic in topics {
        written.clear();
        for prefix in ["first", "second", "third"] {
            written.extend(fill(&mut side, topic, prefix, 1).await?);
            // A later timestamp begins a new segment.
            await_segment_age().await?;
        }
    }
    for topic in topics {
        side.client.await_offset(topic, 0, LATEST_TIERED, 29, LIMIT).await?;
    }
    let_time_pass(&mut side).await?;
    for topic in topics {
        assert_eq!(first_segment(&side, 1, topic)?, 0, "{topic}");
    }

    // A segment has about 10 KB, so this size needs the last two.
    configure(&mut side, "sized", "local.retention.bytes", "15000").await?;
    configure(&mut side, "aged", "local.retention.ms", "1").await?;
    await_eviction(&side, 1, "sized", 10).await?;
    await_eviction(&side, 1, "aged", 30).await?;
    for (topic, first) in [("kept", 0), ("aged", 30), ("sized", 10)] {
        assert_eq!(first_segment(&side, 1, topic)?, first, "{topic}");
        ensure!(committed_from(&mut side, topic, 0).await? == written, "{topic}");
    }
    Ok(())
}

#[tokio::test]
async fn configs_and_the_fill_of_the_disk_decide_what_is_uploaded_and_evicted() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 1).await?;
    side.faults(1).set_disk_fill(79)?;
    let mut written = fill_and_evict(&mut side, TOPIC, "old", 8).await?;
    let first_key = s3.keys("/logs/").remove(0);
    let run = format!("{}/", first_key.rsplit_once('/').map_or("", |(run, _)| run));
    let uploaded = s3.keys(&run);

    configure(&mut side, TOPIC, "remote.log.copy.disable", "true").await?;
    side.client.create_topic("clock", 1, 1, EVICTING).await?;
    side.client.create_topic("kept", 1, 1, &[("remote.storage.enable", "true")]).await?;
    side.client.create_topic("changelog", 1, 1, &[("cleanup.policy", "compact")]).await?;
    side.write("changelog", 0, keyed(&[("key", Some("value"))])).await?;
    let refused = side.set_config(TOPIC_RESOURCE, "changelog", "remote.storage.enable", "true").await?;
    assert_eq!(refused.0, ErrorCode::InvalidConfig);
    for (key, value) in [&[("cleanup.policy", "delete")][..], EVICTING].concat() {
        configure(&mut side, "changelog", key, value).await?;
    }
    written.extend(fill(&mut side, TOPIC, "new", 8).await?);
    fill(&mut side, "kept", "kept", 8).await?;
    fill(&mut side, "changelog", "later", 8).await?;
    let_time_pass(&mut side).await?;
    assert_eq!(s3.keys(&run), uploaded);
    for (topic, first) in [(TOPIC, 80), ("kept", 0), ("changelog", 0)] {
        assert_eq!(first_segment(&side, 1, topic)?, first, "{topic}");
    }
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);

    // A full disk overrules the local retention, but not `remote.log.copy.disable`.
    side.faults(1).set_disk_fill(80)?;
    await_eviction(&side, 1, "kept", 80).await?;
    assert_eq!(first_segment(&side, 1, TOPIC)?, 80);

    configure(&mut side, TOPIC, "remote.log.copy.disable", "false").await?;
    side.delete_records("changelog", 0, 81).await?;
    fill_and_evict(&mut side, "changelog", "uncleaned", 1).await?;
    await_eviction(&side, 1, TOPIC, 160).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}
