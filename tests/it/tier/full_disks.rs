//! A tiered broker whose disk has run full frees that disk by itself. The tests need the permission to mount.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::s3::{Fault, Rule, S3};
use kagami_tests::sites::BERLIN;
use kagami_tests::small_disk::SmallDisk;
use kagami_tests::status::{await_status, await_sync};
use protocol::ErrorCode;
use tempfile::TempDir;

use super::{EVICTING, TOPIC, await_eviction, committed_from, configure, spec};
use crate::recovery::Stage;
use crate::support::{Side, batch};

const LARGE_BYTES: usize = 100_000;

fn mount(folder: &TempDir, broker: i32, bytes: usize) -> Result<Option<SmallDisk>> {
    SmallDisk::mount(folder.path().join(broker.to_string()), bytes)
}

#[tokio::test]
async fn a_disk_that_producers_have_filled_during_an_outage_is_freed_when_the_store_is_back() -> Result<()> {
    let (folder, s3) = (TempDir::new()?, S3::start()?);
    let Some(disk) = mount(&folder, 1, 16 << 20)? else { return Ok(()) };
    let mut spec = spec(&s3, 1);
    spec.data.insert(1, disk.path.join("data"));
    let mut side = Side::start(spec).await?;
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")));
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    side.write(TOPIC, 0, batch(&["first"])).await?;
    let mut written = vec!["first".to_owned()];
    for value in [LARGE_BYTES, 2_000].map(|bytes| "x".repeat(bytes)) {
        loop {
            let produced = side.client.produce(TOPIC, 0, batch(&[&value])).await?;
            if produced.error_code == ErrorCode::KafkaStorageError.code() {
                break;
            }
            ensure!(produced.error_code == 0, "{produced:?}");
            written.push(value.clone());
        }
    }

    s3.heal();
    await_eviction(&side, 1, TOPIC, 1).await?;
    side.write(TOPIC, 0, batch(&["last"])).await?;
    written.push("last".to_owned());
    ensure!(committed_from(&mut side, TOPIC, 0).await? == written);
    Ok(())
}

#[tokio::test]
async fn a_full_follower_that_the_uploads_have_passed_begins_anew_at_the_remote_end() -> Result<()> {
    let (folder, s3) = (TempDir::new()?, S3::start()?);
    let Some(first) = mount(&folder, 1, 32 << 20)? else { return Ok(()) };
    let Some(second) = mount(&folder, 2, 32 << 20)? else { return Ok(()) };
    let mut spec = spec(&s3, 2).with("min.insync.replicas", "1").with("replica.lag.time.max.ms", "3000");
    spec.data.insert(1, first.path.join("data"));
    spec.data.insert(2, second.path.join("data"));
    let mut side = Side::start(spec).await?;
    // Without a local retention the leader keeps all records, so its answers never make the follower attach.
    side.client.create_topic(TOPIC, 1, 2, &[("remote.storage.enable", "true")]).await?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await?;
    let follower = side.follower(TOPIC, 0).await?;
    let small = if follower == 1 { &first } else { &second };
    std::fs::write(small.path.join("ballast"), vec![1_u8; 28 << 20])?;

    let value = "x".repeat(LARGE_BYTES);
    for _ in 0..60 {
        side.write(TOPIC, 0, batch(&[&value])).await?;
    }
    await_eviction(&side, follower, TOPIC, 1).await?;
    side.await_isr_of(TOPIC, 0, &[1, 2]).await
}

#[tokio::test]
async fn a_strict_copy_waits_at_a_full_disk_and_goes_on_when_the_store_is_back() -> Result<()> {
    const DISK_BYTES: usize = 16 << 20;
    let (folder, s3) = (TempDir::new()?, S3::start()?);
    let Some(disk) = mount(&folder, 1, DISK_BYTES)? else { return Ok(()) };
    let mut spec = spec(&s3, 1);
    spec.data.insert(1, disk.path.join("data"));
    let mut stage = Stage::start(ClusterSpec::new(1, 1), spec).await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    let strict = "--config mirror.sync.mode=strict --config mirror.sync.timeout.ms=120000";
    stage.sites.kagami(&format!("mirror alter --cluster berlin --mirror dr {strict}")).await?;
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    s3.inject(Rule::of(Fault::Fail(503, "SlowDown")));
    for (key, value) in EVICTING {
        configure(&mut stage.berlin, TOPIC, key, value).await?;
    }

    let mut written = vec!["x".repeat(LARGE_BYTES); DISK_BYTES / LARGE_BYTES + 20];
    for value in &written {
        // The source keeps a batch whose request has timed out, and consumers get it when the copy has it.
        let produced = stage.paris.client.produce_with(TOPIC, 0, batch(&[value]), -1, 50).await?;
        ensure!([0, ErrorCode::RequestTimedOut.code()].contains(&produced.error_code), "{produced:?}");
    }
    await_status(&stage.sites, BERLIN, |status| status.to_string().contains("awaits_eviction")).await?;
    let (readable, copied) = (stage.paris.end(TOPIC, 0).await?, stage.berlin.end(TOPIC, 0).await?);
    ensure!(readable <= copied && copied < written.len() as i64, "{readable} readable, {copied} copied");

    s3.heal();
    stage.berlin.await_end(TOPIC, 0, written.len() as i64).await?;
    stage.paris.write(TOPIC, 0, batch(&["last"])).await?;
    written.push("last".to_owned());
    ensure!(committed_from(&mut stage.berlin, TOPIC, 0).await? == written);
    Ok(())
}
