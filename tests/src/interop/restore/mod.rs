//! `kagami restore` into Apache Kafka. The backup's broker is dead before each restore, so only its bucket is used.

mod cluster;
mod topics;

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::Value;

pub use self::cluster::run as whole_cluster;
pub use self::topics::{high_start, run as topics};
use crate::client::Client;
use crate::cluster::ClusterSpec;
use crate::json_schema;
use crate::s3::S3;
use crate::sites::Sites;
use crate::transactional::read_committed;

const LIMIT: Duration = Duration::from_secs(60);
const HOUR_MS: &str = "3600000";

/// A backup machine whose sweep deletes nothing.
fn backing_up(spec: ClusterSpec, s3: &S3) -> ClusterSpec {
    s3.tiering(spec)
        .with("log.remote.storage.enable", "true")
        .with("remote.log.backup.compacted.enable", "true")
        .with("remote.log.store.timeout.ms", "10000")
        .with("remote.log.restore.interval.ms", "2000")
        .with("remote.log.restore.window.ms", HOUR_MS)
        .with("remote.log.sweep.interval.ms", HOUR_MS)
}

/// All that the operator has kept of the backup machine.
fn write_store_file(sites: &Sites, name: &str, s3: &S3) -> Result<()> {
    let lines: String = s3.properties().iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    Ok(std::fs::write(sites.directory().join(name), lines)?)
}

/// The JSON output of a command that must end with this exit code.
async fn report(sites: &Sites, line: &str, code: i32) -> Result<Value> {
    let outcome = sites.run(&format!("{line} -o json")).await?;
    ensure!(
        outcome.code == code,
        "kagami {line}: exit code {}:\n{}{}",
        outcome.code,
        outcome.output,
        outcome.errors
    );
    let told: Value = serde_json::from_str(&outcome.output)?;
    json_schema::check("restore", &told);
    Ok(told)
}

/// What a consumer with `read_committed` gets from this offset on, with the offsets.
async fn committed(
    mut client: Client,
    topic: &str,
    partition: i32,
    mut from: i64,
) -> Result<Vec<(i64, String)>> {
    let mut values = Vec::new();
    loop {
        let read = read_committed(&mut client, topic, partition, from).await?;
        values.extend(read.values);
        if read.is_at_end {
            return Ok(values);
        }
        from = read.next_offset;
    }
}
