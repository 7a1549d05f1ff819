//! A copy that begins at a start point.

mod choices;
mod kept_history;
#[cfg(debug_assertions)]
mod longer_history;
mod sides;

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common::process::clock::utc;
use kagami_mirror::reason::ReasonCode;
use kagami_tests::client::{Client, topic_name};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::process::Outcome;
use protocol::messages::ListOffsetsRequest;
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::record_batch::BatchBuilder;
use protocol::{Request, Response};
use serde_json::Value;

use crate::recovery::Stage;
use crate::support::{LIMIT, Side};

const CREATE: &str = "mirror create --cluster berlin --mirror dr --source paris";
const ALTER: &str = "mirror alter --cluster berlin --mirror dr --config mirror.start.offset";
const TOPIC: &str = "orders";
const HOUR_MS: i64 = 3_600_000;

/// Record `n` of a history is dated `n` hours after the beginning, which lies a day back.
#[derive(Clone, Copy)]
struct History {
    began_ms: i64,
}

impl History {
    fn new() -> History {
        let now = UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO);
        History { began_ms: now.as_secs() as i64 * 1_000 - 24 * HOUR_MS }
    }

    fn time_of(self, offset: i64) -> String {
        utc(self.began_ms + offset * HOUR_MS)
    }

    fn batch(self, offsets: std::ops::Range<i64>) -> Bytes {
        let mut batch = BatchBuilder::new();
        for offset in offsets {
            batch.push(self.began_ms + offset * HOUR_MS, Some(&offset.to_be_bytes()), Some(&[7; 1_000]), &[]);
        }
        batch.build()
    }

    /// A new topic with 12 records in three batches.
    async fn write(self, side: &mut Side, topic: &str, configs: &[(&str, &str)]) -> Result<()> {
        side.client.create_topic(topic, 1, 1, configs).await?;
        for first in [0, 4, 8] {
            side.write(topic, 0, self.batch(first..first + 4)).await?;
        }
        Ok(())
    }
}

async fn log_start(side: &Side, topic: &str, partition: i32) -> Result<i64> {
    let mut client = Client::new(&side.bootstrap());
    let earliest = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(-2);
    let asked = ListOffsetsTopic::default().with_name(topic_name(topic)).with_partitions(vec![earliest]);
    let request = ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![asked]);
    let leader = client.leader(topic, partition).await?;
    let Response::ListOffsets(answer) = client.call_at(&leader, Request::ListOffsets(request), 7).await?
    else {
        anyhow::bail!("another answer");
    };
    let told = answer.topics.first().and_then(|topic| topic.partitions.first()).context("an empty answer")?;
    ensure!(told.error_code == 0, "{told:?}");
    Ok(told.offset)
}

/// Waits until a partition holds exactly these offsets.
pub async fn holds(side: &Side, topic: &str, partition: i32, offsets: std::ops::Range<i64>) -> Result<()> {
    eventually(&format!("{topic}-{partition} holds {offsets:?}"), LIMIT, || async {
        let end = Client::new(&side.bootstrap()).end_offset(topic, partition, false).await?;
        let found = log_start(side, topic, partition).await?..end;
        ensure!(found == offsets, "it holds {found:?}");
        Ok(Some(()))
    })
    .await
}

/// A copy refuses this while its broker has no session, and a busy machine can outlast the short session of a test.
async fn delete_at_copy(side: &mut Side, before: i64) -> Result<()> {
    let side = tokio::sync::Mutex::new(side);
    eventually(&format!("the copy deletes its records before {before}"), LIMIT, || async {
        side.lock().await.delete_records(TOPIC, 0, before).await.map(Some)
    })
    .await
}

/// Old records get a segment of their own, and retention deletes at once.
pub fn with_quick_retention(spec: ClusterSpec) -> ClusterSpec {
    spec.with("log.roll.ms", "3600000")
        .with("log.initial.task.delay.ms", "0")
        .with("log.retention.check.interval.ms", "100")
}

fn reasons(status: &Value, code: ReasonCode) -> impl Iterator<Item = &Value> {
    let all = status["mirrors"][0]["readiness"]["reasons"].as_array().into_iter().flatten();
    all.filter(move |reason| reason["code"] == code.name())
}

/// Waits until the site is ready, and its verdict has a reason of this code with these words. `None`: it has none.
async fn is_ready(stage: &Stage, site: &str, code: ReasonCode, words: Option<&str>) -> Result<()> {
    let fits = |told: &Outcome| {
        let status: Value = serde_json::from_str(&told.output).unwrap_or_default();
        let mut of_code = reasons(&status, code);
        told.code == 0
            && match words {
                Some(words) => of_code.any(|reason| reason.to_string().contains(words)),
                None => of_code.next().is_none(),
            }
    };
    stage.sites.run_until(&format!("status --cluster {site} -o json"), fits).await.map(drop)
}

/// `verify` must pass. Returns how many offsets of the topic are equal, and how many lie before the start point.
async fn verified(stage: &Stage, site: &str, topic: &str) -> Result<(i64, i64)> {
    let (code, rows) = stage.sites.json(&format!("mirror verify --cluster {site} --topic {topic}")).await?;
    json_schema::check("mirror verify", &rows);
    ensure!(code == 0 && rows[0]["missing"] == 0, "{rows}");
    rows[0]["equal"].as_i64().zip(rows[0]["before_start_point"].as_i64()).context("no numbers")
}
