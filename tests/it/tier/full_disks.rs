//! A tiered broker whose disk has run full frees that disk by itself. The tests need the permission to mount.

use anyhow::{Result, ensure};
use kagami_tests::s3::{Fault, Rule, S3};
use kagami_tests::small_disk::SmallDisk;
use protocol::ErrorCode;
use tempfile::TempDir;

use super::{EVICTING, TOPIC, await_eviction, committed_from, spec};
use crate::support::{Side, batch};

const LARGE_BYTES: usize = 100_000;

#[allow(clippy::print_stderr)] // a test that does not run says so
fn mount(folder: &TempDir, broker: i32, bytes: usize) -> Option<SmallDisk> {
    let disk = SmallDisk::mount(folder.path().join(broker.to_string()), bytes);
    if disk.is_none() {
        eprintln!("no permission to mount a file system: not run");
    }
    disk
}

#[tokio::test]
async fn a_disk_that_producers_have_filled_during_an_outage_is_freed_when_the_store_is_back() -> Result<()> {
    let (folder, s3) = (TempDir::new()?, S3::start()?);
    let Some(disk) = mount(&folder, 1, 16 << 20) else { return Ok(()) };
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
    let Some(first) = mount(&folder, 1, 32 << 20) else { return Ok(()) };
    let Some(second) = mount(&folder, 2, 32 << 20) else { return Ok(()) };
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
