//! Stores and buckets that differ from the usual ones.

use anyhow::{Result, ensure};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::{Habits, S3};
use kagami_tests::store_check::StoreCheck;

use super::{EVICTING, TOPIC, committed_from, fill_and_evict, spec};
use crate::support::{LIMIT, Side};

/// `keys` lack the prefix of the store's keys.
async fn a_topic_is_read_and_swept(habits: Habits, keys: &[(&str, &str)]) -> Result<()> {
    let s3 = S3::start()?;
    s3.set_habits(habits);
    let spec = spec(&s3, 1).with("remote.log.restore.window.ms", "2000");
    let spec =
        keys.iter().fold(spec, |spec, (key, value)| spec.with(&format!("remote.log.store.{key}"), value));
    let mut side = Side::start(spec).await?;
    side.client.create_topic(TOPIC, 1, 1, EVICTING).await?;
    let values = fill_and_evict(&mut side, TOPIC, "a", 20).await?;
    ensure!(committed_from(&mut side, TOPIC, 0).await? == values);
    side.delete_topic(TOPIC).await?;
    eventually("the sweep", LIMIT, || async { Ok(s3.keys("/logs/").is_empty().then_some(())) }).await
}

#[tokio::test]
async fn the_sweep_works_where_a_missing_key_is_an_error() -> Result<()> {
    a_topic_is_read_and_swept(Habits { reports_missing_keys: true, ..Habits::default() }, &[]).await
}

#[tokio::test]
async fn the_sweep_deletes_one_by_one_where_the_store_has_no_bulk_deletion() -> Result<()> {
    let s3 = S3::start()?;
    let check = StoreCheck::new(&s3.properties()).await?;
    let refusing = |refusal| Habits { lacks_bulk_deletion: Some(refusal), ..Habits::default() };
    for refusal in [(405, "MethodNotAllowed"), (400, "InvalidArgument")] {
        s3.set_habits(refusing(refusal));
        check.ends(&[], 0, &[]).await?;
        ensure!(s3.keys("").is_empty());
    }
    a_topic_is_read_and_swept(refusing((501, "NotImplemented")), &[]).await
}

#[tokio::test]
async fn a_topic_is_tiered_to_a_bucket_that_demands_a_checksum_and_a_kms_key() -> Result<()> {
    let demands_headers = &[
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-server-side-encryption-aws-kms-key-id", "arn:key/1"),
    ];
    let habits = Habits { demands_checksum: true, demands_headers, ..Habits::default() };
    let keys = [("checksum.enable", "true"), ("encryption", "aws:kms"), ("kms.key.id", "arn:key/1")];
    a_topic_is_read_and_swept(habits, &keys).await
}
