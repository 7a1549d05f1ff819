//! Nodes that start without an operator, as in Kubernetes: each start formats what is empty, and disks get lost.

use std::fs;

use anyhow::{Result, ensure};
use common::metadata::snapshot;
use kagami_tests::cluster::{Cluster, ClusterSpec};
use kagami_tests::eventually::eventually;
use kagami_tests::http;

use super::t02_voters::node;
use crate::support::{LIMIT, Side, batch, slots, values_of};

fn unattended(controllers: i32) -> ClusterSpec {
    ClusterSpec::new(controllers, 1)
        .with("controller.quorum.founding.brokers", "1")
        .with("controller.quorum.auto.join.enable", "true")
        .with("initial.broker.registration.timeout.ms", "-1")
}

async fn await_log(side: &Side, id: i32, words: &str) -> Result<()> {
    eventually(words, LIMIT, || async { Ok(side.cluster.log(id).contains(words).then_some(())) }).await
}

#[tokio::test]
async fn a_controller_with_a_new_disk_votes_without_a_command() -> Result<()> {
    let mut side = Side::start(unattended(3)).await?;
    let leader = side.active_controller().await?;
    let others = side.controllers_but(leader);
    let old = eventually("a voter", LIMIT, || node(&side, others[0])).await?.1;
    side.kill(others[0])?;
    side.cluster.wipe(others[0])?;
    side.restart(others[0])?;
    eventually("the new directory votes", LIMIT, || async {
        let logs: String = side.cluster.controllers().into_iter().map(|id| side.cluster.log(id)).collect();
        let found = node(&side, others[0]).await?;
        let votes = found.is_some_and(|(role, directory)| role != "observer" && directory != old);
        Ok((votes && logs.contains("replaces its former voter")).then_some(()))
    })
    .await?;
    side.kill(others[1])?;
    side.active_of(&[leader, others[0]]).await?;
    side.client.create_topic("with-the-new-one", 1, 1, &[]).await?;
    Ok(())
}

#[tokio::test]
async fn empty_controllers_found_no_quorum_beside_a_broker_with_metadata_until_they_are_restored()
-> Result<()> {
    let spec = unattended(1);
    let room = slots::take(&[&spec]).await?;
    let mut side = Side::of(Cluster::format(spec)?);
    side.hold(room);
    side.restart(101)?;
    await_log(&side, 101, "have not reported yet: 1.").await?;
    side.restart(1)?;
    side.await_start().await?;
    side.client.create_topic("orders", 1, 1, &[]).await?;
    side.write("orders", 0, batch(&["before"])).await?;

    let file = side.cluster.data_directory(1).join("metadata.snapshot");
    let (config, copy) =
        (side.cluster.properties(101).to_owned(), side.cluster.properties(1).with_file_name("copy"));
    let (config, of_broker) = (config.display().to_string(), format!("1={}", copy.display()));
    let restore = ["--restore", &of_broker[2..], "--broker", &of_broker, "--at-next-start"];
    let restore = [&["storage", "format", "--config", config.as_str()][..], &restore[..]].concat();
    side.kill(101)?;
    side.cluster.wipe(101)?;
    side.restart(101)?;
    await_log(&side, 101, "kagami runbook quorum-lost").await?;
    let ready = http::get(&side.cluster.metrics_address(101), "/readyz").await?;
    ensure!(!ready.is_ok() && ready.body.contains("quorum-lost"), "{ready:?}");
    side.write("orders", 0, batch(&["without a quorum"])).await?;

    let bytes = eventually("the broker writes its metadata", LIMIT, || async {
        let bytes = fs::read(&file)?;
        Ok((snapshot::read(&bytes)?.describe_position() == side.metadata_at(1).await?).then_some(bytes))
    });
    fs::write(&copy, bytes.await?)?;
    side.kagami(&restore).await?;
    side.stop(101)?;
    side.restart(101)?;
    side.active_of(&[101]).await?;
    side.await_same_metadata(&[101, 1]).await?;
    side.client.create_topic("later", 1, 1, &[]).await?;
    side.write("orders", 0, batch(&["after"])).await?;
    assert_eq!(values_of(&side.consume("orders", 0).await?)?, ["before", "without a quorum", "after"]);

    let (code, _, errors) = side.run_kagami(&restore).await?;
    ensure!(code == 1 && errors.contains("has a metadata log"), "{code} {errors}");
    Ok(())
}

#[tokio::test]
async fn a_broker_waits_for_its_controller_which_tells_its_advertised_listener() -> Result<()> {
    let spec = unattended(1);
    let room = slots::take(&[&spec]).await?;
    let mut side = Side::of(Cluster::format(spec)?);
    side.hold(room);
    side.cluster.set_properties(101, &[("advertised.listeners", "CONTROLLER://outside.invalid:19093")])?;
    side.restart(1)?;
    await_log(&side, 1, "not registered yet").await?;
    side.restart(101)?;
    side.await_start().await?;

    let request = protocol::messages::DescribeClusterRequest::default().with_endpoint_type(2);
    let address = side.cluster.controller_address(101);
    let answer = side.client.call_at(&address, protocol::Request::DescribeCluster(request), 1).await?;
    let protocol::Response::DescribeCluster(answer) = answer else {
        anyhow::bail!("another answer: {answer:?}")
    };
    let told: Vec<_> = answer.brokers.iter().map(|one| format!("{}:{}", &*one.host, one.port)).collect();
    assert_eq!(told, ["outside.invalid:19093"]);
    Ok(())
}

#[test]
fn another_cluster_id_changes_no_directory_and_both_ids_are_named() -> Result<()> {
    const OTHER: &str = "q1Sh-9_ISia_zwGINzRvyQ";
    let cluster = Cluster::format(unattended(1))?;
    for id in [101, 1] {
        let file = cluster.data_directory(id).join("meta.properties");
        let (before, config) = (fs::read(&file)?, cluster.properties(id).display().to_string());
        let format = |cluster_id: &str| {
            cluster.kagami(&[
                "storage",
                "format",
                "--config",
                &config,
                "--ignore-formatted",
                "--cluster-id",
                cluster_id,
            ])
        };
        assert_eq!(format(cluster.cluster_id())?.0, 0);
        let (code, _, errors) = format(OTHER)?;
        ensure!(
            code == 1 && errors.contains(OTHER) && errors.contains(cluster.cluster_id()),
            "{code} {errors}"
        );
        assert_eq!(fs::read(&file)?, before);
    }
    Ok(())
}
