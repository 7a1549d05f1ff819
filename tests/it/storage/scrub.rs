//! The pace of the scrub.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;

use super::every_file::await_status;
use crate::support::{LIMIT, Side, batch};

const BYTES_PER_SECOND: usize = 300_000;

#[tokio::test]
async fn the_scrub_finds_damage_without_a_reader_and_no_faster_than_its_rate() -> Result<()> {
    let spec = ClusterSpec::new(1, 1).with("log.scrub.bytes.per.second", &BYTES_PER_SECOND.to_string());
    let mut side = Side::start(spec.with("log.scrub.interval.ms", "200")).await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    for _ in 0..5 {
        side.write("orders", 0, batch(&["x".repeat(BYTES_PER_SECOND)])).await?;
    }
    side.stop(1)?;
    let file = side.cluster.data_directory(1).join("orders-0/00000000000000000000.log");
    let mut bytes = fs::read(&file)?;
    bytes[BYTES_PER_SECOND * 9 / 2] ^= 1;
    fs::write(file, bytes)?;
    let began = Instant::now();
    side.restart(1)?;
    eventually("the finding", LIMIT, || async { Ok(side.lines(1, &["the log lacks records"]).pop()) })
        .await?;
    ensure!(began.elapsed() >= Duration::from_secs(4), "four batches took {:?}", began.elapsed());
    await_status(&side, 1, &["lacks offsets 4 to 4"]).await
}
