//! Stock clients and tools, by the suites of `scripts/suites`, with the settings that real Kafka's counts were taken
//! with. docs/start/compatibility.md has the counts.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::process::Command;

use super::mirroring::start;
use super::note;
use crate::cluster::ClusterSpec;
use crate::foreign::script;
use crate::process::run;

/// The scenario's own limit ends a suite earlier.
const LIMIT: Duration = Duration::from_secs(7200);

#[derive(Default)]
struct Suite {
    script: &'static str,
    /// In three racks. Else one broker.
    three_brokers: bool,
    /// Some tests expect that two new members get into the first generation together, as with Kafka's default.
    delays_first_rebalance: bool,
    environment: &'static [(&'static str, &'static str)],
    /// A suite that skips what it ran before has failed too.
    passes_at_least: usize,
}

pub async fn clients() -> Result<()> {
    Suite { script: "suites/client_matrix.sh", passes_at_least: 46, ..Suite::default() }.run().await
}

pub async fn franz_go() -> Result<()> {
    Suite { script: "suites/franz_go.sh", passes_at_least: 168, ..Suite::default() }.run().await
}

/// Kafka's own admin client, producer and consumer of 4.x, by the tools built on them.
pub async fn case_30_java_clients_work_as_on_kafka() -> Result<()> {
    let suite = Suite {
        script: "suites/java_tools.sh",
        // The tools end before the second compiler of the JVM pays off.
        environment: &[("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1")],
        passes_at_least: 110,
        ..Suite::default()
    };
    suite.run().await
}

pub async fn trogdor() -> Result<()> {
    Suite { script: "suites/trogdor.sh", passes_at_least: 3, ..Suite::default() }.run().await
}

pub async fn librdkafka() -> Result<()> {
    let suite = Suite {
        script: "suites/librdkafka.sh",
        three_brokers: true,
        delays_first_rebalance: true,
        // Most of these tests wait for time-outs.
        environment: &[("RDK_FULL", "1"), ("RDK_PARALLEL", "4"), ("SUITE_TIMEOUT", "5400")],
        passes_at_least: 109,
    };
    suite.run().await
}

impl Suite {
    async fn run(self) -> Result<()> {
        let nodes =
            if self.three_brokers { ClusterSpec::new(1, 3).with_racks() } else { ClusterSpec::new(1, 1) };
        let spec = nodes
            .with("auto.create.topics.enable", "true")
            .with("num.partitions", "4")
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("allow.everyone.if.no.acl.found", "true")
            .with("default.replication.factor", "1")
            .with("min.insync.replicas", "1")
            .with("group.initial.rebalance.delay.ms", if self.delays_first_rebalance { "3000" } else { "0" })
            .with("group.consumer.heartbeat.interval.ms", "1000")
            .with("group.consumer.min.heartbeat.interval.ms", "500")
            .with("group.share.min.record.lock.duration.ms", "1000")
            // Kafka's defaults: the suites keep both processors busy.
            .with("broker.session.timeout.ms", "9000")
            .with("replica.lag.time.max.ms", "30000")
            .with("log.message.timestamp.after.max.ms", "9223372036854775807");
        let (cluster, _client) = start(spec).await?;
        let mut command = Command::new(script(self.script));
        command.arg(cluster.bootstrap()).env("SUITE_NICE", "0").envs(self.environment.iter().copied());
        let outcome = run(self.script, command, LIMIT).await?;
        let failed: Vec<&str> =
            outcome.output.lines().filter_map(|line| line.strip_prefix("FAIL ")).collect();
        // "NAME: N passed, N failed, N skipped". Exit code 1 says that the suite ran to its end.
        let last = outcome.output.lines().last().unwrap_or_default();
        ensure!(
            matches!(outcome.code, 0 | 1) && failed.is_empty(),
            "{last}: {failed:?} {}",
            outcome.errors.trim()
        );
        let passed = last.split(' ').nth(1).and_then(|count| count.parse().ok());
        ensure!(passed >= Some(self.passes_at_least), "{last}: {} have to pass", self.passes_at_least);
        note(last);
        Ok(())
    }
}
