//! The report of a failover, through every interface.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::json_schema;
use kagami_tests::transactional::commit_behind_an_open_transaction;
use serde_json::{Value, json};

use super::TOPIC;
use crate::http_api::{Api, spec};
use crate::recovery::console::Visitor;
use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Partition, Wanted, batch, values};

const OTHER: &str = "payments";
const FAILOVER: &str = "mirror failover --cluster berlin --topic orders";

/// berlin has 1 plain record, and 3 records of a transaction whose marker it lacks. paris had reported 2 more offsets.
async fn lose_paris() -> Result<Stage> {
    // Only the broker's memory has the times of the syncs, and a lapsed session could take them.
    let berlin = spec(1).with("broker.session.timeout.ms", "9000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), berlin).await?;
    stage.mirror(&[(TOPIC, 1), (OTHER, 1)]).await?;
    stage.paris.write(TOPIC, 0, batch(&["plain"])).await?;
    let group = GroupOffset { group: "billing", topic: TOPIC };
    group.commit(&stage.paris.bootstrap(), 1, -1).await?;
    group.becomes(&stage.berlin.bootstrap(), 1).await?;
    let dry_run = format!("{FAILOVER} --dry-run");
    stage.sites.run_until(&dry_run, |told| told.output.contains("Group offsets   copied up to")).await?;
    commit_behind_an_open_transaction(&stage.paris.bootstrap(), TOPIC, &values("open", 3)).await?;
    let lags =
        |all: &[Partition]| all.iter().any(|one| (one.destination_offset, one.source_offset) == (4, 6));
    stage.berlin.await_described(DR, "the end of paris", lags).await?;
    stage.paris.kill(1)?;
    Ok(stage)
}

/// Gives the report as text.
async fn ensure_all_show(stage: &Stage, api: &Api, operation: &str, report: &Value) -> Result<String> {
    let kept = api.get_until("/v1/mirrors/dr/reports", |kept| kept["reports"][0] == *report).await?;
    ensure!(kept["are_kept"] == true, "{kept}");
    api.get_until(operation, |told| told["report"] == *report).await?;
    let (_, history) = stage.sites.json("mirror history --cluster berlin").await?;
    json_schema::check("mirror history", &history);
    ensure!(history == api.get("/v1/history").await?, "{history:#}");
    let number = &report["history_entries"][0];
    let entry = history.as_array().into_iter().flatten().find(|entry| entry["number"] == *number);
    let entry = entry.context("the failover has no entry")?;
    ensure!(entry["failover_report"] == *report, "{entry:#}");
    ensure!(entry["missing"].as_str().is_some_and(|text| text.contains("up to 2 records more")), "{entry:#}");

    let (code, repeated) = stage.sites.json(FAILOVER).await?;
    json_schema::check("mirror failover", &repeated);
    ensure!(
        code == 0 && repeated["report"] == *report && repeated["report_state"] == "stored",
        "{repeated:#}"
    );
    let listed = stage.sites.kagami("mirror history --cluster berlin --reports").await?;
    let text =
        listed.split("\n\n").find(|part| part.starts_with("Report of the failover")).context("no report")?;
    let page = stage.sites.kagami(FAILOVER).await?;
    ensure!(page.contains(text.trim_end()), "{page}\nlacks\n{text}");

    let console = Visitor::of(stage, "").await?;
    let shown = console.await_page(&format!("/report?cluster=berlin&number={number}"), "Truncated").await?;
    let shown = shown.replace("<code>", "`").replace("</code>", "`");
    for row in text.lines().skip(1).filter_map(|line| line.get(18..)) {
        ensure!(shown.contains(row), "{shown}\nlacks\n{row}");
    }
    Ok(text.trim_end().to_owned())
}

#[tokio::test]
async fn a_failover_over_http_leaves_one_report_for_all_interfaces_and_beyond_a_restart() -> Result<()> {
    let mut stage = Box::pin(lose_paris()).await?;
    let api = Api::of(&stage.berlin.cluster, 101);
    let failover = json!({"kind": "failover", "topics": [TOPIC]});
    // The failover does not wait for its report, and what clients write meanwhile does not count as copied.
    stage.berlin.cluster.faults(101).hold("failover.report")?;
    let done = api.operate("POST /v1/mirrors/dr/operations", failover, "done").await?;
    ensure!(done["report_state"] == "pending" && done["report"].is_null(), "{done:#}");
    stage.berlin.write(TOPIC, 0, batch(&values("ours", 10))).await?;
    stage.berlin.cluster.faults(101).release("failover.report")?;

    let operation = format!("/v1/operations/{}", done["id"].as_str().unwrap_or_default());
    let report = api.get_until(&operation, |told| told["report_state"] == "stored").await?["report"].take();
    let paths = "/records/reported_missing /truncated/records /truncated/unfinished/transactions /partitions";
    let numbers = Vec::from_iter(paths.split(' ').map(|path| report.pointer(path).and_then(Value::as_i64)));
    ensure!(numbers == [2, 3, 1, 1].map(Some) && report["nothing_lost"] == false, "{report:#}");
    ensure!(report["made_drill_final"] == false, "{report:#}");
    for time in [&report["records"]["complete_up_to"], &report["group_offsets"]["copied_up_to"]] {
        ensure!(time.is_string() && time.as_str() <= report["at"].as_str(), "{report:#}");
    }
    let file = report["affected_partitions"][0]["salvage_file"].as_str().context("no salvage file")?;
    ensure!(stage.sites.kagami(&format!("topic dump {file}")).await?.matches("open-").count() == 3);
    let text = Box::pin(ensure_all_show(&stage, &api, &operation, &report)).await?;
    ensure!(text.contains(file), "{text}");

    // The oldest request gets a report too, although the pause has ended the sync of the group offsets.
    stage.sites.kagami("mirror pause --cluster berlin").await?;
    stage.berlin.remove(DR, OTHER).await?;
    let kept = api.get_until("/v1/mirrors/dr/reports", |kept| kept["reports"][1].is_object()).await?;
    let second = &kept["reports"][1];
    ensure!(second["topics"]["names"] == json!([OTHER]), "{second:#}");
    ensure!(second["group_offsets"]["copied_up_to"].is_string(), "{second:#}");

    for node in [1, 101] {
        stage.berlin.kill(node)?;
    }
    for node in [101, 1] {
        stage.berlin.restart(node)?;
    }
    stage.berlin.await_start().await?;
    stage.berlin.await_partitions(DR, TOPIC, 1, Wanted::Writable).await?;
    eventually("the reports after the restart", LIMIT, || async {
        Ok((api.get("/v1/mirrors/dr/reports").await? == kept).then_some(()))
    })
    .await?;
    assert_eq!(Box::pin(ensure_all_show(&stage, &api, &operation, &report)).await?, text);
    Ok(())
}
