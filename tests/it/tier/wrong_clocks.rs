//! Timestamps need not rise with offsets.

use std::time::Duration;

use anyhow::Result;
use common::process::clock::utc;
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Call, S3};
use protocol::record_batch::{BatchBuilder, NO_TIMESTAMP};

use super::mending::{await_corrupt, await_line, await_requests, copy_and_evict, objects, pair, set};
use super::{TOPIC, await_eviction, configure, fill, fill_and_evict, spec, tiered_side};
use crate::start_point::holds;
use crate::support::{LIMIT, MIRROR, MIRROR_RESOURCE, Side, now_ms};

const EARLIEST: i64 = -2;
const HOUR: Duration = Duration::from_secs(3_600);

async fn write_at(side: &mut Side, timestamp_ms: i64) -> Result<i64> {
    side.write(TOPIC, 0, BatchBuilder::new().record(timestamp_ms, None, Some(b"timed")).build()).await
}

#[tokio::test]
async fn a_record_from_the_future_keeps_no_segment_beyond_the_local_retention() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = Side::start(spec(&s3, 1)).await?;
    let configs = [("remote.storage.enable", "true"), ("local.retention.ms", "1")];
    side.client.create_topic(TOPIC, 1, 1, &configs).await?;
    write_at(&mut side, now_ms() + 1_800_000).await?;
    fill(&mut side, TOPIC, "later", 1).await?;
    await_eviction(&side, 1, TOPIC, 11).await
}

#[tokio::test]
async fn records_of_an_unknown_age_do_not_expire_by_an_old_timestamp_behind_them() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 1).await?;
    configure(&mut side, TOPIC, "retention.ms", "-1").await?;
    fill_and_evict(&mut side, TOPIC, "lost", 1).await?;
    for timestamp_ms in [1_000, NO_TIMESTAMP] {
        let offset = write_at(&mut side, timestamp_ms).await?;
        await_eviction(&side, 1, TOPIC, offset + 1).await?;
    }
    s3.delete(&objects(&s3)[0].0)?;
    await_corrupt(&side, 1, 0).await?;
    await_line(&side, "the bucket lacks records").await?;

    configure(&mut side, TOPIC, "retention.ms", &HOUR.as_millis().to_string()).await?;
    // The broker reads `owner` once a second, and applies the retention five times as often.
    await_requests(&s3, Call::Get, "/owner").await?;
    await_requests(&s3, Call::Get, "/owner").await?;
    assert_eq!(side.client.list_offset(TOPIC, 0, EARLIEST, 2_000).await?.offset, 0);

    s3.age("/logs/", 2 * HOUR);
    side.client.await_offset(TOPIC, 0, EARLIEST, 12, LIMIT).await
}

#[tokio::test]
async fn a_copy_adds_an_older_record_that_lies_between_expired_ones() -> Result<()> {
    let s3 = S3::start()?;
    let mut pair = pair(&s3, &[("retention.ms", "3600000")]).await?;
    let start_ms = now_ms() + 300_000;
    for timestamp_ms in [1_000, now_ms(), 1_000, 1_000, start_ms + 60_000] {
        write_at(&mut pair.source, timestamp_ms).await?;
    }
    set(&mut pair.here, MIRROR_RESOURCE, MIRROR, "mirror.start.offset", &utc(start_ms)).await?;
    copy_and_evict(&mut pair).await?;
    holds(&pair.here, TOPIC, 0, 4..5).await?;
    set(&mut pair.here, MIRROR_RESOURCE, MIRROR, "mirror.start.offset", "earliest").await?;
    eventually("the record that has not expired", LIMIT, || async {
        let first = pair.here.client.another().list_offset(TOPIC, 0, EARLIEST, 2_000).await?;
        Ok((first.error_code == 0 && first.offset <= 1).then_some(()))
    })
    .await
}
