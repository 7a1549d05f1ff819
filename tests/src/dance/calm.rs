//! No alarm without a fault: once the faults of a round have ended, and each failover has had its failback or its undo,
//! `status` is healthy at both sites within 30 s.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::time::sleep;

use super::floor::{Floor, NAMES};

const CALM_WITHIN: Duration = Duration::from_secs(30);

impl Floor {
    /// Call this as soon as the faults have ended.
    pub async fn ensure_calm(&self) -> Result<()> {
        let ended = Instant::now();
        let sites = NAMES.into_iter().zip(&self.clusters);
        for (name, _) in sites.filter(|(_, cluster)| cluster.is_some()) {
            loop {
                // Only an alarm counts that was asked for after the time was over.
                let is_last = ended.elapsed() > CALM_WITHIN;
                let status = self.sites.run(&format!("status --cluster {name}")).await?;
                if status.code == 0 {
                    break;
                }
                ensure!(
                    !is_last,
                    "{name} is not healthy {CALM_WITHIN:?} after the last fault:\n{}",
                    status.output
                );
                sleep(Duration::from_millis(200)).await;
            }
        }
        Ok(())
    }
}
