//! No consumer reads a chain, so its leader reads it regularly, to find damage before a restore needs it. The chains of
//! a broker take turns. Each goes on where it has stopped, and reads in proportion to its size.

use std::sync::Arc;
use std::time::Duration;

use broker_tier::chains::verdict::Spot;
use broker_tier::format::BLOCK_BYTES;
use broker_tier::reader::history::{History, Unread};
use broker_tier::sampler::pause_between_samples;
use common::ids::{Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::{Chain, RemoteRange};
use kagami_reason::evidence::ms;
use kagami_reason::{Reason, ReasonCode};
use tokio::time::{sleep, timeout};
use tracing::warn;

use crate::manager::ReplicaManager;
use crate::partition::Partition;

/// Each chain of a turn gets at least one.
const BLOCKS_IN_TURN: usize = 8;
/// Each chain is read once in so many times `log.scrub.interval.ms`.
const INTERVALS_IN_PASS: u32 = 2;

/// Where the next test of a chain begins. It stays at a failure, so that no later success can hide that.
#[derive(Clone, Copy)]
pub(super) struct Cursor {
    listed_below: Offset,
    read_below: Offset,
    /// The start of the last turn without a failure, by the steady clock.
    turn_ms: i64,
    /// The process of a backup lists all objects itself, with fewer requests.
    lists: bool,
}

type Tested<T> = Result<T, (Box<Spot>, Unread)>;

impl ReplicaManager {
    pub(crate) fn test_chains(self: &Arc<Self>) {
        if self.tiering().objects.is_none() || self.tiering().ownership.is_read_only() {
            return;
        }
        let (manager, token) = (Arc::downgrade(self), self.tasks.shutdown_token());
        let pause = pause_between_samples(self.context.config.scrub_interval);
        self.tasks.spawn("chain-test-reads", async move {
            let mut last = None;
            while token.run_until_cancelled(sleep(pause)).await.is_some() {
                let Some(manager) = manager.upgrade() else { return };
                token.run_until_cancelled(Box::pin(manager.test_next_chains(&mut last))).await;
            }
        });
    }

    /// One finding for each topic that the newest point could not bring back.
    pub fn unreadable_chains(&self, image: &MetadataImage) -> Vec<Reason> {
        let (point, mut found) = (image.tiers.points.back().map(|point| point.offset), Vec::new());
        for partition in self.led_chains(image) {
            let mut inner = partition.lock_for_job();
            let verdict = &mut inner.tiered.chain.progress.verdict;
            verdict.note_point(point);
            found.extend(verdict.finding().map(|why| (partition.clone(), why)));
        }
        found.dedup_by_key(|(partition, _)| partition.id.topic_id);
        let reasons = found.into_iter().map(|(partition, why)| {
            let detail = format!("its backup of the compacted partition {partition} is unreadable: {why}");
            Reason::new(ReasonCode::RestorePointUnreadable, detail).of_topic(partition.topic().clone())
        });
        reasons.collect()
    }

    /// Those with objects, in the order of their ids.
    fn led_chains(&self, image: &MetadataImage) -> Vec<Arc<Partition>> {
        let ids = image.tiers.chains.keys().copied().filter(|id| {
            image.partition(*id).is_some_and(|it| it.registration.leader == Some(self.broker_id()))
                && image.chain(*id).is_some_and(|chain| chain.tier.has_ranges())
                && image.chain_to_load(*id).is_none()
        });
        ids.filter_map(|id| self.partition(id)).collect()
    }

    async fn test_next_chains(&self, last: &mut Option<TopicIdPartition>) {
        let mut led = self.led_chains(&self.image());
        // With a fixed start, frequent restarts would spare the last chains.
        let first = match *last {
            Some(last) => led.partition_point(|partition| partition.id <= last),
            None => fastrand::usize(..=led.len()),
        };
        led.rotate_left(first);
        let mut suspects = led.split_off(led.len().min(BLOCKS_IN_TURN));
        *last = led.last().map(|partition| partition.id);
        suspects.retain(|partition| partition.lock_for_job().tiered.chain.progress.verdict.needs_new_test());
        suspects.truncate(BLOCKS_IN_TURN);
        led.append(&mut suspects);
        for partition in &led {
            partition.test_chain((BLOCKS_IN_TURN / led.len()).max(1), self.patience()).await;
        }
    }
}

impl Partition {
    async fn test_chain(&self, least_blocks: usize, patience: Duration) {
        let image = self.context.image.load_full();
        // A wrong bucket lacks all objects, and is a finding of its own.
        let (Ok(objects), Some(chain)) = (self.own_objects(), image.chain(self.id)) else { return };
        let [_, random, _] = History::sampled_offsets(&chain.tier);
        let known = self.lock_for_job().tiered.chain.progress.cursor;
        let (turn_ms, lists) = (self.context.steady_ms(), self.tiering().backup.is_none());
        let mut cursor =
            known.unwrap_or(Cursor { listed_below: Offset::ZERO, read_below: random, turn_ms, lists });
        let pass_ms = ms(self.context.config.scrub_interval.saturating_mul(INTERVALS_IN_PASS));
        let all_blocks = blocks_of(chain, self.tiering().object_bytes);
        let blocks = due_blocks(all_blocks, turn_ms - cursor.turn_ms, pass_ms).max(least_blocks);
        let history = History { objects, tier: &chain.tier };
        let limit = patience + Duration::from_millis(objects.throttled_read_ms());
        let mut tested = cursor.advance(history, blocks, limit).await;
        if tested.is_ok() {
            cursor.turn_ms = turn_ms;
        }
        // Credentials may have just expired, and the next try has new ones.
        if matches!(tested, Err((_, Unread::Refused { .. }))) {
            tested = cursor.advance(history, 1, limit).await;
        }

        let (now, is_own_bucket) = (self.context.image.load(), self.own_objects().is_ok());
        let mut inner = self.lock_for_job();
        let chained = &mut inner.tiered.chain;
        let Some(running) = chained.task.as_ref().filter(|_| is_own_bucket) else { return };
        chained.progress.cursor = Some(cursor);
        let verdict = &mut chained.progress.verdict;
        verdict.note_point(now.tiers.points.back().map(|point| point.offset));
        match tested {
            Ok(()) => verdict.note_success(&chain.tier, image.offset),
            Err((spot, unread)) if now.chain(self.id).is_some_and(|chain| spot.is_in(&chain.tier)) => {
                if !verdict.needs_new_test() {
                    warn!(partition = %self, "cannot read the backup of the compacted log: {unread}");
                }
                verdict.note_failure(&chain.tier, *spot, &unread, self.context.steady_ms(), ms(patience));
                running.news.notify_one();
            }
            // The sweep may have deleted a chain that was replaced meanwhile.
            Err(_) => {}
        }
    }
}

impl Cursor {
    /// Lists the next range, and reads the next blocks. After the chain's end, both begin at its start again.
    async fn advance(&mut self, history: History<'_>, blocks: usize, limit: Duration) -> Tested<()> {
        let tier = history.tier;
        for at in [&mut self.listed_below, &mut self.read_below] {
            if tier.range_at(*at).is_none() {
                *at = tier.log_start;
            }
        }
        let Some(range) = tier.range_at(self.listed_below) else { return Ok(()) };
        if self.lists {
            within(limit, range, self.listed_below, history.test_range(range)).await?;
        }
        self.listed_below = range.end;
        for _ in 0..blocks {
            let at = self.read_below;
            let Some(range) = tier.range_at(at) else { break };
            self.read_below = within(limit, range, at, history.read_block_anew(at)).await?;
        }
        Ok(())
    }
}

/// An estimate, which takes each block for full unless it is the last of its object.
fn blocks_of(chain: &Chain, object_bytes: u64) -> u64 {
    let objects =
        chain.first_bytes.div_ceil(object_bytes.max(1)).saturating_add(u64::from(chain.later_objects));
    objects.saturating_add(chain.size_bytes() / BLOCK_BYTES)
}

/// The time since the last turn counts, so neither many chains nor slow turns make a pass longer.
fn due_blocks(all_blocks: u64, waited_ms: i64, pass_ms: i64) -> usize {
    let share = (waited_ms as f64 / pass_ms.max(1) as f64).min(1.0);
    (all_blocks as f64 * share).ceil() as usize
}

/// A read that hangs must count as a failure.
async fn within<T>(
    limit: Duration,
    range: &RemoteRange,
    at: Offset,
    read: impl Future<Output = Result<T, Unread>>,
) -> Tested<T> {
    let read = timeout(limit, read)
        .await
        .unwrap_or_else(|_| Err(Unread::NotNow("the read has timed out".to_owned())));
    read.map_err(|unread| (Box::new(Spot { run: range.run.clone(), at }), unread))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_turns_of_one_pass_read_a_whole_chain_however_rare_they_are() {
        const PASS_MS: i64 = 172_800_000;
        for turns in [1, 48, 2_880] {
            let read = turns * due_blocks(100_000, PASS_MS / turns as i64, PASS_MS);
            assert!((100_000..=100_000 + turns).contains(&read), "{read} blocks in {turns} turns");
        }
        assert_eq!(due_blocks(100_000, 10 * PASS_MS, PASS_MS), 100_000);
    }
}
