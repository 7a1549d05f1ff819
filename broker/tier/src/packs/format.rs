//! PURE: the name and the bytes of a pack: its index, its members, and the index again.
//!
//! The index is one zstd frame of text, with a line for each member. Each name has its size, which gives the positions.

use std::cmp::Reverse;
use std::fmt::{self, Write as _};
use std::ops::Range;

use bytes::Bytes;
use common::ids::{Offset, RunId, Term};
use common::metadata::tier::{Owner, Run};
use crc_fast::crc32_iscsi;
use uuid::Uuid;

use crate::format::BLOCK_BYTES;
use crate::paths::ObjectName;
use crate::points::compression::{compress, decompress};
use crate::serving::RemoteObject;

const HEAD: &str = "kagami.pack.version=1\n";
/// To move a larger object again would cost more than its own PUT.
const SMALL_BYTES: u64 = 128 << 10;
/// A pack is full when it has reached one of these.
pub(super) const FULL_BYTES: u64 = 8 << 20;
pub(super) const FULL_MEMBERS: usize = 16_384;
/// A sweep can fill a pack twice over.
pub const MOST_INDEX_BYTES: usize = 2 * FULL_MEMBERS * 256;

/// Whether the object may be a member. Only the names of a backup have a size.
pub fn is_small(name: &ObjectName) -> bool {
    name.size_bytes.is_some_and(|bytes| bytes < SMALL_BYTES) && name.batch_bytes < Some(BLOCK_BYTES)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub run: Run,
    pub object: RemoteObject,
    /// When its oldest part was uploaded, by the writer's clock.
    pub since_ms: i64,
    /// In its pack.
    pub position: u64,
}

impl Member {
    pub fn positions(&self) -> Range<u64> {
        self.position..self.position + self.object.size_bytes
    }

    /// Of two members that begin together, the longer one comes first.
    pub(super) fn order(&self) -> (&Run, Offset, Reverse<Offset>) {
        (&self.run, self.object.name.first, Reverse(self.object.name.end))
    }
}

/// The members of a pack that is not written yet, each with its bytes.
#[derive(Default)]
pub struct Draft {
    members: Vec<(Member, Bytes)>,
    bytes: u64,
}

impl Draft {
    pub fn push(&mut self, member: Member, bytes: Bytes) {
        self.bytes += member.object.size_bytes;
        self.members.push((member, bytes));
    }

    pub fn count(&self) -> usize {
        self.members.len()
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES || self.members.len() >= FULL_MEMBERS
    }

    /// `None`: the result could not be read again.
    pub fn encode(mut self, owner: &Owner, id: Uuid) -> Option<(PackName, Vec<Member>, Bytes)> {
        self.members.sort_by(|(a, _), (b, _)| a.order().cmp(&b.order()));
        let mut text = HEAD.to_owned();
        for (Member { run, object, since_ms, .. }, _) in &self.members {
            writeln!(text, "{} {} {} {since_ms}", run.number.0, run.term.0, object.name).ok()?;
        }
        let index = compress(text.as_bytes(), &[]).ok()?;
        let parts = [&index[..]].into_iter().chain(self.members.iter().map(|(_, bytes)| &bytes[..]));
        let bytes = Vec::from_iter(parts.chain([&index[..]])).concat();
        let (index_bytes, size_bytes) = (index.len() as u64, bytes.len() as u64);
        let name = PackName { id, crc: crc32_iscsi(&index), index_bytes, size_bytes };
        Some((name, name.parse_index(owner, &index).ok()?, bytes.into()))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexError {
    Damaged,
    /// Its CRC is right, so a newer version may have written it.
    Unknown,
}

/// `ID-CRC-INDEXBYTES_SIZE`. The id is random, so a sweep never writes a pack under a name that it then deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackName {
    pub id: Uuid,
    /// Of the index.
    pub crc: u32,
    pub index_bytes: u64,
    pub size_bytes: u64,
}

impl PackName {
    pub fn parse(text: &str) -> Option<PackName> {
        let mut fields = text.split(['-', '_']);
        let name = PackName {
            id: fields.next()?.parse().ok()?,
            crc: u32::from_str_radix(fields.next()?, 16).ok()?,
            index_bytes: fields.next()?.parse().ok().filter(|bytes| *bytes <= MOST_INDEX_BYTES as u64)?,
            size_bytes: fields.next()?.parse().ok()?,
        };
        (2 * name.index_bytes <= name.size_bytes && name.to_string() == text).then_some(name)
    }

    pub fn index_positions(&self) -> [Range<u64>; 2] {
        [0..self.index_bytes, self.size_bytes - self.index_bytes..self.size_bytes]
    }

    pub fn parse_index(&self, owner: &Owner, index: &[u8]) -> Result<Vec<Member>, IndexError> {
        if crc32_iscsi(index) != self.crc {
            return Err(IndexError::Damaged);
        }
        let text = decompress(index, &[], MOST_INDEX_BYTES).map_err(|_| IndexError::Unknown)?;
        self.members_in(owner, &text).ok_or(IndexError::Unknown)
    }

    fn members_in(&self, owner: &Owner, text: &[u8]) -> Option<Vec<Member>> {
        let (mut members, mut position) = (Vec::new(), self.index_bytes);
        for line in str::from_utf8(text).ok()?.strip_prefix(HEAD)?.lines() {
            let mut fields = line.split(' ');
            let (number, term) = (RunId(fields.next()?.parse().ok()?), Term(fields.next()?.parse().ok()?));
            let name = ObjectName::parse(fields.next()?).filter(is_small)?;
            let (object, since_ms) =
                (RemoteObject { name, size_bytes: name.size_bytes? }, fields.next()?.parse().ok()?);
            members.push(Member {
                run: Run { owner: owner.clone(), number, term },
                object,
                since_ms,
                position,
            });
            position += object.size_bytes;
        }
        let is_sorted = members.is_sorted_by(|a, b| a.order() <= b.order());
        (is_sorted && position + self.index_bytes == self.size_bytes).then_some(members)
    }
}

impl fmt::Display for PackName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{:08x}-{}_{}", self.id.simple(), self.crc, self.index_bytes, self.size_bytes)
    }
}
