//! A replica's part in the backup of a compacted log (rules.md#tier-chains).
//!
//! The bucket holds such a log as a *chain*: one upload of the whole log, and then the later batches. `tier::chains`
//! decides when a chain can continue. The cleaner rewrites the log meanwhile, and could remove a tombstone before its
//! upload. So each replica *bounds* its cleaner to the chain's end for some time, and an upload *pins* its segments.
//!
//! This file starts the leader's `task`, sets the bound, and answers the status and the restore points. The task waits
//! until an upload is due, and `upload` makes and commits its objects. `test_reads` finds the chains that a restore
//! could not read.
//!
//! The invariant: an upload reads one state of the segments, and counts only when one commit has all its objects.

mod task;
mod test_reads;
mod upload;

use std::sync::Arc;

use broker_log::CleanerBound;
use broker_tier::chains::keys::LiveKeys;
use broker_tier::chains::verdict::{Spot, Verdict};
use broker_tier::moment::Wish;
use common::ids::{LeaderEpoch, MetadataOffset, Offset};
use common::metadata::MetadataImage;
use common::metadata::tier::RemoteRange;
use kagami_reason::evidence::Observation;
use protocol::restore::SavedEnd;
use tokio::sync::Notify;
use tokio_util::sync::DropGuard;

use self::task::ChainTask;
use super::facts::{Stall, UploadFacts};
use super::unsaved::{Commits, of_backlog};
use crate::manager::ReplicaManager;
use crate::partition::{Inner, Partition};

/// The cleaner waits so many upload deadlines for the chain to grow, and at least this time.
const CLEANER_DEADLINES: u64 = 3;
const LEAST_CLEANER_PATIENCE_MS: u64 = 5_000;

/// Empty while the topic is not backed up in a chain.
#[derive(Default)]
pub(super) struct Chained {
    pub is_wanted: bool,
    /// The chain's end in the last applied image.
    known_end: Option<Offset>,
    /// It outlasts a leader epoch, because a mirror may raise that often.
    progress: Progress,
    task: Option<Running>,
}

struct Running {
    epoch: LeaderEpoch,
    news: Arc<Notify>,
    _ends: DropGuard,
    /// At the task's last look, the log continued the chain.
    is_chain_current: bool,
    /// It waits behind the uploads of other whole logs.
    is_queued: bool,
    wish: Option<Wish>,
    is_wish_answered: bool,
    /// A point waits until the chain has the log's start.
    is_start_due: bool,
}

/// Times are by the steady clock.
#[derive(Default)]
struct Progress {
    waits_since_ms: Option<i64>,
    stall: Option<Stall>,
    puts_fail_since_ms: Option<i64>,
    /// The last PUT that has worked. A long upload is not overdue while it moves.
    moved_ms: Option<i64>,
    unsaved: Commits,
    /// Older points have none of the log's records.
    first_saved_at: Option<MetadataOffset>,
    cursor: Option<test_reads::Cursor>,
    verdict: Verdict,
    /// The process of a backup could not read the chain there.
    distrusted: Option<Spot>,
    /// With the offset up to which they are counted.
    keys: Option<(Offset, LiveKeys)>,
}

impl Chained {
    /// `None`: no record waits for its upload.
    pub fn lag_ms(&self, now_ms: i64) -> Option<i64> {
        self.progress.waits_since_ms.map(|since_ms| now_ms - since_ms)
    }
}

impl Inner {
    fn bound_cleaner(&self, end: Option<Offset>) {
        let patience_ms = self.tiered.settings.deadline_ms.unsigned_abs().saturating_mul(CLEANER_DEADLINES);
        self.log
            .bound_cleaner(end.map(|end| CleanerBound::new(end, patience_ms.max(LEAST_CLEANER_PATIENCE_MS))));
    }
}

impl ReplicaManager {
    /// After a change of the partition, of its chain or of its configs.
    pub(super) fn tend_chain(&self, partition: &Arc<Partition>, image: &MetadataImage) {
        let mut inner = partition.lock();
        let settings = inner.tiered.settings;
        // A topic that is no longer compacted stays in the backup until its tier takes over.
        let keeps_chain = || match settings.uploads {
            true => image.chain(partition.id).is_some(),
            false => image.has_chain(partition.id.topic_id),
        };
        let is_wanted = image.tiers.backs_up_compacted
            && settings.may_have_chain
            && (settings.is_compacted || keeps_chain())
            && !inner.log.read().has_ranges();
        // Each replica may become the leader, so each bounds its cleaner.
        let end = image.chain(partition.id).filter(|_| is_wanted).map(|chain| chain.end());
        if inner.tiered.chain.is_wanted != is_wanted {
            inner.tiered.chain = Chained { is_wanted, ..Chained::default() };
            inner.bound_cleaner(None);
        }
        if std::mem::replace(&mut inner.tiered.chain.known_end, end) != end {
            inner.bound_cleaner(end);
        }
        if is_wanted {
            self.tiering().ownership.want();
        }
        let state = image.tiers.chains.get(&partition.id);
        let has_work = is_wanted || state.is_some_and(|it| it.complete.is_some() || it.open_run.is_some());
        let registration = image.partition(partition.id).map(|known| &known.registration);
        let led = registration.filter(|it| has_work && it.leader == Some(self.broker_id()) && !inner.offline);
        let chained = &mut inner.tiered.chain;
        let Some(epoch) = led.map(|registration| registration.leader_epoch) else {
            (chained.task, chained.progress) = (None, Progress::default());
            return;
        };
        if let Some(running) = chained.task.as_ref().filter(|running| running.epoch == epoch) {
            return running.news.notify_one();
        }
        let (news, end) = (Arc::new(Notify::new()), self.tasks.shutdown_token().child_token());
        let task = ChainTask::new(partition.clone(), epoch, news.clone());
        chained.task = Some(Running {
            epoch,
            news,
            _ends: end.clone().drop_guard(),
            is_chain_current: false,
            is_queued: false,
            wish: None,
            is_wish_answered: false,
            is_start_due: false,
        });
        self.tasks.spawn("chain-leader", async move {
            end.run_until_cancelled(Box::pin(task.run(is_wanted))).await;
        });
    }
}

impl Partition {
    /// The store lacks these offsets, or has damaged them. The leader uploads them again, or a whole new chain.
    pub fn upload_again(&self, lost: RemoteRange) {
        let mut inner = self.lock_for_job();
        let Chained { task: Some(running), progress, is_wanted: true, .. } = &mut inner.tiered.chain else {
            drop(inner);
            return self.suspect_remote(lost.from..lost.end);
        };
        progress.distrusted = Some(Spot { run: lost.run, at: lost.from });
        running.news.notify_one();
    }

    /// Whether restore points shall hold this log as a chain.
    pub(super) fn has_chain(&self) -> bool {
        self.lock_for_job().tiered.chain.is_wanted
    }

    /// As `save_end`. A chain ends at a high watermark, so it has each marker that consumers had seen by then.
    pub(super) fn save_chain(
        &self,
        epoch: LeaderEpoch,
        wanted: Offset,
        interval_ms: i64,
        is_last: bool,
    ) -> Option<SavedEnd> {
        let (mut inner, now_ms) = (self.lock_for_job(), self.context.steady_ms());
        Partition::check_leader(&inner, Some(epoch)).ok()?;
        let (wanted, high_watermark) =
            (wanted.min(inner.log.read().last_batch_end()), inner.state.high_watermark());
        let saved_start = self.context.image.load().chain(self.id).map(|chain| chain.tier.log_start);
        let log_start = inner.log.read().log_start_offset();
        let Chained { known_end, task, .. } = &mut inner.tiered.chain;
        let running = task.as_mut()?;
        // A point with records that were deleted before its moment would hide a wipe.
        running.is_start_due = !is_last && saved_start.is_some_and(|start| start < log_start);
        let end = known_end.filter(|_| running.is_chain_current).map(|end| end.min(wanted));
        let is_reached = end == Some(wanted) && !running.is_start_due;
        let was_answered = std::mem::replace(&mut running.is_wish_answered, is_reached || is_last);
        running.wish.take_if(|wish| was_answered || wish.end != wanted);
        let wish = running.wish.get_or_insert(Wish::new(wanted, interval_ms, now_ms));
        if !is_reached && (wish.advance(high_watermark, now_ms) || running.is_start_due) {
            running.news.notify_one();
        }
        Some(SavedEnd { end: end?.0, is_reached, ..Default::default() })
    }

    /// With the upload deadline. `None`: this replica does not lead a log with a chain.
    pub(super) fn chain_facts(&self) -> Option<(UploadFacts, i64)> {
        let inner = self.lock_for_job();
        let Chained { is_wanted, task, progress, .. } = &inner.tiered.chain;
        task.as_ref().filter(|_| *is_wanted)?;
        let facts = UploadFacts {
            lag_ms: inner.tiered.chain.lag_ms(self.context.steady_ms()).unwrap_or(0),
            stall: progress.stall.clone(),
            puts_fail_since_ms: progress.puts_fail_since_ms,
            ..UploadFacts::default()
        };
        Some((facts, inner.tiered.settings.deadline_ms))
    }

    /// `None`: as far as this replica knows, the point lacks nothing. A point may take `point_ms` after an upload.
    pub(super) fn unsaved_in_chain(
        &self,
        point: Option<MetadataOffset>,
        point_ms: i64,
    ) -> Option<Observation> {
        let (inner, now_ms) = (self.lock_for_job(), self.context.steady_ms());
        let Chained { known_end, progress, task, .. } = &inner.tiered.chain;
        let age_ms = now_ms - progress.unsaved.oldest_ms(point).or(progress.waits_since_ms)?;
        let limit_ms = inner.tiered.settings.deadline_ms.saturating_mul(2).saturating_add(point_ms);
        let is_in_point = known_end.is_some() && progress.first_saved_at <= point;
        let queued = task.as_ref().filter(|running| running.is_queued);
        let moved_ms =
            progress.moved_ms.max(queued.and_then(|_| *self.tiering().chain_turns.moved_ms.lock()));
        Some(match is_in_point && age_ms <= limit_ms {
            true => Observation::Seen { age_ms, limit_ms },
            false => of_backlog(age_ms, limit_ms, moved_ms.map(|at_ms| now_ms - at_ms)),
        })
    }
}
