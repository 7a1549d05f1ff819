//! Paris answers, but has had a grave fault for 30 s. The status fails, and berlin stays armed.

use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::json_schema;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_status, time_ms};
use kagami_tests::witness::{await_armed, is_armed};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::fixture::{ORDERS, Witness, alter_line, start};
use super::status::{await_sample, has_finding};
use super::takeover::entries;
use crate::recovery::Stage;
use crate::recovery::remedies::{await_remedies, run_remedies};
use crate::support::{batch, now_ms};

const LASTING: Duration = Duration::from_secs(30);

/// The timeout is long, so that no site acts because the machine is busy.
async fn armed(paris: ClusterSpec) -> Result<(Stage, Witness)> {
    let (mut stage, witness) = start(paris, ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("on", 10_000)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    Ok((stage, witness))
}

/// Waits until a finding with this code fails the status. The copy must still be ready.
async fn await_attention(stage: &Stage, site: &str, code: &str) -> Result<Value> {
    eventually(code, 3 * LASTING, || async {
        sleep(Duration::from_millis(500)).await;
        let (exit_code, status) = stage.sites.json(&format!("status --cluster {site}")).await?;
        let mut findings = status["findings"].as_array().into_iter().flatten();
        let is_found = findings.any(|found| found["code"] == code && found["severity"] == "attention");
        let is_ready = site == PARIS || status["mirrors"][0]["readiness"]["ready"] == true;
        ensure!(is_found && exit_code == 1 && is_ready, "{status:#}");
        json_schema::check("status", &status);
        Ok(Some(status))
    })
    .await
}

#[tokio::test]
#[ignore = "slow: the status waits 30 s"]
async fn a_source_without_its_witness_fails_both_statuses_and_the_standby_stays_armed() -> Result<()> {
    const GAUGE: &str = "kagami_mirror_source_without_witness";
    let (stage, witness) = armed(ClusterSpec::new(1, 1)).await?;
    let began = Instant::now();
    witness.links.set(PARIS, Link::Refused);
    await_attention(&stage, BERLIN, "witness_unreachable").await?;
    ensure!(began.elapsed() >= LASTING, "after {:?}", began.elapsed());
    await_attention(&stage, PARIS, "witness_unreachable").await?;
    await_armed(&stage.sites, BERLIN).await?;
    for side in [&stage.paris, &stage.berlin] {
        await_sample(side, 1, GAUGE, |value| value == 1.0).await?;
    }
    for line in await_remedies(&stage.sites, BERLIN, "witness_unreachable").await? {
        let told = stage.sites.run(&line).await?;
        ensure!(told.output.contains("witness"), "kagami {line}: {told:?}");
    }

    witness.links.set(PARIS, Link::Open);
    for (site, side) in [(PARIS, &stage.paris), (BERLIN, &stage.berlin)] {
        await_status(&stage.sites, site, |status| status["healthy"] == true).await?;
        await_sample(side, 1, GAUGE, |value| value == 0.0).await?;
    }
    Ok(())
}

#[tokio::test]
#[ignore = "slow: the status waits 30 s"]
async fn a_source_that_has_lost_two_of_three_brokers_needs_an_operator() -> Result<()> {
    const CODE: &str = "source_takes_no_writes";
    let (mut stage, _witness) = armed(ClusterSpec::new(1, 3)).await?;
    let leader = stage.paris.leader(ORDERS, 0).await?;
    let address = stage.paris.client.leader(ORDERS, 0).await?;
    let followers = Vec::from_iter(stage.paris.cluster.brokers().into_iter().filter(|id| *id != leader));
    let began = Instant::now();
    followers.iter().try_for_each(|id| stage.paris.kill(*id))?;
    let status = await_attention(&stage, BERLIN, CODE).await?;
    ensure!(began.elapsed() >= LASTING, "after {:?}", began.elapsed());
    let findings = status["findings"].to_string();
    for words in ["production cannot take writes", "1 of the 2 in-sync replicas", "an operator has to decide"]
    {
        ensure!(findings.contains(words), "{words}: {findings}");
    }
    stage.paris.client.assume_leader(ORDERS, 0, &address);
    let produced = stage.paris.client.produce_with(ORDERS, 0, batch(&["acks=1"]), 1, 10_000).await?;
    ensure!(produced.error_code == 0, "error {}: {:?}", produced.error_code, produced.message);
    // The command turns an age into a time, which is late by the time that the answer took.
    let latest_ms = now_ms() + 1_000;
    await_status(&stage.sites, BERLIN, |status| {
        let mirror = &status["mirrors"][0];
        mirror.to_string().contains("has not replicated its newest records")
            && time_ms(&mirror["complete_at"]).is_ok_and(|at_ms| at_ms <= latest_ms)
            && mirror["readiness"]["ready"] == true
    })
    .await?;
    await_status(&stage.sites, BERLIN, |status| is_armed(status) && has_finding(status, CODE)).await?;
    let claims = entries(&stage, "claim").await?;
    ensure!(claims.is_empty(), "{claims:#?}");
    run_remedies(&stage.sites, BERLIN, CODE).await?;

    stage.paris.restart(followers[0])?;
    await_status(&stage.sites, BERLIN, |status| {
        let is_current = time_ms(&status["mirrors"][0]["complete_at"]).is_ok_and(|at_ms| at_ms > latest_ms);
        is_current && is_armed(status) && !has_finding(status, CODE)
    })
    .await
    .map(drop)
}
