//! Q12, Q13: copies of all directories, beside the original and in its place.

use anyhow::{Result, ensure};
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use protocol::Request;
use protocol::messages::ApiVersionsRequest;

use crate::support::{LIMIT, Side};

const TWO_PROCESSES: &str = "two processes have the identity of controller";

/// A command that has only the addresses of the clone must not reach the original.
async fn a_deletion_is_refused(side: &Side, clone: &str) -> Result<()> {
    let target = ["--bootstrap-controller", clone, "--timeout", "2"];
    let describe = [&["quorum", "describe"][..], &target[..]].concat();
    eventually("each controller of the clone knows that it is a copy", LIMIT, || async {
        let (_, _, errors) = side.run_kagami(&describe).await?;
        let knows = |id: &i32| errors.contains(&format!("runs on a copy of controller {id}"));
        ensure!(side.cluster.controllers().iter().all(knows), "{errors}");
        Ok(Some(()))
    })
    .await?;
    let delete = [&["topic", "delete", "--topic", "before", "--yes"][..], &target[..]].concat();
    // On a busy machine the command may run out of time before a controller answers.
    let code = eventually("the deletion names the remedy", LIMIT, || async {
        let (code, _, errors) = side.run_kagami(&delete).await?;
        ensure!(code == 0 || errors.contains("kagami storage separate"), "{errors}");
        Ok(Some(code))
    })
    .await?;
    ensure!(code != 0, "the clone has led the deletion to the original");
    Ok(())
}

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
    let id = side.client.create_topic("before", 1, 1, &[]).await?;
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
    a_deletion_is_refused(&side, &clone.bootstrap_controller()).await?;
    for number in 0..10 {
        side.client.create_topic(&format!("after-{number}"), 1, 1, &[]).await?;
    }
    ensure!(side.client.topic_id("before").await? == id, "the original has lost its topic");
    ensure!(side.active_controller().await? == leader, "the original has lost its leader");
    for controller in &controllers {
        ensure!(side.cluster.is_running(*controller), "original controller {controller} has ended");
        let leads = clone.log(*controller).contains("this controller is active");
        ensure!(!leads, "controller {controller} of the clone leads");
    }
    Ok(())
}

/// The operator gave the clone new listeners and forgot `controller.quorum.voters`.
#[tokio::test]
async fn a_clone_with_the_voters_of_the_original_leads_no_command_there() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(3, 1).with("quorum.election.timeout.ms", "1000")).await?;
    let id = side.client.create_topic("before", 1, 1, &[]).await?;
    let controllers = side.cluster.controllers();
    for controller in &controllers {
        side.stop(*controller)?;
    }
    let mut clone = side.cluster.copy()?;
    for controller in &controllers {
        side.restart(*controller)?;
    }
    // Each original follows the new leader before its copy starts.
    side.client.create_topic("between", 1, 1, &[]).await?;
    side.await_same_metadata(&controllers).await?;
    let voter = |node: &i32| format!("{node}@{}", side.cluster.quorum_address(*node));
    let voters = controllers.iter().map(voter).collect::<Vec<_>>().join(",");
    for controller in &controllers {
        clone.set_properties(*controller, &[("controller.quorum.voters", voters.as_str())])?;
        clone.start_node(*controller)?;
    }
    for controller in &controllers {
        let address = clone.controller_address(*controller);
        eventually("a controller of the clone answers", LIMIT, || async {
            let request = Request::ApiVersions(ApiVersionsRequest::default());
            Client::new(&address).call_at(&address, request, 0).await?;
            Ok(Some(()))
        })
        .await?;
    }
    let clones = clone.bootstrap_controller();
    let target = ["--bootstrap-controller", clones.as_str(), "--timeout", "3"];
    let delete = [&["topic", "delete", "--topic", "before", "--yes"][..], &target[..]].concat();
    let (code, output, errors) = side.run_kagami(&delete).await?;
    ensure!(code != 0, "the clone has led the deletion to the original: {output} {errors}");
    // A broker that knows a later topic would know of the deletion too.
    side.client.create_topic("after", 1, 1, &[]).await?;
    ensure!(side.client.topic_id("before").await? == id, "the original has lost its topic");
    Ok(())
}
