//! Switchovers under Kafka's own producers, and from Apache Kafka.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use protocol::record_batch::BatchBuilder;
use tokio::process::Command;

use super::note;
use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::foreign::script;
use crate::group_offset::GroupOffset;
use crate::kafka::RealKafka;
use crate::process::Conversation;
use crate::sites::{BERLIN, PARIS, Sites};
use crate::transactional::batch_of;

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 12;
/// Each producer writes 500 records a second.
const PRODUCERS: usize = 5;
/// In records a second, before each switchover.
const LEAST_RATE: f64 = 2_000.0;
const NAME: &str = "kafka.test";
const LIMIT: Duration = Duration::from_secs(90);
const BILLING: GroupOffset<'static> = GroupOffset { group: "billing", topic: TOPIC };

/// The start of a JVM must not cost a broker its session.
fn spec() -> ClusterSpec {
    ClusterSpec::new(1, 1).with("broker.session.timeout.ms", "30000")
}

pub async fn cases_22_23_java_producers_move_without_a_restart() -> Result<()> {
    let (sites, paris, berlin) = Box::pin(Sites::start(spec(), spec())).await?;
    Client::new(&paris.bootstrap()).create_topic(TOPIC, PARTITIONS, 1, &[]).await?;
    mirror(&sites, PARIS).await?;
    let [hosts, new_hosts, settings] =
        ["hosts", "hosts.new", "producer.properties"].map(|name| sites.directory().join(name));
    let point_to = |cluster: &Cluster| {
        fs::write(&new_hosts, format!("127.0.0.1 localhost\n{} {NAME}\n", cluster.host()))?;
        fs::rename(&new_hosts, &hosts)
    };
    point_to(&paris)?;
    fs::write(&settings, "acks=all\n")?;
    let mut java = Command::new(script("interop/java.sh"));
    java.args(["SteadyProducers", TOPIC, &PARTITIONS.to_string()]);
    java.env(
        "JAVA_TOOL_OPTIONS",
        format!("-Djdk.net.hosts.file={} -Dsun.net.inetaddr.ttl=0", hosts.display()),
    );
    let mut java = Conversation::start("SteadyProducers.java", java)?;
    let address = paris.broker_address(1);
    let (_, port) = address.rsplit_once(':').context("a port")?;
    for producer in 0..PRODUCERS {
        java.ask(&format!("start {producer} {NAME}:{port} {}", settings.display()), LIMIT).await?;
    }

    let (mut old, mut new) = ((PARIS, &paris), (BERLIN, &berlin));
    for round in 1..=2 {
        BILLING.commit(&old.1.bootstrap(), round, -1).await?;
        let rate = await_load(old.1).await?;
        let (code, told) = sites
            .json(&format!("mirror switchover --cluster {} --from {} --move-clients", new.0, old.0))
            .await?;
        ensure!(code == 0, "{told}");
        let pause_ms = told["pause_ms"].as_u64().context("the pause")?;
        ensure!(BILLING.read(&new.1.bootstrap()).await?.0 == round, "the group's offset was not copied");
        point_to(new.1)?;
        let changed = Instant::now();
        java.ask("progress", LIMIT).await?;
        let moved = changed.elapsed();
        note(&format!(
            "to {} at {rate:.0} records/s: pause {pause_ms} ms; producers {moved:.1?} after the DNS change",
            new.0
        ));
        // The benchmark `switchover` has the goal. This bound only finds a switchover that waits for a time-out.
        ensure!(pause_ms < 5_000, "the pause lasted {pause_ms} ms");
        std::mem::swap(&mut old, &mut new);
    }
    for producer in 0..PRODUCERS {
        java.ask(&format!("stop {producer}"), LIMIT).await?;
    }
    // If the old side had acknowledged a record after a hand-over, that record would be missing here.
    note(&format!("{} acknowledged records, each once and in order", java.ask("verify 0", LIMIT).await?));
    sites.run_until(&format!("mirror verify --cluster {}", new.0), |outcome| outcome.code == 0).await?;
    Ok(())
}

/// A busy machine can spoil a sample. Then the switchover waits for a sample with the full load.
async fn await_load(cluster: &Cluster) -> Result<f64> {
    eventually("the full load", LIMIT, || async {
        let rate = rate_at(cluster).await?;
        ensure!(rate >= LEAST_RATE, "only {rate:.0} records/s");
        Ok(Some(rate))
    })
    .await
}

async fn rate_at(cluster: &Cluster) -> Result<f64> {
    let mut client = Client::new(&cluster.bootstrap());
    let before: i64 = client.end_offsets(TOPIC, PARTITIONS, false).await?.iter().sum();
    let began = Instant::now();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let after: i64 = client.end_offsets(TOPIC, PARTITIONS, false).await?.iter().sum();
    Ok((after - before) as f64 / began.elapsed().as_secs_f64())
}

async fn mirror(sites: &Sites, source: &str) -> Result<()> {
    sites.kagami(&format!("mirror create --cluster berlin --mirror dr --source {source}")).await?;
    let add = format!("mirror add --cluster berlin --mirror dr --topic {TOPIC} --wait");
    sites.run_until(&add, |outcome| outcome.code == 0).await.map(drop)
}

pub async fn from_kafka() -> Result<()> {
    let kafka = RealKafka::start("4.4.0", 1).await?;
    let (sites, _, berlin) = Box::pin(Sites::start(spec(), spec())).await?;
    let mut client = Client::new(&kafka.bootstrap());
    client.create_topic(TOPIC, 2, 1, &[]).await?;
    mirror(&sites, &kafka.bootstrap()).await?;
    let batch = || batch_of(BatchBuilder::new(), &["a".to_owned(), "b".to_owned()]);
    let written = client.produce(TOPIC, 0, batch()).await?;
    ensure!(written.error_code == 0, "{written:?}");
    BILLING.commit(&kafka.bootstrap(), 1, -1).await?;

    let line = format!("mirror switchover --cluster berlin --from {}", kafka.bootstrap());
    let refused = sites.run(&line).await?;
    ensure!(refused.code == 2 && refused.errors.contains("--yes"), "{refused:?}");
    let line = format!("{line} --writers-stopped");
    note(&sites.kagami(&line).await?);
    ensure!(BILLING.read(&berlin.bootstrap()).await?.0 == 1, "the group's offset was not copied");
    let written = Client::new(&berlin.bootstrap()).produce(TOPIC, 0, batch()).await?;
    ensure!(written.base_offset == 2, "{written:?}");
    sites.kagami(&line).await?;
    client.produce(TOPIC, 1, batch()).await?;
    let late = sites.run(&line).await?;
    ensure!(late.code == 1 && late.errors.contains("lacks 2 records"), "{late:?}");
    Ok(())
}
