//! Metrics and log events have the same names in the programs, the alerts, the dashboard and the reference.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::http::get;
use kagami_tests::proxy::Link;
use regex::Regex;

use super::Stage;
use crate::structure::{root, sources};
use crate::support::{LIMIT, Side, batch};

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).expect(path)
}

/// What the first group of the pattern matches, at all places of the text.
fn found(pattern: &str, text: &str) -> BTreeSet<String> {
    Regex::new(pattern).expect(pattern).captures_iter(text).map(|groups| groups[1].to_owned()).collect()
}

/// The rows of a reference page by the name in their first cell.
fn rows(page: &str) -> BTreeMap<String, Vec<String>> {
    let text = read(&format!("docs/reference/{page}.md"));
    let rows =
        text.lines().filter_map(|line| line.strip_prefix("| `")?.strip_suffix(" |")?.split_once("` | "));
    rows.map(|(name, cells)| (name.to_owned(), cells.split(" | ").map(str::to_owned).collect())).collect()
}

async fn scrape(side: &Side, node: i32) -> Result<String> {
    Ok(get(&side.cluster.metrics_address(node), "/metrics").await?.body)
}

async fn await_sample(side: &Side, name: &str, is_right: impl Fn(f64) -> bool) -> Result<()> {
    eventually(name, LIMIT, || async {
        let page = scrape(side, 1).await?;
        let line = page.lines().find(|line| line.starts_with(name)).context("no sample")?;
        ensure!(is_right(line.rsplit(' ').next().unwrap_or_default().parse()?), "{line}");
        Ok(Some(()))
    })
    .await
}

/// Compares name, type and help of each metric, and the labels of each sample.
fn compare_with_reference(role: &str, page: &str) -> Result<()> {
    let reference = rows("metrics");
    let of_role = reference.iter().filter(|(_, cells)| cells[2] == role || cells[2] == "both");
    let written: BTreeSet<String> =
        of_role.map(|(name, cells)| format!("{name} {} {}", cells[1], cells[3])).collect();
    let mut served = BTreeSet::new();
    let label = Regex::new(r#"[{,](\w+)=""#)?;
    for groups in Regex::new(r"# HELP (\w+) (.*)\n# TYPE \w+ (\w+)\n((?:[^#].*\n)*)")?.captures_iter(page) {
        let (_, [name, help, kind, samples]) = groups.extract();
        let name = if kind == "counter" { format!("{name}_total") } else { name.to_owned() };
        ensure!(served.insert(format!("{name} {kind} {help}")), "{name} is served twice");
        let (Some(cells), Some(sample)) = (reference.get(&name), samples.lines().next()) else { continue };
        let labels: Vec<&str> =
            label.captures_iter(sample).map(|groups| groups.extract::<1>().1[0]).collect();
        ensure!(labels.join(", ") == cells[0].trim_matches('-'), "{sample}: the reference has {}", cells[0]);
    }
    let (only_served, only_written) = (&served - &written, &written - &served);
    ensure!(
        served == written,
        "only at the {role}: {only_served:#?}\nonly in the reference: {only_written:#?}"
    );
    Ok(())
}

#[tokio::test]
async fn case_37_nodes_serve_the_metrics_and_log_the_events_of_the_reference() -> Result<()> {
    let counting = ClusterSpec::new(1, 1).with("metrics.topic.bytes.enable", "true");
    let mut stage = Stage::start(counting, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[("orders", 1)]).await?;
    let records = batch(&["a", "b"]);
    stage.paris.write("orders", 0, records.clone()).await?;
    stage.caught_up("orders", 0).await?;
    stage.berlin.consume("orders", 0).await?;
    // A fetch that is repeated counts again.
    let whole_batches = |bytes: f64| bytes > 0.0 && bytes % records.len() as f64 == 0.0;
    await_sample(&stage.paris, r#"kagami_topic_received_bytes_total{topic="orders"}"#, whole_batches).await?;
    await_sample(&stage.paris, r#"kagami_topic_sent_bytes_total{topic="orders"}"#, whole_batches).await?;
    await_sample(&stage.berlin, r#"kagami_mirror_fetched_bytes_total{mirror="dr"}"#, whole_batches).await?;
    // That gauge has a sample for each topic of a coordinator, and for no other topic.
    let page = scrape(&stage.berlin, 1).await?.replace("kagami_coordinator_partitions_failing{topic=", "");
    ensure!(!page.contains("{topic="), "topics are counted by default");
    for name in ["kagami_mirror_source_up", "kagami_log_directory_online"] {
        await_sample(&stage.berlin, name, |value| value == 1.0).await?;
    }
    for side in [&stage.paris, &stage.berlin] {
        compare_with_reference("broker", &scrape(side, 1).await?)?;
        compare_with_reference("controller", &scrape(side, 101).await?)?;
    }
    stage.sites.set_link(Link::Refused);
    await_sample(&stage.berlin, r#"kagami_mirror_errors_total{mirror="dr",step="fetch"}"#, |count| {
        count > 0.0
    })
    .await?;

    stage.berlin.stop(1)?;
    let happened = "daemon.ready daemon.stopped quorum.leader quorum.voters broker.unfenced broker.fenced \
                    partition.leader config.changed mirror.command mirror.state";
    let reference = rows("events");
    for event in happened.split(' ') {
        let line = eventually(event, LIMIT, || async {
            let log = stage.berlin.cluster.log(1) + &stage.berlin.cluster.log(101);
            Ok(log.lines().find(|line| line.contains(&format!("event=\"{event}\""))).map(str::to_owned))
        });
        let line = line.await?;
        for field in found(r"`(\w+)`", &reference[event][1]) {
            ensure!(line.contains(&format!(" {field}=")), "no field {field} in {line}");
        }
    }
    Ok(())
}

#[test]
fn case_37_the_reference_has_the_events_of_the_code() {
    let files = ["common", "raft-log", "controller", "broker"].into_iter().flat_map(sources);
    let code: String = files.map(|source| source.text).collect();
    assert_eq!(found(r#"\bevent = "([^"]+)""#, &code), rows("events").into_keys().collect());
}

#[test]
fn case_37_alerts_dashboard_and_documents_name_only_metrics_that_exist() -> Result<()> {
    let reference = rows("metrics");
    let parts = ["start", "backup", "standby", "outage", "two-sites", "cluster", "runbooks"];
    let mut folders = Vec::from(parts.map(|part| root().join("docs").join(part)));
    folders.push(root().join("scripts/monitoring"));
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let text = fs::read_to_string(&path).unwrap_or_default();
            // After `^` stands a pattern for grep.
            for name in found(r"[^\w^]((?:kagami|process)_[a-z][a-z_]+)", &text) {
                ensure!(
                    reference.contains_key(name.trim_end_matches("_bucket")),
                    "{name} in {}",
                    path.display()
                );
            }
        }
    }
    Ok(())
}

#[test]
fn case_37_each_alert_has_two_tests_a_runbook_and_a_row() {
    let (rules, tests) = (read("scripts/monitoring/alerts.yml"), read("scripts/monitoring/alerts.test.yml"));
    let alerts = found(r"- alert: (\w+)", &rules);
    assert_eq!(alerts, found(r"alertname: (\w+)\s+exp_alerts:\s+- ", &tests), "cases that fire");
    assert_eq!(alerts, found(r"alertname: (\w+)\s+exp_alerts: \[\]", &tests), "cases that stay quiet");
    assert_eq!(alerts, found(r"\| `(Kagami\w+)`", &read("docs/standby/monitor.md")));
    assert_eq!(alerts.len(), rules.matches(" runbook: ").count());
    for runbook in found(r" runbook: (\S+)", &rules) {
        assert!(root().join(format!("docs/runbooks/{runbook}.md")).is_file(), "no runbook {runbook}");
    }
}
