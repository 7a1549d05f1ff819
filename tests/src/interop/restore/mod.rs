//! `kagami restore` into Apache Kafka. The backup's broker is dead before each restore, so only its bucket is used.

mod account;
mod cluster;
mod plain;
mod relay;
mod topics;

use std::pin::Pin;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use regex::Regex;
use serde_json::Value;
use tokio::time::timeout;

pub use self::account::run as account;
pub use self::cluster::run as whole_cluster;
pub use self::plain::run as plain;
pub use self::topics::{high_start, run as topics};
use crate::client::Client;
use crate::cluster::ClusterSpec;
use crate::interop::note;
use crate::json_schema;
use crate::s3::S3;
use crate::sites::Sites;
use crate::transactional::read_committed;

const LIMIT: Duration = Duration::from_secs(60);
const CASE_LIMIT: Duration = Duration::from_secs(100);
const HOUR_MS: &str = "3600000";

pub(super) type Case<'a> = (&'static str, Pin<Box<dyn Future<Output = Result<()>> + Send + 'a>>);

/// The cases go on after a failure. `KAGAMI_CASES=REGEX` chooses them by name.
pub(super) async fn run_cases(cases: impl IntoIterator<Item = Case<'_>>) -> Result<()> {
    let (chosen, mut failed) = (Regex::new(&std::env::var("KAGAMI_CASES").unwrap_or_default())?, Vec::new());
    for (name, case) in cases {
        if !chosen.is_match(name) {
            continue;
        }
        let began = Instant::now();
        match timeout(CASE_LIMIT, case)
            .await
            .unwrap_or_else(|_| Err(anyhow!("not done within {CASE_LIMIT:?}")))
        {
            Ok(()) => note(&format!("ok {name} ({:.1?})", began.elapsed())),
            Err(error) => {
                note(&format!("FAILED {name}: {error:#}"));
                failed.push(name);
            }
        }
    }
    ensure!(failed.is_empty(), "these cases failed: {}", failed.join(", "));
    Ok(())
}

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
pub(super) fn write_store_file(sites: &Sites, name: &str, s3: &S3) -> Result<()> {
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
pub(super) async fn committed(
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
