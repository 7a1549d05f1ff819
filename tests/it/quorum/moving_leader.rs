//! A broker is lost while the quorum's leadership moves faster than any wait (rules.md#silence-outlives-the-leader).

use std::time::Duration;

use anyhow::{Result, ensure};
use kagami_tests::cluster::ClusterSpec;
use kagami_tests::moving_leader::{MovingLeader, await_fenced};
use tokio::time::Instant;

use crate::support::{LIMIT, MIRROR, Side, batch};

const TOPIC: &str = "orders";
const STAY: Duration = Duration::from_secs(2);

fn spec(session_ms: &str) -> ClusterSpec {
    let spec = ClusterSpec::new(3, 3).with("broker.heartbeat.interval.ms", "2000");
    spec.with("broker.session.timeout.ms", session_ms).with("replica.lag.time.max.ms", "120000")
}

#[tokio::test]
async fn a_crashed_broker_is_fenced_at_once_and_a_frozen_one_after_its_session() -> Result<()> {
    let mut side = Side::start(spec("9000")).await?;
    side.client.create_topic(TOPIC, 1, 3, &[]).await?;
    let crashed = side.leader(TOPIC, 0).await?;
    let moving = MovingLeader::start(&side.cluster, STAY).await?;
    side.kill(crashed)?;
    side.write(TOPIC, 0, batch(&["after the crash"])).await?;
    ensure!(side.told(&format!("broker {crashed} fenced (connection refused)")) > 0);

    side.restart(crashed)?;
    side.client.await_isr(TOPIC, 3, LIMIT).await?;
    let (frozen, moves, began) = (side.leader(TOPIC, 0).await?, moving.moves(), Instant::now());
    side.pause(frozen)?;
    await_fenced(&side.cluster, frozen).await?;
    ensure!(began.elapsed() > Duration::from_secs(8), "it was fenced after {:?}", began.elapsed());
    ensure!(moving.moves() >= moves + 2, "the leadership has not moved");
    side.write(TOPIC, 0, batch(&["after the freeze"])).await.map(drop)
}

#[tokio::test]
async fn a_failover_ends_beside_a_frozen_broker() -> Result<()> {
    let (mut here, mut source) = (Side::start(spec("12000")).await?, Side::launch(ClusterSpec::new(1, 1))?);
    source.await_start().await?;
    source.client.create_topic(TOPIC, 1, 1, &[]).await?;
    source.write(TOPIC, 0, batch(&["copied"])).await?;
    here.create_mirror(MIRROR, &source.bootstrap()).await?;
    here.add(MIRROR, TOPIC).await?;
    here.await_end(TOPIC, 0, 1).await?;
    here.client.await_isr(TOPIC, 3, LIMIT).await?;
    let (frozen, _moving) = (here.leader(TOPIC, 0).await?, MovingLeader::start(&here.cluster, STAY).await?);
    source.kill(1)?;
    here.pause(frozen)?;
    here.kagami(&["mirror", "failover", "--bootstrap-server", &here.cluster.bootstrap(), "--all"]).await?;
    ensure!(here.told(&format!("broker {frozen} fenced (silent during a failover)")) > 0);
    here.write(TOPIC, 0, batch(&["own"])).await.map(drop)
}
