//! Flink, Kafka Streams and distributed Connect die with their Kafka, and go on at the copy from their own state.

pub mod backup;
pub mod spring;

use std::fs::OpenOptions;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::messages::{GroupId, OffsetFetchRequest};
use protocol::record_batch::BatchBuilder;
use tempfile::TempDir;
use tokio::process::Command;

use super::note;
use crate::client::{Client, text};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::foreign::script;
use crate::group_offset::GroupOffset;
use crate::kafka::RealKafka;
use crate::process::{Conversation, last_lines, run as run_program};
use crate::sites::Sites;
use crate::transactional::{batch_of, read_to_end};

pub(super) const LIMIT: Duration = Duration::from_secs(150);
const INSTALL_LIMIT: Duration = Duration::from_secs(600);
/// Each input is the numbers from 1 on, and each output must be the same numbers. So many come in each step.
const STEP: i64 = 100;
const FLINK: &str = "FlinkCopy";
pub(super) const STREAMS: &str = "StreamsCount";
pub(super) const CONNECT: &str = "ConnectFiles";

/// A program of `scripts/interop/frameworks`. Its directory survives the failover.
pub(super) struct Framework {
    class: &'static str,
    directory: TempDir,
}

impl Framework {
    pub(super) async fn install(class: &'static str) -> Result<Framework> {
        let mut command = Command::new(script("interop/framework.sh"));
        command.arg(class);
        run_program(class, command, INSTALL_LIMIT).await?.success(class)?;
        Ok(Framework { class, directory: TempDir::with_prefix("framework-")? })
    }

    /// Dropping the result kills the program.
    pub(super) fn start(&self, bootstrap: &str) -> Result<Conversation> {
        let mut command = Command::new(script("interop/framework.sh"));
        command.args([self.class, bootstrap]).arg(self.directory.path());
        Conversation::start(self.class, command)
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.directory.path().join(file)).unwrap_or_default()
    }

    pub(super) fn with_log<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.with_context(|| {
            format!("{}, whose log ends with: {}", self.class, last_lines(&self.read("log")))
        })
    }
}

pub(super) fn numbers(first_step: i64, last_step: i64) -> Vec<String> {
    ((first_step - 1) * STEP + 1..=last_step * STEP).map(|number| number.to_string()).collect()
}

pub(super) async fn feed(cluster: &Client, topic: &str, step: i64) -> Result<()> {
    let batch = batch_of(BatchBuilder::new(), &numbers(step, step));
    let produced = cluster.another().produce(topic, 0, batch).await?;
    ensure!(produced.error_code == 0, "{topic}: {produced:?}");
    Ok(())
}

async fn await_output(cluster: &Client, topic: &str, steps: i64) -> Result<()> {
    eventually(&format!("each number once in {topic}"), LIMIT, || async {
        let read = read_to_end(&mut cluster.another(), topic, 0).await?;
        let values = Vec::from_iter(read.into_iter().map(|(_, value)| value));
        ensure!(values == numbers(1, steps), "{} records, the last is {:?}", values.len(), values.last());
        Ok(Some(()))
    })
    .await
}

/// The kill finds a committed transaction in the checkpoint, and an open transaction after it.
async fn flink_before(flink: &Framework, source: &str) -> Result<Conversation> {
    let mut job = flink.start(source)?;
    feed(&Client::new(source), "flink-in", 1).await?;
    job.ask(&format!("read {STEP}"), LIMIT).await?;
    job.ask("checkpoint", LIMIT).await?;
    await_output(&Client::new(source), "flink-out", 1).await?;
    Ok(job)
}

async fn flink_after(flink: &Framework, copy: &str, sites: &Sites) -> Result<()> {
    let mut job = flink.start(copy)?;
    feed(&Client::new(copy), "flink-in", 3).await?;
    job.ask(&format!("read {}", 2 * STEP), LIMIT).await?;
    job.ask("checkpoint", LIMIT).await?;
    await_output(&Client::new(copy), "flink-out", 3).await?;
    let is_named = |line: &str| line.contains("flink-sink-0-1 (producer");
    let status =
        sites.run_until("status --cluster berlin", |status| status.output.lines().any(is_named)).await?;
    note(&status.output);
    Ok(())
}

pub(super) async fn streams_step(cluster: &Client, step: i64) -> Result<()> {
    feed(cluster, "streams-in", step).await?;
    await_output(cluster, "streams-out", step).await
}

pub(super) async fn connect_step(connect: &Framework, step: i64) -> Result<()> {
    let mut input = OpenOptions::new().create(true).append(true).open(connect.directory.path().join("in"))?;
    input.write_all((numbers(step, step).join("\n") + "\n").as_bytes())?;
    eventually("each number once in the sink's file", LIMIT, || async {
        let written = connect.read("out");
        ensure!(written.lines().eq(numbers(1, step)), "{} lines", written.lines().count());
        Ok(Some(()))
    })
    .await
}

async fn committed(cluster: &Client, group: &str, topic: &str) -> Result<i64> {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(None);
    let answer = GroupOffset { group, topic }.ask(cluster.another(), request).await?;
    let of_topic = answer.topics.iter().find(|told| told.name.as_str() == topic);
    Ok(of_topic.and_then(|told| told.partitions.first()).context("no offset")?.committed_offset)
}

/// Without this wait, Streams may count records twice, and the sink may write them twice.
async fn await_offsets(source: &Client, copy: &Client) -> Result<()> {
    for (group, topic) in [
        ("count", "streams-in"),
        ("count", "count-all-repartition"),
        ("connect-FileStreamSink", "connect-lines"),
    ] {
        eventually(&format!("the offset of {group} for {topic}"), LIMIT, || async {
            let end = source.another().end_offset(topic, 0, false).await?;
            // A marker may follow the last record.
            Ok((committed(copy, group, topic).await? >= STEP.max(end - 1)).then_some(()))
        })
        .await?;
    }
    Ok(())
}

pub async fn run() -> Result<()> {
    let (flink, streams, connect) = (
        Framework::install(FLINK).await?,
        Framework::install(STREAMS).await?,
        Framework::install(CONNECT).await?,
    );
    let kafka = RealKafka::start("4.4.0", 1).await?;
    let spec = || ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "30000");
    let (sites, _, berlin) = Box::pin(Sites::start(spec(), spec())).await?;
    let (source, copy) = (kafka.bootstrap(), berlin.bootstrap());
    for topic in ["flink-in", "flink-out", "streams-in", "streams-out", "connect-lines"] {
        Client::new(&source).create_topic(topic, 1, 1, &[]).await?;
    }

    let (counter, mut worker) = (streams.start(&source)?, connect.start(&source)?);
    let mut job = flink.with_log(Box::pin(flink_before(&flink, &source)).await)?;
    streams.with_log(Box::pin(streams_step(&Client::new(&source), 1)).await)?;
    connect.with_log(worker.ask("create", LIMIT).await)?;
    connect.with_log(connect_step(&connect, 1).await)?;
    sites.kagami(&format!("mirror create dr --cluster berlin --source {source} --topic '.*'")).await?;
    Box::pin(await_offsets(&Client::new(&source), &Client::new(&copy))).await?;
    feed(&Client::new(&source), "flink-in", 2).await?;
    job.ask(&format!("read {}", 2 * STEP), LIMIT).await?;
    await_output(&Client::new(&copy), "flink-in", 2).await?;

    kafka.kill()?;
    drop((job, counter, worker));
    note(&sites.kagami("mirror failover dr --cluster berlin --all --yes").await?);

    let _running = (streams.start(&copy)?, connect.start(&copy)?);
    let outcomes = [
        flink.with_log(Box::pin(flink_after(&flink, &copy, &sites)).await),
        streams.with_log(Box::pin(streams_step(&Client::new(&copy), 2)).await),
        connect.with_log(connect_step(&connect, 2).await),
    ];
    let failures = Vec::from_iter(
        outcomes.iter().filter_map(|outcome| outcome.as_ref().err()).map(|error| format!("{error:#}")),
    );
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}
