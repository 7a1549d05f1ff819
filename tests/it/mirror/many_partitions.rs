//! Small partitions share the requests with which a mirror compares its logs with those of the source.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use serde_json::Value;

use crate::support::{MIRROR, Pair, Side, Wanted, batch, values};

const TOPIC: &str = "orders";
const PARTITIONS: usize = 400;

/// Neighbours differ, so that an answer for the wrong partition would show.
fn records_in(partition: usize) -> usize {
    1 + partition % 3
}

async fn copied_pair() -> Result<Pair> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic(TOPIC, PARTITIONS as i32, 1, &[]).await?;
    for partition in 0..PARTITIONS {
        let records = batch(&values(&partition.to_string(), records_in(partition)));
        pair.source.write(TOPIC, partition as i32, records).await?;
    }
    pair.mirror(TOPIC, PARTITIONS).await?;
    pair.here.await_described(MIRROR, "no lag", |all| all.iter().all(|it| it.lag == 0)).await?;
    Ok(pair)
}

/// The mirror's own fetcher and jobs add a few requests each second.
async fn reads(source: &Side) -> Result<u64> {
    Ok(source.requests("Fetch").await? + source.requests("ListOffsets").await?)
}

#[tokio::test]
async fn a_verification_asks_for_small_partitions_together() -> Result<()> {
    let pair = copied_pair().await?;
    let (before, address) = (reads(&pair.source).await?, pair.here.bootstrap());
    let printed = pair.here.kagami(&["mirror", "verify", "--bootstrap-server", &address, "--json"]).await?;
    let requests = reads(&pair.source).await? - before;
    ensure!(requests < PARTITIONS as u64, "{requests} requests");
    let rows: Vec<Value> = serde_json::from_str(&printed)?;
    let equal = Vec::from_iter(rows.iter().map(|row| row["equal"].as_u64()));
    assert_eq!(equal, Vec::from_iter((0..PARTITIONS).map(|partition| Some(records_in(partition) as u64))));
    Ok(())
}

#[tokio::test]
async fn a_failback_looks_for_the_shared_ends_of_many_partitions_together() -> Result<()> {
    let mut pair = copied_pair().await?;
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, PARTITIONS, Wanted::Writable).await?;
    pair.source.write(TOPIC, 7, batch(&["lost"])).await?;

    let mut back = Pair { source: pair.here, here: pair.source };
    back.here.create_mirror(MIRROR, &back.source.bootstrap()).await?;
    let before = reads(&back.source).await?;
    back.here.try_add_allowing(MIRROR, TOPIC, Default::default(), (false, true)).await?;
    back.here.await_partitions(MIRROR, TOPIC, PARTITIONS, Wanted::State("MIRRORING")).await?;
    let requests = reads(&back.source).await? - before;
    ensure!(requests < PARTITIONS as u64, "{requests} requests");
    for partition in 6..9 {
        assert_eq!(back.here.end(TOPIC, partition).await?, records_in(partition as usize) as i64);
    }
    Ok(())
}
