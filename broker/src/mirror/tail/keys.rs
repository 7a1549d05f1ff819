//! PURE: the keys of a compacted partition whose newest record at Kafka is not the newest record here.
//!
//! A table takes Kafka's committed records first, and then those here. It holds digests, and only for one share of the
//! keys, so that its memory is bounded.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use protocol::record_batch::Record;

use super::chunk::{Chunk, Placed, each_record};

/// About 40 MB.
const MOST_KEYS: usize = 400_000;

/// Offsets, in no order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Repairs {
    /// Records here that Kafka gets again.
    pub copies: Vec<i64>,
    /// Records at Kafka whose key gets a tombstone.
    pub tombstones: Vec<i64>,
}

impl Repairs {
    pub fn count(&self) -> usize {
        self.copies.len() + self.tombstones.len()
    }
}

/// One of `of` equal parts of all keys.
#[derive(Clone, Copy, Debug)]
pub struct Share {
    pub index: u64,
    pub of: u64,
}

/// `None`: the key is absent or deleted.
type Newest = Option<(i64, [u64; 2])>;

#[derive(Default)]
struct Sides {
    there: Newest,
    here: Newest,
    /// The push writes the key anyway.
    is_pushed: bool,
}

pub struct Table {
    share: Share,
    first_to_push: i64,
    /// Also keys that Kafka has not shown count.
    takes_all: bool,
    keys: HashMap<[u64; 2], Sides>,
}

/// Two keys or values with one digest would hide a difference. 128 bits leave that to design, not to luck.
fn digest(content: &impl Hash) -> [u64; 2] {
    [1_u8, 2].map(|seed| {
        let mut hasher = DefaultHasher::new();
        (seed, content).hash(&mut hasher);
        hasher.finish()
    })
}

/// What a repair keeps of a record.
struct Content<'a>(&'a Record<'a>);

impl Hash for Content<'_> {
    fn hash<H: std::hash::Hasher>(&self, hasher: &mut H) {
        self.0.value.hash(hasher);
        self.0.headers().for_each(|(name, value)| (String::from_utf8_lossy(name), value).hash(hasher));
    }
}

fn newest(placed: &Placed<'_>) -> Newest {
    placed.record.value.map(|_| (placed.offset, digest(&Content(&placed.record))))
}

impl Table {
    pub fn new(share: Share, first_to_push: i64, takes_all: bool) -> Table {
        Table { share, first_to_push, takes_all, keys: HashMap::new() }
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Then the table has missed keys, and the share must be smaller.
    pub fn is_full(&self) -> bool {
        self.keys.len() >= MOST_KEYS
    }

    fn sides(&mut self, record: &Record<'_>, adds: bool) -> Option<&mut Sides> {
        let key = Some(digest(&record.key?)).filter(|key| key[0] % self.share.of == self.share.index)?;
        if adds && !self.is_full() {
            Some(self.keys.entry(key).or_default())
        } else {
            self.keys.get_mut(&key)
        }
    }

    pub fn take_there(&mut self, chunk: &Chunk) -> Result<(), String> {
        chunk.committed().iter().try_for_each(|batch| {
            each_record(batch, |placed| {
                if let Some(sides) = self.sides(&placed.record, true) {
                    sides.there = newest(&placed);
                }
            })
        })
    }

    pub fn take_here(&mut self, chunk: &Chunk) -> Result<(), String> {
        let (first_to_push, takes_all) = (self.first_to_push, self.takes_all);
        chunk.committed().iter().try_for_each(|batch| {
            each_record(batch, |placed| {
                let waits = placed.offset >= first_to_push;
                if let Some(sides) = self.sides(&placed.record, takes_all && !waits) {
                    sides.here = newest(&placed);
                    // Where tombstones have expired, one that waits can expire before its push too.
                    sides.is_pushed = waits && (sides.here.is_some() || !takes_all);
                }
            })
        })
    }

    pub fn add_to(self, repairs: &mut Repairs) {
        for sides in self.keys.into_values().filter(|sides| !sides.is_pushed) {
            match (sides.here, sides.there) {
                (Some((_, here)), Some((_, there))) if here == there => {}
                (Some((offset, _)), _) => repairs.copies.push(offset),
                (None, Some((offset, _))) => repairs.tombstones.push(offset),
                (None, None) => {}
            }
        }
    }
}
