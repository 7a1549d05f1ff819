//! The pace of the scrub.

use std::sync::Arc;
use std::time::Duration;

use common::process::concurrent::spawn_blocking;
use tracing::{error, info};

use crate::log::{LogManager, Scrub};
use crate::metadata::DynamicBrokerConfig;

/// A broker that has just started needs its disks to catch up.
const FIRST_PAUSE: Duration = Duration::from_secs(600);

pub async fn scrub_for_ever(logs: Arc<LogManager>, config: Arc<DynamicBrokerConfig>) {
    let pause = Duration::from_millis(config.current().log_scrub_interval_ms.unsigned_abs());
    tokio::time::sleep(pause.min(FIRST_PAUSE)).await;
    loop {
        match pass(&logs, &config).await {
            Ok(bytes) => info!(bytes, "the scrub has read all logs"),
            Err(error) => error!(%error, "the scrub panicked"),
        }
        tokio::time::sleep(pause).await;
    }
}

async fn pass(logs: &LogManager, config: &DynamicBrokerConfig) -> Result<u64, tokio::task::JoinError> {
    let (mut scrub, mut total) = (Scrub::begin(logs), 0);
    loop {
        let read;
        (read, scrub) = spawn_blocking(move || (scrub.step(), scrub)).await?;
        let Some(bytes) = read else { return Ok(total) };
        total += bytes;
        let rate = config.current().log_scrub_bytes_per_second.max(1);
        tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
    }
}
