//! Tiered topics: both sites share one bucket and one prefix, and evict a record a few seconds after its write. Without
//! that feature, the waits and the outages here do nothing.

use std::collections::HashSet;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::LIMIT;
use super::census::BERLIN;
use super::check::Site;
use super::features::Interface;
use super::floor::{Floor, NAMES};
use super::logs::{self, PAYMENTS, Partition, TRANSACTIONAL};
use super::plan::Round;
use crate::client::{EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD};
use crate::cluster::ClusterSpec;
use crate::eventually::eventually;
use crate::restore_point;
use crate::s3::{Call, Rule, S3};

/// It fits no pattern of the mirrors.
const RESTORED: &str = "restored";

pub fn with_tiering(spec: ClusterSpec, store: &S3) -> ClusterSpec {
    store
        .tiering(spec)
        .with("log.remote.storage.enable", "true")
        .with("log.local.retention.bytes", "0")
        // Each check reads all objects, one Fetch for each.
        .with("log.remote.upload.deadline.ms", "1500")
        // The sweeps must meet the objects that cuts and deposed leaders leave behind.
        .with("remote.log.restore.interval.ms", "2000")
        .with("remote.log.restore.window.ms", "10000")
        .with("remote.log.sweep.interval.ms", "3000")
}

impl Floor {
    pub fn begin_outage(&self, round: &Round) {
        if let Some((store, fault)) = self.store.as_ref().zip(round.outage) {
            store.inject(Rule::of(fault));
        }
    }

    pub fn end_outage(&self) {
        self.store.iter().for_each(S3::heal);
    }

    /// The PUTs that an outage has held arrive after the cuts and the elections of the round.
    pub fn release_late_objects(&self) {
        self.store.iter().for_each(S3::release);
    }

    /// Retention deletes whole objects. So berlin must upload the old records before new ones follow.
    pub async fn await_old_objects(&self, partition: &Partition) -> Result<()> {
        if !self.features.tiered {
            return Ok(());
        }
        let Partition { topic, index, old_end, .. } = *partition;
        self.client(BERLIN).await_offset(topic, index, EARLIEST_PENDING_UPLOAD, old_end, LIMIT).await
    }

    /// Until a plain and the transactional partition have evicted the record at their offset. A cut there then goes
    /// into the bucket.
    pub async fn await_eviction(&self, site: Site, offsets: &[i64]) -> Result<()> {
        for place in [0, TRANSACTIONAL].into_iter().filter(|_| self.features.tiered) {
            let Partition { topic, index, .. } = self.partitions[place];
            self.client(site).await_offset(topic, index, EARLIEST_LOCAL, offsets[place] + 1, LIMIT).await?;
        }
        Ok(())
    }

    /// No cut, rebuild or change of sides may look like a wipe, or like the backup of another machine.
    pub async fn ensure_no_false_loss(&self, trimmed_topics: &HashSet<&'static str>) -> Result<()> {
        for name in self.kagamis().filter(|_| self.features.tiered).map(|(site, _)| NAMES[site]) {
            let (_, status) = self.sites.json(&format!("status --cluster {name}")).await?;
            for found in status["findings"].as_array().into_iter().flatten() {
                let mut topics = found["topics"].as_array().into_iter().flatten().filter_map(Value::as_str);
                let is_false = found["code"] == "earlier_backup"
                    || (found["code"] == "records_wiped"
                        && topics.any(|topic| !trimmed_topics.contains(topic)));
                ensure!(!is_false, "{name} reports a loss without a cause: {found}");
            }
        }
        Ok(())
    }

    /// When the clients have stopped. Returns words for the summary.
    pub async fn check_bucket(&self) -> Result<String> {
        let store = self.store.as_ref().context("no topic is tiered")?;
        let (keys, mut reads) = (store.keys("/logs/"), 0);
        for (site, name) in NAMES.into_iter().enumerate() {
            let last = Vec::from_iter(self.ends(site, true, &[]).await?.into_iter().map(|end| end - 1));
            self.await_eviction(site, &last).await?;
            let cluster_id = self.cluster(site)?.cluster_id();
            let own = keys.iter().find(|key| key.starts_with(cluster_id));
            let (owner, _) = own.and_then(|key| key.split_once("/logs/")).context("a site has no object")?;
            let gets = store.requests(Call::Get, &format!("{owner}/logs/"));
            ensure!(gets > 0, "{name} has read no object");
            reads += gets;
        }
        let restored = self.check_restore().await?;
        Ok(format!("{} objects, {reads} reads of objects, {restored} batches restored", keys.len()))
    }

    /// The ranges of the transactional partition have been through all cuts. Returns the number of its batches.
    async fn check_restore(&self) -> Result<usize> {
        let production = self.client(self.source);
        // A point can leave the window before its restore begins.
        eventually("the newest point is restored", LIMIT, || async {
            let end = production.another().end_offset(PAYMENTS, 0, false).await?;
            self.restore_up_to(end).await.map(Some)
        })
        .await?;
        let original = logs::read(&production, PAYMENTS, 0, 0).await?;
        let restored = logs::read(&production, RESTORED, 0, 0).await?;
        let (expected, found) = (original.start..original.end, restored.start..restored.end);
        ensure!(found == expected, "{PAYMENTS} has the offsets {expected:?}, and its restore has {found:?}");
        ensure!(restored.batches == original.batches, "the restore of {PAYMENTS} has other batches");
        Ok(restored.batches.len())
    }

    async fn restore_up_to(&self, end: i64) -> Result<()> {
        match self.features.interface {
            Interface::Command => {
                let of_topic = format!("--cluster {} --topic {PAYMENTS}", NAMES[self.source]);
                let (_, points) = self.sites.json(&format!("remote points {of_topic}")).await?;
                let point = restore_point::newest_up_to(&points, end)?;
                let line = format!("topic restore {of_topic} --as {RESTORED} --point {point} --yes");
                self.sites.kagami(&line).await.map(drop)
            }
            Interface::Http => {
                let line = format!("GET /v1/remote/points?topic={PAYMENTS}");
                let points = self.operator.call(self.source, &line, "").await?;
                let body = json!({"as": RESTORED, "point": restore_point::newest_up_to(&points, end)?});
                let line = format!("POST /v1/topics/{PAYMENTS}/restore");
                self.operator.call(self.source, &line, &body.to_string()).await.map(drop)
            }
        }
    }
}
