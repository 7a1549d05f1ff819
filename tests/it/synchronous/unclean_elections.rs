//! A replica that lacks acknowledged records becomes the leader.

use super::*;
use crate::recovery::DR;
use crate::support::Wanted;

const UNCLEAN: &str = "unclean.leader.election.enable";

/// Kills the follower, and returns the leader and the follower when the leader is alone in the ISR.
async fn leave_leader_alone(side: &mut Side) -> Result<(i32, i32)> {
    side.client.await_isr(ORDERS, 2, LIMIT).await?;
    let (leader, follower) = (side.leader(ORDERS, 0).await?, side.follower(ORDERS, 0).await?);
    side.kill(follower)?;
    side.await_isr_of(ORDERS, 0, &[leader]).await?;
    Ok((leader, follower))
}

async fn replace_leader(side: &mut Side, (leader, follower): (i32, i32)) -> Result<()> {
    side.kill(leader)?;
    side.restart(follower)?;
    side.await_led_by(ORDERS, 0, follower).await
}

#[tokio::test]
async fn a_copy_that_has_lost_records_claims_nothing_until_it_has_them_again() -> Result<()> {
    let berlin = ClusterSpec::new(1, 2).with(UNCLEAN, "true");
    let mut stage = Stage::start(small().with(UNCLEAN, "true"), berlin).await?;
    synchronise(&mut stage, &[(ORDERS, 1)], STRICT).await?;
    let replicas = leave_leader_alone(&mut stage.berlin).await?;
    stage.paris.write(ORDERS, 0, batch(&values("acknowledged", 20))).await?;

    stage.sites.set_link(Link::Refused);
    replace_leader(&mut stage.berlin, replicas).await?;
    assert_eq!(stage.berlin.end(ORDERS, 0).await?, 0);
    ensure!(!claims_nothing_lost(&stage).await?, "berlin lacks 20 records, and claims that nothing is lost");
    assert_eq!(await_sync(&stage.sites, BERLIN, "joining").await?.0, 1);

    stage.sites.set_link(LINE);
    await_sync(&stage.sites, BERLIN, "in_sync").await?;
    assert_eq!(consumed(&mut stage.berlin, ORDERS, 0).await?, values("acknowledged", 20));
    ensure!(claims_nothing_lost(&stage).await?, "the claim does not return");
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await
}

#[tokio::test]
async fn a_source_that_has_lost_records_is_blocked_and_the_copy_keeps_them() -> Result<()> {
    let paris = ClusterSpec::new(1, 2).with(UNCLEAN, "true");
    let mut stage = Stage::start(paris, small().with(UNCLEAN, "true")).await?;
    synchronise(&mut stage, &[(ORDERS, 1)], IMPATIENT).await?;
    let replicas = leave_leader_alone(&mut stage.paris).await?;
    stage.paris.write(ORDERS, 0, batch(&values("acknowledged", 20))).await?;
    replace_leader(&mut stage.paris, replicas).await?;

    // Berlin has confirmed these offsets, but for other records.
    ensure_waits(&stage.paris, ORDERS, 0, batch(&values("other", 5))).await?;
    stage.berlin.await_partitions(DR, ORDERS, 1, Wanted::State("FAILED")).await?;
    await_hold(&stage.sites, PARIS, "blocked").await?;
    assert_eq!(stage.paris.end(ORDERS, 0).await?, 0);
    ensure!(sync_at_berlin(&stage).await?["state"] != "in_sync", "a FAILED partition is in sync");
    done(&stage, FAILOVER).await?;
    assert_eq!(consumed(&mut stage.berlin, ORDERS, 0).await?, values("acknowledged", 20));
    Ok(())
}
