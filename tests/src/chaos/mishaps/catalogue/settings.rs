//! The settings of the brokers.

use anyhow::Result;

use super::{Mishap, harmful};
use crate::chaos::mishaps::scene::{Scene, restart};

pub const MISHAPS: &[Mishap] = &[harmful(
    "transaction-limit-lowered",
    // The applications ask for 60 s, and production has set a limit of 15 minutes.
    step!(|scene| set_transaction_limit(scene, "5000").await),
    step!(|scene| set_transaction_limit(scene, "900000").await),
)
.noticed_within(20)];

/// At the standby.
async fn set_transaction_limit(scene: &mut Scene, limit_ms: &str) -> Result<()> {
    let cluster = &mut scene.berlin.cluster;
    for id in cluster.brokers() {
        cluster.set_properties(id, &[("transaction.max.timeout.ms", limit_ms)])?;
        restart(cluster, id).await?;
    }
    Ok(())
}
