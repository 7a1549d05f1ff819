//! Where each value stands in the database, and the checksum in front of it. `format` has the layout of the values.
//!
//! All values are in one tree, because sled writes a batch to one tree as a whole or not at all. The key of a mark is
//! `m` and its name, the key of an entry is `l`, its index and the number of a part. An entry has several parts if it
//! is large, because sled rewrites whole pages.

use std::io;

use crc_fast::{CrcAlgorithm, Digest};

use crate::store::format::{self, Stored};
use crate::store::{damaged, unreadable};
use crate::type_config::Entry;

pub const MARKS: &[u8] = b"m";
pub const IDENTITY: &[u8] = b"midentity";
pub const FOUNDING: &[u8] = b"mfounding";
pub const VOTE: &[u8] = b"mvote";
pub const COMMITTED: &[u8] = b"mcommitted";
pub const PURGED: &[u8] = b"mpurged";
pub const SNAPSHOT: &[u8] = b"msnapshot";
pub const RECOVERED: &[u8] = b"mrecovered";
pub const GIVEN_UP: &[u8] = b"mgiven-up";

const ENTRY: u8 = b'l';
const PART_BYTES: usize = 64 << 10;
/// In front of an entry's first part: CRC-32C of index and data, length of the data.
const ENTRY_HEADER_BYTES: usize = 8;
/// In front of a mark: its CRC-32C.
const MARK_HEADER_BYTES: usize = 4;

pub type EntryKey = [u8; 11];

pub fn entry_key(index: u64, part: u16) -> EntryKey {
    let mut key = [ENTRY; 11];
    key[1..9].copy_from_slice(&index.to_be_bytes());
    key[9..].copy_from_slice(&part.to_be_bytes());
    key
}

/// Above every mark.
pub fn marks_end() -> [u8; 1] {
    [MARKS[0] + 1]
}

/// Above every entry's key.
pub fn entries_end() -> [u8; 1] {
    [ENTRY + 1]
}

pub fn parse_entry_key(key: &[u8]) -> io::Result<(u64, u16)> {
    match key {
        [ENTRY, a, b, c, d, e, f, g, h, high, low] => {
            Ok((u64::from_be_bytes([*a, *b, *c, *d, *e, *f, *g, *h]), u16::from_be_bytes([*high, *low])))
        }
        _ => Err(damaged(format!("unknown key {key:?}"))),
    }
}

/// An entry's keys and values, in order. The payload is copied once, into the values.
pub fn encode_entry(index: u64, entry: &Entry) -> io::Result<Vec<(EntryKey, Vec<u8>)>> {
    let (head, payload) = format::encode_entry(entry);
    let too_large = || io::Error::new(io::ErrorKind::InvalidInput, "entry too large to be stored");
    let length = u32::try_from(head.len() + payload.len()).map_err(|_| too_large())?;
    let (beginning, rest) = payload.split_at(payload.len().min(PART_BYTES - head.len()));
    let mut first = Vec::with_capacity(ENTRY_HEADER_BYTES + head.len() + beginning.len());
    first.extend_from_slice(&crc(&[&index.to_be_bytes(), &head, &payload]).to_be_bytes());
    first.extend_from_slice(&length.to_be_bytes());
    first.extend_from_slice(&head);
    first.extend_from_slice(beginning);
    let mut writes = vec![(entry_key(index, 0), first)];
    for (number, part) in rest.chunks(PART_BYTES).enumerate() {
        let number = u16::try_from(number + 1).map_err(|_| too_large())?;
        writes.push((entry_key(index, number), part.to_vec()));
    }
    Ok(writes)
}

/// Puts entries together again from their parts, in key order, and checks each.
pub struct EntryDecoder {
    pending: Option<Pending>,
}

struct Pending {
    index: u64,
    crc: u32,
    length: usize,
    next_part: u16,
    data: Vec<u8>,
}

impl EntryDecoder {
    pub fn new() -> EntryDecoder {
        EntryDecoder { pending: None }
    }

    /// The next part; the entry once it is whole.
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> io::Result<Option<(u64, Entry)>> {
        let Some((index, data)) = self.assemble(key, value)? else { return Ok(None) };
        let entry = format::decode_entry(index, &data.into());
        entry.map(|entry| Some((index, entry))).map_err(|error| unreadable(format!("entry {index}"), error))
    }

    /// The next part; the checked bytes of the entry once it is whole.
    pub fn assemble(&mut self, key: &[u8], value: &[u8]) -> io::Result<Option<(u64, Vec<u8>)>> {
        let (index, part) = parse_entry_key(key)?;
        let pending = match self.pending.take() {
            None => {
                let (Some((crc, rest)), 0) = (value.split_first_chunk::<4>(), part) else {
                    return Err(damaged(format!("entry {index} has no beginning")));
                };
                let Some((length, data)) = rest.split_first_chunk::<4>() else {
                    return Err(damaged(format!("entry {index} is cut off")));
                };
                let length = u32::from_be_bytes(*length) as usize;
                Pending { index, crc: u32::from_be_bytes(*crc), length, next_part: 1, data: data.to_vec() }
            }
            Some(mut pending) => {
                if pending.index != index || pending.next_part != part {
                    return Err(damaged(format!("entry {} lacks a part", pending.index)));
                }
                pending.data.extend_from_slice(value);
                // A part behind the last one that a key can name lacks its place.
                pending.next_part = pending.next_part.saturating_add(1);
                pending
            }
        };
        if pending.data.len() < pending.length {
            self.pending = Some(pending);
            return Ok(None);
        }
        let mut data = pending.data;
        if data.len() != pending.length || crc(&[&index.to_be_bytes(), &data]) != pending.crc {
            return Err(damaged(format!("entry {index} does not match its checksum")));
        }
        // The payload stays in it, for as long as the entry is in the cache.
        data.shrink_to_fit();
        Ok(Some((index, data)))
    }

    /// To be called after the last part.
    pub fn finish(self) -> io::Result<()> {
        match self.pending {
            None => Ok(()),
            Some(pending) => Err(damaged(format!("entry {} lacks a part", pending.index))),
        }
    }
}

pub fn crc(slices: &[&[u8]]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    for slice in slices {
        digest.update(slice);
    }
    // A 32-bit algorithm leaves the upper half zero.
    digest.finalize() as u32
}

/// A mark with its CRC in front, which covers the name too.
pub fn seal(name: &[u8], value: &impl Stored) -> Vec<u8> {
    let mut sealed = vec![0; MARK_HEADER_BYTES];
    format::encode(value, &mut sealed);
    let crc = crc(&[name, &sealed[MARK_HEADER_BYTES..]]);
    sealed[..MARK_HEADER_BYTES].copy_from_slice(&crc.to_be_bytes());
    sealed
}

pub fn unseal<T: Stored>(name: &[u8], sealed: &[u8]) -> io::Result<T> {
    format::decode(checked_body(name, sealed)?).map_err(|error| unreadable(mark(name), error))
}

fn mark(name: &[u8]) -> String {
    format!("the mark \"{}\"", String::from_utf8_lossy(name.get(1..).unwrap_or_default()))
}

pub fn checked_body<'a>(name: &[u8], sealed: &'a [u8]) -> io::Result<&'a [u8]> {
    let Some((expected, body)) = sealed.split_first_chunk::<MARK_HEADER_BYTES>() else {
        return Err(damaged(format!("{} is cut off", mark(name))));
    };
    if crc(&[name, body]) != u32::from_be_bytes(*expected) {
        return Err(damaged(format!("{} does not match its checksum", mark(name))));
    }
    Ok(body)
}
