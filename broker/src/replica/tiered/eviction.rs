//! Each replica deletes the segments that the bucket has, by its local retention or because its disk fills up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use common::ids::{DirectoryId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::process::concurrent::spawn_blocking;
use tokio::time::timeout;
use tracing::{debug, error, warn};

use super::plan::evictable;
use crate::log::{Eviction, Retention};
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::Partition;
use crate::replica::state::Role;
use crate::tier::base_note;
use crate::tier::marks::batch_mark;

/// From this fill of a disk on, the local retention no longer counts.
const FULL_PERCENT: u8 = 80;
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// A partition is looked at when a commit reaches the synced snapshot, in each pass of retention, and when its disk
/// becomes full.
#[derive(Default)]
struct Evictor {
    /// The snapshot of the last round.
    seen: Arc<MetadataImage>,
    full: BTreeSet<DirectoryId>,
    next_pass_ms: Option<i64>,
    /// These replicas have to try again.
    waiting: BTreeSet<TopicIdPartition>,
}

impl ReplicaManager {
    pub(in crate::replica) fn evict_segments(self: &Arc<Self>) {
        let (manager, token) = (Arc::downgrade(self), self.tasks.shutdown_token());
        let mut snapshots = self.tiering().synced.watch();
        let rounds = async move {
            let mut evictor = Evictor::default();
            while snapshots.wait_for(|image| !image.tiers.partitions.is_empty()).await.is_ok() {
                let Some(manager) = manager.upgrade() else { return };
                let round = spawn_blocking(move || {
                    evictor.round(&manager);
                    evictor
                });
                evictor = round.await.unwrap_or_else(|error| {
                    error!(%error, "evicting segments failed");
                    Evictor::default()
                });
                let _ = timeout(LOOK_AGAIN, snapshots.changed()).await;
            }
        };
        self.tasks.spawn("tier-eviction", async move {
            token.run_until_cancelled(rounds).await;
        });
    }
}

impl Evictor {
    fn round(&mut self, manager: &ReplicaManager) {
        let (tiering, now_ms) = (manager.tiering(), manager.context.steady_ms());
        let directories = manager.log_manager.directories().iter();
        let full = directories.filter(|it| it.is_online() && it.fill_percent() >= Some(FULL_PERCENT));
        let full = BTreeSet::from_iter(full.map(|directory| directory.id()));
        tiering.synced.set_urgent(!full.is_empty());
        if tiering.ownership.check(&manager.image()).is_err() {
            return;
        }
        let synced = tiering.synced.image();
        let takes_all = self.next_pass_ms <= Some(now_ms) || !full.is_subset(&self.full);
        if takes_all {
            let interval_ms = manager.context.config.retention_check_interval.as_millis();
            self.next_pass_ms = Some(now_ms.saturating_add(i64::try_from(interval_ms).unwrap_or(i64::MAX)));
        }
        if takes_all || !Arc::ptr_eq(&synced, &self.seen) {
            let changed = synced.tiers.partitions.iter().filter(|(id, tier)| {
                takes_all || self.seen.tier(**id).is_none_or(|seen| !Arc::ptr_eq(seen, tier))
            });
            self.waiting.extend(changed.map(|(id, _)| *id));
        }
        let stop = manager.tasks.shutdown_token();
        self.waiting.retain(|id| {
            !stop.is_cancelled()
                && manager.partition(*id).is_some_and(|it| it.evict(&synced, &full).is_none())
        });
        (self.seen, self.full) = (synced, full);
    }
}

impl Partition {
    /// Blocks. `None`: the replica or the snapshot has yet to catch up, or the disk has no room for the log's base.
    fn evict(&self, synced: &MetadataImage, full: &BTreeSet<DirectoryId>) -> Option<()> {
        // The lock keeps cuts away.
        let mut inner = self.lock_for_job();
        let (applied, settings) = (self.context.image.load_full(), inner.tiered.settings);
        let local_start = inner.log.read().local_start_offset();
        let uploaded_end = synced.tier(self.id).map(|tier| tier.remote_end);
        if inner.offline || !settings.uploads || uploaded_end <= Some(local_start) {
            return Some(());
        }
        let (tier, mark) = evictable(synced, &applied, self.id)?;
        let is_settled = matches!(inner.state.role(), Role::Leader(_) | Role::Follower { .. })
            && inner.compares_for.is_none()
            && inner.tier.as_ref() == applied.tier(self.id)
            && inner.tier.as_ref().is_some_and(|told| told.remote_end >= tier.remote_end);
        if !is_settled || inner.state.high_watermark() < tier.remote_end {
            return None;
        }
        self.tiering().ownership.check(&applied).ok()?;
        let is_full = full.contains(&inner.log.directory().id());
        let eviction = Eviction {
            below: tier.remote_end,
            mark: batch_mark(mark),
            keeps: if is_full { Retention::NOTHING } else { settings.local_retention },
            note: &base_note::encode(tier, tier.remote_end),
        };
        let evicted = inner.log.evict(eviction, self.context.clock.now_ms());
        let has_failed = inner.log.read().is_offline();
        match evicted {
            Ok(0) => {}
            Ok(segments) => {
                let local_start = inner.log.read().local_start_offset();
                debug!(partition = %self, segments, %local_start, "evicted");
            }
            Err(error) if has_failed => self.fail_storage(&mut inner, &error),
            Err(error) if error.is_exhausted() => {
                debug!(partition = %self, %error, "cannot evict yet");
                return None;
            }
            Err(error) => warn!(partition = %self, %error, "cannot evict"),
        }
        Some(())
    }
}
