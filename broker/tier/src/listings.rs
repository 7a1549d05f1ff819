//! PURE: a cache of S3 listings, which finds the object for an offset. A *piece* is the offsets that one object serves.
//!
//! A listing stays true below the remote end that the broker knew before it listed: an object that arrives there later
//! only repeats batches. So a run is listed once, and then only from that end on.
//!
//! For each run there is an index, with one small entry for each *stretch* of up to 256 pieces. The pieces of a stretch
//! stay only while they are in use. One request brings them back.
//!
//! A reader far beyond the index *leaps*: it lists from shortly before its offset, and the index notes that stretch apart.

use std::ops::Range;
use std::sync::Arc;

use common::ids::Offset;
use common::metadata::tier::Run;
use protocol::record_batch::NO_TIMESTAMP;

use super::lru::Lru;
use super::serving::{self, Piece, RemoteObject};

const STRETCH_PIECES: usize = 256;
/// A leap begins about so many objects before its offset.
const LEAP_MARGIN_PIECES: i64 = 16;
/// For fewer objects, the listing goes on in order.
const SHORTEST_LEAP_PIECES: i64 = 1_000;
const MOST_LEAPS: usize = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stretch {
    pub offsets: Range<Offset>,
    /// No object that serves these offsets begins earlier.
    pub list_from: Offset,
    pub newest_timestamp_ms: i64,
    pub size_bytes: u64,
    pub has_gap: bool,
    pieces: usize,
}

impl Stretch {
    fn of(pieces: &[Piece]) -> Option<Stretch> {
        let offsets = pieces.first()?.offsets.start..pieces.last()?.offsets.end;
        let names = || pieces.iter().filter_map(|piece| piece.object).map(|object| object.name);
        Some(Stretch {
            list_from: names().map(|name| name.first).fold(offsets.start, Offset::min),
            offsets,
            newest_timestamp_ms: names().map(|name| name.newest_timestamp_ms).fold(NO_TIMESTAMP, i64::max),
            size_bytes: pieces.iter().map(Piece::size_bytes).fold(0, u64::saturating_add),
            has_gap: pieces.iter().any(|piece| piece.object.is_none()),
            pieces: pieces.len(),
        })
    }

    fn followed_by(self, next: Stretch) -> Stretch {
        Stretch {
            offsets: self.offsets.start..next.offsets.end,
            list_from: self.list_from.min(next.list_from),
            newest_timestamp_ms: self.newest_timestamp_ms.max(next.newest_timestamp_ms),
            size_bytes: self.size_bytes.saturating_add(next.size_bytes),
            has_gap: self.has_gap || next.has_gap,
            pieces: self.pieces + next.pieces,
        }
    }
}

/// Covers the offsets from 0 on. So a run that begins later begins with a gap, which no range includes.
#[derive(Clone, Debug)]
pub(super) struct RunIndex {
    stretches: Vec<Stretch>,
    /// What the last leaps have found, the oldest first.
    leaps: Vec<Stretch>,
    /// The average of the objects that were listed last. 0: there were none.
    offsets_per_object: i64,
    /// Where the listing goes on. It lies below the end if an object reaches beyond the end.
    pub resume_from: Offset,
    /// On the monotonic clock.
    pub begun_ms: u64,
}

impl RunIndex {
    pub fn empty(now_ms: u64) -> Arc<RunIndex> {
        Arc::new(RunIndex {
            stretches: Vec::new(),
            leaps: Vec::new(),
            offsets_per_object: 0,
            resume_from: Offset::ZERO,
            begun_ms: now_ms,
        })
    }

    pub fn end(&self) -> Offset {
        self.stretches.last().map_or(Offset::ZERO, |last| last.offsets.end)
    }

    pub fn stretch_at(&self, offset: Offset) -> Option<&Stretch> {
        self.stretches.get(self.stretches.partition_point(|stretch| stretch.offsets.end <= offset))
    }

    pub fn size_bytes(&self) -> u64 {
        self.stretches.iter().map(|stretch| stretch.size_bytes).fold(0, u64::saturating_add)
    }

    pub fn leap_at(&self, offset: Offset) -> Option<&Stretch> {
        self.leaps.iter().rfind(|stretch| stretch.offsets.contains(&offset))
    }

    /// How many offsets before this one a leap begins, judged by the last objects. `None`: the offset is near.
    pub fn leap_margin(&self, offset: Offset) -> Option<i64> {
        let objects_between = (offset.0 - self.end().0).checked_div(self.offsets_per_object)?;
        (objects_between > SHORTEST_LEAP_PIECES).then(|| self.offsets_per_object * LEAP_MARGIN_PIECES)
    }

    fn bytes(&self) -> usize {
        (self.stretches.len() + self.leaps.len()) * size_of::<Stretch>()
    }
}

/// What a listing says about some offsets.
#[derive(Debug)]
pub(super) struct Listed {
    pub pieces: Vec<Piece>,
    resume_from: Offset,
}

impl Listed {
    /// `objects` are all that have one of the offsets, in the order of a listing.
    pub fn of(objects: &[RemoteObject], offsets: Range<Offset>) -> Listed {
        let beyond = objects.iter().filter(|object| object.name.end > offsets.end);
        let resume_from = beyond.map(|object| object.name.first).fold(offsets.end, Offset::min);
        Listed { pieces: serving::pieces(objects, offsets), resume_from }
    }
}

pub(super) struct Listings {
    indexes: Lru<Run, Arc<RunIndex>>,
    pieces: Lru<(Run, Range<Offset>), Arc<[Piece]>>,
}

impl Listings {
    pub fn new(capacity_bytes: usize) -> Listings {
        Listings { indexes: Lru::new(capacity_bytes / 2), pieces: Lru::new(capacity_bytes / 2) }
    }

    pub fn bytes(&self) -> usize {
        self.indexes.bytes() + self.pieces.bytes()
    }

    pub fn index(&mut self, run: &Run) -> Option<Arc<RunIndex>> {
        self.indexes.get(run)
    }

    pub fn pieces(&mut self, run: &Run, stretch: &Stretch) -> Option<Arc<[Piece]>> {
        self.pieces.get(&(run.clone(), stretch.offsets.clone()))
    }

    pub fn keep_pieces(&mut self, run: &Run, stretch: &Stretch, pieces: &[Piece]) -> Arc<[Piece]> {
        let kept: Arc<[Piece]> = pieces.into();
        self.pieces.insert((run.clone(), stretch.offsets.clone()), kept.clone(), size_of_val(pieces));
        kept
    }

    /// `listed` begins at the end of `index`. The caller goes on with the result, whatever the cache keeps.
    pub fn extend(&mut self, run: &Run, index: &RunIndex, listed: &Listed) -> Arc<RunIndex> {
        let mut index = RunIndex { resume_from: listed.resume_from, ..index.clone() };
        let names = || listed.pieces.iter().filter_map(|piece| Some(piece.object?.name));
        let offsets = names().map(|name| name.end.0 - name.first.0).fold(0, i64::saturating_add);
        index.offsets_per_object = offsets / names().count().max(1) as i64;
        for pieces in listed.pieces.chunks(STRETCH_PIECES) {
            let Some(mut stretch) = Stretch::of(pieces) else { continue };
            match index.stretches.pop_if(|last| last.pieces + pieces.len() <= STRETCH_PIECES) {
                None => drop(self.keep_pieces(run, &stretch, pieces)),
                Some(last) => {
                    let earlier = self.pieces.remove(&(run.clone(), last.offsets.clone()));
                    stretch = last.followed_by(stretch);
                    if let Some(mut all) = earlier.map(|earlier| earlier.to_vec()) {
                        pieces.iter().for_each(|piece| serving::append(&mut all, piece.clone()));
                        self.keep_pieces(run, &stretch, &all);
                    }
                }
            }
            index.stretches.push(stretch);
        }
        index.stretches.shrink_to_fit();
        let index = Arc::new(index);
        if self.index(run).is_none_or(|known| known.end() < index.end()) {
            self.indexes.insert(run.clone(), index.clone(), index.bytes());
        }
        index
    }

    pub fn keep_leap(&mut self, run: &Run, listed: &Listed) {
        let pieces = &listed.pieces[..listed.pieces.len().min(STRETCH_PIECES)];
        let Some((index, stretch)) = self.index(run).zip(Stretch::of(pieces)) else { return };
        let mut index = RunIndex::clone(&index);
        if index.leaps.len() == MOST_LEAPS {
            self.pieces.remove(&(run.clone(), index.leaps.remove(0).offsets));
        }
        self.keep_pieces(run, &stretch, pieces);
        index.leaps.push(stretch);
        let bytes = index.bytes();
        self.indexes.insert(run.clone(), Arc::new(index), bytes);
    }

    /// The controller has moved the remote end over this object. It saves a listing if it continues the index.
    pub fn add_committed(&mut self, run: &Run, object: RemoteObject) {
        if let Some(index) = self.index(run).filter(|index| index.end() == object.name.first) {
            self.extend(run, &index, &Listed::of(&[object], object.name.offsets()));
        }
    }

    pub fn forget(&mut self, run: &Run) {
        let Some(index) = self.indexes.remove(run) else { return };
        for stretch in index.stretches.iter().chain(&index.leaps) {
            self.pieces.remove(&(run.clone(), stretch.offsets.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::paths::sample_run as run;
    use super::super::serving::object;
    use super::*;

    #[test]
    fn a_long_history_takes_little_memory() {
        let (mut listings, mut index) = (Listings::new(128 << 10), RunIndex::empty(0));
        for first in (0..100_000).step_by(1_000) {
            let objects = Vec::from_iter((first..first + 1_000).map(|first| object(first, first + 1, 0)));
            index =
                listings.extend(&run(), &index, &Listed::of(&objects, Offset(first)..Offset(first + 1_000)));
        }
        assert!(listings.bytes() <= 128 << 10);
        assert_eq!(listings.index(&run()).unwrap().end(), Offset(100_000));
        let oldest = index.stretch_at(Offset(255)).unwrap();
        assert_eq!((oldest.size_bytes, oldest.newest_timestamp_ms, oldest.has_gap), (25_600, 256, false));
        assert!(listings.pieces(&run(), oldest).is_none());
        assert!(listings.pieces(&run(), index.stretch_at(Offset(99_999)).unwrap()).is_some());
    }

    #[test]
    fn only_a_committed_object_that_begins_at_its_end_continues_an_index() {
        let mut listings = Listings::new(1 << 20);
        let listed = Listed::of(&[object(0, 10, 1), object(0, 30, 1)], Offset(0)..Offset(10));
        assert_eq!(listings.extend(&run(), &RunIndex::empty(0), &listed).resume_from, Offset(0));
        listings.add_committed(&run(), object(20, 30, 2));
        listings.add_committed(&run(), object(10, 20, 2));
        let index = listings.index(&run()).unwrap();
        assert_eq!((index.end(), index.resume_from, index.stretches.len()), (Offset(20), Offset(20), 1));
        let pieces = listings.pieces(&run(), &index.stretches[0]).unwrap();
        assert_eq!(pieces[1], Piece { offsets: Offset(10)..Offset(20), object: Some(object(10, 20, 2)) });
        listings.forget(&run());
        assert_eq!(listings.bytes(), 0);
    }
}
