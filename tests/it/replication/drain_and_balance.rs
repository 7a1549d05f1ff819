//! `kagami broker list`, `drain` and `balance`, and the checks before a broker goes.

use std::fs;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::{Cluster, ClusterSpec, copy_directory};
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::sites::Sites;
use kagami_tests::small_disk::SmallDisk;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{LIMIT, Pair, Side, batch, slots};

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

    /// Until `open`, all new partitions go to the other brokers.
    async fn keep_empty(&self, broker: i32) -> Result<()> {
        self.run("broker drain", &format!("--node-id {broker}"), 0).await.map(drop)
    }

    async fn open(&self, broker: i32) -> Result<()> {
        self.run("broker drain", &format!("--node-id {broker} --undo"), 0).await?;
        let list = self.line("broker list");
        self.sites.run_until(&list, |said| said.code == 0 && !said.output.contains("drain")).await.map(drop)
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

    operator.open(2).await?;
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

const SMALL_DISK_BYTES: usize = 30_000_000;

/// Two brokers. Broker 2 has the log directories `2/a` and `2/b`, and a small disk at each mount point.
async fn with_small_disks(root: &TempDir, mount_points: &[&str]) -> Result<Option<(Side, Vec<SmallDisk>)>> {
    let mut disks = Vec::new();
    for path in mount_points {
        let Some(disk) = SmallDisk::mount(root.path().join(path), SMALL_DISK_BYTES)? else { return Ok(None) };
        disks.push(disk);
    }
    let spec = ClusterSpec::new(1, 2).with_broker_directories(2);
    let room = slots::take(&[&spec]).await?;
    let mut side = Side::of(Cluster::format(spec)?);
    side.hold(room);
    let (first, second) = (root.path().join("2/a"), root.path().join("2/b"));
    copy_directory(&side.cluster.data_directory(2), &first)?;
    copy_directory(&side.cluster.further_directory(2, 2), &second)?;
    let directories = format!("{},{}", first.display(), second.display());
    side.cluster.set_properties(2, &[("log.dirs", directories.as_str())])?;
    for node in [side.cluster.controllers(), side.cluster.brokers()].concat() {
        side.cluster.start_node(node)?;
    }
    side.await_start().await?;
    Ok(Some((side, disks)))
}

async fn write_megabytes(side: &mut Side, topic: &str, partition: i32, megabytes: usize) -> Result<()> {
    for _ in 0..megabytes {
        side.write(topic, partition, batch(&["x".repeat(1_000_000)])).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_drain_gives_each_replica_a_disk_with_room_for_it() -> Result<()> {
    let root = TempDir::new()?;
    let Some((mut side, disks)) = with_small_disks(&root, &["2/a", "2/b"]).await? else { return Ok(()) };
    let operator = Operator::at(&side)?;
    operator.keep_empty(2).await?;
    side.client.create_topic("orders", 4, 1, &[]).await?;
    for (partition, megabytes) in [(0, 18), (1, 1), (2, 18), (3, 1)] {
        write_megabytes(&mut side, "orders", partition, megabytes).await?;
    }
    operator.open(2).await?;

    // The sum of the free space is enough, but only one disk can take a large replica.
    disks[1].resize(17_000_000)?;
    let refused = operator.run("broker drain", "--node-id 1 --dry-run", 1).await?;
    assert_eq!(refused["stuck"].as_array().map(Vec::len), Some(1), "{refused}");

    disks[1].resize(SMALL_DISK_BYTES)?;
    operator.run("broker drain", "--node-id 1", 0).await?;
    for disk in &disks {
        assert_ne!(disk.path.join("orders-0").exists(), disk.path.join("orders-2").exists());
    }
    Ok(())
}

#[tokio::test]
async fn a_move_leaves_room_for_other_topics_and_names_the_disk_that_it_waits_for() -> Result<()> {
    let root = TempDir::new()?;
    let Some((mut side, disks)) = with_small_disks(&root, &["2"]).await? else { return Ok(()) };
    let operator = Operator::at(&side)?;
    for (topic, other_broker) in [("orders", 2), ("payments", 1)] {
        side.set_config(BROKER_RESOURCE, "", "drained.brokers", &other_broker.to_string()).await?;
        side.client.create_topic(topic, 1, 1, &[]).await?;
    }
    write_megabytes(&mut side, "orders", 0, 32).await?;
    let list = operator.run("broker list", "", 0).await?;
    let free_bytes = list[1]["free_bytes"].as_u64().context("no free space")?;
    ensure!(free_bytes <= SMALL_DISK_BYTES as u64, "two directories on one disk count twice: {list}");

    // Kafka's tool does not look at the free space.
    side.reassign("orders", &[2]).await?;
    let cause =
        format!("Broker 2 has too little free space on the disk of {}/a (orders-0)", disks[0].path.display());
    operator.sites.run_until(&operator.line("broker list"), |said| said.output.contains(&cause)).await?;
    write_megabytes(&mut side, "payments", 0, 1).await?;
    let drain = operator.line("broker drain --node-id 1 --timeout 2");
    operator.sites.run_until(&drain, |said| said.code == 3 && said.errors.contains(&cause)).await?;

    disks[0].resize(2 * SMALL_DISK_BYTES)?;
    side.await_replicas("orders", &[2]).await
}

#[tokio::test]
async fn a_move_to_a_stopped_broker_names_it_and_ends_with_its_drain() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 2)).await?;
    let operator = Operator::at(&side)?;
    operator.keep_empty(2).await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    side.stop(2)?;
    side.reassign("orders", &[2]).await?;
    let list = operator.line("broker list");
    operator
        .sites
        .run_until(&list, |said| said.output.contains("Broker 2 is not running (orders-0)"))
        .await?;
    operator.run("broker drain", "--node-id 2", 0).await?;
    side.await_replicas("orders", &[1]).await
}

#[tokio::test]
async fn a_broker_may_go_only_after_it_has_looked_at_its_disks_and_found_no_records() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 2)).await?;
    let operator = Operator::at(&side)?;
    let shrink = format!("--keep-brokers 1 --keep-controllers {}", side.cluster.controllers()[0]);
    let advises_removal = |drained: &Value| drained["next"].to_string().contains("unregister-broker");
    let salvage = side.cluster.data_directory(2).join("salvage");
    let (file, records) = (salvage.join("orders-0/00000000000000000000.1.0.log"), batch(&["truncated"]));
    fs::create_dir_all(salvage.join("orders-0"))?;
    fs::write(&file, &records)?;

    let found = json!([{ "path": salvage, "files": 1, "bytes": records.len() }]);
    let drained = operator.run("broker drain", "--node-id 2", 0).await?;
    ensure!(drained["set_aside"] == found && !advises_removal(&drained), "{drained}");
    for verb in ["broker drain", "quorum unregister-broker"] {
        assert_eq!(operator.run(verb, "--node-id 2 --dry-run", 0).await?["set_aside"], found);
    }
    assert_eq!(operator.run("quorum check-shrink", &shrink, 1).await?["disks_to_keep"], json!([2]));

    fs::remove_file(&file)?;
    let again =
        drained["next"][0].as_str().and_then(|next| next.strip_prefix("kagami ")).context("no advice")?;
    let (_, drained) = operator.sites.json(again).await?;
    ensure!(drained["disks_checked"] == true && advises_removal(&drained), "{drained}");
    operator.run("quorum check-shrink", &shrink, 0).await?;

    side.stop(2)?;
    let drained = operator.run("broker drain", "--node-id 2", 0).await?;
    ensure!(drained["disks_checked"] == false && !advises_removal(&drained), "{drained}");
    assert_eq!(operator.run("quorum check-shrink", &shrink, 0).await?["disks_to_keep"], json!([2]));
    let mut asking =
        operator.sites.spawn_on_terminal(&operator.line("quorum unregister-broker --node-id 2"))?;
    ensure!(asking.await_text("id to go on").await?.contains("could not be checked"));
    asking.type_keys("2\n").await?;
    assert_eq!(asking.finish().await?.code, 0);
    let check = operator.line(&format!("quorum check-shrink {shrink}"));
    operator.sites.run_until(&check, |said| said.code == 0).await.map(drop)
}

#[tokio::test]
async fn a_balance_gives_a_new_broker_its_share_of_each_topic() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 2)).await?;
    let operator = Operator::at(&side)?;
    operator.keep_empty(2).await?;
    for topic in ["orders", "payments"] {
        side.client.create_topic(topic, 4, 1, &[]).await?;
    }
    for partition in 0..4 {
        side.write("payments", partition, batch(&["paid"])).await?;
    }
    operator.open(2).await?;
    let balanced = operator.run("broker balance", "", 0).await?;
    let moves = balanced["moves"].as_array().context("no moves")?;
    let moved = ["orders", "payments"].map(|topic| moves.iter().filter(|one| one["topic"] == topic).count());
    assert_eq!(moved, [2, 2], "{balanced}");
    Ok(())
}
