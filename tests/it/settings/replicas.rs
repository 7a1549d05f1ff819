//! How many replicas a copy gets, if the controllers have no default.

use anyhow::{Result, ensure};
use kagami_mirror::reason::ReasonCode;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::sites::BERLIN;
use kagami_tests::status::await_status;

use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Wanted};

/// Two brokers at each site, and a mirror without topics.
async fn without_default() -> Result<Stage> {
    let mut stage = Stage::start(ClusterSpec::new(1, 2), ClusterSpec::new(1, 2)).await?;
    stage.berlin.kill(101)?;
    stage.berlin.cluster.set_properties(101, &[("default.replication.factor", "-")])?;
    stage.berlin.restart(101)?;
    stage.sites.kagami("status --cluster berlin --wait").await?;
    stage.mirror(&[]).await?;
    Ok(stage)
}

async fn replicas_of_new_copy(stage: &mut Stage, topic: &str) -> Result<usize> {
    stage.berlin.add(DR, topic).await?;
    stage.berlin.await_partitions(DR, topic, 1, Wanted::State("MIRRORING")).await?;
    stage.berlin.client.await_leaders(topic, 1).await?;
    Ok(stage.berlin.partition(topic, 0).await?.replica_nodes.len())
}

#[tokio::test]
async fn a_stopped_broker_counts_for_the_replicas_of_a_copy_and_a_drained_one_does_not() -> Result<()> {
    let mut stage = without_default().await?;
    for topic in ["orders", "payments"] {
        stage.paris.client.create_topic(topic, 1, 2, &[]).await?;
    }
    stage.berlin.stop(2)?;
    stage.berlin.client.await_brokers(1, LIMIT).await?;
    assert_eq!(replicas_of_new_copy(&mut stage, "orders").await?, 2);
    stage.berlin.restart(2)?;
    stage.berlin.await_isr_of("orders", 0, &[1, 2]).await?;
    stage.berlin.set_config(4, "", common::metadata::moves::DRAINED_BROKERS, "2").await?;
    assert_eq!(replicas_of_new_copy(&mut stage, "payments").await?, 1);
    Ok(())
}

#[tokio::test]
async fn a_reassignment_at_the_source_gives_no_copy_more_replicas_and_no_warning() -> Result<()> {
    let mut stage = without_default().await?;
    // A move to a stopped broker does not end.
    stage.paris.stop(2)?;
    stage.paris.client.await_brokers(1, LIMIT).await?;
    for topic in ["old", "new", "growing"] {
        stage.paris.client.create_topic(topic, 1, 1, &[]).await?;
    }
    assert_eq!(replicas_of_new_copy(&mut stage, "old").await?, 1);
    for (topic, replicas) in [("old", &[2][..]), ("new", &[2][..]), ("growing", &[1, 2][..])] {
        stage.paris.reassign(topic, replicas).await?;
    }
    assert_eq!(replicas_of_new_copy(&mut stage, "new").await?, 1);
    assert_eq!(replicas_of_new_copy(&mut stage, "growing").await?, 2);
    let (_, status) =
        await_status(&stage.sites, BERLIN, |status| status["mirrors"][0]["readiness"]["ready"] == true)
            .await?;
    let reasons = status["mirrors"][0]["readiness"]["reasons"].to_string();
    ensure!(!reasons.contains(ReasonCode::FewerReplicas.name()), "{reasons}");
    Ok(())
}
