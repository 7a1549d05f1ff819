//! A source with too few replicas acknowledges `acks=1`, but gives these records to nobody.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::eventually::eventually;
use kagami_tests::status::time_ms;

use crate::recovery::{DR, Stage};
use crate::support::{LIMIT, Partition, batch, now_ms};

const TOPIC: &str = "orders";

#[tokio::test]
async fn a_failover_just_after_a_restart_claims_no_time_after_records_that_it_lacks() -> Result<()> {
    let mut stage = Stage::start(ClusterSpec::new(1, 3), ClusterSpec::new(1, 1)).await?;
    stage.mirror(&[(TOPIC, 1)]).await?;
    stage.paris.write(TOPIC, 0, batch(&["acks=all"])).await?;
    stage.caught_up(TOPIC, 0).await?;
    let leader = stage.paris.leader(TOPIC, 0).await?;
    let address = stage.paris.client.leader(TOPIC, 0).await?;
    stage.berlin.kill(1)?;
    let followers = Vec::from_iter(stage.paris.cluster.brokers().into_iter().filter(|id| *id != leader));
    followers.iter().try_for_each(|id| stage.paris.kill(*id))?;
    stage.paris.client.assume_leader(TOPIC, 0, &address);
    let produced = stage.paris.client.produce_with(TOPIC, 0, batch(&["acks=1"]), 1, 10_000).await?;
    ensure!(produced.error_code == 0, "error {}: {:?}", produced.error_code, produced.message);
    // The command turns an age into a time, which is late by the time that the answer took.
    let latest_ms = now_ms() + 1_000;
    eventually("a later time", LIMIT, || async { Ok((now_ms() > latest_ms).then_some(())) }).await?;

    stage.berlin.restart(1)?;
    let has_heard = |all: &[Partition]| all.iter().any(|one| one.topic == TOPIC && one.lag == 0);
    stage.berlin.await_described(DR, "the first answer of the source", has_heard).await?;
    stage.paris.kill(leader)?;
    let (code, done) = stage.sites.json("mirror failover --cluster berlin --all").await?;
    let claimed = done.pointer("/report/records/complete_up_to");
    let is_true = claimed.is_some_and(|time| time.is_null() || time_ms(time).is_ok_and(|ms| ms <= latest_ms));
    ensure!(code == 0 && is_true, "exit code {code}: {done:#}");
    Ok(())
}
