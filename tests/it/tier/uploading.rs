//! Uploads and evictions.

use anyhow::Result;
use kagami_tests::s3::S3;

use super::*;

#[tokio::test]
async fn each_replica_evicts_what_the_leader_has_uploaded() -> Result<()> {
    let s3 = S3::start()?;
    let mut side = tiered_side(&s3, 2).await?;
    fill_and_evict(&mut side, TOPIC, "old", 20).await?;
    assert!(s3.keys("/logs/").len() >= 4);
    Ok(())
}
