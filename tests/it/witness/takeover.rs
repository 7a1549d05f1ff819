//! When the standby takes over by itself, and when it does not.

use std::time::Duration;

use anyhow::{Context, Result};
use common::mirror_state::MIRROR_STATE_TOPIC;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::{BERLIN, PARIS};
use kagami_tests::status::{await_status, roles};
use kagami_tests::witness::await_armed;
use serde_json::Value;
use tokio::time::sleep;

use super::fixture::{ORDERS, Witness, alter_line, armed, start};
use crate::recovery::Stage;
use crate::support::{LIMIT, batch, values};
use crate::synchronous::{consumed, ensure_synchronous, lose, revive};

/// The entries of berlin's history with this verb.
pub(super) async fn entries(stage: &Stage, verb: &str) -> Result<Vec<Value>> {
    let (_, history) = stage.sites.json("mirror history --cluster berlin").await?;
    let all = history.as_array().context("the history is no list")?;
    Ok(all.iter().filter(|entry| entry["verb"] == verb).cloned().collect())
}

/// On a busy machine, paris could otherwise win the term just before the test's fault.
async fn keep_paris_from_claiming(stage: &Stage, witness: &Witness) -> Result<()> {
    witness.links.set(PARIS, Link::Refused);
    await_armed(&stage.sites, BERLIN).await.map(drop)
}

async fn await_cause(stage: &Stage, cause: &str) -> Result<()> {
    let has_cause = |status: &Value| status["mirrors"][0]["sync"]["automatic_failover"]["cause"] == cause;
    await_status(&stage.sites, BERLIN, has_cause).await.map(drop)
}

#[tokio::test]
async fn the_standby_replaces_a_frozen_source_and_fences_it_when_it_wakes() -> Result<()> {
    let (mut stage, witness) = armed().await?;
    stage.paris.write(ORDERS, 0, batch(&values("before", 3))).await?;
    keep_paris_from_claiming(&stage, &witness).await?;
    let nodes = [stage.paris.cluster.brokers(), stage.paris.cluster.controllers()].concat();
    nodes.iter().try_for_each(|id| stage.paris.pause(*id))?;

    let failover = eventually("the report of the failover", LIMIT, || async {
        Ok(entries(&stage, "failover").await?.pop().filter(|entry| entry["failover_report"].is_object()))
    })
    .await?;
    assert_eq!(failover["principal"], "witness");
    assert_eq!(failover["failover_report"]["automatic"], true);
    assert_eq!(failover["failover_report"]["nothing_lost"], true, "{failover:#}");
    assert_eq!(entries(&stage, "claim").await?.len(), 1);
    assert_eq!(consumed(&mut stage.berlin, ORDERS, 0).await?, values("before", 3));
    assert_eq!(stage.berlin.write(ORDERS, 0, batch(&values("after", 1))).await?, 3);

    nodes.iter().try_for_each(|id| stage.paris.resume(*id))?;
    await_status(&stage.sites, PARIS, |status| roles(status) == ["superseded"]).await?;
    let history = "mirror history --cluster paris -o json";
    stage.sites.run_until(history, |outcome| outcome.output.contains("fence-source")).await.map(drop)
}

#[tokio::test]
async fn a_standby_that_has_won_gives_up_the_term_if_the_source_answers_again() -> Result<()> {
    const CLAIMED: &str = "mirror.witness.standby.claimed";
    let (mut stage, witness) = armed().await?;
    let broker = stage.berlin.cluster.brokers()[0];
    stage.berlin.cluster.faults(broker).hold(CLAIMED)?;
    keep_paris_from_claiming(&stage, &witness).await?;
    stage.sites.set_link(Link::Refused);
    stage.berlin.cluster.faults(broker).reached(CLAIMED).await?;
    witness.links.set(PARIS, Link::Open);
    let cause = |status: &Value| status["holds"][0]["automatic_failover"]["stands_back"].clone();
    await_status(&stage.sites, PARIS, |status| cause(status) == "standby_has_won").await?;

    stage.sites.set_link(Link::Open);
    await_status(&stage.sites, PARIS, |status| status["holds"][0].is_object() && cause(status).is_null())
        .await?;
    stage.berlin.cluster.faults(broker).release(CLAIMED)?;
    keep_paris_from_claiming(&stage, &witness).await?;
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await?;
    assert!(entries(&stage, "failover").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_standby_that_restarts_during_an_outage_is_armed_only_after_the_source_is_back() -> Result<()> {
    let (mut stage, witness) = armed().await?;
    keep_paris_from_claiming(&stage, &witness).await?;
    let broker = stage.berlin.cluster.brokers()[0];
    stage.berlin.stop(broker)?;
    lose(&mut stage.paris)?;
    stage.berlin.restart(broker)?;
    await_cause(&stage, "new_coordinator").await?;
    revive(&mut stage.paris)?;
    await_cause(&stage, "source_lacks_witness").await?;
    witness.links.set(PARIS, Link::Open);
    await_armed(&stage.sites, BERLIN).await?;
    assert!(entries(&stage, "claim").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn an_observer_notes_an_outage_only_if_none_of_its_brokers_gets_an_answer() -> Result<()> {
    /// The standby waits 3 s. No condition shows that it has done nothing.
    const LONGER_THAN_THE_WAIT: Duration = Duration::from_millis(4_500);
    let berlin = ClusterSpec::new(1, 2).with("mirror.state.topic.num.partitions", "1");
    let (mut stage, witness) = start(ClusterSpec::new(1, 1), berlin).await?;
    stage.mirror(&[(ORDERS, 1)]).await?;
    stage.sites.kagami(&alter_line("observe", 1_000)).await?;
    await_armed(&stage.sites, BERLIN).await?;
    let objects = witness.store.keys("");

    let coordinator = stage.berlin.leader(MIRROR_STATE_TOPIC, 0).await?;
    stage.sites.set_link(Link::SilentFor { pid: stage.berlin.cluster.pid(coordinator)? });
    sleep(LONGER_THAN_THE_WAIT).await;
    assert!(entries(&stage, "observe").await?.is_empty());

    stage.sites.set_link(Link::Open);
    await_status(&stage.sites, BERLIN, |status| status["mirrors"][0]["sync"]["state"] == "in_sync").await?;
    await_armed(&stage.sites, BERLIN).await?;
    lose(&mut stage.paris)?;
    let noted =
        eventually("the entry", LIMIT, || async { Ok(entries(&stage, "observe").await?.pop()) }).await?;
    assert_eq!(noted["detail"], "would have tried to fail over");
    assert_eq!(witness.store.keys(""), objects);
    assert!(entries(&stage, "failover").await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_standby_without_its_quorum_does_not_report_that_it_is_armed() -> Result<()> {
    let (mut stage, witness) = armed().await?;
    keep_paris_from_claiming(&stage, &witness).await?;
    let controller = stage.berlin.cluster.controllers()[0];
    stage.berlin.kill(controller)?;
    await_status(&stage.sites, BERLIN, |status| {
        let arming = &status["mirrors"][0]["sync"]["automatic_failover"];
        arming["mode"] == "on" && arming["armed"].is_null()
    })
    .await?;
    stage.berlin.restart(controller)?;
    await_armed(&stage.sites, BERLIN).await.map(drop)
}
