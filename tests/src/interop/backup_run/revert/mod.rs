//! `kagami revert` and `kagami backup dump` against Apache Kafka. kcat is the consumer that judges them.

mod applications;
mod cases;
mod dump;
mod live;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::process::clock::{Clock as _, SystemClock};
use common::words::rfc3339;
use serde_json::Value;
use tokio::time::sleep;

pub use self::applications::run as applications;
pub use self::cases::run;
pub use self::live::run as live;
use super::{ADMIN, Machine, STORE};
use crate::foreign::kcat_read;
use crate::interop::round_trip::Side;
use crate::json_schema;

const COMPACT: (&str, &str) = ("cleanup.policy", "compact");

type Table = BTreeMap<String, String>;

fn machine_for(kafka: &Side, topics: &str) -> Result<Machine> {
    let bootstrap = &kafka.bootstrap;
    Machine::new(
        &format!("bootstrap.servers={bootstrap}\n"),
        format!("--from {bootstrap} --topic '{topics}'"),
    )
}

fn line(flags: &str) -> String {
    format!("revert --from {STORE} --to {ADMIN} {flags}")
}

/// A time that no record has.
async fn moment() -> String {
    sleep(Duration::from_millis(5)).await;
    let now = rfc3339(SystemClock::new().now_ms());
    sleep(Duration::from_millis(5)).await;
    now
}

/// The command must succeed.
async fn revert(machine: &Machine, flags: &str) -> Result<Value> {
    let (code, told) = machine.sites.json(&line(flags)).await?;
    json_schema::check("revert", &told);
    ensure!(code == 0, "{flags}: exit code {code}: {told}");
    Ok(told)
}

/// The arguments of the last revert that the text suggests.
fn advice_in(said: &str) -> Result<&str> {
    let advice = said.lines().rev().find_map(|line| line.trim_start().strip_prefix("kagami "));
    advice.filter(|it| it.starts_with("revert ")).with_context(|| format!("no revert in:\n{said}"))
}

async fn table(kafka: &Side, topic: &str) -> Result<Table> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let records = kcat_read(&kafka.bootstrap, topic).await?;
    let last = BTreeMap::from_iter(records.iter().map(|it| (text(&it["key"]), text(&it["payload"]))));
    Ok(last.into_iter().filter_map(|(key, value)| key.zip(value)).collect())
}

/// `wanted` is such as `ada=1 bob=2`.
async fn ensure_table(kafka: &Side, topic: &str, wanted: &str) -> Result<()> {
    let found = Vec::from_iter(table(kafka, topic).await?.iter().map(|(key, it)| format!("{key}={it}")));
    ensure!(found.join(" ") == wanted, "{topic} has {found:?}, and not {wanted}");
    Ok(())
}

/// `pairs` is such as `ada=1 bob`, where `bob` gets a tombstone.
async fn put(kafka: &Side, topic: &str, partition: i32, pairs: &str) -> Result<()> {
    let pairs = pairs.split(' ').map(|it| it.split_once('=').map_or((it, None), |(key, it)| (key, Some(it))));
    kafka.write_keys(topic, partition, &Vec::from_iter(pairs)).await.map(drop)
}
