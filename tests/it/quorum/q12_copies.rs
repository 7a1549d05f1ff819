//! Q12, Q13: copies of all directories, beside the original and in its place.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;

use crate::support::{LIMIT, Side};

const TWO_PROCESSES: &str = "two processes have the identity of controller";

/// A renumbered site, or a restore elsewhere.
#[tokio::test]
async fn q12_all_controllers_get_new_addresses_at_once() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(3, 1)).await?;
    let id = side.client.create_topic("before", 1, 1, &[]).await?;
    for node in [side.cluster.brokers(), side.cluster.controllers()].concat() {
        side.stop(node)?;
    }
    let mut moved = Side::of(side.cluster.copy()?);
    for node in [moved.cluster.controllers(), moved.cluster.brokers()].concat() {
        moved.restart(node)?;
    }
    moved.await_start().await?;
    ensure!(moved.client.topic_id("before").await? == id, "another topic id");
    moved.client.create_topic("after", 1, 1, &[]).await?;
    Ok(())
}

#[tokio::test]
async fn q13_a_clone_joins_no_quorum_and_disturbs_none() -> Result<()> {
    // The start of three more controllers must not cost the leader its election timeout.
    let mut side = Side::start(ClusterSpec::new(3, 1).with("quorum.election.timeout.ms", "1000")).await?;
    side.client.create_topic("before", 1, 1, &[]).await?;
    let controllers = side.cluster.controllers();
    for controller in &controllers {
        side.stop(*controller)?;
    }
    let mut clone = side.cluster.copy()?;
    for controller in &controllers {
        side.restart(*controller)?;
    }
    let leader = side.active_controller().await?;
    for controller in &controllers {
        clone.start_node(*controller)?;
    }
    eventually("both sides name the two processes", LIMIT, || async {
        let told = |cluster: &kagami_tests::cluster::Cluster| {
            controllers.iter().any(|controller| cluster.log(*controller).contains(TWO_PROCESSES))
        };
        Ok((told(&side.cluster) && told(&clone)).then_some(()))
    })
    .await?;
    for number in 0..10 {
        side.client.create_topic(&format!("after-{number}"), 1, 1, &[]).await?;
    }
    ensure!(side.active_controller().await? == leader, "the original has lost its leader");
    for controller in &controllers {
        ensure!(side.cluster.is_running(*controller), "original controller {controller} has ended");
        let leads = clone.log(*controller).contains("this controller is active");
        ensure!(!leads, "controller {controller} of the clone leads");
    }
    Ok(())
}
