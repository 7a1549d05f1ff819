//! The leader lists its objects in the bucket to learn their size, age and leader epochs, and applies retention.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use broker_log::{Retention, SharedLog, Stretch};
use broker_tier::inventory::Inventory;
use broker_tier::objects::{ObjectError, Objects};
use broker_tier::store::StoreError;
use common::ids::Offset;
use common::metadata::tier::PartitionTier;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, error};

use super::facts::Stall;
use super::gap::Gap;
use super::lead::Lead;
use super::object::on_disk;
use super::plan::date_lost_records;

/// One pass of retention passes at most so many objects.
const MOST_EXPIRED: usize = 10_000;
/// Thousands of partitions may wait for the store, so they ask seldom.
const LEAST_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Surveyed {
    inventory: Inventory,
    /// At the last update of the inventory.
    tier: Option<Arc<PartitionTier>>,
    /// The remote end at which a gap cannot be closed.
    open_gap: Option<Offset>,
    /// The log start from which the log has got the epochs.
    epochs_from: Option<Offset>,
    /// In a backup: the first object that the last pass of retention has kept, and where it begins.
    oldest: Option<(Offset, Stretch)>,
}

impl Lead {
    pub(super) async fn survey(&self) {
        let (mut news, mut owner) = (self.news.subscribe(), self.tiering().ownership.watch());
        let (mut surveyed, mut pauses) = (Surveyed::default(), Lead::pauses());
        loop {
            news.mark_unchanged();
            owner.mark_unchanged();
            let mut next_turn = None;
            match Box::pin(self.survey_once(&mut surveyed)).await {
                Ok(turn) => {
                    next_turn = turn;
                    pauses.reset();
                }
                Err(why) => {
                    debug!(partition = %self.partition, %why, "cannot survey the ranges now");
                    self.update(|leading| leading.remote_bytes = None);
                    if !matches!(why, Stall::Owner(_)) {
                        sleep(LEAST_PAUSE + pauses.after_failure()).await;
                        continue;
                    }
                }
            }
            tokio::select! {
                _ = news.changed() => {}
                _ = owner.changed() => {}
                () = sleep_until(next_turn.unwrap_or_else(Instant::now)), if next_turn.is_some() => {}
            }
        }
    }

    /// Returns when to go on without any news.
    async fn survey_once(&self, surveyed: &mut Surveyed) -> Result<Option<Instant>, Stall> {
        let (tier, log, is_retention_due) = self
            .when_serving(|inner| {
                let empty = || Arc::new(PartitionTier::empty(inner.log.read().log_start_offset()));
                let is_retention_due = inner.tiered.leading.as_ref().is_some_and(|it| it.is_retention_due);
                (inner.tier.clone().unwrap_or_else(empty), inner.log.clone(), is_retention_due)
            })
            .await;
        let has_gap = log.read().local_start_offset() > tier.remote_end;
        if has_gap && surveyed.open_gap != Some(tier.remote_end) {
            if self.partition.close_gap(self.epoch).await? == Gap::Closed {
                return Ok(None);
            }
            error!(partition = %self.partition, remote_end = %tier.remote_end,
                "the metadata has forgotten uploads, and this replica cannot tell where their objects are");
            surveyed.open_gap = Some(tier.remote_end);
        }
        let objects = if tier.has_ranges() { Some(self.partition.own_objects()?) } else { None };
        let _turn = match objects {
            Some(_) => Some(self.tiering().listing_turns.acquire().await),
            None => None,
        };
        let (inventory, now) = (&mut surveyed.inventory, Instant::now());
        let is_due =
            surveyed.tier.as_ref() != Some(&tier) || inventory.next_turn().is_some_and(|turn| turn <= now);
        match objects {
            Some(objects) if is_due => {
                for gap in inventory.update(objects, &tier, now).await.map_err(Stall::Store)? {
                    self.partition.suspect_remote(gap);
                }
            }
            Some(_) => {}
            None => *inventory = Inventory::default(),
        }
        surveyed.tier = Some(tier.clone());
        self.update(|leading| leading.remote_bytes = inventory.size_bytes());
        if let Some(objects) = objects.filter(|_| surveyed.epochs_from != Some(tier.log_start)) {
            self.take_older_epochs(objects, &tier, &log).await?;
            surveyed.epochs_from = Some(tier.log_start);
        }
        if is_retention_due {
            self.update(|leading| (leading.is_retention_due, leading.applies_retention) = (false, true));
            // A size that is too low only makes the retention keep more.
            let applied = self
                .apply_retention(objects, &tier, log, inventory.listed_bytes(), &mut surveyed.oldest)
                .await;
            self.update(|leading| leading.applies_retention = false);
            applied?;
        }
        Ok(inventory.next_turn())
    }

    async fn apply_retention(
        &self,
        objects: Option<&Objects>,
        tier: &PartitionTier,
        log: Arc<SharedLog>,
        remote_bytes: u64,
        oldest: &mut Option<(Offset, Stretch)>,
    ) -> Result<(), Stall> {
        let retention = Retention::of(log.read().config());
        let local_bytes = log.read().size_bytes();
        if retention == Retention::default() || !self.partition.runs_retention() {
            return Ok(());
        }
        let now_ms = self.partition.retention_time_ms();
        // The disk shares bytes with the bucket, so this may go on for too long. The log then counts each byte once.
        let may_go = |newest_ms: i64, newer_remote_bytes: u64| {
            newest_ms < 0 || !retention.keeps(newest_ms, newer_remote_bytes + local_bytes, now_ms)
        };
        // The cache cannot keep the pieces of thousands of logs, and a pass that removes nothing must not list them.
        let stays = |(start, first): &(Offset, Stretch)| {
            *start == tier.log_start && first.end <= tier.remote_end && !may_go(first.newest_ms, remote_bytes)
        };
        if oldest.as_ref().is_some_and(stays) {
            return Ok(());
        }
        let stretches = match objects {
            Some(objects) => {
                let counts_age = retention.oldest_kept_ms(now_ms).is_some();
                oldest_objects(objects, tier, remote_bytes, counts_age, may_go).await.map_err(Stall::Store)?
            }
            None => Vec::new(),
        };
        let kept =
            stretches.iter().position(|it| it.newest_ms < i64::MAX && !may_go(it.newest_ms, remote_bytes));
        let start_of = |place: usize| stretches[..place].last().map_or(tier.log_start, |before| before.end);
        *oldest = kept.filter(|_| self.tiering().backup.is_some()).map(|it| (start_of(it), stretches[it]));
        let find = move || log.read().retention_start(&stretches, log.high_watermark(), now_ms);
        let start =
            on_disk(self.tiering(), find).await?.map_err(|error| Stall::Unreadable(error.to_string()))?;
        self.if_serving(|inner| {
            let start = self.partition.bound_retention(inner, start);
            // A bucket repair may have added older records, which nobody has judged yet.
            if inner.tier.as_ref().is_none_or(|now| now.log_start >= tier.log_start)
                && self.partition.may_move_log_start(inner, start, None)
            {
                inner.want_log_start(start);
            }
        });
        Ok(())
    }

    /// A bucket repair has lowered the log start, and only the objects know the epochs of the older records.
    async fn take_older_epochs(
        &self,
        objects: &Objects,
        tier: &PartitionTier,
        log: &Arc<SharedLog>,
    ) -> Result<(), Stall> {
        let last_unknown = || {
            let log = log.read();
            let known_from =
                log.newest_epochs(usize::MAX).first().map_or(tier.remote_end, |(_, start)| *start);
            log.lacks_older_epochs().then(|| known_from.min(tier.remote_end).plus(-1))
        };
        let mut tried = None;
        while let Some(offset) = last_unknown().filter(|offset| tried.replace(*offset) != Some(*offset)) {
            let Some(range) = tier.range_at(offset) else { break };
            let piece = objects.piece_at(&range.run, offset..range.end).await.map_err(Stall::Store)?;
            let Some(object) = piece.and_then(|piece| piece.object) else { break };
            let trailer = match objects.trailer(&range.run, object).await {
                Ok(trailer) => trailer,
                Err(ObjectError::NotNow(error)) => return Err(Stall::Store(error)),
                Err(_) => break,
            };
            let log = log.clone();
            let take = move || {
                let taken = log.write().take_older_epochs(&trailer.leader_epochs);
                log.reporting(taken)
            };
            on_disk(self.tiering(), take).await?.map_err(|error| Stall::Unreadable(error.to_string()))?;
        }
        Ok(())
    }
}

/// From the log start to the first object that may not go. One further stretch stands for all newer objects.
async fn oldest_objects(
    objects: &Objects,
    tier: &PartitionTier,
    mut newer_bytes: u64,
    counts_age: bool,
    may_go: impl Fn(i64, u64) -> bool,
) -> Result<Vec<Stretch>, StoreError> {
    let (mut stretches, mut at, mut stored) = (Vec::<Stretch>::new(), tier.log_start, HashMap::new());
    while let Some(range) = tier.range_at(at) {
        let Some(piece) = objects.piece_at(&range.run, at..range.end).await? else { break };
        let mut newest_ms = piece.object.map_or(-1, |object| object.name.newest_timestamp_ms);
        let follows_loss = stretches.last().is_some_and(|last| last.newest_ms < 0);
        if let Some(object) = piece.object.filter(|_| counts_age && (newest_ms < 0 || follows_loss)) {
            if !stored.contains_key(&object.name) {
                stored = objects.stored_times(&range.run, object.name.first).await?;
            }
            let stored_ms = stored.get(&object.name).copied().unwrap_or(i64::MAX);
            date_lost_records(&mut stretches, newest_ms, stored_ms);
            // A segment without timestamps also ages with its file.
            newest_ms = if newest_ms < 0 { stored_ms } else { newest_ms };
        }
        (at, newer_bytes) = (piece.offsets.end, newer_bytes.saturating_sub(piece.size_bytes()));
        stretches.push(Stretch { end: at, size_bytes: piece.size_bytes(), newest_ms });
        if !may_go(newest_ms, newer_bytes) || stretches.len() == MOST_EXPIRED {
            break;
        }
    }
    let rest = Stretch { end: tier.remote_end, size_bytes: newer_bytes, newest_ms: i64::MAX };
    stretches.extend((at < tier.remote_end).then_some(rest));
    Ok(stretches)
}
