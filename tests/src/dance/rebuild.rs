//! The standby loses all its disks while production takes writes, and comes back from its bucket. Its salvage files
//! stay, because the final check reads them.

use anyhow::{Context, Result, ensure};

use super::Dance;
use super::features::Mode;
use super::floor::NAMES;
use super::operator::Verb;
use crate::interop::note;
use crate::site_loss;

impl Dance {
    /// Ends when the standby has caught up, and both sites have passed their checks.
    pub(super) async fn rebuild_standby(&mut self) -> Result<()> {
        let floor = &mut self.floor;
        let standby = 1 - floor.source;
        let copied = floor.ends(standby, true, &[]).await?[0];
        // In an older point this site may still be production, and then a resume is not the right step.
        let point = site_loss::next_point(&floor.sites, NAMES[standby]).await?;
        floor.kill_site(standby)?;
        let cluster = floor.clusters[standby].as_mut().context("the standby is Apache Kafka")?;
        site_loss::rebuild(&floor.sites, cluster, &format!("--owner={}", point.owner)).await?;
        note(&format!("  {} was destroyed, and is rebuilt from the bucket", NAMES[standby]));

        // The mirror is paused, so these records can only come from the bucket.
        floor.ends(standby, false, &[copied]).await?;
        let (_, status) = floor.sites.json(&format!("status --cluster {}", NAMES[standby])).await?;
        ensure!(status["mirrors"][0]["condition"] == "paused", "the rebuilt mirror is not paused: {status}");
        floor.order(Verb::Resume, None).await?;
        if floor.features.mode == Mode::Strict {
            floor.order(Verb::SetMode(Mode::Strict), None).await?;
        }
        self.settle().await
    }
}
