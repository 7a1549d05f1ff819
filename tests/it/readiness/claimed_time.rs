//! A failover claims no time after a record that it lacks (rules.md#confirmed-time).

use anyhow::{Context, Result, ensure};
use kagami_tests::client::Client;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::cut_off_leader;
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::Link;
use kagami_tests::sites::PARIS;
use kagami_tests::status::{STATUS, time_ms};

use crate::recovery::Stage;
use crate::support::{LIMIT, batch, now_ms};

#[tokio::test]
async fn a_leader_that_is_cut_off_from_its_cluster_vouches_for_nothing() -> Result<()> {
    let source = ClusterSpec { linked_quorum: true, ..ClusterSpec::new(1, 3) };
    let Stage { sites, paris, berlin: _berlin, .. } = &Stage::start(source, ClusterSpec::new(1, 1)).await?;
    let addresses = Vec::from_iter((1..=3).map(|id| paris.cluster.broker_address(id)));
    let cut_off = |id| {
        sites.set_quorum_link(PARIS, Link::SilentFor { pid: paris.cluster.pid(id)? });
        Ok(())
    };
    cut_off_leader::check(sites, &addresses, cut_off).await
}

/// The standby reaches only the two brokers that have lost the controller.
#[tokio::test]
#[ignore = "slow: the finding comes after 30 s"]
async fn most_brokers_on_the_losing_side_of_a_split_vouch_for_nothing() -> Result<()> {
    let source = ClusterSpec { linked_quorum: true, ..ClusterSpec::new(1, 3) };
    let mut stage = Stage::start(source, ClusterSpec::new(1, 1)).await?;
    stage.paris.client.create_topic("orders", 1, 3, &[("min.insync.replicas", "1")]).await?;
    stage.paris.write("orders", 0, batch(&["copied"])).await?;
    stage.sites.kagami("mirror create dr --cluster berlin --source paris --topic orders").await?;
    stage.sites.run_until(STATUS, |told| told.code == 0).await?;
    let winner = stage.paris.follower("orders", 0).await?;
    let Stage { sites, paris, .. } = &stage;
    sites.set_link_to(PARIS, winner, Link::Refused);
    let losers = [1, 2, 3].into_iter().filter(|id| *id != winner).map(|id| paris.cluster.pid(id));
    let losers = losers.collect::<Result<Vec<_>>>()?;
    sites.set_quorum_link(PARIS, Link::SilentForThree { pids: [losers[0], losers[1], losers[1]] });
    let (address, split_ms) = (paris.cluster.broker_address(winner), now_ms());
    eventually("the new leader acknowledges a record", LIMIT, || async {
        let mut client = Client::new(&address);
        let leads = client.leader("orders", 0).await? == address;
        Ok((leads && client.produce("orders", 0, batch(&["missing"])).await?.error_code == 0).then_some(()))
    })
    .await?;
    let acknowledged_ms = now_ms();

    let status = format!("{STATUS} -o json");
    let told = sites.run_until(&status, |told| told.output.contains("source_unconfirmed")).await?;
    ensure!(now_ms() > split_ms + 29_000 && told.output.contains("could acknowledge writes"), "{told:?}");
    let (_, done) = sites.json("mirror failover --cluster berlin --all").await?;
    let claimed_ms =
        time_ms(&done["report"]["records"]["complete_up_to"]).with_context(|| done.to_string())?;
    ensure!(claimed_ms < acknowledged_ms, "a record of {acknowledged_ms} is missing: {done:#}");
    Ok(())
}

#[tokio::test]
async fn the_time_does_not_pass_a_matching_topic_that_has_no_copy_yet() -> Result<()> {
    let mut stage = Stage::small().await?;
    stage.paris.client.create_topic("early", 1, 1, &[]).await?;
    stage.paris.write("early", 0, batch(&["copied"])).await?;
    stage.sites.kagami("mirror create dr --cluster berlin --source paris --topic '.*'").await?;
    stage.sites.run_until(STATUS, |told| told.code == 0).await?;
    let (faults, place) = (stage.berlin.cluster.faults(1), "mirror.configs.compare@dr");
    faults.hold(place)?;
    faults.reached(place).await?;

    stage.paris.client.create_topic("late", 1, 1, &[]).await?;
    stage.paris.write("late", 0, batch(&["missing"])).await?;
    // The command turns an age into a time, which is late by the time that the answer took.
    let latest_ms = now_ms() + 1_000;
    cut_off_leader::await_time(latest_ms + 2_000).await?;
    stage.paris.kill(1)?;
    let (code, done) = stage.sites.json("mirror failover --cluster berlin --all").await?;
    let claimed_ms =
        time_ms(&done["report"]["records"]["complete_up_to"]).with_context(|| done.to_string())?;
    ensure!(code == 0 && claimed_ms < latest_ms, "a record from before {latest_ms} is missing: {done:#}");
    Ok(())
}
