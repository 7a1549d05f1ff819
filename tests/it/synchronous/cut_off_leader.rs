//! One leader of berlin does not reach paris, and the other brokers do.

use super::*;

#[tokio::test]
async fn a_leader_that_alone_misses_its_strict_source_hands_over() -> Result<()> {
    let berlin = ClusterSpec::new(1, 3)
        .with("broker.session.timeout.ms", "60000")
        .with("replica.lag.time.max.ms", "30000");
    let mut stage = Stage::start(small(), berlin).await?;
    synchronise(&mut stage, &[(ORDERS, 1)], PATIENT).await?;
    stage.berlin.client.await_isr(ORDERS, 3, LIMIT).await?;
    let leader = stage.berlin.leader(ORDERS, 0).await?;
    stage.sites.set_link(Link::SilentFor { pid: stage.berlin.cluster.pid(leader)? });
    stage.berlin.await_told(&format!("broker {leader} cannot reach the source")).await?;
    stage.berlin.ignore(leader);
    ensure_synchronous(&mut stage.paris, &mut stage.berlin, ORDERS).await
}
