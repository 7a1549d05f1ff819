//! PURE: the trailer of an object. All numbers are big-endian.

use std::ops::Range;

use broker_log::{AbortedTransaction, ProducerState};
use bytes::{BufMut, Bytes};
use common::ids::{LeaderEpoch, Offset, ProducerId};
use protocol::record_batch::NO_TIMESTAMP;
use thiserror::Error;

use super::blocks::LARGEST_COMPRESSED_BYTES;
use crate::paths::ObjectName;

const VERSION: u16 = 1;
/// Only for an object with a compressed block. It adds the stored lengths.
const COMPRESSED_VERSION: u16 = 2;
const MAGIC: [u8; 4] = *b"KGMO";
/// The trailer's length, its version, the CRC of all that precedes the CRC, and the magic. Every version ends so.
pub const FOOTER_BYTES: usize = 4 + 2 + 4 + 4;
const UNCHECKED_BYTES: usize = 4 + 4;
/// Room for more than two million producers.
pub(super) const MOST_BYTES: usize = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TrailerError {
    #[error("{0}")]
    Damaged(&'static str),
    /// The object is sound.
    #[error("it has format version {0}, which only a newer version of Kagami can read")]
    Newer(u16),
}

/// Whole batches. The blocks of an object follow each other, in their offsets and in their positions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub offsets: Range<Offset>,
    /// Among the object's batches, as if nothing were compressed.
    pub positions: Range<u64>,
    /// In the object. If this is shorter, it is a zstd frame.
    pub stored: Range<u64>,
    pub newest_timestamp_ms: i64,
    /// Of the batches.
    pub crc: u32,
}

impl Block {
    pub fn batch_bytes(&self) -> u64 {
        self.positions.end - self.positions.start
    }

    pub fn stored_bytes(&self) -> u64 {
        self.stored.end - self.stored.start
    }

    pub fn is_compressed(&self) -> bool {
        self.stored_bytes() != self.batch_bytes()
    }
}

/// The producer state at one end of an object. It stays encoded, because most readers need only the open transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producers {
    offset: Offset,
    snapshot: Bytes,
    open: Vec<(Offset, ProducerId)>,
}

impl Producers {
    pub(super) fn of(state: &ProducerState, offset: Offset) -> Producers {
        Producers { offset, snapshot: state.encode().into(), open: state.open_transactions().collect() }
    }

    /// The first offset and the producer of each open transaction, the oldest first.
    pub fn open_transactions(&self) -> &[(Offset, ProducerId)] {
        &self.open
    }

    pub fn state(&self) -> Result<ProducerState, TrailerError> {
        ProducerState::decode(&self.snapshot, self.offset)
            .ok_or(TrailerError::Damaged("its producer state is invalid"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trailer {
    pub offsets: Range<Offset>,
    /// The epoch of the leader that uploaded the object.
    pub epoch: LeaderEpoch,
    /// At least one.
    pub blocks: Vec<Block>,
    /// Where each leader epoch of the log begins, up to the end of the object.
    pub leader_epochs: Vec<(LeaderEpoch, Offset)>,
    /// Those whose markers lie in the object, in the order of the markers.
    pub aborted: Vec<AbortedTransaction>,
    pub before: Producers,
    pub after: Producers,
}

impl Trailer {
    /// The length of the trailer with its footer. `tail` is an end of the object.
    pub fn length_in(tail: &[u8]) -> Result<usize, TrailerError> {
        let footer = tail.last_chunk::<FOOTER_BYTES>().filter(|footer| footer.ends_with(&MAGIC));
        let length = footer.and_then(|footer| Fields(footer).length());
        length
            .filter(|length| (FOOTER_BYTES..=MOST_BYTES).contains(length))
            .ok_or(TrailerError::Damaged("it does not end with a trailer"))
    }

    /// `tail` is an end of the object, with at least the trailer. The result keeps none of its memory.
    pub fn parse(tail: &[u8]) -> Result<(ObjectName, Trailer), TrailerError> {
        let start = tail.len().checked_sub(Trailer::length_in(tail)?);
        let bytes = &tail[start.ok_or(TrailerError::Damaged("it is shorter than its trailer"))?..];
        let (body, footer) = bytes.split_at(bytes.len() - FOOTER_BYTES);
        let crc = crc_fast::crc32_iscsi(&bytes[..bytes.len() - UNCHECKED_BYTES]);
        if footer[6..10] != crc.to_be_bytes() {
            return Err(TrailerError::Damaged("its trailer has a wrong CRC"));
        }
        let is_compressed = match u16::from_be_bytes([footer[4], footer[5]]) {
            VERSION => false,
            COMPRESSED_VERSION => true,
            version => return Err(TrailerError::Newer(version)),
        };
        let trailer = Fields(body).trailer(is_compressed);
        let trailer = trailer.filter(|it| it.is_consistent() && it.is_compressed() == is_compressed);
        let trailer = trailer.ok_or(TrailerError::Damaged("its trailer contradicts itself"))?;
        Ok((trailer.name(crc), trailer))
    }

    pub fn encode(&self) -> (ObjectName, Vec<u8>) {
        let mut out = Vec::new();
        out.put_i64(self.offsets.start.0);
        out.put_i64(self.offsets.end.0);
        out.put_i32(self.epoch.0);
        out.put_u64(self.batch_bytes());
        out.put_u32(self.blocks.len() as u32);
        for block in &self.blocks {
            out.put_i64(block.offsets.start.0);
            out.put_u64(block.positions.start);
            out.put_i64(block.newest_timestamp_ms);
            out.put_u32(block.crc);
        }
        out.put_u32(self.leader_epochs.len() as u32);
        for (epoch, start) in &self.leader_epochs {
            out.put_i32(epoch.0);
            out.put_i64(start.0);
        }
        out.put_u32(self.aborted.len() as u32);
        for aborted in &self.aborted {
            out.put_i64(aborted.producer_id.0);
            out.put_i64(aborted.first_offset.0);
            out.put_i64(aborted.last_offset.0);
            out.put_i64(aborted.last_stable_offset.0);
        }
        for producers in [&self.before, &self.after] {
            out.put_u32(producers.snapshot.len() as u32);
            out.put_slice(&producers.snapshot);
        }
        if self.is_compressed() {
            self.blocks.iter().for_each(|block| out.put_u64(block.stored_bytes()));
        }
        let length = out.len() + FOOTER_BYTES;
        out.put_u32(length as u32);
        out.put_u16(if self.is_compressed() { COMPRESSED_VERSION } else { VERSION });
        let crc = crc_fast::crc32_iscsi(&out);
        out.put_u32(crc);
        out.put_slice(&MAGIC);
        (self.name(crc), out)
    }

    pub fn batch_bytes(&self) -> u64 {
        self.blocks.last().map_or(0, |last| last.positions.end)
    }

    /// Of the object without its trailer.
    pub fn stored_bytes(&self) -> u64 {
        self.blocks.last().map_or(0, |last| last.stored.end)
    }

    pub fn is_compressed(&self) -> bool {
        self.stored_bytes() != self.batch_bytes()
    }

    /// The blocks to read for these offsets: as many as fit into `most_bytes`, and at least one if any has the offsets.
    pub fn blocks_for(&self, offsets: Range<Offset>, most_bytes: u64) -> &[Block] {
        let rest = &self.blocks[self.blocks.partition_point(|block| block.offsets.end <= offsets.start)..];
        let wanted = &rest[..rest.partition_point(|block| block.offsets.start < offsets.end)];
        let Some(first) = wanted.first() else { return wanted };
        let fitting =
            wanted.partition_point(|block| block.positions.end - first.positions.start <= most_bytes);
        &wanted[..fitting.max(1)]
    }

    pub fn memory_bytes(&self) -> usize {
        let of_producers = |producers: &Producers| producers.snapshot.len() + size_of_val(&*producers.open);
        size_of::<Trailer>()
            + size_of_val(&*self.blocks)
            + size_of_val(&*self.leader_epochs)
            + size_of_val(&*self.aborted)
            + of_producers(&self.before)
            + of_producers(&self.after)
    }

    fn name(&self, crc: u32) -> ObjectName {
        let newest_timestamp_ms =
            self.blocks.iter().map(|block| block.newest_timestamp_ms).fold(NO_TIMESTAMP, i64::max);
        ObjectName {
            first: self.offsets.start,
            end: self.offsets.end,
            epoch: self.epoch,
            newest_timestamp_ms,
            crc,
            batch_bytes: self.is_compressed().then(|| self.batch_bytes()),
            size_bytes: None,
        }
    }

    /// What readers rely on.
    fn is_consistent(&self) -> bool {
        let begins_well =
            |first: &Block| first.offsets.start == self.offsets.start && first.positions.start == 0;
        let ascend = |pair: &[(LeaderEpoch, Offset)]| pair[0].0 < pair[1].0 && pair[0].1 <= pair[1].1;
        let is_stored_well = |block: &Block| {
            !block.is_compressed()
                || ((1..block.batch_bytes()).contains(&block.stored_bytes())
                    && block.batch_bytes() <= LARGEST_COMPRESSED_BYTES)
        };
        self.offsets.start >= Offset::ZERO
            && self.epoch.0 >= 0
            && self.blocks.first().is_some_and(begins_well)
            && self.blocks.iter().all(|block| !block.offsets.is_empty() && !block.positions.is_empty())
            && self.blocks.iter().all(is_stored_well)
            && self.leader_epochs.windows(2).all(ascend)
            && self.aborted.iter().all(|aborted| self.offsets.contains(&aborted.last_offset))
    }
}

struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn take<const BYTES: usize>(&mut self) -> Option<[u8; BYTES]> {
        let (field, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*field)
    }

    fn length(&mut self) -> Option<usize> {
        usize::try_from(u32::from_be_bytes(self.take()?)).ok()
    }

    fn offset(&mut self) -> Option<Offset> {
        self.take().map(i64::from_be_bytes).map(Offset)
    }

    fn epoch(&mut self) -> Option<LeaderEpoch> {
        self.take().map(i32::from_be_bytes).map(LeaderEpoch)
    }

    /// Grows with the entries that are there, whatever the count says.
    fn list<T>(&mut self, entry: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let mut entries: Vec<T> = (0..self.length()?).map(|_| entry(self)).collect::<Option<_>>()?;
        entries.shrink_to_fit();
        Some(entries)
    }

    fn producers(&mut self, offset: Offset) -> Option<Producers> {
        let length = self.length()?;
        let (snapshot, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        let open = ProducerState::decode(snapshot, offset)?.open_transactions().collect();
        Some(Producers { offset, snapshot: Bytes::copy_from_slice(snapshot), open })
    }

    fn trailer(&mut self, is_compressed: bool) -> Option<Trailer> {
        let offsets = self.offset()?..self.offset()?;
        let epoch = self.epoch()?;
        let mut ends = (offsets.end, u64::from_be_bytes(self.take()?));
        let mut blocks = self.list(|fields| {
            let (offset, position) = (fields.offset()?, u64::from_be_bytes(fields.take()?));
            Some(Block {
                offsets: offset..offset,
                positions: position..position,
                stored: 0..0,
                newest_timestamp_ms: i64::from_be_bytes(fields.take()?),
                crc: u32::from_be_bytes(fields.take()?),
            })
        })?;
        for block in blocks.iter_mut().rev() {
            (block.offsets.end, block.positions.end) = ends;
            ends = (block.offsets.start, block.positions.start);
        }
        let leader_epochs = self.list(|fields| Some((fields.epoch()?, fields.offset()?)))?;
        let aborted = self.list(|fields| {
            Some(AbortedTransaction {
                producer_id: ProducerId(i64::from_be_bytes(fields.take()?)),
                first_offset: fields.offset()?,
                last_offset: fields.offset()?,
                last_stable_offset: fields.offset()?,
            })
        })?;
        let (before, after) = (self.producers(offsets.start)?, self.producers(offsets.end)?);
        let mut position = 0_u64;
        for block in &mut blocks {
            block.stored = match is_compressed {
                true => position..position.checked_add(u64::from_be_bytes(self.take()?))?,
                false => block.positions.clone(),
            };
            position = block.stored.end;
        }
        self.0.is_empty().then_some(Trailer { offsets, epoch, blocks, leader_epochs, aborted, before, after })
    }
}
