//! A broker that has its session and cannot work does not hold up a failover (ADR 96).

use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::group_offset::GroupOffset;
use kagami_tests::proxy::Link;

use crate::replication::links::Linked;
use crate::support::{LIMIT, MIRROR, Side, Wanted, batch};

/// Each broker leads one partition, and follows in the others.
const PARTITIONS: i32 = 3;
const TOPICS: [&str; 3] = ["inbound", "outbound", "disk"];

async fn applications_run_after_failover(here: &mut Side, topic: &str) -> Result<()> {
    let bootstrap = here.bootstrap();
    here.kagami(&[
        "mirror",
        "failover",
        "--bootstrap-server",
        &bootstrap,
        "--mirror",
        MIRROR,
        "--topic",
        topic,
    ])
    .await?;
    for partition in 0..PARTITIONS {
        here.write(topic, partition, batch(&["after"])).await?;
        // The offsets topic has as many partitions, and these names hash to each of them.
        let group = format!("{topic}-{partition}");
        GroupOffset { group: &group, topic }.commit(here.client.another(), 1, -1).await?;
    }
    Ok(())
}

#[tokio::test]
async fn other_replicas_take_over_from_a_broker_that_is_cut_off_or_full() -> Result<()> {
    // No session ends by itself.
    let spec = ClusterSpec::new(1, 3)
        .with("broker.session.timeout.ms", "60000")
        .with("replica.lag.time.max.ms", "30000");
    let mut linked = Linked::start_as(spec).await?;
    let mut source = Side::launch(ClusterSpec::new(1, 1))?;
    source.await_start().await?;
    let here = &mut linked.side;
    here.create_mirror(MIRROR, &source.bootstrap()).await?;
    for topic in TOPICS {
        source.client.create_topic(topic, PARTITIONS, 1, &[]).await?;
        here.add(MIRROR, topic).await?;
        here.await_partitions(MIRROR, topic, PARTITIONS as usize, Wanted::State("MIRRORING")).await?;
        here.client.await_isr(topic, 3, LIMIT).await?;
    }

    linked.set_replication(1, Link::Silent);
    applications_run_after_failover(&mut linked.side, TOPICS[0]).await?;
    linked.side.await_told("broker 1 cannot be reached by").await?;
    linked.set_replication(1, Link::Open);
    linked.side.await_told("broker 1 is no longer impaired").await?;

    let pid = linked.side.cluster.pid(2)?;
    for other in [1, 3] {
        linked.set_replication(other, Link::SilentFor { pid });
    }
    applications_run_after_failover(&mut linked.side, TOPICS[1]).await?;
    linked.side.await_told("broker 2 cannot reach").await?;
    for other in [1, 3] {
        linked.set_replication(other, Link::Open);
    }
    linked.side.await_told("broker 2 is no longer impaired").await?;

    let here = &mut linked.side;
    here.faults(3).fill_disk()?;
    applications_run_after_failover(here, TOPICS[2]).await?;
    here.await_told("broker 3 has a full disk").await?;
    here.faults(3).free_disk()?;
    here.client.await_isr(TOPICS[2], 3, LIMIT).await
}
