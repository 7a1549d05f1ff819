//! The brokers of berlin have disks that are smaller than the history. Their salvage files lie there too.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::Result;
use futures::future::try_join_all;
use tempfile::TempDir;

use super::census::BERLIN;
use super::load::RECORDS_PER_BATCH;
use super::logs::{IDLE, Partition};
use super::{Dance, LIMIT};
use crate::client::EARLIEST_LOCAL;
use crate::cluster::{Cluster, ClusterSpec};
use crate::interop::note;
use crate::sites::salvage_directory;
use crate::small_disk::SmallDisk;

const DISK_BYTES: usize = 8 << 20;
/// Salvage files and compacted topics never leave a disk. So a longer dance gets large disks after these rounds.
const ROUNDS: usize = 10;
const LARGE_DISK_BYTES: usize = 1 << 30;
/// Together they exceed a disk. Each leaves room for the other clients, if berlin is production.
const WAVES: usize = 3;
const WAVE_BYTES: usize = 3 << 20;
/// A batch stays below each `message.max.bytes` that a seed can draw.
const KEY_BYTES: usize = 6_000;

/// Empty without the feature, and without the permission to mount.
#[derive(Default)]
pub struct SmallDisks {
    /// Each with its broker and its mount point.
    mounted: Vec<(i32, SmallDisk, TempDir)>,
    is_history_larger: bool,
}

impl SmallDisks {
    pub fn mount_for(spec: &mut ClusterSpec) -> Result<SmallDisks> {
        let mut disks = SmallDisks::default();
        for broker in 1..=spec.brokers {
            let mount_point = TempDir::with_prefix("kagami-disk-")?;
            let Some(disk) = SmallDisk::mount(mount_point.path().to_owned(), DISK_BYTES)? else { break };
            spec.data.insert(broker, disk.path.join("data"));
            spec.disk_fill = None;
            disks.mounted.push((broker, disk, mount_point));
        }
        Ok(disks)
    }

    pub fn take_salvage_of(&self, cluster: &Cluster) -> Result<()> {
        for (broker, disk, _) in &self.mounted {
            let (link, directory) = (salvage_directory(cluster, *broker), disk.path.join("salvage"));
            fs::create_dir(&directory)?;
            fs::remove_dir(&link)?;
            symlink(directory, link)?;
        }
        Ok(())
    }

    pub fn begin_round(&self, number: usize) -> Result<()> {
        let mut due = self.mounted.iter().filter(|_| number == ROUNDS + 1);
        due.try_for_each(|(_, disk, _)| disk.resize(LARGE_DISK_BYTES))
    }
}

impl Dance {
    /// Once in a dance, more than a disk passes through berlin. With Kafka, that waits until berlin pushes, because the
    /// way home truncates the pushed records.
    pub(super) async fn outgrow_small_disks(&mut self) -> Result<()> {
        let is_due = self.floor.features.kafka.is_none() || self.floor.is_pushing();
        if !self.floor.features.small_disks || self.floor.disks.is_history_larger || !is_due {
            return Ok(());
        }
        let partitions = &self.floor.partitions[..IDLE];
        let batches = WAVE_BYTES.div_ceil(partitions.len() * KEY_BYTES * RECORDS_PER_BATCH as usize);
        for _ in 0..WAVES {
            try_join_all(partitions.iter().map(|partition| self.pass_through_berlin(*partition, batches)))
                .await?;
        }
        self.floor.disks.is_history_larger = true;
        note(&format!(
            "  {} MiB have passed through disks of {} MiB",
            (WAVES * WAVE_BYTES) >> 20,
            DISK_BYTES >> 20
        ));
        self.settle().await
    }

    async fn pass_through_berlin(&self, partition: Partition, batches: usize) -> Result<()> {
        let (key, mut end) = (vec![0; KEY_BYTES], 0);
        for _ in 0..batches {
            end = self.load.write_batch(self.floor.source, partition, 0, Some(&key)).await?;
        }
        self.floor
            .client(BERLIN)
            .await_offset(partition.topic, partition.index, EARLIEST_LOCAL, end, LIMIT)
            .await
    }
}
