//! One partition in a fetcher, from one start to its stop. A restart is a new slot, so whatever is
//! still on its way for the old one finds it closed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use broker_log::MarkerWatch;
use broker_log::refill::{MissedCleaning, shows_cleaning};
use bytes::Bytes;
use common::ids::*;
use parking_lot::Mutex;
use protocol::record_batch::batches;

use super::answer::SourceEnds;
use super::joint::Joint;
use super::named::{Told, Unproven};
use crate::deps::{LocalPartition, MirrorAppendError};
use crate::fetcher::confirming::Confirming;
use crate::lag::{Contact, Lag};
use crate::source::continuity::USUAL_BATCH_BYTES;
use crate::source::policy::CleaningPolicy;
use crate::state::{FailureKind, FailureReason, FetchStop, MirrorEvent, Token};

pub type EventSink = Arc<dyn Fn(TopicIdPartition, MirrorEvent) + Send + Sync>;

/// Readers of the partition wait while a piece is appended. Answers of distant sources are larger than this.
const LOCKED_BYTES: usize = 4 << 20;
/// After this time, the next gap makes the fetcher ask for the source's policy again.
const POLICY_HOLDS: Duration = Duration::from_secs(5);

pub struct FetchSlot {
    pub id: TopicIdPartition,
    pub topic: Arc<str>,
    pub token: Token,
    /// The source's leader epoch, sent with each fetch.
    pub source_epoch: LeaderEpoch,
    /// Only a synchronous partition has it.
    pub confirming: Option<Confirming>,
    /// Ours; raised under a running fetcher.
    leader_epoch: AtomicI32,
    /// A cleaner works at the source.
    source_compacts: bool,
    /// Only a copy with a stand-in id has it.
    unproven: Option<Mutex<Unproven>>,
    last_batch_bytes: AtomicUsize,
    partition: Arc<dyn LocalPartition>,
    lag: Arc<Lag>,
    events: EventSink,
    open: AtomicBool,
    succeeded: AtomicBool,
    /// The log start that the source told last, and up to where ours followed it.
    source_log_start: AtomicI64,
    followed_log_start: AtomicI64,
    /// The fetcher holds this lock while it appends. After a caller has closed the slot and taken this lock once, the
    /// fetcher appends nothing more for the slot (rules.md#cut-after-the-fetcher).
    appending: Mutex<()>,
    /// As the source last told.
    source: Mutex<Option<SourceEnds>>,
    markers: Mutex<MarkerWatch>,
    /// Gaps below this offset are noted already.
    stale_below: AtomicI64,
    /// With the time of the last question. `None`: the slot has met no gap.
    source_policy: Mutex<Option<(CleaningPolicy, Instant)>>,
}

impl FetchSlot {
    pub fn new(
        id: TopicIdPartition,
        topic: Arc<str>,
        token: Token,
        source_epoch: LeaderEpoch,
        leader_epoch: LeaderEpoch,
        source_compacts: bool,
        stands_in: bool,
        confirming: Option<Confirming>,
        partition: Arc<dyn LocalPartition>,
        lag: Arc<Lag>,
        events: EventSink,
    ) -> FetchSlot {
        let markers =
            MarkerWatch::new(partition.unended_transactions(), source_compacts || partition.compacts());
        FetchSlot {
            id,
            topic,
            token,
            source_epoch,
            confirming,
            leader_epoch: AtomicI32::new(leader_epoch.0),
            source_compacts,
            unproven: stands_in.then(Mutex::default),
            last_batch_bytes: AtomicUsize::new(USUAL_BATCH_BYTES),
            partition,
            lag,
            events,
            open: AtomicBool::new(true),
            succeeded: AtomicBool::new(false),
            source_log_start: AtomicI64::new(-1),
            followed_log_start: AtomicI64::new(0),
            appending: Mutex::new(()),
            source: Mutex::new(None),
            markers: Mutex::new(markers),
            stale_below: AtomicI64::new(0),
            source_policy: Mutex::new(None),
        }
    }

    pub fn is_open(&self) -> bool {
        self.open.load(Ordering::Acquire)
    }

    /// The source has answered, and the fetch goes on.
    pub fn is_fetching(&self) -> bool {
        self.is_open() && self.succeeded.load(Ordering::Acquire)
    }

    /// Copying begins at the local log end, whatever was planned before.
    pub fn start_offset(&self) -> Offset {
        self.partition.status().log_end_offset
    }

    /// The last batch here, with which the first fetch begins; `None`: there is none.
    pub fn joint(&self) -> Option<Joint> {
        let log = self.partition.log_range();
        let marks = self.partition.marks(log.log_end.plus(-1).max(log.log_start), 1);
        let last = marks.ok()?.pop()?;
        Some(Joint { last, compacts: self.source_compacts || self.partition.compacts() })
    }

    pub fn stands_in(&self) -> bool {
        self.unproven.is_some()
    }

    pub fn log(&self) -> &dyn LocalPartition {
        &*self.partition
    }

    pub fn lag(&self) -> &Lag {
        &self.lag
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.load(Ordering::Acquire))
    }

    /// The source has shown that it has the log here, and has sent what follows up to this offset.
    pub(super) fn checked(&self, up_to: Offset) {
        if let Some(confirming) = &self.confirming {
            confirming.checked(up_to);
        }
    }

    fn wake_confirmer(&self) {
        if let Some(confirming) = &self.confirming {
            confirming.ring();
        }
    }

    /// A log can end with a gap, and then has no joint.
    pub(super) fn may_hold_records(&self) -> bool {
        !self.partition.marks(self.partition.log_range().log_start, 1).is_ok_and(|marks| marks.is_empty())
    }

    pub(super) fn last_batch_bytes(&self) -> usize {
        self.last_batch_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn note_last_batch(&self, bytes: usize) {
        self.last_batch_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn held_answer(&self) -> Option<Told> {
        self.unproven.as_ref()?.lock().held
    }

    /// The source has shown that this answer was of the copied topic, unless the slot has stopped.
    pub(super) fn release_answer(&self, proven: Told) {
        if let Some(mut unproven) = self.unproven.as_ref().filter(|_| self.is_open()).map(Mutex::lock) {
            self.believe(unproven.release(proven));
        }
    }

    pub fn append_under(&self, leader_epoch: LeaderEpoch) {
        self.leader_epoch.store(leader_epoch.0, Ordering::Release);
        self.wake_confirmer();
    }

    /// Its fetcher takes it; the answers of that connection are news of this partition from now on.
    pub fn joined(&self, contact: &Arc<Contact>) {
        self.lag.joined(self.token.step, contact);
        if !self.is_open() {
            self.lag.left(self.token.step);
        }
    }

    /// Returns when no append is under way and none will come.
    pub fn close(&self) {
        self.open.store(false, Ordering::Release);
        self.wake_confirmer();
        self.lag.left(self.token.step);
        drop(self.appending.lock());
    }

    /// Closes it and tells the state machine why; once.
    pub fn stop(&self, why: FetchStop) {
        if self.open.swap(false, Ordering::AcqRel) {
            self.wake_confirmer();
            if why == FetchStop::Denied {
                self.lag.denied(self.token.step);
            }
            self.lag.left(self.token.step);
            (self.events)(self.id, MirrorEvent::FetchStopped { token: self.token, why });
        }
    }

    /// An answer without error arrived.
    pub fn succeeded(&self, source: SourceEnds, now_ms: i64) {
        match self.unproven.as_ref().map(Mutex::lock) {
            Some(mut unproven) => {
                unproven.admit((source, now_ms)).into_iter().for_each(|told| self.believe(told))
            }
            None => self.believe((source, now_ms)),
        }
    }

    fn believe(&self, (source, now_ms): Told) {
        let mut asks_again = false;
        // Before the lag is known, so that a copy without the older records never looks complete.
        if self.source_log_start.swap(source.log_start.0, Ordering::AcqRel) != source.log_start.0
            && self.is_open()
        {
            asks_again = self.partition.note_source_start(source.log_start);
            // A refill may have lowered the log start here.
            self.followed_log_start.store(0, Ordering::Release);
        }
        // Also before it, because a backup writes its point as soon as the copy looks complete.
        self.follow_log_start();
        self.lag.source_is_at(self.token.step, source.high_watermark, source.last_stable, now_ms);
        *self.source.lock() = Some(source);
        if !self.succeeded.swap(true, Ordering::AcqRel) && self.is_open() {
            self.lag.destination_is_at(self.partition.status().log_end_offset);
            (self.events)(self.id, MirrorEvent::FetchSucceeded { token: self.token });
        }
        if asks_again {
            self.stop(FetchStop::SourceMoved { epoch: None });
        }
    }

    /// The source answered with an error that should pass.
    pub fn refused(&self) {
        self.lag.refused(self.token.step);
    }

    /// What was deleted at the source is deleted here. Only what is committed can be deleted: where the source
    /// told of it before its records were appended here and replicated, the rest follows later.
    pub fn follow_log_start(&self) {
        let wanted = Offset(self.source_log_start.load(Ordering::Acquire));
        if wanted.0 <= self.followed_log_start.load(Ordering::Acquire) {
            return;
        }
        let guard = self.appending.lock();
        if self.is_open() {
            if self.partition.status().log_start_offset < wanted {
                self.partition.raise_log_start(self.leader_epoch(), wanted);
            }
            let reached = self.partition.status().log_start_offset;
            self.followed_log_start.fetch_max(reached.0, Ordering::AcqRel);
        }
        drop(guard);
    }

    /// The size of the first append of these records, if the disk has no room for it.
    pub(super) fn lacks_room_for(&self, records: &[u8]) -> Option<usize> {
        let bytes = piece_bytes(records, LOCKED_BYTES);
        (bytes > 0 && !self.partition.has_room_for(bytes)).then_some(bytes)
    }

    /// Appends whole batches that begin at `from`. Nothing is done once the slot is closed.
    pub fn append(&self, mut from: Offset, records: &Bytes) {
        let mut rest = records.clone();
        while !rest.is_empty() {
            let piece = rest.split_to(piece_bytes(&rest, LOCKED_BYTES));
            let log = self.partition.log_range();
            let behind_ms = self.lag.behind_ms(log.log_start >= log.log_end);
            let may_miss_tombstones = |retention_ms: i64| {
                behind_ms.is_none_or(|behind_ms| behind_ms > retention_ms) && shows_cleaning(from, &piece)
            };
            match (self.missed_marker(from, &piece), self.delete_retention_ms()) {
                (Some(reason), None) => return self.stop(FetchStop::Failed(reason)),
                (missed, Some(retention_ms)) if missed.is_some() || may_miss_tombstones(retention_ms) => {
                    self.mark_stale(from)
                }
                _ => {}
            }
            match self.append_piece(from, &piece) {
                Some(log_end) => from = log_end,
                None => return,
            }
        }
    }

    pub(super) fn lacks_source_policy(&self) -> bool {
        self.is_open() && self.source_policy.lock().is_none_or(|(_, asked)| asked.elapsed() > POLICY_HOLDS)
    }

    /// `None`: the source has not told. Then its last answer holds.
    pub(super) fn note_source_policy(&self, told: Option<CleaningPolicy>) {
        let mut known = self.source_policy.lock();
        *known = Some((told.or(known.map(|(policy, _)| policy)).unwrap_or_default(), Instant::now()));
    }

    /// How long the copy may be behind without missing a tombstone. `None`: no cleaner has made the gaps. The configs
    /// here count too, because the source may have had them while the copy was away.
    fn delete_retention_ms(&self) -> Option<i64> {
        let source = self.source_policy.lock().map(|(policy, _)| policy);
        let cleaning = source.filter(|policy| !policy.keeps_all() || self.partition.compacts());
        let there = cleaning.map(|policy| policy.delete_retention_ms.unwrap_or(0));
        there.into_iter().chain(self.partition.delete_retention_ms()).min()
    }

    /// The replica will copy the log anew, which also ends the transactions whose markers are gone.
    fn mark_stale(&self, from: Offset) {
        *self.markers.lock() = MarkerWatch::new(Vec::new(), true);
        let source = *self.source.lock();
        if let Some(source) = source
            && from.0 >= self.stale_below.load(Ordering::Acquire)
        {
            self.stale_below.store(source.last_stable.0, Ordering::Release);
            self.note_missed_cleaning(MissedCleaning::stale_below(source.last_stable));
        }
    }

    /// If the note cannot be stored, the slot stops, and nothing is appended behind the gap.
    pub fn note_missed_cleaning(&self, told: MissedCleaning) {
        if self.is_open()
            && let Err(error) = self.partition.note_missed_cleaning(told)
        {
            self.stop(self.stop_for(error, self.start_offset()));
        }
    }

    /// rules.md#no-marker-is-missed.
    fn missed_marker(&self, from: Offset, records: &[u8]) -> Option<FailureReason> {
        let source = (*self.source.lock())?;
        let stable = source.log_start..source.last_stable;
        let missed = self.markers.lock().missed(from, records, stable, source.high_watermark)?;
        let detail = format!(
            "its cleaner removed the marker of the transaction at offset {} before the mirror copied that marker. \
             Fail the topic over, then run `kagami mirror add` with `--recopy --delete-local-records`",
            missed.first_offset
        );
        Some(FailureReason::new(FailureKind::SourceDiffers, detail))
    }

    /// Returns the log's end, if the slot goes on.
    fn append_piece(&self, from: Offset, records: &Bytes) -> Option<Offset> {
        let guard = self.appending.lock();
        if !self.is_open() {
            return None;
        }
        let result = self.partition.append_mirrored(self.leader_epoch(), records);
        drop(guard);
        match result {
            Ok(appended) => {
                self.lag.destination_is_at(appended.log_end_offset);
                self.lag.fetched(records.len() as u64);
                Some(appended.log_end_offset)
            }
            Err(error) => {
                self.stop(self.stop_for(error, from));
                None
            }
        }
    }

    fn stop_for(&self, error: MirrorAppendError, from: Offset) -> FetchStop {
        let failed = |kind, why: String| FetchStop::Failed(FailureReason::new(kind, why));
        match error {
            MirrorAppendError::NotLeader | MirrorAppendError::StartUncommitted => FetchStop::NotLeader,
            MirrorAppendError::EpochAboveOwn { batch, .. } => FetchStop::EpochAboveOwn { batch },
            // Something else moved the log's end meanwhile: the source is not to blame.
            MirrorAppendError::OutOfOrder(_) if self.start_offset() != from => FetchStop::NotLeader,
            MirrorAppendError::OutOfOrder(why) => failed(FailureKind::UnexpectedOffset, why),
            MirrorAppendError::Corrupt(why) => failed(FailureKind::CorruptBatch, why),
            MirrorAppendError::Storage(why) => failed(FailureKind::LocalStorage, why),
        }
    }
}

/// The first whole batches that make up about so many bytes. What cannot be read is for the append to refuse.
fn piece_bytes(records: &[u8], about: usize) -> usize {
    if records.len() <= about {
        return records.len();
    }
    let mut length = 0;
    for batch in batches(records) {
        let Ok(batch) = batch else { return records.len() };
        length += batch.bytes.len();
        if length >= about {
            break;
        }
    }
    length
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::batch;

    #[test]
    fn large_answers_are_appended_in_pieces_of_whole_batches() {
        let all = [batch(0, 3, 1), batch(3, 1, 1), batch(4, 5, 2)];
        let records = all.concat();
        assert_eq!(piece_bytes(&records, records.len()), records.len());
        assert_eq!(piece_bytes(&records, 1), all[0].len());
        assert_eq!(piece_bytes(&records, all[0].len() + 1), all[0].len() + all[1].len());
        assert_eq!(piece_bytes(&[7; 100], 50), 100);
    }
}
