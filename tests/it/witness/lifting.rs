//! Paris continues alone after it has won the term.

use anyhow::{Result, ensure};
use kagami_tests::bootstrap_listeners::await_open_at;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::process::Outcome;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_hold, await_status};
use serde_json::Value;

use super::fixture::{ORDERS, TIMEOUT_MS, alter_line, armed, start};
use crate::recovery::Stage;
use crate::support::batch;
use crate::synchronous::{ensure_waits, lose};

async fn await_entry_of_witness(stage: &Stage, verb: &str) -> Result<()> {
    let has_entry = |told: &Outcome| {
        let entries: Vec<Value> = serde_json::from_str(&told.output).unwrap_or_default();
        entries.iter().any(|entry| entry["verb"] == verb && entry["principal"] == "witness")
    };
    stage.sites.run_until("mirror history --cluster paris -o json", has_entry).await.map(drop)
}

#[tokio::test]
async fn an_idle_source_whose_answers_are_lost_continues_alone() -> Result<()> {
    let (mut stage, witness) = armed().await?;
    // On an overloaded machine, the head start might not be enough.
    witness.links.set(BERLIN, Link::Refused);
    stage.sites.set_link(Link::NoAnswers);
    await_hold(&stage.sites, PARIS, "lifted").await?;
    await_entry_of_witness(&stage, "unsync").await?;

    // After the lift, paris no longer needs the witness.
    witness.links.set(PARIS, Link::Refused);
    stage.paris.kill(1)?;
    stage.paris.restart(1)?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await.map(drop)
}

#[tokio::test]
async fn an_overdue_record_lifts_the_hold_although_the_standby_still_asks() -> Result<()> {
    let (mut stage, _witness) = armed().await?;
    stage.berlin.faults(1).hold("mirror.append")?;
    stage.paris.write(ORDERS, 0, batch(&["overdue"])).await?;
    await_entry_of_witness(&stage, "unsync").await
}

#[tokio::test]
async fn a_win_outlives_the_broker_that_has_claimed() -> Result<()> {
    const BEFORE_LIFT: &str = "mirror.witness.lift";
    let (mut stage, _witness) = armed().await?;
    stage.paris.faults(1).hold(BEFORE_LIFT)?;
    lose(&mut stage.berlin)?;
    stage.paris.faults(1).reached(BEFORE_LIFT).await?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["won, but not lifted"])).await?;
    stage.paris.kill(1)?;
    stage.paris.faults(1).release(BEFORE_LIFT)?;
    stage.paris.restart(1)?;
    stage.paris.write(ORDERS, 0, batch(&["alone"])).await.map(drop)
}

#[tokio::test]
async fn a_source_that_only_observes_neither_claims_nor_stands_back() -> Result<()> {
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("observe", TIMEOUT_MS)).await?;
    await_status(&stage.sites, PARIS, |status| status["holds"][0]["automatic_failover"]["mode"] == "observe")
        .await?;
    await_open_at(&stage.paris.cluster, None).await?;
    lose(&mut stage.berlin)?;
    await_entry_of_witness(&stage, "observe").await?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["waits"])).await?;
    witness.links.set(PARIS, Link::Refused);
    await_status(&stage.sites, PARIS, |status| {
        status["holds"][0]["automatic_failover"]["brokers_without_witness"][0] == 1
    })
    .await?;
    ensure_waits(&stage.paris, ORDERS, 0, batch(&["still waits"])).await?;
    ensure!(witness.store.keys("/claims/").is_empty());
    Ok(())
}
