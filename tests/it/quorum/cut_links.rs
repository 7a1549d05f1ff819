//! The brokers cannot talk to the active controller, but its own calls go out.

use std::collections::BTreeMap;

use anyhow::Result;
use kagami_tests::cluster::{Cluster, ClusterSpec, LinkKind};
use kagami_tests::proxy::{Link, Proxy};

use crate::support::{Side, slots};

#[tokio::test]
async fn a_controller_that_hears_no_broker_hands_over_and_fences_nobody() -> Result<()> {
    let spec = ClusterSpec::new(3, 1).with("broker.session.timeout.ms", "20000");
    let room = slots::take(&[&spec]).await?;
    let mut side = Side::of(Cluster::start(ClusterSpec { linked_quorum: true, ..spec })?);
    side.hold(room);
    let mut links = BTreeMap::new();
    for link in side.cluster.links().into_iter().filter(|link| link.kind == LinkKind::Quorum) {
        links.insert(link.node, Proxy::start(&link.front, &link.back).await?);
    }
    side.await_start().await?;

    let controllers = side.cluster.controllers();
    for (cut, topic) in [(Link::Silent, "first"), (Link::NoAnswers, "second")] {
        side.await_same_metadata(&controllers).await?;
        let deaf = side.active_of(&controllers).await?;
        links[&deaf].set(cut);
        side.active_of(&side.controllers_but(deaf)).await?;
        side.client.create_topic(topic, 1, 1, &[]).await?;
        links[&deaf].set(Link::Open);
    }
    assert_eq!(side.told("broker 1 fenced"), 0);
    Ok(())
}
