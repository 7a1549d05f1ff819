//! In a large failover, the partitions that producers wait for go first (ADR 45).

use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;
use protocol::ErrorCode;

use crate::support::{MIRROR, Pair, Partition, Wanted, batch};

const PARTITIONS: usize = 100;
const WANTED: i32 = 70;

/// Holds the first step of one partition's failover, and waits until the other partition is writable.
async fn opens_while_another_is_held(held: i32, open: i32) -> Result<()> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic("orders", PARTITIONS as i32, 1, &[]).await?;
    pair.mirror("orders", PARTITIONS).await?;
    let stopping = format!("{}@STOPPING", pair.here.place("mirror.state.write", "orders", held).await?);
    let faults = pair.here.faults(1);
    faults.hold(&stopping)?;
    assert_eq!(pair.here.refusal("orders", WANTED, batch(&["early"])).await?, ErrorCode::ReadOnlyTopic);
    // On a busy machine, the leader could forget a single refusal before the failover begins.
    let mut producer = pair.here.client.another();
    let producing = async {
        while !faults.is_reached(&stopping) {
            producer.produce("orders", WANTED, batch(&["early"])).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(pair.here.remove(MIRROR, "orders"), producing, faults.reached(&stopping))?;

    let is_open = |partition: &Partition| partition.index == open && partition.writable;
    pair.here.await_described(MIRROR, "a writable partition", |all| all.iter().any(is_open)).await?;
    faults.release(&stopping)?;
    pair.here.await_partitions(MIRROR, "orders", PARTITIONS, Wanted::Writable).await.map(drop)
}

#[tokio::test]
async fn a_partition_that_a_producer_waits_for_does_not_wait_for_the_other_partitions() -> Result<()> {
    opens_while_another_is_held(9, WANTED).await
}

#[tokio::test]
async fn a_head_start_ends_although_its_partition_is_not_released() -> Result<()> {
    opens_while_another_is_held(WANTED, 9).await
}
