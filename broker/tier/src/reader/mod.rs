//! Serves reads of the offsets that a replica has *evicted*: deleted from its disk, because the S3 bucket has them
//! (ADR 108). An *object* there holds batches in *blocks*, and a *trailer* with their index and transaction state.
//!
//! A log reads under its lock, and must not wait for the store there. So each answer comes from memory. If the bytes
//! are not there, the log hears "not now", and a task on the tier's runtime loads a *piece*: some blocks of one object.
//! The piece waits in memory for its reader, until its *lease* ends.
//!
//! `partition` is the `RemoteLog` of one partition, with its pieces and its read-ahead. `load` reads a piece, `batches`
//! finds an offset in it, and `entry` and `lease` keep it. `history` has the single questions to a log's objects, and
//! `base`, `confirmation` and `test_read` build on them. `aborts` and `aborted` find the aborted transactions.
//!
//! The invariant: "cannot read now" is an answer of its own, and never means "no records" (rules.md#tier-reader).

pub mod aborted;
mod aborts;
mod base;
mod batches;
pub mod confirmation;
mod entry;
pub mod history;
mod lease;
mod load;
mod partition;
mod test_read;

use std::collections::HashMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use broker_log::RemoteLog;
use common::ids::{Offset, TopicIdPartition};
use common::metadata::tier::{PartitionTier, Run};
use common::process::clock::{Clock, SystemClock};
use common::process::task::spawn_on;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, broadcast};
use tracing::warn;

use self::history::{History, Unread};
use self::lease::Pressure;
use self::partition::PartitionReader;
use super::memory::Shares;
use super::objects::Objects;

/// The size of one request for batches.
const PIECE_BYTES: u64 = 4 << 20;
/// What one place of `Reader::entries` stands for.
const PLACE_BYTES: usize = 2 << 10;
/// More places would only make the tidying slow.
const MOST_PLACES: u64 = 1 << 16;
/// Half of the store's turns stay free for the pieces that somebody waits for.
const MOST_LOADS_AHEAD: usize = 48;
const TIDY_EVERY: Duration = Duration::from_millis(50);
const WARN_EVERY_MS: u64 = 60_000;
const UNHEARD_REPORTS: usize = 256;

/// A read has met a lost or damaged object. It is reported again as long as somebody asks for these offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub id: TopicIdPartition,
    pub run: Run,
    pub offsets: Range<Offset>,
    pub reason: String,
}

/// A read has failed, but nothing shows a loss. It is reported again as long as somebody asks for this offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedRead {
    pub id: TopicIdPartition,
    pub at: Offset,
    pub unread: Unread,
}

/// One for each broker.
pub struct Reader {
    objects: Arc<Objects>,
    is_right_bucket: Box<dyn Fn() -> bool + Send + Sync>,
    logs: Mutex<HashMap<TopicIdPartition, Weak<PartitionReader>>>,
    busy: Mutex<Busy>,
    /// Places for the reads and results of all partitions. A large result takes several places. While none is free, a
    /// further reader gets "not now", and results leave early.
    entries: Arc<Semaphore>,
    loads_ahead: Arc<Semaphore>,
    damage: broadcast::Sender<Damage>,
    failures: broadcast::Sender<FailedRead>,
    next_warning_ms: AtomicU64,
    clock: SystemClock,
}

/// The partitions that have entries. Without them, no task runs.
#[derive(Default)]
struct Busy {
    logs: Vec<Weak<PartitionReader>>,
    is_tidied: bool,
}

impl Reader {
    /// Another bucket lacks all objects. So a reader hears of damage only while `is_right_bucket`.
    pub fn new(
        objects: Arc<Objects>,
        is_right_bucket: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Arc<Reader> {
        let places = Shares::of(objects.store().config().memory_bytes).entry_bytes / PLACE_BYTES as u64;
        Arc::new(Reader {
            objects,
            is_right_bucket: Box::new(is_right_bucket),
            logs: Mutex::default(),
            busy: Mutex::default(),
            entries: Arc::new(Semaphore::new(places.min(MOST_PLACES) as usize)),
            loads_ahead: Arc::new(Semaphore::new(MOST_LOADS_AHEAD)),
            damage: broadcast::channel(UNHEARD_REPORTS).0,
            failures: broadcast::channel(UNHEARD_REPORTS).0,
            next_warning_ms: AtomicU64::new(0),
            clock: SystemClock::new(),
        })
    }

    /// For `Log::set_remote`, at each change of the tier. After a cut or a bucket repair the result starts empty, and
    /// all that was read before goes with the earlier result.
    pub fn log(self: &Arc<Self>, id: TopicIdPartition, tier: &Arc<PartitionTier>) -> Arc<dyn RemoteLog> {
        let mut logs = self.logs.lock();
        if let Some(known) = logs.get(&id).and_then(Weak::upgrade)
            && known.follow(tier)
        {
            return known;
        }
        if logs.len() == logs.capacity() {
            logs.retain(|_, log| log.strong_count() > 0);
        }
        let log = PartitionReader::new(self.clone(), id, tier.clone());
        logs.insert(id, Arc::downgrade(&log));
        log
    }

    pub fn damage(&self) -> broadcast::Receiver<Damage> {
        self.damage.subscribe()
    }

    pub fn failures(&self) -> broadcast::Receiver<FailedRead> {
        self.failures.subscribe()
    }

    fn history<'a>(&'a self, tier: &'a PartitionTier) -> History<'a> {
        History { objects: &self.objects, tier }
    }

    fn now_ms(&self) -> u64 {
        self.clock.monotonic_ms()
    }

    /// In a long queue for memory, each reader gets one block. It takes that block at once, and so frees the memory.
    fn piece_bytes(&self) -> u64 {
        let memory = self.objects.read_memory();
        let is_crowded = memory.waiting() as u64 * PIECE_BYTES >= memory.capacity_bytes();
        if is_crowded { 1 } else { PIECE_BYTES.min(memory.capacity_bytes() / 4) }
    }

    /// Read-ahead leaves a quarter of the memory to new readers.
    fn has_room_ahead(&self, bytes: u64) -> bool {
        let memory = self.objects.read_memory();
        !memory.is_wanted() && memory.used_bytes() + bytes <= memory.capacity_bytes() / 4 * 3
    }

    fn pressure(&self) -> Pressure {
        let memory = self.objects.read_memory();
        if self.entries.available_permits() == 0 {
            Pressure::NoEntries
        } else if memory.is_wanted() {
            Pressure::NoMemory
        } else if memory.used_bytes() > memory.capacity_bytes() / 2 {
            Pressure::HalfFull
        } else {
            Pressure::None
        }
    }

    /// Tries until the result is a value, damage or a refusal. Its entry ends the task if nobody asks any more.
    async fn repeated<T, F>(&self, id: TopicIdPartition, mut read: impl FnMut() -> F) -> Result<T, Unread>
    where
        F: Future<Output = Result<T, Unread>>,
    {
        let (mut pauses, mut was_refused) = (self.objects.store().pauses(), false);
        loop {
            match read().await.map_err(|unread| self.believed(unread)) {
                Err(Unread::NotNow(why)) => self.warn_of_outage(id, &why),
                // Credentials may have just expired, and the next try has new ones.
                Err(Unread::Refused { .. }) if !was_refused => was_refused = true,
                result => return result,
            }
            tokio::time::sleep(pauses.after_failure()).await;
        }
    }

    fn believed(&self, unread: Unread) -> Unread {
        match unread {
            Unread::Damaged { reason, .. } if !(self.is_right_bucket)() => Unread::NotNow(format!(
                "{reason}, but this broker has not confirmed that the bucket is the cluster's"
            )),
            unread => unread,
        }
    }

    fn warn_of_outage(&self, id: TopicIdPartition, why: &str) {
        let now_ms = self.now_ms();
        let is_due = |due_ms: u64| (due_ms <= now_ms).then_some(now_ms + WARN_EVERY_MS);
        if self.next_warning_ms.try_update(Relaxed, Relaxed, is_due).is_ok() {
            warn!(partition = %id, "readers wait for the object store: {why}");
        }
    }

    fn report(&self, id: TopicIdPartition, unread: &Unread) {
        match unread.clone() {
            Unread::Damaged { run, offsets, reason } => {
                warn!(partition = %id, ?offsets, "a read from the object store has failed: {reason}");
                let _ = self.damage.send(Damage { id, run, offsets, reason });
            }
            Unread::Refused { at, reason } => {
                self.warn_of_outage(id, &reason);
                let _ = self.failures.send(FailedRead { id, at, unread: unread.clone() });
            }
            Unread::NotNow(_) => {}
        }
    }

    /// The partition has got its first entry.
    fn watch(self: &Arc<Self>, log: Weak<PartitionReader>) {
        let mut busy = self.busy.lock();
        busy.logs.push(log);
        if !std::mem::replace(&mut busy.is_tidied, true) {
            spawn_on(self.objects.store().runtime(), "tidying of remote reads", self.clone().tidy());
        }
    }

    async fn tidy(self: Arc<Self>) {
        loop {
            tokio::time::sleep(TIDY_EVERY).await;
            let mut logs = std::mem::take(&mut self.busy.lock().logs);
            // The partitions take turns in being the first to give up memory.
            let first = usize::from(!logs.is_empty());
            logs.rotate_left(first);
            logs.retain(|log| log.upgrade().is_some_and(|log| log.tidy()));
            let mut busy = self.busy.lock();
            busy.logs.append(&mut logs);
            if busy.logs.is_empty() {
                busy.is_tidied = false;
                return;
            }
        }
    }
}
