//! PURE: which keys a revert corrects. It compares three states: *before* the window, *after* it, and Kafka now.
//!
//! Kafka has no conditional write, so a correction can land behind a good write that the command has not seen. That
//! write is then *hidden*, and gets a correction of its own. A header tells corrections from other records.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::ops::Range;

use crate::committed::{OwnedRow, Row};

pub const HEADER: &str = "kagami.revert";
/// The digest of a tombstone, and of a key without a record.
const ABSENT: u64 = 0;
const NOWHERE: i64 = -1;

pub type KeyHash = [u64; 2];

/// One committed record with a key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Event {
    pub offset: i64,
    pub key: KeyHash,
    /// Of the value and the headers.
    pub digest: u64,
    pub author: Author,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Author {
    Application,
    OtherRevert,
    /// A revert of this window, which had read the log up to `seen`.
    Own {
        seen: i64,
    },
}

/// Its hashes have a random seed, so that no producer can choose two keys that collide.
#[derive(Default)]
pub struct Hashing(RandomState);

#[derive(Clone, Copy)]
struct States {
    before: (i64, u64),
    after: (i64, u64),
    is_expired: bool,
    is_left_alone: bool,
}

/// All keys of a partition, or of a part of its hashes.
#[derive(Default)]
pub struct Table(HashMap<KeyHash, States>);

/// A key whose state the window has changed.
#[derive(Clone, Copy)]
pub struct Hit {
    states: States,
    /// Kafka's state below the end of the window.
    now: u64,
    last_offset: i64,
    /// The last record of somebody else since the window.
    foreign: Option<(i64, u64)>,
    /// If the last record is a correction: what it had seen, and its digest.
    own: Option<(i64, u64)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    Returns,
    /// Somebody has written it since, or it has vanished.
    Kept,
    Created,
    /// The retention would have deleted its earlier record by now.
    Expired,
    Corrected,
    /// A correction has hidden the record at this offset.
    Hidden(i64),
}

pub fn header_value(window: &Range<i64>, seen: i64) -> String {
    format!("window={}-{} seen={seen}", window.start, window.end)
}

fn author(header: &[u8], window: &Range<i64>) -> Author {
    let seen = std::str::from_utf8(header).ok().and_then(|text| text.rsplit_once('=')?.1.parse().ok());
    let own = seen.filter(|seen| header_value(window, *seen).as_bytes() == header);
    own.map_or(Author::OtherRevert, |seen| Author::Own { seen })
}

impl Hashing {
    pub fn key(&self, key: &[u8]) -> KeyHash {
        [0_u8, 1].map(|half| self.0.hash_one((half, key)))
    }

    pub fn event(&self, row: &Row<'_>, window: &Range<i64>) -> Option<Event> {
        let (mut hasher, mut by) = (self.0.build_hasher(), Author::Application);
        for (name, value) in row.record.headers() {
            match name == HEADER.as_bytes() {
                true => by = author(value.unwrap_or_default(), window),
                false => hasher.write_u64(self.0.hash_one((name, value))),
            }
        }
        hasher.write_usize(row.record.value.map_or(0, <[u8]>::len));
        hasher.write(row.record.value.unwrap_or_default());
        let digest = row.record.value.map_or(ABSENT, |_| hasher.finish().max(1));
        Some(Event { offset: row.offset(), key: self.key(row.record.key?), digest, author: by })
    }
}

impl Event {
    pub fn is_tombstone(&self) -> bool {
        self.digest == ABSENT
    }
}

impl OwnedRow {
    pub fn into_tombstone(self) -> OwnedRow {
        OwnedRow { value: None, headers: Vec::new(), timestamp_ms: -1, ..self }
    }
}

impl Table {
    pub fn keys(&self) -> usize {
        self.0.len()
    }

    fn states(&mut self, key: KeyHash) -> &mut States {
        let (before, after) = ((NOWHERE, ABSENT), (NOWHERE, ABSENT));
        self.0.entry(key).or_insert(States { before, after, is_expired: false, is_left_alone: false })
    }

    pub fn note_before(&mut self, event: Event, is_expired: bool) {
        let states = self.states(event.key);
        (states.before, states.is_expired) = ((event.offset, event.digest), is_expired);
    }

    pub fn note_after(&mut self, event: Event, is_left_alone: bool) {
        let states = self.states(event.key);
        states.after = (event.offset, event.digest);
        states.is_left_alone |= is_left_alone;
    }

    /// `after` has the log start `log_start`. A key can vanish with its tombstone, but not from a window that `is_whole`.
    pub fn hits(self, window: &Range<i64>, log_start: i64, is_whole: bool) -> HashMap<KeyHash, Hit> {
        let is_hit = |States { before, after, .. }: &States| match after.0 {
            NOWHERE => before.1 != ABSENT && (before.0 < log_start || !is_whole),
            offset => offset >= window.start && before.1 != after.1,
        };
        let hit = |states| Hit { states, now: ABSENT, last_offset: NOWHERE, foreign: None, own: None };
        self.0
            .into_iter()
            .filter(|(_, states)| is_hit(states))
            .map(|(key, states)| (key, hit(states)))
            .collect()
    }
}

impl Hit {
    /// The offset of the value before the window.
    pub fn before_offset(&self) -> Option<i64> {
        (self.states.before.1 != ABSENT).then_some(self.states.before.0)
    }

    /// The offset of its last record inside the window, which may be a tombstone.
    pub fn after_offset(&self) -> Option<i64> {
        (self.states.after.0 != NOWHERE).then_some(self.states.after.0)
    }

    /// It has no record left, and no deletion below this log start explains that.
    pub fn has_vanished_from(&self, log_start: i64) -> bool {
        self.states.after.0 == NOWHERE && self.states.before.0 >= log_start
    }

    pub fn is_deleted(&self) -> bool {
        self.states.after.1 == ABSENT
    }

    /// A record of Kafka below the end of the window. Returns whether the backup agrees with it.
    pub fn note_now(&mut self, event: Event) -> bool {
        self.now = event.digest;
        self.states.after.0 != event.offset || self.states.after.1 == event.digest
    }

    /// A record behind the window. Both the backup and Kafka may give it.
    pub fn note_later(&mut self, event: Event) {
        if event.offset > self.last_offset {
            self.last_offset = event.offset;
            match event.author {
                Author::Own { seen } => self.own = Some((seen, event.digest)),
                _ => (self.foreign, self.own) = (Some((event.offset, event.digest)), None),
            }
        }
    }

    pub fn fate(&self) -> Fate {
        match (self.foreign, self.own) {
            (Some((offset, theirs)), Some((_, ours))) if theirs != ours => Fate::Hidden(offset),
            (Some(_), _) => Fate::Kept,
            (None, Some(_)) => Fate::Corrected,
            _ if self.states.is_left_alone || self.now != self.states.after.1 => Fate::Kept,
            _ if self.states.before.1 == ABSENT => Fate::Created,
            _ if self.states.is_expired => Fate::Expired,
            _ => Fate::Returns,
        }
    }

    /// If its last record is a correction: the offsets that its writer had not seen, up to its own.
    pub fn unseen(&self) -> Option<Range<i64>> {
        self.own.map(|(seen, _)| seen..self.last_offset)
    }
}

#[cfg(test)]
mod tests;
