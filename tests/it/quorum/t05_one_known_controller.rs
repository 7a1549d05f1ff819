//! One address of a controller is enough for a broker to find the leader.

use anyhow::Result;
use kagami_tests::cluster::ClusterSpec;

use crate::support::{Side, batch};

#[tokio::test]
async fn a_broker_that_knows_only_a_standby_controller_registers() -> Result<()> {
    let mut side = Side::start(ClusterSpec::new(3, 1)).await?;
    let (controllers, broker) = (side.cluster.controllers(), side.cluster.brokers()[0]);
    side.stop(broker)?;
    let leader = side.active_of(&controllers).await?;
    let standby = side.controllers_but(leader)[0];
    // After a restart the standby has made no call to the leader. It must name the leader all the same.
    side.kill(standby)?;
    side.restart(standby)?;
    side.await_same_metadata(&controllers).await?;
    let voters = format!("{standby}@{}", side.cluster.quorum_address(standby));
    side.cluster.set_properties(broker, &[("controller.quorum.voters", voters.as_str())])?;
    side.restart(broker)?;
    side.await_start().await?;
    side.client.create_topic("after", 1, 1, &[]).await?;
    side.write("after", 0, batch(&["one"])).await?;
    Ok(())
}
