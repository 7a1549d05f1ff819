//! Kafka's brokers keep more and take more than Kagami's defaults do, and no topic says so.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use kagami_mirror::compatibility::broker_settings::{class_of, values};
use protocol::messages::DescribeConfigsRequest;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use protocol::record_batch::BatchBuilder;
use protocol::{ErrorCode, Response};
use serde_json::Value;

use super::mirroring::{MIRROR, caught_up, kagami, mirror, start};
use crate::client::{Client, error_name};
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::foreign;
use crate::kafka::RealKafka;
use crate::process::Outcome;
use crate::remedy::paste;
use crate::sites::Sites;
use crate::transactional::{Producer, Version};

const GROUP_RESOURCE: i8 = 32;
const LIMIT: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 3600);
const SMALL_BYTES: usize = 100;
const LARGE_BYTES: usize = 9_900_000;
/// In each topic at the source. The last record is large.
const RECORDS: i64 = 100;
/// Only the default retention keeps the records of `events`, and only the default policy keeps those of `prices`.
const AGES_DAYS: [(&str, u32); 2] = [("events", 10), ("prices", 40)];
/// Kagami's own topic, with Kagami's defaults.
const LOCAL: &str = "local";
/// As the transactions of Flink need it.
const HOUR_MS: i32 = 3_600_000;

pub async fn a_failover_keeps_every_record_and_takes_every_write() -> Result<()> {
    let production = ClusterSpec::new(0, 1)
        .with("log.retention.hours", "720")
        .with("log.cleanup.policy", "compact")
        .with("message.max.bytes", "10000000")
        .with("transaction.max.timeout.ms", &HOUR_MS.to_string())
        .with("vendor.license", "none");
    let kafka = RealKafka::start_as("4.4.0", &deleting_promptly(production)).await?;
    let alter = "kafka-configs.sh --alter --group jobs --add-config share.auto.offset.reset=earliest";
    paste(&format!("{alter} --bootstrap-server {}", kafka.bootstrap())).await?;
    let mut source = Client::new(&kafka.bootstrap());
    source.create_topic("events", 1, 1, &[("cleanup.policy", "delete")]).await?;
    source.create_topic("prices", 1, 1, &[]).await?;
    for (topic, age_days) in AGES_DAYS {
        for offset in 0..RECORDS {
            let bytes = if offset == RECORDS - 1 { LARGE_BYTES } else { SMALL_BYTES };
            write(&mut source, topic, offset, age_days, bytes).await.context("at Kafka")?;
        }
    }

    let stock = ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "9000");
    let (mut cluster, mut copy) = start(deleting_promptly(stock)).await?;
    let server = cluster.bootstrap();
    copy.create_topic(LOCAL, 1, 1, &[]).await?;
    mirror(&cluster, &kafka.bootstrap(), ".*").await?;
    add_the_printed_limit(&mut cluster).await?;
    copy = copy.another();
    copy.await_leaders(LOCAL, 1).await?;
    let mut digests = Vec::new();
    for (topic, _) in AGES_DAYS {
        caught_up(&mut source, &mut copy, topic, 1, LIMIT).await?;
        digests.push(foreign::digest(&kafka.bootstrap(), topic, &[RECORDS]).await?);
    }
    await_retention(&mut copy).await?;

    kafka.kill()?;
    kagami(&["mirror", "failover", "--bootstrap-server", &server, "--mirror", MIRROR, "--all"]).await?;
    await_retention(&mut copy).await?;
    for ((topic, _), there) in AGES_DAYS.into_iter().zip(digests) {
        copy.fetch_all(topic, 0, 0, Some(RECORDS), true).await.context("the copy lacks records")?;
        let here = foreign::digest(&server, topic, &[RECORDS]).await?;
        ensure!(here == there, "consumers of {topic} read at Kafka\n{there}\nand at the copy\n{here}");
        for (offset, bytes) in (RECORDS..).zip([SMALL_BYTES, 2_000_000, LARGE_BYTES]) {
            write(&mut copy, topic, offset, 0, bytes).await.context("after the failover")?;
        }
    }
    Producer::start(copy, "flink", Version::Two, HOUR_MS).await.context("a long transaction")?;
    let jobs = DescribeConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name("jobs".into())
        .with_configuration_keys(Some(vec!["share.auto.offset.reset".into()]));
    let entries = describe(&server, DescribeConfigsRequest::default().with_resources(vec![jobs])).await?;
    ensure!(entries.iter().any(|entry| entry.value.as_deref() == Some("earliest")), "{entries:?}");
    Ok(())
}

/// The status fails for the limit of transactions, and names the other settings.
async fn add_the_printed_limit(cluster: &mut Cluster) -> Result<()> {
    const DEFAULT: &str = "message.max.bytes=10000000";
    let sites = Sites::without_clusters()?;
    let status = format!("status --bootstrap-server {} -o json", cluster.bootstrap());
    let told = sites.run_until(&status, |told| told.output.contains(DEFAULT)).await?;
    ensure!(told.code == 1 && told.output.contains("keys of the source: vendor.license"), "{told:?}");
    let shown: Value = serde_json::from_str(&told.output)?;
    let mut reasons = shown["mirrors"][0]["readiness"]["reasons"].as_array().into_iter().flatten();
    let limit = reasons.find(|reason| reason["code"] == "limit_narrower").and_then(|it| it["text"].as_str());
    let limit = limit.with_context(|| format!("no limit fails in {shown}"))?;
    cluster.stop(1)?;
    cluster.set_properties(1, &Vec::from_iter(limit.split(' ').filter_map(|word| word.split_once('='))))?;
    cluster.start_node(1)?;
    let is_fixed = |told: &Outcome| told.output.contains(DEFAULT) && !told.output.contains("limit_narrower");
    sites.run_until(&status, is_fixed).await.map(drop)
}

/// The table of broker settings must have each key that this Kafka describes.
pub async fn each_key_is_classified(kafka: &RealKafka) -> Result<()> {
    let bootstrap = kafka.bootstrap();
    let entries = describe(bootstrap.split(',').next().unwrap_or_default(), values::request(1)).await?;
    let keys = Vec::from_iter(entries.iter().map(|entry| entry.name.as_str()));
    ensure!(keys.len() > 100, "Kafka has described only {keys:?}");
    let missing = Vec::from_iter(keys.into_iter().filter(|key| class_of(key).is_none()));
    ensure!(missing.is_empty(), "mirror/src/compatibility/broker_settings/table.rs lacks {missing:?}");
    Ok(())
}

async fn describe(
    server: &str,
    request: DescribeConfigsRequest,
) -> Result<Vec<DescribeConfigsResourceResult>> {
    eventually("the configs are described", LIMIT, || async {
        let answer = Client::new(server).call_any(request.clone().into(), i16::MAX).await?;
        let Response::DescribeConfigs(mut answer) = answer else { bail!("the answer to another request") };
        let result = answer.results.pop().context("an empty answer")?;
        ensure!(result.error_code == 0, "{result:?}");
        Ok(Some(result.configs))
    })
    .await
}

/// Changes when retention runs, and not what it deletes.
fn deleting_promptly(spec: ClusterSpec) -> ClusterSpec {
    spec.with("log.initial.task.delay.ms", "0").with("log.retention.check.interval.ms", "200")
}

/// Each record has a key of its own, so compaction removes none.
async fn write(client: &mut Client, topic: &str, offset: i64, age_days: u32, bytes: usize) -> Result<()> {
    let timestamp_ms =
        (SystemTime::now() - DAY * age_days).duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
    let (key, value) = (offset.to_be_bytes(), vec![offset as u8; bytes]);
    let batch = BatchBuilder::new().record(timestamp_ms, Some(&key), Some(&value)).build();
    let produced = client.produce(topic, 0, batch).await?;
    ensure!(produced.error_code == 0, "{topic} refuses {bytes} bytes: {}", error_name(produced.error_code));
    ensure!(produced.base_offset == offset, "{topic} does not go on at {offset}: {produced:?}");
    Ok(())
}

/// Waits for three passes of retention. So the second pass began and ended within this call.
async fn await_retention(client: &mut Client) -> Result<()> {
    for _ in 0..3 {
        let offset = client.end_offset(LOCAL, 0, false).await?;
        write(client, LOCAL, offset, 10, SMALL_BYTES).await?;
        let server = client.bootstrap();
        eventually("Kagami's defaults delete an old record", LIMIT, || async {
            let fetched = Client::new(&server).fetch(LOCAL, 0, offset, false).await?;
            Ok((fetched.error_code == ErrorCode::OffsetOutOfRange.code()).then_some(()))
        })
        .await?;
    }
    Ok(())
}
