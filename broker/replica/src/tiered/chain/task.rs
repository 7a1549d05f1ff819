//! The task that keeps a chain up to date, under one leader epoch. It makes one upload at a time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_log::{Log, SharedLog, Standing};
use broker_tier::chains::rules::{Cause, LeaderLog, Next};
use broker_tier::marks::batch_mark;
use broker_tier::ownership::OwnerProblem;
use common::ids::{LeaderEpoch, Offset};
use common::metadata::MetadataImage;
use common::metadata::tier::{ChainChange, HELD_LEVEL, Run, TierChange};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::debug;

use super::{Chained, Progress};
use crate::partition::{Inner, Partition};
use crate::tiered::facts::Stall;
use crate::tiered::lead::{LOOK_AGAIN, Lead};
use crate::tiered::object::Failure;
use crate::tiered::sight::bytes_between;

/// A busy partition is looked at four times in each deadline, within these pauses.
const LOOKS_MS: (i64, i64) = (20, 1_000);

pub(super) struct ChainTask {
    pub partition: Arc<Partition>,
    pub epoch: LeaderEpoch,
    news: Arc<Notify>,
    /// The log of which the next two fields speak. A refill or a move replaces it.
    log: Weak<SharedLog>,
    inherited_end: Offset,
    pub has_begun_chain: bool,
    pub flaw: Option<Cause>,
    /// Only while all its objects are committed. The cleaner may change the batches between two tries.
    pub run: Option<Run>,
}

enum Due {
    Upload {
        begins: bool,
    },
    /// Until a change of the log and the pause have both come, or for the longest time.
    Sleep {
        pause_ms: i64,
        longest_ms: i64,
    },
}

fn duration(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

impl ChainTask {
    pub fn new(partition: Arc<Partition>, epoch: LeaderEpoch, news: Arc<Notify>) -> ChainTask {
        ChainTask {
            partition,
            epoch,
            news,
            log: Weak::new(),
            inherited_end: Offset::ZERO,
            has_begun_chain: false,
            flaw: None,
            run: None,
        }
    }

    pub async fn run(mut self, is_wanted: bool) {
        let (partition, mut pauses) = (self.partition.clone(), Lead::pauses());
        if !is_wanted {
            while self.if_serving(|_, _| ()).is_err() || self.propose(ChainChange::Drop).await.is_err() {
                sleep(pauses.after_failure()).await;
            }
            return;
        }
        loop {
            let changed = partition.changed();
            let done = match self.if_serving(ChainTask::look) {
                Ok(Due::Upload { begins }) => self.upload(begins).await,
                Ok(Due::Sleep { pause_ms, longest_ms }) => {
                    let has_changed = async { tokio::join!(changed, sleep(duration(pause_ms))) };
                    tokio::select! {
                        _ = timeout(duration(longest_ms), has_changed) => {}
                        () = self.news.notified() => {}
                    }
                    continue;
                }
                Err(_) => {
                    let _ = timeout(LOOK_AGAIN, changed).await;
                    continue;
                }
            };
            let Err(failure) = done else {
                pauses.reset();
                continue;
            };
            if let Failure::Stalled(why) = failure {
                debug!(%partition, %why, "the backup of the compacted log waits");
                let _ = self.if_serving(|_, inner| inner.tiered.chain.progress.stall = Some(why));
            }
            sleep(pauses.after_failure()).await;
        }
    }

    pub fn if_serving<T>(
        &mut self,
        work: impl FnOnce(&mut ChainTask, &mut Inner) -> T,
    ) -> Result<T, Failure> {
        let partition = self.partition.clone();
        let mut inner = partition.lock_for_job();
        let is_own = inner.tiered.chain.task.as_ref().is_some_and(|it| Arc::ptr_eq(&it.news, &self.news));
        if !is_own || Partition::check_leader(&inner, Some(self.epoch)).is_err() {
            return Err(Failure::Changed);
        }
        Ok(work(self, &mut inner))
    }

    pub async fn propose(&self, change: ChainChange) -> Result<(), Stall> {
        self.partition.propose_tier(self.epoch, TierChange::Chain { change }).await.map_err(Stall::Controller)
    }

    pub fn counts_keys(&self, image: &MetadataImage) -> bool {
        image.metadata_level() >= HELD_LEVEL && self.partition.is_in_backup(image)
    }

    /// The caller holds the log's lock, so the cleaner changes nothing before the caller has pinned the batches.
    pub fn decide(&mut self, inner: &Inner, log: &Log) -> Result<(Next, LeaderLog), Stall> {
        let end = log.last_batch_end();
        if !std::ptr::eq(self.log.as_ptr(), Arc::as_ptr(&inner.log)) {
            (self.log, self.inherited_end, self.has_begun_chain) = (Arc::downgrade(&inner.log), end, false);
        }
        let image = self.partition.context.image.load();
        let owner = image.tiers.confirmed_owner().ok_or(Stall::Owner(OwnerProblem::Unchecked))?;
        let chain = image.chain(self.partition.id);
        let standing =
            chain.and_then(|chain| Some(log.standing(chain.end(), Some(batch_mark(chain.tier.mark?)))));
        let standing = standing.transpose().map_err(|error| Stall::Unreadable(error.to_string()))?;
        let missed = inner.missed_cleaning(log);
        let Progress { verdict, distrusted, .. } = &inner.tiered.chain.progress;
        let is_unreadable = chain.is_some_and(|chain| {
            verdict.rejects(&chain.tier) || distrusted.as_ref().is_some_and(|spot| spot.is_in(&chain.tier))
        });
        let is_uncounted = chain
            .is_some_and(|chain| chain.counts.is_none_or(|it| it.keys.is_none() && self.counts_keys(&image)));
        let seen = LeaderLog {
            log_start: log.log_start_offset(),
            high_watermark: inner.state.high_watermark().clamp(log.log_start_offset(), end),
            compacted_end: log.compacted_end().min(end),
            inherited_end: self.inherited_end.min(end),
            stale_below: missed.map(|missed| missed.below),
            size_bytes: log.size_bytes(),
            is_whole: !missed.is_some_and(|missed| missed.is_stale)
                && !inner.repair.is_running()
                && log.hole().is_none()
                && log.lost_end().is_none(),
            is_copy: inner.mirroring,
            has_marked_batch: matches!(standing, Some(Standing::Holds | Standing::Cleaned)),
            has_begun_chain: self.has_begun_chain,
            flaw: self
                .flaw
                .or(is_unreadable.then_some(Cause::UnreadableObject))
                .or(is_uncounted.then_some(Cause::Uncounted)),
        };
        Ok((seen.next(chain, owner), seen))
    }

    fn look(&mut self, inner: &mut Inner) -> Due {
        let shared = inner.log.clone();
        let log = shared.read();
        let (now_ms, deadline_ms) = (self.partition.context.steady_ms(), inner.tiered.settings.deadline_ms);
        let next = self.decide(inner, &log).map(|(next, _)| next);
        let high_watermark = inner.state.high_watermark();
        let Chained { task, progress, .. } = &mut inner.tiered.chain;
        if let Some(running) = task {
            running.is_chain_current = next.as_ref().is_ok_and(|next| next.is_chain_current());
        }
        let pause_ms = (deadline_ms / 4).clamp(LOOKS_MS.0, LOOKS_MS.1);
        if next == Ok(Next::Rest) && log.last_batch_end() <= high_watermark {
            (progress.waits_since_ms, progress.stall, progress.puts_fail_since_ms) = (None, None, None);
            // Nothing announces that the cleaner has shrunk the log.
            let longest_ms = deadline_ms.max(LOOKS_MS.1);
            return Due::Sleep { pause_ms, longest_ms };
        }
        let since_ms = *progress.waits_since_ms.get_or_insert(now_ms);
        let stall = match self.partition.own_objects().and(next) {
            Err(stall) => stall,
            Ok(Next::AwaitRefill) => Stall::NotWhole,
            Ok(Next::Rest | Next::AwaitReplicas) => Stall::Unreplicated(high_watermark),
            Ok(Next::Begin(_)) => return Due::Upload { begins: true },
            Ok(Next::Continue { from, .. }) => {
                let wish = task.as_ref().and_then(|running| running.wish);
                let start_ms =
                    wish.map_or(since_ms, |wish| wish.deadline_start_ms(from, since_ms, deadline_ms));
                let left_ms = start_ms.saturating_add(deadline_ms).saturating_sub(now_ms);
                let is_full =
                    bytes_between(&log, from, high_watermark) >= Some(self.partition.tiering().object_bytes);
                let is_start_due = task.as_mut().is_some_and(|it| std::mem::take(&mut it.is_start_due));
                // A new leader does not know how long the records have waited.
                if left_ms <= 0 || is_full || is_start_due || from < self.inherited_end {
                    return Due::Upload { begins: false };
                }
                progress.stall = None;
                return Due::Sleep { pause_ms, longest_ms: left_ms };
            }
        };
        progress.stall = Some(stall);
        Due::Sleep { pause_ms, longest_ms: pause_ms }
    }
}
