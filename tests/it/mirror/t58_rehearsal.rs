//! A rehearsal of a failover: the topic is removed, written to here, and added again in the same direction.

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use protocol::ErrorCode;
use uuid::Uuid;

use crate::support::{LIMIT, MIRROR, Pair, Side, Wanted, batch, values, values_of};

const TOPIC: &str = "orders";
const SHARED: usize = 100;

/// Everything was copied, the topic is writable here, and both sides have written since.
async fn rehearsed() -> Result<Pair> {
    let mut pair = Pair::start(ClusterSpec::new(1, 1), ClusterSpec::new(1, 1)).await?;
    pair.source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    for round in 0..10 {
        pair.source.write(TOPIC, 0, batch(&values(&format!("shared-{round}"), SHARED / 10))).await?;
    }
    pair.mirror(TOPIC, 1).await?;
    pair.caught_up(TOPIC, 0).await?;
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    pair.here.write(TOPIC, 0, batch(&values("rehearsal", 30))).await?;
    pair.source.write(TOPIC, 0, batch(&values("meanwhile", 20))).await?;
    Ok(pair)
}

async fn try_add(here: &mut Side, delete_local_records: bool) -> Result<(ErrorCode, String)> {
    here.try_add_allowing(MIRROR, TOPIC, Uuid::nil(), (false, delete_local_records)).await
}

/// Mirror case 44.
#[tokio::test]
async fn a_rehearsal_costs_what_was_written_during_it_and_only_with_a_permission() -> Result<()> {
    let mut pair = rehearsed().await?;
    let before = pair.here.equal_replicas(TOPIC, 0).await?;
    let (code, message) = try_add(&mut pair.here, false).await?;
    assert_eq!(code, ErrorCode::InvalidRequest);
    ensure!(message.contains("30 records exist only in this cluster"), "{message}");
    ensure!(pair.here.write(TOPIC, 0, batch(&["still writable"])).await? == SHARED as i64 + 30, "{message}");

    let (code, message) = try_add(&mut pair.here, true).await?;
    ensure!(code == ErrorCode::None, "add: {} {message}", code.name());
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    assert_eq!(pair.caught_up(TOPIC, 0).await?, SHARED as i64 + 20);
    assert_eq!(pair.here.told(&format!("partition {TOPIC}-0 cut to {SHARED} (PREPARING)")), 1);
    let log = pair.equal_to_source(TOPIC, 0).await?;
    let kept = values_of(&log)?;
    assert_eq!(kept[..SHARED], values_of(&before)?[..SHARED]);

    // Nothing was written here since: the topic is added again without any permission.
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    let (code, message) = try_add(&mut pair.here, false).await?;
    ensure!(code == ErrorCode::None, "add: {} {message}", code.name());
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::State("MIRRORING")).await?;
    Ok(())
}

/// The source dies before the new copy has brought anything: what both had in common is still here.
#[cfg(debug_assertions)]
#[tokio::test]
async fn a_source_that_dies_during_the_new_copy_leaves_what_was_here() -> Result<()> {
    let mut pair = rehearsed().await?;
    let cutting = pair.here.place("mirror.cut.send", TOPIC, 0).await?;
    let faults = pair.here.faults(1);
    faults.hold(&cutting)?;
    let (code, message) = try_add(&mut pair.here, true).await?;
    ensure!(code == ErrorCode::None, "add: {} {message}", code.name());
    faults.reached(&cutting).await?;
    pair.source.kill(1)?;
    faults.release(&cutting)?;
    kagami_tests::eventually::eventually("the cut", LIMIT, || {
        let told = pair.here.told(&format!("partition {TOPIC}-0 cut to {SHARED} (PREPARING)"));
        async move { Ok((told == 1).then_some(())) }
    })
    .await?;
    pair.here.remove(MIRROR, TOPIC).await?;
    pair.here.await_partitions(MIRROR, TOPIC, 1, Wanted::Writable).await?;
    assert_eq!(pair.here.end(TOPIC, 0).await?, SHARED as i64);
    assert_eq!(values_of(&pair.here.equal_replicas(TOPIC, 0).await?)?.len(), SHARED);
    Ok(())
}
