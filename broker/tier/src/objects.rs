//! The objects of logs: uploads, reads and listings, within the broker's memory and rates. Each method is one try.
//!
//! A method that takes `offsets` of a run needs them to end at or below the end of a range in the metadata. Beyond that
//! end, a listing can still change.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use common::ids::Offset;
use common::metadata::MetadataImage;
use common::metadata::tier::{Owner, Run};
use common::process::clock::{Clock, SystemClock};
use futures::FutureExt;

use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::Semaphore;

use super::flights::Flights;
use super::format::{Block, BuiltObject, Trailer, TrailerError, unpack};
use super::inventory::Pace;
use super::listings::{Listed, Listings, RunIndex, Stretch};
use super::lru::Lru;
use super::memory::{Budget, Reservation, Shares};
use super::packs::format::{Member, is_small};
use super::packs::look::Look;
use super::packs::merging::{MOST_MERGED_BYTES, Whole};
use super::packs::{Location, Packs};
use super::paths::{ObjectName, key_before, object_key, run_folder};
use super::serving::{Piece, RemoteObject};
use super::store::{Entry, Store, StoreError};
use super::throttle::Throttle;

const GONE: &str = "the bucket no longer has it";
/// Each further try needs another sweep to have moved the object.
const MOST_MOVES: usize = 3;
/// The first read of a trailer. It has room for about 1,400 producers.
const TAIL_BYTES: u64 = 128 << 10;
/// An operator may put a lost object back.
const GAP_BELIEVED_MS: u64 = 30_000;
/// The limit of one listing. Only objects that overlap make a listing longer than a page or two.
const MOST_LISTED: usize = 20_000;
/// A leap that finds no object tries again from so many times farther back.
const LEAP_GROWTH: i64 = 64;
/// As many as the store reads at once.
const MOST_SCANNED_TRAILERS: usize = 96;
pub(crate) const UNDECRYPTED: &str = "the store's key does not decrypt it";

/// Bytes a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rates {
    pub copy: i64,
    pub fetch: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ObjectError {
    /// Says nothing about the object.
    #[error(transparent)]
    NotNow(StoreError),
    #[error("the object {key} has format version {version}. Upgrade this broker to read it")]
    Newer { key: String, version: u16 },
    /// The object is lost or damaged. `offsets` are those of the object, or of its first wrong block.
    #[error("the object {key} is damaged: {reason}")]
    Damaged { key: String, offsets: Range<Offset>, reason: &'static str },
}

impl ObjectError {
    /// Whether the read fails until an operator acts, although the object may be sound.
    pub fn is_refusal(&self) -> bool {
        match self {
            ObjectError::NotNow(error) => error.needs_operator(),
            ObjectError::Newer { .. } => true,
            ObjectError::Damaged { .. } => false,
        }
    }

    fn of_store(key: &str, name: &ObjectName, error: StoreError) -> ObjectError {
        let reason = match error {
            StoreError::Missing(_) => GONE,
            StoreError::TooShort(_) => "it has become shorter",
            StoreError::Damaged { .. } => UNDECRYPTED,
            other => return ObjectError::NotNow(other),
        };
        ObjectError::Damaged { key: key.to_owned(), offsets: name.offsets(), reason }
    }

    fn of_trailer(key: &str, name: &ObjectName, error: TrailerError) -> ObjectError {
        let key = key.to_owned();
        match error {
            TrailerError::Damaged(reason) => ObjectError::Damaged { key, offsets: name.offsets(), reason },
            TrailerError::Newer(version) => ObjectError::Newer { key, version },
        }
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct Question {
    run: Run,
    list_from: Offset,
    offsets: Range<Offset>,
    /// Otherwise the answer may end earlier, where a page ends.
    needs_all: bool,
}

type TrailerKey = (Run, RemoteObject);

pub struct Objects {
    store: Store,
    pub(super) packs: Arc<Packs>,
    look: Mutex<Weak<Look>>,
    upload_memory: Budget,
    read_memory: Budget,
    rates: Box<dyn Fn() -> Rates + Send + Sync>,
    copy_throttle: Throttle,
    fetch_throttle: Throttle,
    listings: Mutex<Listings>,
    trailers: Mutex<Lru<TrailerKey, Arc<Trailer>>>,
    listing_flights: Flights<Question, Result<Arc<Listed>, StoreError>>,
    trailer_flights: Flights<TrailerKey, Result<Arc<Trailer>, ObjectError>>,
    /// One long trailer at a time. Its reader may hold memory of the budget, and so cannot wait for more.
    long_trailer: Arc<tokio::sync::Mutex<()>>,
    /// A turn for each trailer that a scan holds while it waits for others, since the cache may have dropped it.
    pub(super) scan_turns: Semaphore,
    pub(super) older_runs: Pace,
    clock: SystemClock,
}

impl Objects {
    /// `rates` gives the values that are in force.
    pub fn new(store: Store, rates: impl Fn() -> Rates + Send + Sync + 'static) -> Objects {
        let shares = Shares::of(store.config().memory_bytes);
        Objects {
            packs: Packs::new(store.clone()),
            look: Mutex::default(),
            store,
            upload_memory: Budget::new(shares.upload_bytes),
            read_memory: Budget::new(shares.read_bytes),
            rates: Box::new(rates),
            copy_throttle: Throttle::default(),
            fetch_throttle: Throttle::default(),
            listings: Mutex::new(Listings::new(shares.listing_bytes as usize)),
            trailers: Mutex::new(Lru::new(shares.trailer_bytes as usize)),
            listing_flights: Flights::new(),
            trailer_flights: Flights::new(),
            long_trailer: Arc::default(),
            scan_turns: Semaphore::new(MOST_SCANNED_TRAILERS),
            older_runs: Pace::default(),
            clock: SystemClock::new(),
        }
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Spares the listings of packs for the owners that pass this test.
    pub fn expect_no_packs_of(&self, is_daemon: impl Fn(&Owner) -> bool + Send + Sync + 'static) {
        let _ = self.packs.absent.set(Box::new(is_daemon));
    }

    /// While the result lives, the listings of this point's runs come from one look, and not from the store.
    pub async fn look_at(&self, point: &MetadataImage) -> Result<Arc<Look>, StoreError> {
        let look = Arc::new(Box::pin(Look::at(&self.packs, point)).await?);
        *self.look.lock() = Arc::downgrade(&look);
        Ok(look)
    }

    /// An uploader reserves before it reads batches, and keeps the reservation while it has them.
    pub fn upload_memory(&self) -> &Budget {
        &self.upload_memory
    }

    pub fn read_memory(&self) -> &Budget {
        &self.read_memory
    }

    /// How long the fetch rate holds a read back if other reads fill the memory.
    pub fn throttled_read_ms(&self) -> u64 {
        self.read_memory.capacity_bytes().saturating_mul(1_000) / (self.rates)().fetch.max(1).unsigned_abs()
    }

    pub fn cached_bytes(&self) -> usize {
        let of_listings = self.listings.lock().bytes();
        of_listings + self.trailers.lock().bytes()
    }

    pub async fn upload(&self, run: &Run, built: &BuiltObject) -> Result<(), StoreError> {
        self.copy_throttle.pass(built.object.size_bytes, || (self.rates)().copy).await;
        self.store.put(&object_key(run, &built.object.name), built.parts.clone()).await
    }

    /// As `upload`, but a small object waits a moment for others, and shares a pack with them.
    pub async fn upload_shared(&self, run: &Run, built: &BuiltObject, now_ms: i64) -> Result<(), StoreError> {
        if !is_small(&built.object.name) || !self.packs.has_room(&run.owner) {
            return self.upload(run, built).await;
        }
        self.copy_throttle.pass(built.object.size_bytes, || (self.rates)().copy).await;
        let member = Member { run: run.clone(), object: built.object, since_ms: now_ms, position: 0 };
        self.packs.upload(member, built.parts.concat().into()).await
    }

    /// The controller has accepted the commit of this object.
    pub fn note_committed(&self, run: &Run, object: RemoteObject) {
        self.listings.lock().add_committed(run, object);
    }

    pub async fn trailer(&self, run: &Run, object: RemoteObject) -> Result<Arc<Trailer>, ObjectError> {
        let key = (run.clone(), object);
        if let Some(trailer) = self.trailers.lock().get(&key) {
            return Ok(trailer);
        }
        let location = self.packs.locate(run, &object.name);
        let reading = read_trailer(self.packs.clone(), location, object, self.long_trailer.clone());
        let trailer = match self.trailer_flights.join(key.clone(), reading.boxed()).await {
            Ok(trailer) => trailer,
            Err(error) => self.moved(run, &object.name, error).await?.trailer,
        };
        self.trailers.lock().insert(key, trailer.clone(), trailer.memory_bytes());
        Ok(trailer)
    }

    /// Reads the trailer past the cache. That shows that the store gives the object out, with the listed size.
    pub async fn check(&self, run: &Run, object: RemoteObject) -> Result<Arc<Trailer>, ObjectError> {
        let location = self.packs.locate(run, &object.name);
        match read_trailer(self.packs.clone(), location, object, self.long_trailer.clone()).await {
            Ok(trailer) => Ok(trailer),
            Err(error) => Ok(self.moved(run, &object.name, error).await?.trailer),
        }
    }

    /// A sweep may have merged a missing object into another since it was listed. Any other `error` comes back.
    async fn moved(&self, run: &Run, name: &ObjectName, error: ObjectError) -> Result<Whole, ObjectError> {
        let is_gone = |error: &ObjectError| matches!(error, ObjectError::Damaged { reason: GONE, .. });
        let may_have_moved = is_gone(&error) && is_small(name) && self.packs.has_seen();
        let (list_from, offsets) = (Offset::ZERO, name.offsets());
        let question = Question { run: run.clone(), list_from, offsets, needs_all: true };
        for _ in 0..if may_have_moved { MOST_MOVES } else { 0 } {
            self.listings.lock().forget(run);
            let listing = Box::pin(list(self.packs.clone(), None, question.clone()));
            let pieces = &listing.await.map_err(ObjectError::NotNow)?.pieces;
            if pieces.iter().any(|piece| piece.object.is_none()) {
                break;
            }
            let has_all = |it: &RemoteObject| it.name.end >= name.end && it.log_bytes() <= MOST_MERGED_BYTES;
            let Some(merged) = pieces.first().and_then(|piece| piece.object).filter(has_all) else {
                // A sweep has failed and taken its new pack back. The old packs still have the records.
                return Err(ObjectError::NotNow(StoreError::Unavailable("the records have moved".into())));
            };
            match Box::pin(self.whole(run, merged)).await {
                Ok(whole) => return whole.part(name).ok_or(error),
                Err(next) if is_gone(&next) => {}
                Err(ObjectError::Damaged { key, reason, .. }) => {
                    return Err(ObjectError::Damaged { key, offsets: name.offsets(), reason });
                }
                Err(other) => return Err(other),
            }
        }
        Err(error)
    }

    /// The next call of `trailer` reads the object.
    pub fn forget_trailer(&self, run: &Run, object: RemoteObject) {
        self.trailers.lock().remove(&(run.clone(), object));
    }

    /// One request for blocks that follow each other, as `Trailer::blocks_for` gives them. Checks their CRCs. `memory`
    /// is from `read_memory`, and stays reserved while any slice of the result lives.
    pub async fn read_blocks(
        &self,
        run: &Run,
        name: &ObjectName,
        blocks: &[Block],
        memory: Reservation,
    ) -> Result<Bytes, ObjectError> {
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else { return Ok(Bytes::new()) };
        let (location, start, end) = (self.packs.locate(run, name), first.stored.start, last.stored.end);
        self.fetch_throttle.pass(end - start, || (self.rates)().fetch).await;
        let (bytes, key) = (self.packs.read(&location, start..end).await, location.key);
        if let Err(error @ StoreError::Missing(_)) = bytes {
            let error = ObjectError::of_store(&key, name, error);
            let Whole { trailer, batches } = self.moved(run, name, error.clone()).await?;
            let is_own = |block: &Block| {
                trailer.blocks.iter().any(|own| (&own.positions, own.crc) == (&block.positions, block.crc))
            };
            let positions = first.positions.start as usize..last.positions.end as usize;
            return blocks.iter().all(is_own).then(|| memory.hold(batches.slice(positions))).ok_or(error);
        }
        // As after a wrong CRC, the other blocks of the object are still of use.
        if let Err(StoreError::Damaged { position, .. }) = bytes
            && let Some(block) = blocks.iter().find(|block| block.stored.end > position)
        {
            return Err(ObjectError::Damaged { key, offsets: block.offsets.clone(), reason: UNDECRYPTED });
        }
        let bytes = bytes.map_err(|error| ObjectError::of_store(&key, name, error))?;
        Ok(memory.hold(batches_in(key, &bytes, blocks)?))
    }

    /// One request for the trailer and the batches of a small object. `memory` is as for `read_blocks`.
    pub async fn read_whole(
        &self,
        run: &Run,
        object: RemoteObject,
        memory: Reservation,
    ) -> Result<Bytes, ObjectError> {
        let Whole { trailer, batches } = match self.whole(run, object).await {
            Ok(whole) => whole,
            Err(error) => self.moved(run, &object.name, error).await?,
        };
        let memory_bytes = trailer.memory_bytes();
        self.trailers.lock().insert((run.clone(), object), trailer, memory_bytes);
        Ok(memory.hold(batches))
    }

    async fn whole(&self, run: &Run, object: RemoteObject) -> Result<Whole, ObjectError> {
        let (location, name) = (self.packs.locate(run, &object.name), &object.name);
        self.fetch_throttle.pass(object.size_bytes, || (self.rates)().fetch).await;
        let (bytes, key) = (self.packs.read(&location, 0..object.size_bytes).await, location.key);
        let bytes = bytes.map_err(|error| ObjectError::of_store(&key, name, error))?;
        let trailer =
            own_trailer(object, &bytes).map_err(|error| ObjectError::of_trailer(&key, name, error))?;
        Ok(Whole { batches: batches_in(key, &bytes, &trailer.blocks)?, trailer })
    }

    /// The piece that begins at the first of the offsets. `None`: there are no offsets.
    pub async fn piece_at(&self, run: &Run, offsets: Range<Offset>) -> Result<Option<Piece>, StoreError> {
        let mut may_doubt = true;
        loop {
            let mut index = self.index(run);
            if let Some(piece) = self.leap(run, &mut index, &offsets).await? {
                return Ok(Some(piece));
            }
            let Some(stretch) = self.stretch_at(run, &mut index, &offsets).await? else { return Ok(None) };
            let pieces = self.pieces(run, &stretch).await?;
            let found = pieces.get(pieces.partition_point(|piece| piece.offsets.end <= offsets.start));
            let found = found.and_then(|piece| piece.within(&offsets));
            let is_gap = found.as_ref().is_some_and(|piece| piece.object.is_none());
            if !is_gap || !self.doubts_gap(run, &index, &mut may_doubt) {
                return Ok(found);
            }
        }
    }

    /// Finds an object far beyond the index without listing those between. It never tells of a gap, because an object
    /// that begins before the leap could fill it.
    async fn leap(
        &self,
        run: &Run,
        index: &mut Arc<RunIndex>,
        offsets: &Range<Offset>,
    ) -> Result<Option<Piece>, StoreError> {
        if offsets.is_empty() || offsets.start < index.end() {
            return Ok(None);
        }
        let served = |pieces: &[Piece]| {
            pieces.iter().find_map(|piece| piece.within(offsets)).filter(|piece| piece.object.is_some())
        };
        if let Some(stretch) = index.leap_at(offsets.start) {
            return Ok(served(&self.pieces(run, stretch).await?));
        }
        // The first page tells how many offsets an object has.
        self.stretch_at(run, index, &(Offset::ZERO..offsets.end)).await?;
        let Some(mut margin) = index.leap_margin(offsets.start) else { return Ok(None) };
        while offsets.start.plus(-margin) > index.end() {
            let list_from = offsets.start.plus(-margin);
            let question =
                Question { run: run.clone(), list_from, offsets: offsets.clone(), needs_all: false };
            let listed = self.list(question).await?;
            if let Some(piece) = served(&listed.pieces) {
                self.listings.lock().keep_leap(run, &listed);
                return Ok(Some(piece));
            }
            margin = margin.saturating_mul(LEAP_GROWTH);
        }
        Ok(None)
    }

    /// The first piece whose object has a timestamp of at least `timestamp_ms`, or a gap before that piece. The
    /// timestamp may lie in a part of the object that is outside the piece.
    pub async fn first_reaching(
        &self,
        run: &Run,
        mut offsets: Range<Offset>,
        timestamp_ms: i64,
    ) -> Result<Option<Piece>, StoreError> {
        let (mut index, mut may_doubt) = (self.index(run), true);
        while let Some(stretch) = self.stretch_at(run, &mut index, &offsets).await? {
            let mut next = stretch.offsets.end;
            if stretch.has_gap || stretch.newest_timestamp_ms >= timestamp_ms {
                let pieces = self.pieces(run, &stretch).await?;
                let mut pieces = pieces.iter().filter_map(|piece| piece.within(&offsets));
                let reaches = |object: RemoteObject| object.name.newest_timestamp_ms >= timestamp_ms;
                match pieces.find(|piece| piece.object.is_none_or(reaches)) {
                    Some(gap) if gap.object.is_none() && self.doubts_gap(run, &index, &mut may_doubt) => {
                        (index, next) = (self.index(run), gap.offsets.start);
                    }
                    Some(piece) => return Ok(Some(piece)),
                    None => {}
                }
            }
            offsets.start = next;
        }
        Ok(None)
    }

    /// A piece whose object has the greatest timestamp, or a gap. That timestamp may lie outside the piece.
    pub async fn newest(&self, run: &Run, offsets: Range<Offset>) -> Result<Option<Piece>, StoreError> {
        let (mut index, mut rest, mut newest) = (self.index(run), offsets.clone(), None::<(i64, Piece)>);
        // The last stretch is usually the newest, so the pieces of the others are not needed.
        while !rest.is_empty() {
            let last = rest.end.plus(-1)..offsets.end;
            let Some(stretch) = self.stretch_at(run, &mut index, &last).await? else { break };
            rest.end = stretch.offsets.start;
            if !stretch.has_gap && newest.as_ref().is_some_and(|(ms, _)| *ms >= stretch.newest_timestamp_ms) {
                continue;
            }
            let pieces = self.pieces(run, &stretch).await?;
            for piece in pieces.iter().filter_map(|piece| piece.within(&offsets)) {
                let Some(object) = piece.object else { return Ok(Some(piece)) };
                if newest.as_ref().is_none_or(|(ms, _)| *ms < object.name.newest_timestamp_ms) {
                    newest = Some((object.name.newest_timestamp_ms, piece));
                }
            }
        }
        Ok(newest.map(|(_, piece)| piece))
    }

    /// Counts each offset once, and a part of an object by its share of the offsets.
    pub async fn size_bytes(&self, run: &Run, mut offsets: Range<Offset>) -> Result<u64, StoreError> {
        let (mut index, mut sum) = (self.index(run), 0_u64);
        while let Some(stretch) = self.stretch_at(run, &mut index, &offsets).await? {
            if offsets.start <= stretch.offsets.start && stretch.offsets.end <= offsets.end {
                sum = sum.saturating_add(stretch.size_bytes);
            } else {
                let pieces = self.pieces(run, &stretch).await?;
                let within = pieces.iter().filter_map(|piece| piece.within(&offsets));
                sum = within.map(|piece| piece.size_bytes()).fold(sum, u64::saturating_add);
            }
            offsets.start = stretch.offsets.end;
        }
        Ok(sum)
    }

    /// The sum of the cached index, if that ends here. Two sums with the same first number differ by the later objects.
    pub(super) fn indexed_bytes(&self, run: &Run, end: Offset) -> Option<(u64, u64)> {
        let index = self.listings.lock().index(run).filter(|index| index.end() == end)?;
        Some((index.begun_ms, index.size_bytes()))
    }

    /// The offsets that no object has. Lists the run anew, and replaces what was cached.
    pub async fn gaps(&self, run: &Run, offsets: Range<Offset>) -> Result<Vec<Range<Offset>>, StoreError> {
        let mut pages = usize::MAX;
        Ok(self.first_gaps(run, offsets, &mut pages).await?.0)
    }

    /// As `gaps`, as far as `pages` last. Also returns the end of the offsets that it has checked.
    pub async fn first_gaps(
        &self,
        run: &Run,
        offsets: Range<Offset>,
        pages: &mut usize,
    ) -> Result<(Vec<Range<Offset>>, Offset), StoreError> {
        let (mut gaps, mut index) = (Vec::<Range<Offset>>::new(), RunIndex::empty(self.clock.monotonic_ms()));
        let is_listed = |look: Arc<Look>| matches!(look.of(run, offsets.end), Some((_, Some(_))));
        let cost = usize::from(!self.look.lock().upgrade().is_some_and(is_listed));
        while index.end() < offsets.end && *pages >= cost {
            *pages -= cost;
            let listed = self.list_behind(run, &index, offsets.end).await?;
            let unserved = listed.pieces.iter().filter(|piece| piece.object.is_none());
            for gap in unserved.filter_map(|gap| gap.within(&offsets)) {
                let earlier = gaps.pop_if(|earlier| earlier.end == gap.offsets.start);
                gaps.push(earlier.map_or(gap.offsets.start, |earlier| earlier.start)..gap.offsets.end);
            }
            let mut listings = self.listings.lock();
            // Only now, so that a store that hangs leaves the cache to the readers.
            if index.end() == Offset::ZERO {
                listings.forget(run);
            }
            index = listings.extend(run, &index, &listed);
        }
        Ok((gaps, index.end().max(offsets.start)))
    }

    /// The first pieces of the offsets, from a new listing. The cache only tells where that listing can begin.
    pub async fn pieces_anew(&self, run: &Run, offsets: Range<Offset>) -> Result<Vec<Piece>, StoreError> {
        let mut index = self.index(run);
        let listed = loop {
            if let Some(list_from) = index.stretch_at(offsets.start).map(|stretch| stretch.list_from) {
                let question =
                    Question { run: run.clone(), list_from, offsets: offsets.clone(), needs_all: false };
                break self.list(question).await?;
            }
            let listed = self.list_behind(run, &index, offsets.end).await?;
            index = self.listings.lock().extend(run, &index, &listed);
            if index.end() > offsets.start {
                break listed;
            }
        };
        Ok(listed.pieces.iter().filter_map(|piece| piece.within(&offsets)).collect())
    }

    /// When the store got the objects that begin at or above `first`, as far as one request tells.
    pub async fn stored_times(
        &self,
        run: &Run,
        first: Offset,
    ) -> Result<HashMap<ObjectName, i64>, StoreError> {
        let folder = run_folder(run);
        let page = self.store.list(&folder).after(&key_before(run, first)).next_page().await?;
        let dated = |entry: &Entry| Some((object_of(&folder, entry)?.name, entry.modified_ms));
        Ok(page.unwrap_or_default().objects.iter().filter_map(dated).collect())
    }

    fn index(&self, run: &Run) -> Arc<RunIndex> {
        self.listings.lock().index(run).unwrap_or_else(|| RunIndex::empty(self.clock.monotonic_ms()))
    }

    /// Forgets an old listing that shows a gap. Only once for each caller, because a slow listing is old at once.
    fn doubts_gap(&self, run: &Run, index: &RunIndex, may_doubt: &mut bool) -> bool {
        let is_old = std::mem::take(may_doubt)
            && self.clock.monotonic_ms().saturating_sub(index.begun_ms) > GAP_BELIEVED_MS;
        if is_old {
            self.listings.lock().forget(run);
        }
        is_old
    }

    /// Lists on until the index has the first of the offsets.
    async fn stretch_at(
        &self,
        run: &Run,
        index: &mut Arc<RunIndex>,
        offsets: &Range<Offset>,
    ) -> Result<Option<Stretch>, StoreError> {
        if offsets.is_empty() {
            return Ok(None);
        }
        while index.end() <= offsets.start {
            let listed = self.list_behind(run, index, offsets.end).await?;
            *index = self.listings.lock().extend(run, index, &listed);
        }
        Ok(index.stretch_at(offsets.start).cloned())
    }

    async fn pieces(&self, run: &Run, stretch: &Stretch) -> Result<Arc<[Piece]>, StoreError> {
        if let Some(pieces) = self.listings.lock().pieces(run, stretch) {
            return Ok(pieces);
        }
        let (list_from, offsets) = (stretch.list_from, stretch.offsets.clone());
        let listed = self.list(Question { run: run.clone(), list_from, offsets, needs_all: true }).await?;
        Ok(self.listings.lock().keep_pieces(run, stretch, &listed.pieces))
    }

    async fn list_behind(&self, run: &Run, index: &RunIndex, end: Offset) -> Result<Arc<Listed>, StoreError> {
        let (list_from, offsets) = (index.resume_from, index.end()..end);
        self.list(Question { run: run.clone(), list_from, offsets, needs_all: false }).await
    }

    async fn list(&self, question: Question) -> Result<Arc<Listed>, StoreError> {
        let listing = list(self.packs.clone(), self.look.lock().upgrade(), question.clone());
        self.listing_flights.join(question, listing.boxed()).await
    }
}

/// `None`: something else lies in the folder. An object with a wrong size counts as lost.
pub(super) fn object_of(folder: &str, entry: &Entry) -> Option<RemoteObject> {
    let name = ObjectName::parse(entry.key.strip_prefix(folder)?)?;
    name.fits_size(entry.size_bytes).then_some(RemoteObject { name, size_bytes: entry.size_bytes })
}

async fn list(
    packs: Arc<Packs>,
    look: Option<Arc<Look>>,
    mut question: Question,
) -> Result<Arc<Listed>, StoreError> {
    // The packs come first, because a sweep moves records from them into the run's folder.
    let (view, seen) = match look.as_ref().and_then(|look| look.of(&question.run, question.offsets.end)) {
        Some((view, seen)) => (view.clone(), seen),
        None => (packs.list(&question.run.owner).await?, None),
    };
    loop {
        let (mut objects, offsets) = match seen {
            Some(seen) => (seen.to_vec(), question.offsets.clone()),
            None => list_folder(&packs.store, question.clone()).await?,
        };
        objects.extend(view.members_of(&question.run).map(|member| member.object));
        objects.sort_by_key(|object| object.name.first);
        let listed = Listed::of(&objects, offsets);
        let has_gap = listed.pieces.iter().any(|piece| piece.object.is_none());
        // A merged object begins earlier than the members that an older listing has shown.
        if !has_gap || question.list_from == Offset::ZERO || !packs.has_seen() {
            return Ok(Arc::new(listed));
        }
        question.list_from = Offset::ZERO;
    }
}

/// Also returns the offsets for which it has all objects.
async fn list_folder(
    store: &Store,
    question: Question,
) -> Result<(Vec<RemoteObject>, Range<Offset>), StoreError> {
    let Question { run, list_from, mut offsets, needs_all } = question;
    let (folder, mut objects) = (run_folder(&run), Vec::<RemoteObject>::new());
    let mut listing = store.list(&folder).after(&key_before(&run, list_from));
    while let Some(page) = listing.next_page().await? {
        let listed = page.objects.iter().filter_map(|entry| object_of(&folder, entry));
        objects.extend(listed.filter(|object| object.name.end > offsets.start));
        if objects.len() > MOST_LISTED || !objects.is_sorted_by_key(|object| object.name.first) {
            let why = format!("its listing of {folder} is out of order, or too many objects overlap");
            return Err(StoreError::Unexpected(why));
        }
        // All objects that begin below this offset have been listed.
        let complete_below = objects.last().map_or(offsets.start, |last| last.name.first);
        if complete_below >= offsets.end {
            break;
        }
        if !needs_all && !listing.is_over() && complete_below > offsets.start {
            offsets.end = complete_below;
            break;
        }
    }
    Ok((objects, offsets))
}

async fn read_trailer(
    packs: Arc<Packs>,
    location: Location,
    object: RemoteObject,
    long_trailer: Arc<tokio::sync::Mutex<()>>,
) -> Result<Arc<Trailer>, ObjectError> {
    let RemoteObject { name, size_bytes } = object;
    let unread = |error| ObjectError::of_store(&location.key, &name, error);
    let wrong = |error| ObjectError::of_trailer(&location.key, &name, error);
    let last = |bytes: u64| size_bytes.saturating_sub(bytes)..size_bytes;
    let tail = packs.read(&location, last(TAIL_BYTES)).await.map_err(unread)?;
    let length = Trailer::length_in(&tail).map_err(wrong)? as u64;
    if length <= TAIL_BYTES || length > size_bytes {
        return own_trailer(object, &tail).map_err(wrong);
    }
    drop(tail);
    let _turn = long_trailer.lock().await;
    own_trailer(object, &packs.read(&location, last(length)).await.map_err(unread)?).map_err(wrong)
}

/// `tail` is an end of the object.
pub(super) fn own_trailer(object: RemoteObject, tail: &[u8]) -> Result<Arc<Trailer>, TrailerError> {
    let (length, (own_name, trailer)) = (Trailer::length_in(tail)? as u64, Trailer::parse(tail)?);
    let own_name = ObjectName { size_bytes: object.name.size_bytes, ..own_name };
    if own_name != object.name || trailer.stored_bytes().checked_add(length) != Some(object.size_bytes) {
        return Err(TrailerError::Damaged("its trailer does not fit its name or its size"));
    }
    Ok(Arc::new(trailer))
}

fn batches_in(key: String, stored: &Bytes, blocks: &[Block]) -> Result<Bytes, ObjectError> {
    let reason = "a block has a wrong CRC";
    unpack(stored, blocks).map_err(|block| ObjectError::Damaged {
        key,
        offsets: block.offsets.clone(),
        reason,
    })
}
