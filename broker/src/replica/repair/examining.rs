//! When a replica examines its objects (ADR 110). Readers and other replicas only raise suspicions. A finding is what
//! this broker has seen itself, and it is examined again until it is gone.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use common::ids::*;
use common::metadata::tier::PartitionTier;
use common::process::concurrent::join_all;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{debug, error, info, warn};

use crate::replica::partition::Inner;
use crate::replica::{Partition, ReplicaManager};
use crate::tier::examination::{Loss, examine};
use crate::tier::reader::history::Unread;

/// A reader that insists reports again.
const MOST_SUSPECTS: usize = 64;
/// An operator may put an object back, and a new replica has to hear of the loss.
const AGAIN_AFTER_MS: i64 = 30_000;
const RETRY_AFTER_MS: i64 = 2_000;
const TELLING: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Examiner {
    suspects: Vec<Range<Offset>>,
    pub(super) lists_all: bool,
    /// Of the ranges at the last examination. Another run may be the mend.
    runs: Vec<RunId>,
    again_at_ms: i64,
    retry_at_ms: i64,
    is_running: bool,
}

pub(super) struct Examination {
    tier: Arc<PartitionTier>,
    suspects: Vec<Range<Offset>>,
    known: Vec<Range<Offset>>,
    lists_all: bool,
}

fn runs_of(tier: &PartitionTier) -> impl Iterator<Item = RunId> {
    tier.ranges.iter().map(|range| range.run.number)
}

impl Inner {
    /// Whether an examination is due, or will be due without a further change.
    pub(super) fn awaits_examination(&self) -> bool {
        let (examiner, log) = (&self.repair.examiner, self.log.read());
        self.tier.as_ref().is_some_and(|tier| tier.has_ranges())
            && (examiner.lists_all || !examiner.suspects.is_empty() || !log.remote_losses().is_empty())
    }

    pub(super) fn claim_examination(&mut self, steady_ms: i64) -> Option<Examination> {
        let Some(tier) = self.tier.clone().filter(|tier| tier.has_ranges() && !self.offline) else {
            self.repair.examiner.lists_all = false;
            self.repair.examiner.suspects.clear();
            return None;
        };
        let log = self.log.read();
        let known = log.remote_losses();
        let examiner = &mut self.repair.examiner;
        examiner.lists_all = (log.take_due_listing() || examiner.lists_all) && self.state.is_leader();
        let may_have_changed =
            || steady_ms >= examiner.again_at_ms || !runs_of(&tier).eq(examiner.runs.iter().copied());
        let is_due =
            examiner.lists_all || !examiner.suspects.is_empty() || (!known.is_empty() && may_have_changed());
        if !is_due || examiner.is_running || steady_ms < examiner.retry_at_ms {
            return None;
        }
        examiner.is_running = true;
        let (suspects, lists_all) =
            (std::mem::take(&mut examiner.suspects), std::mem::take(&mut examiner.lists_all));
        Some(Examination { tier, suspects, known, lists_all })
    }

    fn suspect(&mut self, offsets: Range<Offset>) {
        let covers = |known: &Range<Offset>| known.start <= offsets.start && offsets.end <= known.end;
        let suspects = &mut self.repair.examiner.suspects;
        if self
            .tier
            .as_ref()
            .is_some_and(|tier| offsets.start < tier.remote_end && tier.log_start < offsets.end)
            && suspects.len() < MOST_SUSPECTS
            && !suspects.iter().chain(&self.log.read().remote_losses()).any(covers)
        {
            suspects.push(offsets);
        }
    }
}

impl Partition {
    /// A reader or another replica could not get these offsets from the bucket.
    pub fn suspect_remote(&self, offsets: Range<Offset>) {
        self.lock().suspect(offsets);
    }

    pub(in crate::replica) fn suspect_unread(&self, unread: &Unread) {
        if let Unread::Damaged { offsets, .. } = unread {
            self.suspect_remote(offsets.clone());
        }
    }

    /// Returns whether the findings have changed.
    pub(super) fn set_remote_losses(&self, inner: &mut Inner, losses: &[Range<Offset>]) -> bool {
        let stored = inner.log.write().store_remote_losses(losses);
        let has_changed = inner.log.reporting(stored).unwrap_or_else(|error| {
            warn!(partition = %self, %error, "the next checkpoint notes what the bucket has lost");
            true
        });
        if has_changed {
            self.visible_change(inner);
        }
        has_changed
    }

    /// A truncation, a mend or a deletion may have come between.
    fn take_losses(&self, inner: &mut Inner, found: &[Loss]) {
        let (known, mut losses) = (inner.log.read().remote_losses(), Vec::new());
        for Loss { range, why } in found {
            let ranges = inner.tier.iter().flat_map(|tier| tier.ranges_within(range.from, range.end));
            for offsets in ranges.filter(|now| now.run == range.run).map(|now| now.from..now.end) {
                if !known.iter().any(|known| known.contains(&offsets.start)) {
                    error!(event = "storage.damaged", partition = %self, ?offsets, why, "the bucket lacks records");
                }
                losses.push(offsets);
            }
        }
        if self.set_remote_losses(inner, &losses) {
            inner.repair.failure = None;
            if losses.is_empty() && !known.is_empty() {
                info!(partition = %self, "the bucket has all records again");
            }
        }
    }
}

impl ReplicaManager {
    pub(super) async fn examine(
        self: Arc<Self>,
        partition: Arc<Partition>,
        due: Examination,
        turns: Arc<Semaphore>,
    ) {
        let examining = async {
            let _turn = turns.acquire().await;
            self.find_losses(&due).await
        };
        let stop = self.tasks.shutdown_token();
        let Some(found) = stop.run_until_cancelled(Box::pin(examining)).await else { return };
        let is_done = found.is_ok();
        {
            let (mut inner, now_ms) = (partition.lock(), self.context.steady_ms());
            match found {
                Ok(found) => {
                    partition.take_losses(&mut inner, &found);
                    inner.repair.examiner.runs = runs_of(&due.tier).collect();
                    inner.repair.examiner.again_at_ms = now_ms + AGAIN_AFTER_MS;
                }
                Err(why) => {
                    debug!(%partition, why, "cannot examine the objects now");
                    due.suspects.into_iter().for_each(|offsets| inner.suspect(offsets));
                    inner.repair.examiner.lists_all |= due.lists_all;
                    inner.repair.examiner.retry_at_ms = now_ms + RETRY_AFTER_MS;
                }
            }
            inner.repair.examiner.is_running = false;
        }
        if is_done {
            stop.run_until_cancelled(self.tell_other_replicas(&partition)).await;
        }
    }

    async fn find_losses(&self, due: &Examination) -> Result<Vec<Loss>, String> {
        let (tiering, image) = (self.tiering(), self.image());
        tiering.ownership.check(&image).map_err(|problem| problem.to_string())?;
        let owner = image.tiers.confirmed_owner().cloned();
        drop(image);
        let (objects, owner) =
            tiering.objects.as_deref().zip(owner).ok_or("the broker has no object store")?;
        let suspects = [&due.suspects[..], &due.known[..]].concat();
        examine(objects, &owner, &due.tier, &suspects, due.lists_all).await.map_err(|error| error.to_string())
    }

    /// A replica that is asked for uploaded offsets examines them too. So the leader learns what a follower has found,
    /// and no election hides what the leader has found.
    async fn tell_other_replicas(&self, partition: &Partition) {
        let (losses, epoch) = {
            let inner = partition.lock_for_job();
            let losses = inner.log.read().remote_losses();
            (losses, inner.state.leader_epoch())
        };
        let replicas = self.image().partition(partition.id()).map(|it| it.registration.replicas.to_vec());
        let (mut others, losses) = (replicas.unwrap_or_default(), &losses);
        others.retain(|broker| *broker != self.context.local);
        let asking = others.into_iter().map(|broker| async move {
            let replica = self.fetchers.donor(broker, partition.id(), epoch);
            for lost in losses {
                // The answer tells nothing that matters here, and the next examination asks again.
                let _ = replica.read(lost.start, 1).await;
            }
        });
        let _ = timeout(TELLING, join_all(asking)).await;
    }
}
