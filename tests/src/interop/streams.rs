//! Kafka Streams counts words exactly once while a broker is killed. Then Kafka's tools read the internal topics that
//! this run has filled.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use protocol::messages::IncrementalAlterConfigsRequest;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use protocol::outcome::first_error;
use tempfile::TempDir;
use tokio::process::Command;

use super::dump_tool::COMPLAINTS;
use super::mirroring::start;
use super::note;
use crate::client::{Client, text};
use crate::cluster::{Cluster, ClusterSpec};
use crate::foreign::{kafka_tool, script};
use crate::kafka::RealKafka;
use crate::process::{Conversation, last_lines};
use crate::segments;

const PARTITIONS: i32 = 3;
const GROUP_RESOURCE: i8 = 32;
const LIMIT: Duration = Duration::from_secs(120);

pub async fn run() -> Result<()> {
    // With one partition for each internal topic, the test knows the coordinators.
    let spec = ClusterSpec::new(1, 3)
        .with("group.initial.rebalance.delay.ms", "0")
        .with("offsets.topic.num.partitions", "1")
        .with("share.coordinator.state.topic.num.partitions", "1")
        .with("share.coordinator.state.topic.replication.factor", "2")
        .with("transaction.state.log.num.partitions", "1");
    let (mut cluster, mut client) = start(spec).await?;
    let counting = WordCount::start(&cluster.bootstrap(), 3).await?;
    let killed = leader(&mut client, TRANSACTION_TOPIC).await?;
    cluster.kill(killed)?;
    note(&format!("broker {killed}, the transaction coordinator, is killed"));
    let ours = counting.finish().await?;
    read_in_the_other_kinds_of_groups(&mut client).await?;
    case_26_kafkas_tools_read_our_internal_topics(&cluster, &mut client).await?;
    drop(cluster);

    let kafka = RealKafka::start("4.4.0", 1).await?;
    let theirs = WordCount::start(&kafka.bootstrap(), 1).await?.finish().await?;
    ensure!(ours == theirs, "Kagami gives {ours}, Kafka gives {theirs}");
    note(&format!("both clusters give {ours}"));
    Ok(())
}

/// `scripts/interop/streams/WordCount.java`, which checks each record of its output.
struct WordCount {
    program: Conversation,
    directory: TempDir,
}

impl WordCount {
    async fn start(bootstrap: &str, replicas: i16) -> Result<WordCount> {
        for topic in ["lines", "counts"] {
            Client::new(bootstrap).create_topic(topic, PARTITIONS, replicas, &[]).await?;
        }
        let directory = TempDir::with_prefix("streams-")?;
        let mut command = Command::new(script("interop/streams.sh"));
        command.arg(bootstrap).arg(directory.path());
        let mut counting = WordCount { program: Conversation::start("WordCount.java", command)?, directory };
        let counted = counting.ask(&format!("start {replicas}")).await?;
        note(&format!("Streams has counted {counted} words"));
        Ok(counting)
    }

    async fn finish(mut self) -> Result<String> {
        self.ask("finish").await
    }

    async fn ask(&mut self, line: &str) -> Result<String> {
        self.program.ask(line, LIMIT).await.with_context(|| {
            let log = std::fs::read_to_string(self.directory.path().join("log"));
            log.map_or_else(|error| format!("Streams has no log: {error}"), |log| last_lines(&log))
        })
    }
}

async fn leader(client: &mut Client, topic: &str) -> Result<i32> {
    Ok(client.topic(topic).await?.partitions.first().context("a partition")?.leader_id.0)
}

/// Streams leaves only the records of a classic group.
async fn read_in_the_other_kinds_of_groups(client: &mut Client) -> Result<()> {
    let earliest = AlterableConfig::default()
        .with_name(text("share.auto.offset.reset"))
        .with_value(Some(text("earliest")));
    let group = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(text("sharing"))
        .with_configs(vec![earliest]);
    let altered = client
        .call_any(IncrementalAlterConfigsRequest::default().with_resources(vec![group]).into(), 1)
        .await?;
    ensure!(first_error(&altered).is_none(), "{altered:?}");
    let bootstrap = client.bootstrap();
    let common = ["--bootstrap-server", &bootstrap, "--topic", "lines", "--max-messages", "10"];
    let share = [&["console-share-consumer", "--group", "sharing"], &common[..]].concat();
    let consumer = ["console-consumer", "--from-beginning", "--command-property", "group.protocol=consumer"];
    let consumer = [&consumer[..], &common[..]].concat();
    let (shared, consumed) = tokio::try_join!(kafka_tool(&share), kafka_tool(&consumer))?;
    shared.success("console-share-consumer")?;
    consumed.success("console-consumer")?;
    Ok(())
}

async fn case_26_kafkas_tools_read_our_internal_topics(cluster: &Cluster, client: &mut Client) -> Result<()> {
    // Each formatter with a word that only a decoded value has.
    let of_offsets = [("Offsets", "commitTimestamp"), ("GroupMetadata", "protocolType")];
    let of_transactions = [("TransactionLog", "transactionStatus")];
    let of_shares = [("group.share.ShareGroupState", "snapshotEpoch")];
    for (topic, decoder, formatters) in [
        (OFFSETS_TOPIC, "--offsets-decoder", &of_offsets[..]),
        (TRANSACTION_TOPIC, "--transaction-log-decoder", &of_transactions[..]),
        (SHARE_STATE_TOPIC, "--share-group-state-decoder", &of_shares[..]),
    ] {
        let broker = leader(client, topic).await?;
        let directory = segments::partition_directory(&cluster.data_directory(broker), topic, 0);
        let files = segments::files(&directory, "log")?;
        let files: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
        let dumped = without_complaint(&["dump-log", decoder, "--files", &files.join(",")]).await?;
        let records = dumped.matches(" key: ").count().to_string();
        let address = cluster.broker_address(broker);
        for (formatter, word) in formatters {
            let class = format!("org.apache.kafka.tools.consumer.{formatter}MessageFormatter");
            let mut arguments = vec!["console-consumer", "--bootstrap-server", &address, "--topic", topic];
            arguments.extend(["--partition", "0", "--offset", "earliest", "--max-messages", &records]);
            arguments.extend(["--timeout-ms", "30000", "--formatter", &class]);
            let shown = without_complaint(&arguments).await?.matches(word).count();
            let decoded = dumped.matches(word).count();
            ensure!(
                shown > 0 && shown == decoded,
                "{class} shows {shown} records, {decoder} shows {decoded}"
            );
            note(&format!("{topic}: the dump tool and {formatter}MessageFormatter decode {shown} records"));
        }
    }
    Ok(())
}

async fn without_complaint(arguments: &[&str]) -> Result<String> {
    let (what, outcome) = (arguments.join(" "), kafka_tool(arguments).await?);
    let complains = |line: &&str| COMPLAINTS.iter().any(|word| line.contains(word));
    if let Some(line) = outcome.output.lines().chain(outcome.errors.lines()).find(complains) {
        anyhow::bail!("{what}: {line}");
    }
    outcome.success(&what)
}
