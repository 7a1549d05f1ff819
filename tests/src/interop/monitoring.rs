//! The files of scripts/monitoring in a real Prometheus, which scrapes two clusters.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use protocol::record_batch::BatchBuilder;
use regex::Regex;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::sleep;

use crate::client::Client;
use crate::cluster::{Cluster, ClusterSpec};
use crate::eventually::eventually;
use crate::foreign::script;
use crate::http;
use crate::process::{self, Conversation};
use crate::sites::{BERLIN, PARIS, Sites};
use crate::transactional::{Producer, Version, batch_of};

const LIMIT: Duration = Duration::from_secs(60);
const PORT: u16 = 9900;
/// Has data only after the failover.
const LAST_FAILOVER: &str = "kagami_mirror_last_failover_duration_seconds";
/// These clusters have no TLS, no synchronous mirror and no tiering. They do not live until the rule for the quarter
/// runs, so only promtool tests that rule.
const ABSENT: [&str; 8] = [
    "kagami:rpo_met:ratio_90d",
    "kagami_certificate_expiry_timestamp_seconds",
    "kagami_mirror_sync_blocked_partitions",
    "kagami_mirror_sync_lifted",
    "kagami_mirror_failover_armed",
    "kagami_mirror_standing_back",
    "kagami_mirror_witness_up",
    "kagami_remote_",
];

pub async fn case_37_prometheus_takes_alerts_and_dashboard() -> Result<()> {
    promtool(&["test", "rules", &script("monitoring/alerts.test.yml").to_string_lossy()]).await?;
    let (sites, mut paris, berlin) = Sites::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    let (address, queries) = (format!("{}:{PORT}", berlin.host()), dashboard_queries()?);
    let _prometheus =
        prometheus(sites.directory(), &address, &queries, [(PARIS, &paris), (BERLIN, &berlin)]).await?;

    Client::new(&paris.bootstrap()).create_topic("orders", 1, 1, &[]).await?;
    let source = sites.far_address(PARIS);
    sites
        .kagami(&format!("mirror create --cluster berlin --mirror dr --source {source} --topic orders"))
        .await?;
    await_data(&address, r#"count(up{job="kagami"} == 1) == 4"#).await?;
    await_data(&address, "abs(time() - kagami_mirror_complete_timestamp_seconds) < 30").await?;
    await_data(&address, r#"absent(ALERTS{severity="page"})"#).await?;
    case_07_a_stall_of_the_source_fires_no_alert(&address, &paris).await?;
    Box::pin(a_healthy_backup_fires_no_alert(&sites, &paris)).await?;

    // An open transaction and a refused write give the remaining panels their data.
    let values = ["a".to_owned()];
    let mut producer =
        Producer::start(Client::new(&paris.bootstrap()), "open", Version::Two, 600_000).await?;
    producer.send("orders", 0, &values).await?;
    Client::new(&berlin.bootstrap()).produce("orders", 0, batch_of(BatchBuilder::new(), &values)).await?;
    let with_data = queries.iter().filter(|query| !ABSENT.iter().any(|name| query.contains(name)));
    let (later, now): (Vec<_>, Vec<_>) = with_data.partition(|query| query.contains(LAST_FAILOVER));
    for query in now {
        await_data(&address, query).await?;
    }

    paris.kill(1)?;
    for (alert, cluster) in [("NodeDown", PARIS), ("PartitionWithoutLeader", PARIS), ("SourceSilent", BERLIN)]
    {
        let firing =
            format!(r#"ALERTS{{alertname="Kagami{alert}",cluster="{cluster}",alertstate="firing"}}"#);
        await_data(&address, &firing).await?;
    }
    sites.kagami("mirror failover --cluster berlin --all").await?;
    await_data(&address, later.first().context("no panel shows the last failover")?).await?;
    await_data(&address, r#"absent(ALERTS{severity="page",cluster="berlin"})"#).await
}

async fn case_07_a_stall_of_the_source_fires_no_alert(address: &str, source: &Cluster) -> Result<()> {
    source.pause(1)?;
    // If Prometheus missed the stall, its silence would prove nothing.
    let seen = await_data(address, r#"ALERTS{alertname="ShippedNodeDown",cluster="paris"}"#);
    let (seen, ()) = tokio::join!(seen, sleep(Duration::from_secs(3)));
    source.resume(1)?;
    seen?;
    // An alert that is still pending could fire later.
    await_data(address, r#"absent(ALERTS{severity="page"})"#).await?;
    await_data(address, r#"absent_over_time(ALERTS{alertname=~"Shipped.+",alertstate="firing"}[1h])"#).await
}

/// The rules get three hours of what the process serves once it has caught up.
async fn a_healthy_backup_fires_no_alert(sites: &Sites, source: &Cluster) -> Result<()> {
    let (directory, address) = (sites.directory(), format!("{}:{PORT}", source.host()));
    fs::create_dir(directory.join("store"))?;
    let line =
        format!("backup run --from {} --to store --directory data --metrics {address}", source.bootstrap());
    let mut backup = sites.spawn(&line)?;
    backup.await_text("The backup has caught up").await?;
    let (page, file) = (http::get(&address, "/metrics").await?.body, directory.join("backup.test.yml"));
    let samples = page.lines().filter(|line| !line.starts_with('#') && !line.contains("_bucket{"));
    let series = samples.chain(["up 1"]).filter_map(|line| {
        let (series, value) = line.rsplit_once(' ').filter(|(_, value)| *value != "NaN")?;
        let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
        let is_recent_time = name.ends_with("_timestamp_seconds") && !name.contains("expiry");
        Some(json!({
            "series": format!(r#"{name}{{job="kagami",cluster="backup",instance="a",{labels}"#),
            "values": if is_recent_time { "0+240x45".to_owned() } else { format!("{value}x45") },
        }))
    });
    let silence = json!({"expr": "count_over_time(ALERTS[3h])", "eval_time": "3h", "exp_samples": []});
    let test =
        json!({"interval": "4m", "input_series": Vec::from_iter(series), "promql_expr_test": [silence]});
    let rules = [script("monitoring/alerts.yml")];
    fs::write(&file, json!({"rule_files": rules, "evaluation_interval": "4m", "tests": [test]}).to_string())?;
    promtool(&["test", "rules", &file.to_string_lossy()]).await
}

/// With values in the place of Grafana's variables.
fn dashboard_queries() -> Result<Vec<String>> {
    let dashboard: Value = serde_json::from_str(&fs::read_to_string(script("monitoring/dashboard.json"))?)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let targets = panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    let fill = |query: &str| {
        query.replace("$__rate_interval", "5m").replace("$cluster", BERLIN).replace("$mirror", "dr")
    };
    targets.map(|target| target["expr"].as_str().map(fill).context("a target without a query")).collect()
}

/// Checks the rules, and starts the server. The server has each alert twice: `KagamiNAME` waits one second, and
/// `ShippedNAME` waits as long as alerts.yml says.
async fn prometheus(
    directory: &Path,
    address: &str,
    queries: &[String],
    clusters: [(&str, &Cluster); 2],
) -> Result<Conversation> {
    // JSON is YAML too.
    let record = |(index, query)| json!({"record": format!("panel:{index}"), "expr": query});
    let rules: Vec<Value> = queries.iter().enumerate().map(record).collect();
    let (panels, alerts) = (directory.join("panels.yml"), script("monitoring/alerts.yml"));
    fs::write(&panels, json!({"groups": [{"name": "panels", "rules": rules}]}).to_string())?;
    promtool(&["check", "rules", &panels.to_string_lossy(), &alerts.to_string_lossy()]).await?;

    let alerts = fs::read_to_string(alerts)?;
    fs::write(directory.join("alerts.yml"), &*Regex::new(r" for: \w+")?.replace_all(&alerts, " for: 1s"))?;
    fs::write(
        directory.join("shipped.yml"),
        alerts.replace("alert: Kagami", "alert: Shipped").replace("record: kagami:", "record: shipped:"),
    )?;
    let targets = clusters.map(|(name, cluster)| {
        json!({"labels": {"cluster": name}, "targets": [cluster.metrics_address(1), cluster.metrics_address(101)]})
    });
    let config = json!({
        "global": {"scrape_interval": "1s", "evaluation_interval": "500ms"},
        "rule_files": ["alerts.yml", "shipped.yml"],
        "scrape_configs": [{"job_name": "kagami", "static_configs": targets}],
    });
    fs::write(directory.join("prometheus.yml"), config.to_string())?;
    let mut command = Command::new("prometheus");
    command.current_dir(directory).args(["--config.file=prometheus.yml", "--storage.tsdb.path=samples"]);
    command.arg(format!("--web.listen-address={address}"));
    Conversation::start("prometheus", command)
}

async fn promtool(arguments: &[&str]) -> Result<()> {
    let mut command = Command::new("promtool");
    command.args(arguments);
    process::run("promtool", command, 2 * LIMIT)
        .await?
        .success(&format!("promtool {}", arguments.join(" ")))
        .map(drop)
}

async fn await_data(address: &str, query: &str) -> Result<()> {
    let path: String =
        query.bytes().fold("/api/v1/query?query=".to_owned(), |path, byte| format!("{path}%{byte:02x}"));
    eventually(query, LIMIT, || async {
        let answer = http::get(address, &path).await?.body;
        ensure!(answer.contains(r#""result":[{"#), "{answer}");
        Ok(Some(()))
    })
    .await
}
