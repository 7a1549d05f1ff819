//! The active controller refuses connections. The election timeout of its followers is longer than these tests.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use kagami_tests::cluster::{Cluster, ClusterSpec, LinkKind};
use kagami_tests::eventually::eventually;
use kagami_tests::proxy::{Link, Proxy};

use crate::support::{LIMIT, Side, slots};

const ELECTION_TIMEOUT: &str = "quorum.election.timeout.ms";

fn spec() -> ClusterSpec {
    ClusterSpec::new(3, 1).with(ELECTION_TIMEOUT, "1500").with("broker.session.timeout.ms", "9000")
}

/// Restarts both followers with the long timeout, which could have stalled the first election. Returns their ids.
async fn make_followers_patient(side: &mut Side, heartbeats_ms: [&str; 2]) -> Result<Vec<i32>> {
    let controllers = side.cluster.controllers();
    let mut followers = Vec::new();
    side.await_same_metadata(&controllers).await?;
    for heartbeat_ms in heartbeats_ms {
        let others = side.controllers_but(side.active_of(&controllers).await?);
        let follower = others.into_iter().find(|id| !followers.contains(id)).context("no follower")?;
        side.kill(follower)?;
        let times = [(ELECTION_TIMEOUT, "600000"), ("quorum.heartbeat.interval.ms", heartbeat_ms)];
        side.cluster.set_properties(follower, &times)?;
        side.cluster.start_node(follower)?;
        // Only the leader can tell the new process of this topic.
        side.client.create_topic(&format!("heard-by-{follower}"), 1, 1, &[]).await?;
        side.await_same_metadata(&controllers).await?;
        followers.push(follower);
    }
    Ok(followers)
}

#[tokio::test]
async fn one_election_replaces_a_killed_controller_before_the_timeout() -> Result<()> {
    let mut side = Side::start(spec()).await?;
    let followers = make_followers_patient(&mut side, ["250", "250"]).await?;
    let leader = side.active_of(&side.cluster.controllers()).await?;
    let epoch = side.quorum_at(leader).await?.leader_epoch;

    side.kill(leader)?;
    let successor = side.active_of(&followers).await?;
    side.client.create_topic("after", 1, 1, &[]).await?;
    assert_eq!(side.quorum_at(successor).await?.leader_epoch, epoch + 1);
    Ok(())
}

#[tokio::test]
async fn one_follower_behind_a_rejecting_firewall_deposes_no_leader() -> Result<()> {
    let room = slots::take(&[&spec()]).await?;
    let mut side = Side::of(Cluster::start(ClusterSpec { linked_quorum: true, ..spec() })?);
    side.hold(room);
    let mut links = BTreeMap::new();
    for link in side.cluster.links().into_iter().filter(|link| link.kind == LinkKind::Quorum) {
        links.insert(link.node, (Proxy::start(&link.front, &link.back).await?, link));
    }
    side.await_start().await?;
    // The second follower must not miss the leader, however busy this machine is.
    let isolated = make_followers_patient(&mut side, ["250", "60000"]).await?[0];
    let leader = side.active_of(&side.cluster.controllers()).await?;
    let epoch = side.quorum_at(leader).await?.leader_epoch;
    // A leader hands over if only other voters hear a broker.
    side.kill(1)?;

    side.faults(leader).hold(&format!("quorum.send@{isolated}"))?;
    // A new proxy ends the leader's connection, and the other follower can still connect.
    let (proxy, link) = links.remove(&isolated).context("no link")?;
    drop(proxy);
    let reopen = || async { Ok(Proxy::start(&link.front, &link.back).await.ok()) };
    let _proxy = eventually("a new proxy", LIMIT, reopen).await?;
    links[&leader].0.set(Link::Refused);

    side.await_told("the leader refuses connections, but another voter still follows it").await?;
    assert_eq!(side.told("so an election begins"), 0);
    assert_eq!(side.active_of(&side.cluster.controllers()).await?, leader);
    assert_eq!(side.quorum_at(leader).await?.leader_epoch, epoch);
    Ok(())
}
