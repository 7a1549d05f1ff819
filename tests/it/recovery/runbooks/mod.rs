//! The pages of docs/runbooks as they are written. A shell runs each command, with the test's paths in place of the
//! package's paths. Each line below a command must be in its output; `...` stands for any text. The comments
//! `<!-- step: ... -->` cause the trouble, and check what no command shows.

mod lost_backup;
mod steps;

use anyhow::{Context, Result, bail, ensure};
use kagami_tests::cluster::{ClusterSpec, binary};
use kagami_tests::eventually::eventually;
use kagami_tests::s3::S3;
use kagami_tests::sites::{BERLIN, PARIS, salvage_directory};
use kagami_tests::small_disk::SmallDisk;
use kagami_tests::status::STATUS;
use kagami_tests::{http, json_schema, process};
use tokio::process::Command;

use super::Stage;
use super::status::run_next_commands;
use crate::failover::t02_documented::{Entry, entries, words};
use crate::support::{LIMIT, Side, batch, values};
use crate::witness::fixture::{self, Witness};

const PAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/runbooks");
const TOPIC: &str = "orders";
/// Lines and columns.
const SCREEN: (usize, usize) = (40, 124);

struct Operator {
    stage: Stage,
    /// The machine on which the operator types.
    site: &'static str,
    node: i32,
    expected_code: i32,
    /// The restore point that the operator has found.
    point: i64,
    /// The owner that the status has named.
    owner: String,
    witness: Option<Witness>,
    bucket: Option<S3>,
}

impl Operator {
    async fn start(berlin: ClusterSpec) -> Result<Operator> {
        Ok(Operator::at(Stage::start(ClusterSpec::new(1, 1), berlin).await?))
    }

    fn at(stage: Stage) -> Operator {
        Operator {
            stage,
            site: BERLIN,
            node: 1,
            expected_code: 0,
            point: -1,
            owner: String::new(),
            witness: None,
            bucket: None,
        }
    }

    async fn with_mirror(berlin: ClusterSpec) -> Result<Operator> {
        let mut operator = Operator::start(berlin).await?;
        operator.stage.mirror(&[(TOPIC, 1)]).await?;
        operator.stage.paris.write(TOPIC, 0, batch(&values("first", 10))).await?;
        operator.stage.caught_up(TOPIC, 0).await?;
        Ok(operator)
    }

    fn side(&mut self, site: &str) -> &mut Side {
        if site == PARIS { &mut self.stage.paris } else { &mut self.stage.berlin }
    }

    async fn follow(&mut self, name: &str) -> Result<()> {
        let page = std::fs::read_to_string(format!("{PAGES}/{name}.md"))?.replace("\\\n", "");
        ensure!(
            page.matches("```").count() == 2 * page.matches("```console\n$ ").count(),
            "a block does not run"
        );
        let page = page.replace("CLUSTER_ID", self.stage.berlin.cluster.cluster_id());
        let page = page.replace("PARIS_ID", self.stage.paris.cluster.cluster_id());
        (self.site, self.node) = (BERLIN, 1);
        for entry in entries(&page) {
            let done = match &entry {
                Entry::Step(step) => Box::pin(self.step(step)).await,
                Entry::Command { line, prints } => Box::pin(self.command(line, prints)).await,
            };
            done.with_context(|| format!("runbook {name}: {entry:?}"))?;
        }
        Ok(())
    }

    async fn command(&mut self, line: &str, prints: &[String]) -> Result<()> {
        let line = line.trim_start_matches("sudo ").trim_start_matches("-u kagami ");
        if let Some((verb, unit)) = line.strip_prefix("systemctl ").and_then(|rest| rest.split_once(' ')) {
            return self.systemctl(verb, unit).await;
        }
        let (line, code) = (self.localized(line), std::mem::take(&mut self.expected_code));
        // An operator looks again.
        let asks_levels = line.contains(" upgrade ") && line.contains("--dry-run");
        let only_looks = line.contains(" status ")
            || line.contains(" describe ")
            || line.contains(" backup check ")
            || asks_levels;
        if only_looks && !line.contains("--wait") {
            let this = &*self;
            return eventually(&line, LIMIT, || async { this.shell(&line, code, prints).await.map(Some) })
                .await;
        }
        self.shell(&line, code, prints).await
    }

    fn localized(&mut self, line: &str) -> String {
        let (site, node, own) = (self.site, self.node, self.stage.sites.directory().to_owned());
        let line = line.replace("POINT_ID", &self.point.to_string()).replace("EARLIER_OWNER", &self.owner);
        let cluster = &self.side(site).cluster;
        let line = line
            .replace("--max-age 15m", "--max-age 10s")
            .replace("--for 15m", "--for 1s")
            .replace(" STORE", " /etc/kagami/broker.properties")
            .replace("berlin-1.example.org", cluster.host());
        let paths = [
            ("/etc/kagami/controller.properties", cluster.properties(node).to_owned()),
            ("/etc/kagami/broker.properties", cluster.properties(node).to_owned()),
            ("/var/lib/kagami/controller", cluster.data_directory(node)),
            ("/var/lib/kagami/broker", cluster.data_directory(node)),
            ("/var/lib/kagami/salvage", salvage_directory(cluster, node)),
            ("/etc/kagami", own.clone()),
            ("/var/backups/kagami", own.clone()),
            ("/mnt/backup", own.clone()),
            ("/mnt/spare", own),
        ];
        paths.iter().fold(line, |line, (packaged, here)| line.replace(packaged, &here.to_string_lossy()))
    }

    async fn shell(&self, line: &str, code: i32, prints: &[String]) -> Result<()> {
        let site = if line.contains("--cluster paris") { PARIS } else { BERLIN };
        let mut shell = Command::new("bash");
        shell
            .args(["-c", &format!("PATH=$PROGRAMS:$PATH; {line}")])
            .env("PROGRAMS", binary("kagami")?.with_file_name(""))
            .env("KAGAMI_CLUSTERS", self.stage.sites.cluster_files(site))
            .current_dir(self.stage.sites.directory());
        let outcome = process::run(line, shell, 3 * LIMIT).await?;
        ensure!(outcome.code == code, "exit code {}:\n{}{}", outcome.code, outcome.output, outcome.errors);
        for shown in prints {
            let fits = |printed: &str| {
                let printed = words(printed);
                let mut parts = shown.split("...").map(str::trim);
                parts.try_fold(printed.as_str(), |rest, part| Some(rest.split_once(part)?.1)).is_some()
            };
            ensure!(outcome.output.lines().any(fits), "the page shows {shown:?}, but:\n{}", outcome.output);
        }
        Ok(())
    }

    /// As with systemd, a start returns when the node is ready.
    async fn systemctl(&mut self, verb: &str, unit: &str) -> Result<()> {
        let (site, node) = (self.site, self.node);
        let cluster = &mut self.side(site).cluster;
        let daemon = if cluster.brokers().contains(&node) { "kagami-broker" } else { "kagami-controller" };
        ensure!(unit == daemon, "node {node} has no unit {unit}");
        match verb {
            "stop" => return cluster.stop(node),
            "restart" => cluster.stop(node)?,
            "start" => {}
            _ => bail!("systemctl {verb} is not known"),
        }
        if !cluster.is_running(node) {
            cluster.start_node(node)?;
        }
        let address = cluster.metrics_address(node);
        let is_ready = || async { Ok(http::get(&address, "/readyz").await?.is_ok().then_some(())) };
        eventually("the node is ready", LIMIT, is_ready).await.with_context(|| cluster.log(node))
    }
}

#[tokio::test]
async fn case_40_runbooks_drill_source_lost_and_failback() -> Result<()> {
    let mut operator = Operator::with_mirror(ClusterSpec::new(1, 1)).await?;
    for name in ["drill", "source-lost", "failback"] {
        operator.follow(name).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_runbook_frees_a_source_whose_strict_copy_is_lost() -> Result<()> {
    Operator::with_mirror(ClusterSpec::new(1, 1)).await?.follow("copy-lost").await
}

#[tokio::test]
async fn the_runbook_arms_a_pair_whose_witness_was_emptied() -> Result<()> {
    let (stage, witness) = fixture::armed().await?;
    Operator { witness: Some(witness), ..Operator::at(stage) }.follow("witness").await
}

#[tokio::test]
async fn the_runbook_rebuilds_a_lost_site() -> Result<()> {
    Operator::with_mirror(ClusterSpec::new(1, 1)).await?.follow("site-lost").await
}

#[tokio::test]
async fn case_40_runbook_partition_failed() -> Result<()> {
    Operator::with_mirror(ClusterSpec::new(1, 1)).await?.follow("partition-failed").await
}

#[tokio::test]
async fn the_runbook_of_a_copy_that_is_not_ready_makes_it_ready() -> Result<()> {
    Operator::with_mirror(ClusterSpec::new(1, 1)).await?.follow("not-ready").await
}

#[tokio::test]
async fn the_runbook_finishes_a_failover_with_one_of_three_brokers() -> Result<()> {
    // The broker that is left must be in each ISR, also on a slow machine.
    let berlin = ClusterSpec::new(1, 3).with("replica.lag.time.max.ms", "30000");
    let mut operator = Operator::with_mirror(berlin).await?;
    for topic in [TOPIC, "__mirror_state"] {
        operator.stage.berlin.client.await_isr(topic, 3, LIMIT).await?;
    }
    operator.follow("failover-waits").await
}

#[tokio::test]
async fn the_runbook_brings_back_records_that_the_source_has_deleted() -> Result<()> {
    let s3 = S3::start()?;
    let berlin = s3.tiering(ClusterSpec::new(1, 1)).with("log.remote.storage.enable", "true");
    Operator::with_mirror(berlin).await?.follow("records-deleted").await
}

#[tokio::test]
async fn the_runbook_rebuilds_a_cluster_from_its_bucket_with_and_without_the_source() -> Result<()> {
    let s3 = S3::start()?;
    let berlin = s3.tiering(ClusterSpec::new(1, 1)).with("log.remote.storage.enable", "true");
    Operator::with_mirror(berlin).await?.follow("cluster-lost").await
}

#[tokio::test]
async fn the_runbook_continues_the_earlier_backup_of_a_machine_that_was_set_up_again() -> Result<()> {
    let s3 = S3::start()?;
    let paris = ClusterSpec::new(1, 1).with("log.retention.check.interval.ms", "200");
    let berlin = s3.tiering(ClusterSpec::new(1, 1)).with("log.remote.storage.enable", "true");
    Operator { bucket: Some(s3), ..Operator::at(Stage::start(paris, berlin).await?) }
        .follow("backup-lost")
        .await
}

#[tokio::test]
async fn the_runbook_of_a_backup_that_has_stopped_makes_its_check_pass() -> Result<()> {
    Operator::start(ClusterSpec::new(1, 1)).await?.follow("backup-fails").await
}

#[tokio::test]
async fn the_runbook_of_an_attacked_backup_verifies_an_earlier_state_and_begins_anew() -> Result<()> {
    Operator::start(ClusterSpec::new(1, 1)).await?.follow("backup-attacked").await
}

#[tokio::test]
async fn case_40_runbook_node_down() -> Result<()> {
    let mut operator = Operator::start(ClusterSpec::new(1, 2)).await?;
    operator.stage.berlin.client.create_topic(TOPIC, 1, 2, &[]).await?;
    operator.follow("node-down").await
}

#[tokio::test]
async fn case_40_runbook_quorum_lost() -> Result<()> {
    let mut operator = Operator::with_mirror(ClusterSpec::new(3, 1)).await?;
    operator.follow("quorum-lost").await?;

    // Case 6. The runbook has left two voters, so the quorum needs both.
    let Stage { sites, berlin, .. } = &mut operator.stage;
    berlin.cluster.kill(102)?;
    let page = sites.run_until(STATUS, |told| told.output.contains("runbook quorum-lost")).await?.output;
    // Without a quorum, the advised `quorum describe` would wait for its whole time limit.
    berlin.cluster.start_node(102)?;
    eventually("the advice runs", LIMIT, || async { run_next_commands(sites, &page).await.map(Some) }).await
}

#[tokio::test]
async fn case_40_runbooks_upgrade_and_certificate_expired() -> Result<()> {
    let mut operator = Operator::start(ClusterSpec::new(1, 1)).await?;
    operator.follow("upgrade").await?;
    json_schema::check(
        "quorum upgrade",
        &operator.stage.sites.json("quorum upgrade --cluster berlin").await?.1,
    );
    operator.follow("certificate-expired").await
}

#[tokio::test]
async fn case_40_runbook_disk_full() -> Result<()> {
    let mut operator = Operator::start(ClusterSpec::new(1, 1)).await?;
    let berlin = &mut operator.stage.berlin;
    berlin.stop(1)?;
    let data = berlin.cluster.data_directory(1);
    let identity = std::fs::read(data.join("meta.properties"))?;
    let Some(_mounted) = SmallDisk::mount(data.clone(), 4 << 20)? else { return Ok(()) };
    std::fs::write(data.join("meta.properties"), identity)?;
    operator.systemctl("start", "kagami-broker").await?;
    operator.stage.berlin.client.create_topic(TOPIC, 1, 1, &[]).await?;
    operator.follow("disk-full").await
}

#[tokio::test]
async fn the_program_holds_each_runbook_on_one_screen() -> Result<()> {
    let mut command = Command::new(binary("kagami")?);
    command.args(["runbook", "-o", "json"]);
    let listed = serde_json::from_str(&process::run("runbook", command, LIMIT).await?.success("runbook")?)?;
    json_schema::check("runbook", &listed);
    let runbooks = serde_json::Value::as_array(&listed).context("a list")?;
    assert_eq!(runbooks.len(), std::fs::read_dir(PAGES)?.count());
    for runbook in runbooks {
        let (name, text) = (&runbook["name"], runbook["text"].as_str().context("a text")?);
        // The interop scenario round-trip-guards follows the runbook that needs Apache Kafka.
        let is_followed = name == "failback-kafka" || include_str!("mod.rs").contains(&name.to_string());
        ensure!(is_followed, "no test follows {name}");
        ensure!(
            text.lines().count() <= SCREEN.0 && text.lines().all(|line| line.len() <= SCREEN.1),
            "{text}"
        );
        for heading in ["YOU SEE", "IT MEANS", "DO", "DONE WHEN"] {
            ensure!(text.lines().any(|line| line == heading), "{name} lacks {heading}");
        }
    }
    Ok(())
}
