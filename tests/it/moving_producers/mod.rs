//! Producers that go on at the copy after a failover, and the transactions that a failover may tear (ADR 68).

mod long_transaction;
mod sequences;
mod torn;
mod transactions;

use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::transactional::read_to_end;

use crate::support::{MIRROR, Pair, Side, Wanted};

const TOPIC: &str = "orders";

async fn pair(brokers_here: i32) -> Result<Pair> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, brokers_here)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    pair.mirror(TOPIC, 1).await?;
    Ok(pair)
}

async fn fail_over(side: &mut Side) -> Result<()> {
    side.remove(MIRROR, TOPIC).await?;
    side.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    Ok(())
}

async fn committed(side: &mut Side) -> Result<Vec<String>> {
    Ok(read_to_end(&mut side.client, TOPIC, 0).await?.into_iter().map(|(_, value)| value).collect())
}
