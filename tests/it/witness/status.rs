//! What the command, the HTTP API, the console and the metrics show of automatic failover.

use anyhow::{Context, Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{STATUS, await_status};
use kagami_tests::witness::{await_armed, is_armed};
use kagami_tests::{http, json_schema};
use serde_json::{Value, json};

use super::fixture::{ORDERS, TIMEOUT_MS, alter_line, armed, start};
use crate::http_api::{self, Api};
use crate::recovery::console::Visitor;
use crate::recovery::status::{await_advice, next_commands};
use crate::support::{LIMIT, Side, batch};
use crate::synchronous::alter;

const SOURCE_STATUS: &str = "status --cluster paris";

pub(super) async fn await_sample(
    side: &Side,
    node: i32,
    name: &str,
    is_right: impl Fn(f64) -> bool,
) -> Result<()> {
    eventually(name, LIMIT, || async {
        let page = http::get(&side.cluster.metrics_address(node), "/metrics").await?.body;
        let line = page.lines().find(|line| line.starts_with(name)).context("no sample")?;
        ensure!(is_right(line.rsplit(' ').next().unwrap_or_default().parse()?), "{line}");
        Ok(Some(()))
    })
    .await
}

fn arming(status: &Value) -> &Value {
    &status["mirrors"][0]["sync"]["automatic_failover"]
}

pub(super) fn has_finding(status: &Value, code: &str) -> bool {
    status["findings"].as_array().into_iter().flatten().any(|found| found["code"] == code)
}

#[tokio::test]
async fn both_sites_show_a_lost_witness_and_the_source_shows_that_it_stands_back() -> Result<()> {
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), http_api::spec(1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    let (sites, api) = (&stage.sites, Api::of(&stage.berlin.cluster, 101));
    let told = sites.kagami(&alter_line("on", TIMEOUT_MS)).await?;
    ensure!(told.contains("the witness") && !told.contains("PRODUCERS AT THE SOURCE WAIT"), "{told}");
    let page = sites.kagami(&format!("{STATUS} --wait")).await?;
    ensure!(page.contains("Automatic failover is armed"), "{page}");
    api.get_until("/v1/status", is_armed).await?;
    await_sample(&stage.berlin, 1, "kagami_mirror_failover_armed", |armed| armed == 1.0).await?;
    let console = Visitor::of(&stage, "").await?;
    console.await_page("/", "Automatic failover is armed").await?;

    witness.links.set_both(Link::Refused);
    // This comes first, because the warning fails the status after 30 s.
    await_status(sites, PARIS, |status| {
        status["healthy"] == true && has_finding(status, "witness_unreachable")
    })
    .await?;
    let lost =
        json!({"mode": "on", "armed": false, "cause": "witness_unreachable", "brokers_without_witness": [1]});
    let (code, status) = await_status(sites, BERLIN, |status| *arming(status) == lost).await?;
    json_schema::check("status", &status);
    ensure!(code == 1 && has_finding(&status, "not_armed"), "{status:#}");
    api.get_until("/v1/status", |status| *arming(status) == lost && status["ready"] == true).await?;
    console.await_page("/", "failover is not armed").await?;
    await_sample(&stage.berlin, 1, "kagami_mirror_failover_armed", |armed| armed == 0.0).await?;
    for side in [&stage.paris, &stage.berlin] {
        await_sample(side, 1, "kagami_mirror_witness_up", |up| up == 0.0).await?;
    }

    sites.set_link(Link::Refused);
    let (code, status) = await_status(sites, PARIS, |status| has_finding(status, "stands_back")).await?;
    json_schema::check("status", &status);
    assert_eq!((code, &status["holds"][0]["automatic_failover"]["stands_back"]), (1, &json!("isolated")));
    await_sample(&stage.paris, 1, "kagami_mirror_standing_back", |stands_back| stands_back == 1.0).await?;
    await_advice(sites, SOURCE_STATUS, "mirror unsync").await?;

    witness.links.set(PARIS, Link::Open);
    sites.run_until(SOURCE_STATUS, |told| told.output.contains("The witness has granted this")).await?;
    witness.links.set(BERLIN, Link::Open);
    await_status(sites, BERLIN, |status| arming(status)["cause"] == "source_has_won").await.map(drop)
}

#[tokio::test]
async fn the_advice_for_an_asynchronous_topic_arms_the_standby() -> Result<()> {
    let (mut stage, _witness) = start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(ORDERS, 1), ("audit", 1)]).await?;
    alter(&stage, "--config mirror.sync.topics=orders").await?;
    let sites = &stage.sites;
    sites.kagami(&alter_line("on", 10_000)).await?;
    let page = sites.run_until(STATUS, |told| told.output.contains("are not synchronous")).await?.output;
    let advice = next_commands(&page)?.into_iter().find(|line| line.starts_with("mirror alter"));
    let advice = advice.with_context(|| page.clone())?;
    sites.kagami(advice).await?;
    sites.kagami(&advice.replace(" --dry-run", "")).await?;
    await_armed(sites, BERLIN).await.map(drop)
}

#[tokio::test]
async fn a_copy_with_a_start_point_is_not_armed_and_its_advice_runs() -> Result<()> {
    let (mut stage, _witness) = start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.paris.client.create_topic(ORDERS, 1, 1, &[]).await?;
    stage.paris.write(ORDERS, 0, batch(&["old"])).await?;
    let (sites, source) = (&stage.sites, stage.sites.far_address(PARIS));
    let create = format!("mirror create --cluster berlin --mirror dr --source {source} --topic {ORDERS}");
    sites.kagami(&format!("{create} --config mirror.start.offset=latest")).await?;
    sites.kagami(&alter_line("on", 10_000)).await?;
    await_status(sites, BERLIN, |status| arming(status)["cause"] == "may_lose_records").await?;
    await_advice(sites, STATUS, "mirror failover").await
}

#[tokio::test]
async fn a_standby_that_has_taken_over_raises_its_alert_and_is_not_expected_to_be_armed() -> Result<()> {
    let (mut stage, _witness) = armed().await?;
    stage.paris.cluster.kill(1)?;
    let name = "kagami_mirror_last_automatic_failover_timestamp_seconds";
    await_sample(&stage.berlin, 101, name, |at| at > 0.0).await?;
    let (_, status) =
        await_status(&stage.sites, BERLIN, |status| status["mirrors"][0]["condition"] == "failed_over")
            .await?;
    ensure!(arming(&status)["cause"] == "failed_over" && !has_finding(&status, "not_armed"), "{status:#}");
    let page = http::get(&stage.berlin.cluster.metrics_address(1), "/metrics").await?.body;
    ensure!(!page.contains("kagami_mirror_failover_armed{"), "{page}");
    Ok(())
}
