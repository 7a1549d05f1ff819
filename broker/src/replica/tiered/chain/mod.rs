//! The backup of a compacted log (rules.md#tier-chains). `task` is the leader's loop, and `upload` makes its objects.
//! This file has the partition's side: it starts the task, bounds the cleaner, and answers the status and the points.

mod task;
mod upload;

use std::sync::Arc;

use common::ids::{LeaderEpoch, MetadataOffset, Offset};
use common::metadata::MetadataImage;
use kagami_mirror::evidence::Observation;
use tokio::sync::Notify;
use tokio_util::sync::DropGuard;

use self::task::ChainTask;
use super::facts::{Stall, UploadFacts};
use super::unsaved::{Commits, of_backlog};
use crate::log::CleanerBound;
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::{Inner, Partition};

/// The cleaner waits so many upload deadlines for the chain to grow, and at least this time.
const CLEANER_DEADLINES: u64 = 3;
const LEAST_CLEANER_PATIENCE_MS: u64 = 5_000;

/// Empty while the topic is not backed up in a chain.
#[derive(Default)]
pub(super) struct Chained {
    is_wanted: bool,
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
    /// A restore point waits for the offsets below this one.
    wanted_end: Option<Offset>,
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
        let is_wanted = image.tiers.backs_up_compacted
            && inner.tiered.settings.may_have_chain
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
            wanted_end: None,
        });
        self.tasks.spawn("chain-leader", async move {
            end.run_until_cancelled(Box::pin(task.run(is_wanted))).await;
        });
    }
}

impl Partition {
    /// Whether restore points shall hold this log as a chain.
    pub fn has_chain(&self) -> bool {
        self.lock_for_job().tiered.chain.is_wanted
    }

    /// For a restore point: uploads the offsets below `wanted` without waiting for the deadline. Once they are
    /// committed, it returns where their batches end.
    pub fn save_chain(&self, wanted: Offset) -> Option<Offset> {
        let mut inner = self.lock_for_job();
        let end = wanted.min(inner.log.read().last_batch_end());
        let Chained { known_end, task, .. } = &mut inner.tiered.chain;
        let running = task.as_mut()?;
        if running.is_chain_current && *known_end >= Some(end) {
            return Some(end);
        }
        if running.wanted_end.replace(end) != Some(end) {
            running.news.notify_one();
        }
        None
    }

    /// With the upload deadline. `None`: this replica does not lead a log with a chain.
    pub(super) fn chain_facts(&self) -> Option<(UploadFacts, i64)> {
        let inner = self.lock_for_job();
        let Chained { is_wanted, task, progress, .. } = &inner.tiered.chain;
        task.as_ref().filter(|_| *is_wanted)?;
        let facts = UploadFacts {
            lag_ms: progress.waits_since_ms.map_or(0, |since_ms| self.context.steady_ms() - since_ms),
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
        let Chained { known_end, progress, .. } = &inner.tiered.chain;
        let age_ms = now_ms - progress.unsaved.oldest_ms(point).or(progress.waits_since_ms)?;
        let limit_ms = inner.tiered.settings.deadline_ms.saturating_mul(2).saturating_add(point_ms);
        let is_in_point = known_end.is_some() && progress.first_saved_at <= point;
        Some(match is_in_point && age_ms <= limit_ms {
            true => Observation::Seen { age_ms, limit_ms },
            false => of_backlog(age_ms, limit_ms, progress.moved_ms.map(|at_ms| now_ms - at_ms)),
        })
    }
}
