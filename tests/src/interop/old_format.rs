//! Kafka 2.8 stores records in the format that the topic names. No mirror can copy formats 0 and 1.

use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use common::process::clock::utc;
use kagami_mirror::reason::ReasonCode;
use protocol::record_batch::BatchBuilder;
use serde_json::Value;
use tokio::process::Command;

use super::mirroring::{MIRROR, caught_up, kagami, start};
use crate::client::{Client, error_name};
use crate::cluster::{ClusterSpec, binary};
use crate::eventually::eventually;
use crate::group_offset::GroupOffset;
use crate::kafka::RealKafka;
use crate::process::run;

const LIMIT: Duration = Duration::from_secs(60);
const FORMAT: &str = "message.format.version";
const FIRST_SEGMENT: &str = "00000000000000000000.log";
const HOUR_MS: i64 = 3_600_000;

pub async fn a_copy_starts_behind_old_records_or_at_a_time() -> Result<()> {
    let kafka = RealKafka::start("2.8.2", 1).await?;
    let (there, mut source) = (kafka.bootstrap(), Client::new(&kafka.bootstrap()));
    let began_ms = i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())? * 1_000 - 100 * HOUR_MS;
    let mut create_with_records = async |topic: &str, configs: &[(&str, &str)]| {
        source.create_topic(topic, 1, 1, configs).await?;
        for _ in 0..4 {
            write(&mut source, topic, began_ms).await?;
        }
        anyhow::Ok(())
    };
    create_with_records("ancient", &[(FORMAT, "0.9.0")]).await?;
    create_with_records("template", &[(FORMAT, "0.10.2")]).await?;
    // Without ZooKeeper this release cannot change the format of a log. But a new log takes the segments in its folder.
    let data = kafka.data_directory(1);
    fs::create_dir(data.join("events-0"))?;
    fs::copy(data.join("template-0").join(FIRST_SEGMENT), data.join("events-0").join(FIRST_SEGMENT))?;
    for topic in ["events", "orders", "history"] {
        create_with_records(topic, &[]).await?;
    }
    let group = |topic| GroupOffset { group: "shop", topic };
    for topic in ["events", "orders"] {
        group(topic).commit(&there, 5, -1).await?;
    }

    let (cluster, mut copy) = start(ClusterSpec::new(1, 1)).await?;
    let here = cluster.bootstrap();
    let of_mirror = ["--bootstrap-server", &here, "--mirror", MIRROR];
    let create = ["mirror", "create", "--source", &there, "--topic", "events", "ancient", "orders"];
    kagami(&[&create[..], &of_mirror].concat()).await?;
    offered_command(&here, "ancient").await?;
    let command = offered_command(&here, "events").await?;
    group("orders").becomes(&here, 5).await.context("the failed topics hold back offsets")?;

    kagami(&Vec::from_iter(command.split(' ').skip(1))).await?;
    caught_up(&mut source, &mut copy, "events", 1, LIMIT).await?;
    group("events").becomes(&here, 12).await?;
    ensure!(verified(&here, "events").await? == (12, 12));
    ensure!(verified(&here, "orders").await? == (12, 0));

    kagami(&Vec::from_iter(offered_command(&here, "ancient").await?.split(' ').skip(1))).await?;
    caught_up(&mut source, &mut copy, "ancient", 1, LIMIT).await?;

    let time = format!("mirror.start.offset={}", utc(began_ms + 7 * HOUR_MS));
    kagami(&[&["mirror", "alter", "--config", &time], &of_mirror[..]].concat()).await?;
    kagami(&[&["mirror", "add", "--topic", "history", "--wait"], &of_mirror[..]].concat()).await?;
    ensure!(verified(&here, "history").await? == (5, 7));
    ensure!(verified(&here, "orders").await? == (12, 0));
    let status = ["status", "--bootstrap-server", &here];
    eventually("the copy is ready", LIMIT, || async { kagami(&status).await.map(Some) }).await?;

    // A source that still writes the old format must not pass for copied.
    write(&mut source, "ancient", began_ms).await?;
    let reason = old_format_reason(&here, "ancient").await?;
    ensure!(reason["command"].is_null(), "{reason}");
    Ok(())
}

/// Three records, each dated an hour after the record before it.
async fn write(client: &mut Client, topic: &str, began_ms: i64) -> Result<()> {
    // Kafka names a leader before that leader has its log.
    let server = client.bootstrap();
    let end = || async { Client::new(&server).end_offset(topic, 0, false).await.map(Some) };
    let first = eventually("Kafka serves the topic", LIMIT, end).await?;
    let mut batch = BatchBuilder::new();
    for offset in first..first + 3 {
        batch.push(began_ms + offset * HOUR_MS, None, Some(&offset.to_be_bytes()), &[]);
    }
    let produced = client.produce(topic, 0, batch.build()).await?;
    ensure!(produced.error_code == 0, "{topic}: {}", error_name(produced.error_code));
    Ok(())
}

async fn old_format_reason(server: &str, topic: &str) -> Result<Value> {
    eventually(&format!("the verdict names the old format of {topic}"), LIMIT, || async {
        let mut status = Command::new(binary("kagami")?);
        status.args(["status", "--bootstrap-server", server, "-o", "json"]);
        let status: Value = serde_json::from_str(&run("kagami status", status, LIMIT).await?.output)?;
        let reasons = status["mirrors"][0]["readiness"]["reasons"].as_array().context("no verdict")?;
        let fits = |reason: &&Value| {
            reason["code"] == ReasonCode::OldMessageFormat.name() && reason["topic"] == topic
        };
        reasons.iter().find(fits).cloned().map(Some).with_context(|| format!("{reasons:?}"))
    })
    .await
}

async fn offered_command(server: &str, topic: &str) -> Result<String> {
    let reason = old_format_reason(server, topic).await?;
    reason["command"].as_str().map(str::to_owned).with_context(|| format!("no command in {reason}"))
}

/// `verify` must pass. Returns how many offsets are equal, and how many lie before the start point.
async fn verified(server: &str, topic: &str) -> Result<(i64, i64)> {
    let rows =
        kagami(&["mirror", "verify", "--bootstrap-server", server, "--topic", topic, "-o", "json"]).await?;
    let rows: Value = serde_json::from_str(&rows)?;
    rows[0]["equal"].as_i64().zip(rows[0]["before_start_point"].as_i64()).with_context(|| format!("{rows}"))
}
