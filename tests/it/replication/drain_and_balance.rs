//! `kagami broker list`, `drain` and `balance`, and the checks before a broker goes.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::sites::Sites;
use serde_json::{Value, json};

use crate::support::{LIMIT, Pair, Side, batch};

const BROKER_RESOURCE: i8 = 4;
const RATE: &str = "reassignment.throttled.rate";

/// Runs commands against one cluster.
struct Operator {
    sites: Sites,
    server: String,
}

impl Operator {
    fn at(side: &Side) -> Result<Operator> {
        Ok(Operator { sites: Sites::without_clusters()?, server: side.cluster.broker_address(1) })
    }

    fn line(&self, line: &str) -> String {
        format!("{line} --bootstrap-server {}", self.server)
    }

    async fn run(&self, verb: &str, flags: &str, expected: i32) -> Result<Value> {
        let (code, value) = self.sites.json(&self.line(&format!("{verb} {flags}"))).await?;
        ensure!(code == expected, "{verb} {flags}: exit code {code}: {value}");
        json_schema::check(verb, &value);
        Ok(value)
    }

    async fn await_replicas(&self, wanted: [u64; 2]) -> Result<()> {
        eventually("the replicas of both brokers", LIMIT, || async move {
            let list = self.run("broker list", "", 0).await?;
            Ok((list[0]["replicas"] == wanted[0] && list[1]["replicas"] == wanted[1]).then_some(()))
        })
        .await
    }
}

#[tokio::test]
async fn a_drain_outlives_its_command_and_a_balance_fills_the_broker_again() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 2)).await?;
    let operator = Operator::at(&side)?;
    side.client.create_topic("orders", 4, 1, &[]).await?;
    for partition in 0..4 {
        side.write("orders", partition, batch(&["x".repeat(50_000)])).await?;
    }
    let shrink = format!("--keep-brokers 1 --keep-controllers {}", side.cluster.controllers()[0]);
    let refused = operator.run("quorum check-shrink", "--keep-brokers 1 --keep-controllers 7", 1).await?;
    assert_eq!(refused["brokers"], json!([2]));
    assert_eq!(refused["controllers"], json!(side.cluster.controllers()));
    operator.run("broker drain", "--node-id 9", 1).await?;
    let preview = operator.run("broker drain", "--node-id 2 --dry-run", 0).await?;
    assert_eq!(preview["moves"].as_array().map(Vec::len), Some(2), "{preview}");
    assert_eq!(operator.run("broker list", "", 0).await?[1]["drained"], false);

    // One batch passes the throttle, and the other partition then waits for hours.
    let mut running = operator.sites.spawn(&operator.line("broker drain --node-id 2 --throttle 1"))?;
    running.await_text("partitions moved").await?;
    drop(running);
    operator.run("quorum check-shrink", &shrink, 1).await?;
    side.set_config(BROKER_RESOURCE, "", RATE, "100000000").await?;
    operator.await_replicas([4, 0]).await?;
    let deadline = tokio::time::Instant::now() + LIMIT;
    while side.configs(BROKER_RESOURCE, "", None).await?.contains_key(RATE) {
        ensure!(tokio::time::Instant::now() < deadline, "the throttle stays");
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    side.client.create_topic("later", 2, 1, &[]).await?;
    operator.await_replicas([6, 0]).await?;
    operator.run("quorum check-shrink", &shrink, 0).await?;
    operator.run("broker drain", "--node-id 1", 1).await?;

    operator.run("broker drain", "--node-id 2 --undo", 0).await?;
    let list = operator.line("broker list");
    operator.sites.run_until(&list, |said| said.code == 0 && !said.output.contains("drain")).await?;
    operator.run("broker balance", "--throttle 50MB", 0).await?;
    operator.await_replicas([3, 3]).await?;
    for partition in 0..4 {
        // A new client knows no old leader, and the new leader may learn of its partition a moment later.
        let client = &side.client;
        eventually(&format!("the record of orders-{partition}"), LIMIT, || async move {
            let answers = client.another().fetch_all("orders", partition, 0, None, true).await?;
            Ok(answers.iter().any(|one| one.records.len() > 50_000).then_some(()))
        })
        .await?;
    }

    side.stop(2)?;
    let unregister = "quorum unregister-broker --node-id 2";
    let mut asking = operator.sites.spawn_on_terminal(&operator.line(unregister))?;
    ensure!(asking.await_text("id to go on").await?.contains("still has 3 replicas"));
    asking.type_keys("no\n").await?;
    assert_eq!(asking.finish().await?.code, 1);
    let said = operator.sites.run(&operator.line(unregister)).await?;
    ensure!(said.code == 0 && said.errors.contains("no other broker has an in-sync replica"), "{said:?}");
    Ok(())
}

#[tokio::test]
async fn a_drain_moves_mirrored_and_internal_topics_and_the_copy_goes_on() -> Result<()> {
    let here = ClusterSpec::new(1, 2).with("mirror.state.topic.replication.factor", "1");
    let mut pair = Pair::start(ClusterSpec::new(1, 1), here).await?;
    pair.source.client.create_topic("orders", 1, 1, &[]).await?;
    pair.source.write("orders", 0, batch(&["before"])).await?;
    pair.mirror("orders", 1).await?;
    pair.caught_up("orders", 0).await?;
    pair.here.reassign("orders", &[2]).await?;
    pair.here.await_replicas("orders", &[2]).await?;

    let drained = Operator::at(&pair.here)?.run("broker drain", "--node-id 2", 0).await?;
    let moves = drained["moves"].as_array().context("no moves")?;
    for topic in ["orders", "__mirror_state"] {
        ensure!(moves.iter().any(|one| one["topic"] == topic), "{topic} has not moved: {drained}");
    }
    pair.source.write("orders", 0, batch(&["after"])).await?;
    assert_eq!(pair.caught_up("orders", 0).await?, 2);
    ensure!(
        pair.here.replica(1, "orders", 0)?.starts_with(&pair.source.replica(1, "orders", 0)?),
        "the copy differs"
    );
    Ok(())
}
