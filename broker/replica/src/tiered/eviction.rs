//! Each replica deletes the segments that the bucket has, by its local retention or because its disk fills up. A round
//! finds the segments that are due. A task for each replica then confirms their objects, and deletes the segments.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_log::{DueEviction, Eviction, LogError, Retention, SharedLog};
use broker_tier::base_note;
use broker_tier::marks::batch_mark;
use broker_tier::reader::history::History;
use common::ids::{DirectoryId, Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::process::concurrent::spawn_blocking;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{debug, error, warn};

use super::object::on_disk;
use super::plan::evictable;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::state::Role;

/// From this fill of a disk on, the local retention no longer counts.
const FULL_PERCENT: u8 = 80;
const LOOK_AGAIN: Duration = Duration::from_secs(1);
const CONFIRMATIONS_AT_ONCE: usize = 16;
/// After this time a confirmation ends as soon as it covers a segment, so that its first answers are still fresh.
const CONFIRMING_MS: i64 = 5_000;
/// From the end of a confirmation to the deletion. The broker may have been frozen in between.
const CONFIRMED_FOR_MS: i64 = 30_000;
/// After confirmations that have failed.
const PAUSES_MS: (i64, i64) = (500, 30_000);

/// The evictions of one replica.
#[derive(Default)]
pub(super) struct Attempts {
    is_running: bool,
    pause_ms: i64,
    next_ms: Option<i64>,
}

/// Segments that may go once their objects are confirmed.
struct Due {
    partition: Arc<Partition>,
    synced: Arc<MetadataImage>,
    is_disk_full: bool,
    local_start: Offset,
    segments: DueEviction,
}

enum NotDue {
    UntilNextChange,
    /// The replica or the snapshot has yet to catch up, or the disk has no room for the log's base.
    TryAgain,
}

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
    pub(crate) fn evict_segments(self: &Arc<Self>) {
        let (manager, token) = (Arc::downgrade(self), self.tasks.shutdown_token());
        let (mut snapshots, mut owner) = (self.tiering().synced.watch(), self.tiering().ownership.watch());
        let rounds = async move {
            let (mut evictor, turns) = (Evictor::default(), Arc::new(Semaphore::new(CONFIRMATIONS_AT_ONCE)));
            while snapshots.wait_for(|image| !image.tiers.partitions.is_empty()).await.is_ok() {
                let Some(manager) = manager.upgrade() else { return };
                let turns = turns.clone();
                let round = spawn_blocking(move || {
                    for due in evictor.round(&manager) {
                        let (evicting, stop) = (due.evict(turns.clone()), manager.tasks.shutdown_token());
                        manager.tasks.spawn("replica-eviction", async move {
                            stop.run_until_cancelled(Box::pin(evicting)).await;
                        });
                    }
                    evictor
                });
                evictor = round.await.unwrap_or_else(|error| {
                    error!(%error, "evicting segments failed");
                    Evictor::default()
                });
                // A round before the check of the owner evicts nothing, and a short run of a backup gets no later one.
                tokio::select! {
                    _ = timeout(LOOK_AGAIN, snapshots.changed()) => {}
                    Ok(()) = owner.changed() => {}
                }
            }
        };
        self.tasks.spawn("tier-eviction", async move {
            token.run_until_cancelled(rounds).await;
        });
    }
}

impl Evictor {
    fn round(&mut self, manager: &ReplicaManager) -> Vec<Due> {
        let (tiering, now_ms) = (manager.tiering(), manager.context.steady_ms());
        let directories = manager.log_manager.directories().iter();
        let full = directories.filter(|it| it.is_online() && it.fill_percent() >= Some(FULL_PERCENT));
        let full = BTreeSet::from_iter(full.map(|directory| directory.id()));
        tiering.synced.set_urgent(!full.is_empty());
        if tiering.ownership.check(&manager.image()).is_err() {
            return Vec::new();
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
        let (stop, mut due) = (manager.tasks.shutdown_token(), Vec::new());
        self.waiting.retain(|id| {
            let Some(partition) = manager.partition(*id).filter(|_| !stop.is_cancelled()) else {
                return false;
            };
            // A replica stays here until a round finds nothing more to do.
            let claimed = partition.claim_eviction(&synced, &full).map(|claimed| due.push(claimed));
            !matches!(claimed, Err(NotDue::UntilNextChange))
        });
        (self.seen, self.full) = (synced, full);
        due
    }
}

impl Due {
    async fn evict(self, turns: Arc<Semaphore>) {
        let partition = self.partition.clone();
        let confirmed_end = {
            let _turn = turns.acquire().await;
            self.confirm().await
        };
        let confirmed_ms = partition.context.steady_ms();
        let delete = move || confirmed_end.is_some_and(|end| self.delete_below(end, confirmed_ms));
        let has_evicted = on_disk(partition.tiering(), delete).await.unwrap_or(false);
        let attempts = &mut partition.lock_for_job().tiered.evictions;
        let pause_ms = if has_evicted { 0 } else { (2 * attempts.pause_ms).clamp(PAUSES_MS.0, PAUSES_MS.1) };
        *attempts =
            Attempts { is_running: false, pause_ms, next_ms: Some(partition.context.steady_ms() + pause_ms) };
    }

    /// `None`: the bucket does not show all objects of the first segment.
    async fn confirm(&self) -> Option<Offset> {
        let (partition, DueEviction { first_end, end }) = (&self.partition, self.segments);
        let history =
            History { objects: partition.own_objects().ok()?, tier: self.synced.tier(partition.id)? };
        let until_ms = partition.context.steady_ms() + CONFIRMING_MS;
        let is_enough = |reached: Offset| reached >= first_end && partition.context.steady_ms() >= until_ms;
        let confirmed = partition.confirm_objects(history, self.local_start..end, is_enough).await;
        if let Some(why) = &confirmed.obstacle {
            debug!(%partition, offset = %confirmed.end, %why, "keeps records that the bucket does not show");
        }
        Some(confirmed.end).filter(|reached| *reached >= first_end)
    }

    /// Blocks. Returns whether a segment went.
    fn delete_below(&self, confirmed_end: Offset, confirmed_ms: i64) -> bool {
        let partition = &self.partition;
        let evicted = partition.if_evictable(&self.synced, self.is_disk_full, |log, eviction, now_ms| {
            let is_confirmed = log.read().local_start_offset() >= self.local_start
                && partition.context.steady_ms() - confirmed_ms <= CONFIRMED_FOR_MS;
            let below = eviction.below.min(confirmed_end);
            if is_confirmed { log.evict(Eviction { below, ..eviction }, now_ms) } else { Ok(0) }
        });
        let Ok(segments @ 1..) = evicted else { return false };
        debug!(%partition, segments, %confirmed_end, "evicted");
        true
    }
}

impl Partition {
    /// Blocks.
    fn claim_eviction(
        self: &Arc<Self>,
        synced: &Arc<MetadataImage>,
        full: &BTreeSet<DirectoryId>,
    ) -> Result<Due, NotDue> {
        let is_disk_full = {
            let inner = self.lock_for_job();
            let attempts = &inner.tiered.evictions;
            if attempts.is_running || attempts.next_ms > Some(self.context.steady_ms()) {
                return Err(NotDue::TryAgain);
            }
            full.contains(&inner.log.directory().id())
        };
        let (local_start, segments) = self.if_evictable(synced, is_disk_full, |log, eviction, now_ms| {
            let local_start = log.read().local_start_offset();
            Ok((local_start, log.prepare_eviction(eviction, now_ms)?))
        })?;
        let segments = segments.ok_or(NotDue::UntilNextChange)?;
        self.lock_for_job().tiered.evictions.is_running = true;
        Ok(Due { partition: self.clone(), synced: synced.clone(), is_disk_full, local_start, segments })
    }

    /// Blocks. Gives `act` the eviction that the metadata allows, and the time.
    fn if_evictable<T>(
        &self,
        synced: &MetadataImage,
        is_disk_full: bool,
        act: impl FnOnce(&SharedLog, Eviction<'_>, i64) -> Result<T, LogError>,
    ) -> Result<T, NotDue> {
        // The lock keeps cuts away.
        let mut inner = self.lock_for_job();
        let (applied, settings) = (self.context.image.load_full(), inner.tiered.settings);
        let local_start = inner.log.read().local_start_offset();
        let uploaded_end = synced.tier(self.id).map(|tier| tier.remote_end);
        if inner.offline || !settings.uploads || uploaded_end <= Some(local_start) {
            return Err(NotDue::UntilNextChange);
        }
        let (tier, mark) = evictable(synced, &applied, self.id).ok_or(NotDue::TryAgain)?;
        // After a bucket repair, the snapshot may still name the objects that were lost.
        let ranges = tier.ranges_within(local_start, tier.remote_end);
        let is_settled = matches!(inner.state.role(), Role::Leader(_) | Role::Follower { .. })
            && inner.compares_for.is_none()
            && inner.tier.as_ref() == applied.tier(self.id)
            && inner
                .tier
                .as_ref()
                .is_some_and(|present| present.ranges_within(local_start, tier.remote_end) == ranges);
        if !is_settled || inner.state.high_watermark() < tier.remote_end {
            return Err(NotDue::TryAgain);
        }
        self.tiering().ownership.check(&applied).map_err(|_| NotDue::TryAgain)?;
        let eviction = Eviction {
            below: tier.remote_end,
            mark: batch_mark(mark),
            keeps: if is_disk_full { Retention::NOTHING } else { settings.local_retention },
            note: &base_note::encode(tier, tier.remote_end),
        };
        let result = act(&inner.log, eviction, self.context.clock.now_ms());
        let has_failed = inner.log.read().is_offline();
        match result {
            Ok(done) => return Ok(done),
            Err(LogError::Violation(violation)) => self.note_violation(violation),
            Err(error) if has_failed => self.fail_storage(&mut inner, &error),
            Err(error) if error.is_exhausted() => {
                debug!(partition = %self, %error, "cannot evict yet");
                return Err(NotDue::TryAgain);
            }
            Err(error) => warn!(partition = %self, %error, "cannot evict"),
        }
        Err(NotDue::UntilNextChange)
    }
}
