//! `quorum recover` from a controller that knows less than the brokers.

use std::fs;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::json_schema;

use super::restore::{await_production, copy_snapshot, lose_controller};
use super::{DR, Stage};
use crate::support::{Wanted, batch, values_of};

#[tokio::test]
async fn a_recovery_with_the_brokers_snapshots_keeps_a_failover_that_the_survivor_missed() -> Result<()> {
    // With a short session, a busy machine fences the broker.
    let spec = ClusterSpec::new(3, 1).with("broker.session.timeout.ms", "9000");
    let mut stage = Stage::start(ClusterSpec::new(1, 1), spec).await?;
    stage.mirror(&[("orders", 1)]).await?;
    stage.paris.write("orders", 0, batch(&["copied"])).await?;
    stage.caught_up("orders", 0).await?;
    stage.sites.kagami("quorum backup --cluster paris --to foreign").await?;

    let berlin = &mut stage.berlin;
    let controllers = berlin.cluster.controllers();
    berlin.await_same_metadata(&controllers).await?;
    let leader = berlin.active_controller().await?;
    let followers: Vec<i32> = controllers.into_iter().filter(|id| *id != leader).collect();
    let (survivor, other) = (followers[0], followers[1]);
    berlin.stop(survivor)?;
    berlin.remove(DR, "orders").await?;
    berlin.await_partitions(DR, "orders", 1, Wanted::Writable).await?;
    berlin.write("orders", 0, batch(&["after the failover"])).await?;
    lose_controller(berlin, leader)?;
    lose_controller(berlin, other)?;
    copy_snapshot(&stage, 1).await?;

    let Stage { sites, berlin, .. } = &mut stage;
    let whole = fs::read(sites.directory().join("broker-1.snapshot"))?;
    fs::write(sites.directory().join("short"), &whole[..whole.len() - 1])?;
    let inspect = format!("quorum recover --config {}", berlin.cluster.properties(survivor).display());
    let recover = format!("{inspect} --keep {survivor} --lost {leader},{other} --confirm");
    let before = sites.kagami(&inspect).await?;
    for (flags, code, words) in [
        ("--dry-run", 0, "both sites can accept writes"),
        ("--broker 1=broker-1.snapshot --dry-run", 0, ""),
        ("--broker 1=foreign", 1, "another cluster"),
        ("--broker 1=short", 1, "no usable snapshot"),
        ("--lost-broker 2", 1, "may know newer metadata"),
    ] {
        let outcome = sites.run(&format!("{recover} {flags}")).await?;
        ensure!(outcome.code == code && outcome.errors.contains(words), "{flags}: {outcome:?}");
    }
    assert_eq!(sites.kagami(&inspect).await?, before, "a dry run or a refusal has written");
    let (code, recovered) = sites.json(&format!("{recover} --broker 1=broker-1.snapshot")).await?;
    ensure!(code == 0 && recovered["newest"]["broker"] == 1, "{recovered}");
    json_schema::check("quorum recover", &recovered);

    // Only a broker that follows the recovered quorum learns of a new topic.
    berlin.restart(survivor)?;
    berlin.active_controller().await?;
    berlin.client.create_topic("later", 1, 1, &[]).await?;
    berlin.write("later", 0, batch(&["in a new topic"])).await?;
    berlin.await_partitions(DR, "orders", 1, Wanted::Writable).await?;
    berlin.write("orders", 0, batch(&["after the recovery"])).await?;
    let all = ["copied", "after the failover", "after the recovery"];
    assert_eq!(values_of(&berlin.consume("orders", 0).await?)?, all);
    await_production(sites).await
}
