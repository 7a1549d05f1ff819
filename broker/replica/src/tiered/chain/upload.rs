//! One upload for a chain: the whole log, or the batches behind the chain's end. One commit covers all its objects.

use std::sync::Arc;

use broker_log::refill::shows_cleaning;
use broker_log::{PinnedBatches, ProducerState, SharedLog};
use broker_tier::chains::keys::LiveKeys;
use broker_tier::chains::rules::{Cause, Next};
use broker_tier::chains::{CHAIN_EPOCH, counting};
use broker_tier::format::{BuiltObject, ObjectBuilder};
use broker_tier::marks::mark_of;
use common::ids::Offset;
use common::metadata::tier::{ChainChange, ChainCommit, RecordCounts, Run};
use common::process::fault;
use tokio::time::sleep;
use tracing::info;

use super::Chained;
use super::task::ChainTask;
use crate::partition::Inner;
use crate::tiered::facts::Stall;
use crate::tiered::object::{Failure, on_disk};

/// Pinned segments take room on the disk after the cleaner has replaced them.
const PUT_PATIENCE_MS: i64 = 600_000;
const COUNTED_AT_ONCE_BYTES: usize = 4 << 20;

struct Pinned {
    log: Arc<SharedLog>,
    batches: PinnedBatches,
    may_have_gaps: bool,
    /// Where the records begin that no earlier chain had.
    new_from: Offset,
    /// Up to the end of the commit, once the `earlier` batches are counted. `None`: this chain counts no keys.
    keys: Option<LiveKeys>,
    earlier: Option<PinnedBatches>,
    /// Covers the objects that the bucket has so far.
    commit: ChainCommit,
}

impl ChainTask {
    pub(super) async fn upload(&mut self, begins: bool) -> Result<(), Failure> {
        let partition = self.partition.clone();
        let run = match self.run.take().filter(|_| !begins) {
            Some(run) => run,
            None => self.open_run().await?,
        };
        let (all_turns, segments) =
            (&partition.tiering().chain_turns, partition.shared_log().read().segment_count());
        self.note_queued(begins);
        let turns =
            if begins { all_turns.for_whole_log(segments).await } else { all_turns.for_continuation().await };
        let pinned_ms = partition.context.steady_ms();
        self.note_queued(false);
        let pinned = self.if_serving(|task, inner| task.pin(inner, &run, begins))??;
        let Some((commit, keys)) = self.send(&run, pinned).await? else {
            self.flaw = Some(Cause::Cleaned);
            return Ok(());
        };
        drop(turns);
        fault::point("tier.chain.commit", partition.id).await;
        let (has_records, end) = (commit.mark.is_some(), commit.end);
        let is_first = partition.context.image.load().chain(partition.id).is_none();
        self.propose(ChainChange::Commit { commit }).await?;
        (self.run, self.flaw) = (Some(run), None);
        self.has_begun_chain |= begins;
        self.if_serving(|_, inner| {
            let (image, progress) = (partition.context.image.load(), &mut inner.tiered.chain.progress);
            let since_ms = progress.waits_since_ms.replace(pinned_ms).unwrap_or(pinned_ms);
            (progress.stall, progress.keys) = (None, keys.map(|keys| (end, keys)));
            if has_records {
                progress.unsaved.note(image.offset, since_ms, image.tiers.points.back().map(|it| it.offset));
                progress.first_saved_at = progress.first_saved_at.or(is_first.then_some(image.offset));
            }
        })
    }

    fn note_queued(&mut self, is_queued: bool) {
        let others_moved_ms = *self.partition.tiering().chain_turns.moved_ms.lock();
        let _ = self.if_serving(|_, inner| {
            let Chained { task, progress, .. } = &mut inner.tiered.chain;
            // The wait that has ended stays excused until the first own PUT.
            if task.as_mut().is_some_and(|running| std::mem::replace(&mut running.is_queued, is_queued)) {
                progress.moved_ms = progress.moved_ms.max(others_moved_ms);
            }
        });
    }

    async fn open_run(&self) -> Result<Run, Failure> {
        self.propose(ChainChange::OpenRun).await?;
        let image = self.partition.context.image.load();
        let state = image.tiers.chains.get(&self.partition.id);
        state.and_then(|state| state.run_of(self.epoch)).cloned().ok_or(Failure::Changed)
    }

    /// Decides again, because the log may have changed while the task waited.
    fn pin(&mut self, inner: &mut Inner, run: &Run, begins: bool) -> Result<Pinned, Failure> {
        let counted = inner.tiered.chain.progress.keys.take();
        let log = inner.log.read();
        let (next, seen) = self.decide(inner, &log)?;
        let (from, may_have_gaps) = match next {
            Next::Continue { from, may_have_gaps } if !begins => (from, may_have_gaps),
            Next::Begin(cause) if begins => {
                info!(partition = %self.partition, ?cause, bytes = seen.size_bytes, "uploads the whole compacted log");
                inner.bound_cleaner(Some(seen.high_watermark));
                (seen.log_start, true)
            }
            _ => return Err(Failure::Changed),
        };
        let batches = log.pin(from..seen.high_watermark)?;
        if batches.left_bytes() == 0 && from < seen.high_watermark {
            // The high watermark lies in a gap of the cleaner, so a commit would change nothing.
            return Err(Stall::Unreplicated(seen.high_watermark).into());
        }
        let image = self.partition.context.image.load();
        let new_from =
            image.chain(self.partition.id).map_or(seen.high_watermark, |old| old.cut_to.unwrap_or(old.end()));
        let commit = ChainCommit {
            run: run.number,
            base: begins.then_some(seen.base()),
            log_start: seen.log_start,
            from,
            end: from,
            mark: None,
            bytes: 0,
            objects: 0,
            counts: Some(RecordCounts::default()),
        };
        let (keys, earlier) = match counted {
            _ if !self.counts_keys(&image) => (None, None),
            Some((end, keys)) if end == from && !begins => (Some(keys), None),
            _ => (Some(LiveKeys::default()), Some(log.pin(seen.log_start..from)?)),
        };
        Ok(Pinned { log: inner.log.clone(), batches, may_have_gaps, new_from, keys, earlier, commit })
    }

    /// `None`: a cleaner has removed records that the chain needs.
    async fn send(
        &mut self,
        run: &Run,
        mut pinned: Pinned,
    ) -> Result<Option<(ChainCommit, Option<LiveKeys>)>, Failure> {
        let partition = self.partition.clone();
        let (tiering, objects) = (partition.tiering(), partition.own_objects()?);
        while pinned.earlier.as_ref().is_some_and(|earlier| earlier.left_bytes() > 0) {
            pinned = on_disk(tiering, move || pinned.count_earlier().map(|()| pinned)).await??;
        }
        while pinned.batches.left_bytes() > 0 {
            // An object has at least one batch, however large that is.
            let batch_bytes = u64::from(pinned.log.read().config().max_message_bytes);
            let needed_bytes = pinned.batches.left_bytes().min(tiering.object_bytes.max(batch_bytes));
            let mut memory = objects.upload_memory().reserve(needed_bytes).await;
            let (most_bytes, form) = (tiering.object_bytes as usize, partition.object_form());
            let (built, rest) =
                on_disk(tiering, move || (pinned.next_object(most_bytes, form), pinned)).await?;
            pinned = rest;
            let Some(built) = built? else { return Ok(None) };
            memory.shrink_to(built.object.size_bytes);
            self.put(run, &built).await?;
            if pinned.commit.base.is_some() {
                *tiering.chain_turns.moved_ms.lock() = Some(partition.context.steady_ms());
            }
        }
        let Pinned { mut commit, keys, .. } = pinned;
        if let Some(counts) = &mut commit.counts {
            counts.keys = keys.as_ref().map(|keys| keys.count_from(commit.log_start));
        }
        Ok(Some((commit, keys)))
    }

    /// Each try sends the same bytes under the same name, because a failed request may still arrive.
    async fn put(&mut self, run: &Run, built: &BuiltObject) -> Result<(), Failure> {
        let partition = self.partition.clone();
        let store = partition.tiering().objects.as_ref().ok_or(Failure::Changed)?.store();
        let (began_ms, mut pauses) = (partition.context.steady_ms(), store.pauses());
        loop {
            fault::point("tier.chain.put", partition.id).await;
            let stall = match partition.own_objects() {
                Ok(objects) => partition.tiering().upload(objects, run, built).await.err().map(Stall::Store),
                Err(stall) => Some(stall),
            };
            if let Some(Stall::Store(error)) = &stall {
                partition.tiering().ownership.note_store_error(error);
            }
            let now_ms = partition.context.steady_ms();
            self.if_serving(|_, inner| {
                let progress = &mut inner.tiered.chain.progress;
                progress.stall.clone_from(&stall);
                if stall.is_some() {
                    progress.puts_fail_since_ms.get_or_insert(now_ms);
                } else {
                    (progress.puts_fail_since_ms, progress.moved_ms) = (None, Some(now_ms));
                    inner.log.renew_cleaner_bound();
                }
            })?;
            match stall {
                None => return Ok(()),
                Some(stall) if now_ms - began_ms > PUT_PATIENCE_MS => return Err(stall.into()),
                Some(_) => sleep(pauses.after_failure()).await,
            }
        }
    }
}

impl Pinned {
    /// Blocks.
    fn count_earlier(&mut self) -> Result<(), Failure> {
        if let Some((earlier, keys)) = self.earlier.as_mut().zip(self.keys.as_mut()) {
            keys.add(&earlier.read(&self.log, COUNTED_AT_ONCE_BYTES)?);
        }
        Ok(())
    }

    /// Blocks. A restore replays all batches, so the trailer needs neither the earlier producers nor the epochs.
    fn next_object(
        &mut self,
        most_bytes: usize,
        form: impl FnOnce(ObjectBuilder) -> ObjectBuilder,
    ) -> Result<Option<BuiltObject>, Failure> {
        let (batches, commit) = (self.batches.read(&self.log, most_bytes)?, &mut self.commit);
        if !self.may_have_gaps && shows_cleaning(commit.end, &batches) {
            return Ok(None);
        }
        commit.bytes += batches.len() as u64;
        commit.counts = commit.counts.map(|counts| counts.plus(counting::count(&batches, self.new_from)));
        self.keys.iter_mut().for_each(|keys| keys.add(&batches));
        let mut builder = form(ObjectBuilder::new(commit.end, ProducerState::at(commit.end)));
        builder.push(batches)?;
        let built = builder.finish(CHAIN_EPOCH, &[])?;
        (commit.end, commit.mark) = (built.object.name.end, Some(mark_of(built.last_batch)));
        commit.objects += 1;
        Ok(Some(built))
    }
}
