//! A node answers only when its answer is true.

use std::fs;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;

use super::fixture::{nodes, start};
use crate::support::{Power, Side};

#[tokio::test]
async fn the_quorum_survives_a_power_cut_of_all_nodes_after_large_changes() -> Result<()> {
    const TOPICS: usize = 24;
    let (power, spec) = Power::watch(ClusterSpec::new(3, 1))?;
    let mut side = Side::start(spec).await?;
    // Each entry is small, but a page of such entries is above 128 KiB.
    let large = (0..4_000).map(|partition| format!("{partition}:1")).collect::<Vec<_>>().join(",");
    for number in 0..TOPICS {
        let configs = [("leader.replication.throttled.replicas", large.as_str())];
        side.client.create_topic(&format!("t{number}"), 1, 1, &configs).await?;
    }
    nodes(&side).into_iter().try_for_each(|node| side.kill(node))?;
    let mut blobs = 0;
    for node in side.cluster.controllers() {
        let quorum = side.cluster.data_directory(node).join("quorum");
        blobs += fs::read_dir(quorum.join("store/blobs"))?.count();
        power.cut(&quorum)?;
    }
    ensure!(blobs > 0, "no page was large enough for a blob");
    start(&mut side).await?;
    assert_eq!(side.client.metadata(None).await?.topics.len(), TOPICS);
    Ok(())
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn a_broker_that_starts_before_its_controller_names_itself_in_its_first_answer() -> Result<()> {
    use std::time::Duration;

    use kagami_tests::client::Client;
    use kagami_tests::cluster::Cluster;
    use kagami_tests::eventually::eventually;
    use kagami_tests::http::get;

    use crate::support::LIMIT;

    let mut cluster = Cluster::format(ClusterSpec::new(1, 1))?;
    cluster.faults(1).hold("broker.heartbeat")?;
    cluster.start_node(1)?;
    cluster.start_node(101)?;
    eventually("a broker that has caught up", LIMIT, || async {
        Ok(get(&cluster.metrics_address(1), "/readyz").await?.body.contains("fenced").then_some(()))
    })
    .await?;
    let mut client = Client::new(&cluster.bootstrap());
    let mut asking = Box::pin(client.metadata(None));
    let early = tokio::time::timeout(Duration::from_millis(500), &mut asking).await;
    ensure!(early.is_err(), "the fenced broker answered: {early:?}");
    cluster.faults(1).release("broker.heartbeat")?;
    assert_eq!(asking.await?.brokers.len(), 1);
    Ok(())
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn the_only_broker_names_itself_while_it_is_fenced() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(1, 1)).await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    side.faults(1).hold("broker.heartbeat")?;
    let fenced = kagami_tests::eventually::eventually("no leader", crate::support::LIMIT, || async {
        let answer = side.client.another().metadata(Some("orders")).await?;
        Ok(Some(answer).filter(|answer| answer.topics[0].partitions[0].leader_id.0 < 0))
    })
    .await?;
    assert_eq!((fenced.brokers.len(), fenced.controller_id.0), (1, 1));
    Ok(())
}
