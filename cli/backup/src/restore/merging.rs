//! PURE: joins small batches, because each batch costs Kafka a request. A joined batch never spans a gap, a marker or
//! an aborted record, and each record keeps its offset and the time that a consumer sees.

use std::borrow::Cow;

use broker_log::unpacked;
use broker_mirroring::to_kafka::push::held::{AbortedSpans, Rebuilt, content_of};
use bytes::{Bytes, BytesMut};
use protocol::record_batch::{Batch, BatchHeader, Records, TimestampType, batches, check_crc};

/// For a larger batch, Kafka's time goes to the bytes.
const SMALL_BYTES: usize = 32 << 10;
const MOST_JOINED_BYTES: usize = 256 << 10;
/// A small batch that unpacks to more stays as it is.
const MOST_UNPACKED_BYTES: usize = 1 << 20;

/// What a consumer gets of a record.
#[derive(PartialEq, Eq)]
pub struct Seen<'a> {
    pub offset: i64,
    pub timestamp: i64,
    /// The key, the value and the headers.
    pub content: &'a [u8],
    pub key: Option<&'a [u8]>,
    pub is_tombstone: bool,
}

/// The records of one batch that have not been taken yet.
pub struct Unpacked<'a> {
    header: BatchHeader,
    plain: Cow<'a, [u8]>,
    position: usize,
    left: i32,
}

impl<'a> Unpacked<'a> {
    /// `None`: the batch is damaged, or too large.
    pub fn of(batch: &'a [u8], most_bytes: usize) -> Option<Unpacked<'a>> {
        check_crc(batch).ok()?;
        let batch = batches(batch).next()?.ok()?;
        let (plain, left) = (
            unpacked(batch.header.compression().ok()?, batch.body(), most_bytes).ok()?,
            batch.header.records_count,
        );
        let is_sound = Records::new(&plain, left).all(|record| record.is_ok());
        is_sound.then_some(Unpacked { header: batch.header, plain, position: 0, left })
    }

    pub fn into_owned(self) -> Unpacked<'static> {
        let Unpacked { header, plain, position, left } = self;
        Unpacked { header, plain: Cow::Owned(plain.into_owned()), position, left }
    }

    pub fn is_empty(&self) -> bool {
        self.left == 0
    }

    pub fn take(&mut self) -> Option<Seen<'_>> {
        let rest = &self.plain[self.position..];
        let mut records = Records::new(rest, self.left);
        let record = records.next()?.ok()?;
        let length = rest.len() - records.unread_bytes();
        (self.position, self.left) = (self.position + length, self.left - 1);
        let timestamp = match self.header.timestamp_type() {
            TimestampType::LogAppendTime => self.header.max_timestamp,
            TimestampType::CreateTime => self.header.base_timestamp.wrapping_add(record.timestamp_delta),
        };
        let offset = self.header.base_offset.saturating_add(record.offset_delta.into());
        let (key, is_tombstone) = (record.key, record.value.is_none());
        Some(Seen { offset, timestamp, content: content_of(&rest[..length]), key, is_tombstone })
    }

    /// Takes the next record only if it is the wanted one.
    pub fn take_if(&mut self, is_wanted: impl Fn(&Seen<'_>) -> bool) -> bool {
        let before = (self.position, self.left);
        let is_taken = self.take().is_some_and(|next| is_wanted(&next));
        if !is_taken {
            (self.position, self.left) = before;
        }
        is_taken
    }
}

/// `largest_bytes` is the size of the largest batch that the target takes.
pub fn merged(bytes: Bytes, aborted: &AbortedSpans, largest_bytes: usize) -> Result<Bytes, String> {
    // A codec can make a batch larger, so half of the limit stays free.
    let most_bytes = (largest_bytes / 2).min(MOST_JOINED_BYTES);
    let may_join = |batch: &Batch<'_>| {
        let header = &batch.header;
        batch.bytes.len() < SMALL_BYTES.min(most_bytes / 2)
            && i64::from(header.records_count) == header.next_offset() - header.base_offset
            && !(header.is_control() || aborted.has(header))
    };
    let are_joined = |one: &Batch<'_>, next: &Batch<'_>| {
        one.header.next_offset() == next.header.base_offset
            && one.header.compression().ok() == next.header.compression().ok()
            && may_join(one)
            && may_join(next)
    };
    // The reader of the result names a batch that is damaged.
    let Ok(all) = batches(&bytes).collect::<Result<Vec<_>, _>>() else { return Ok(bytes) };
    if all.chunk_by(are_joined).count() == all.len() {
        return Ok(bytes);
    }
    let mut out = BytesMut::with_capacity(bytes.len());
    for row in all.chunk_by(are_joined) {
        match row {
            [only] => out.extend_from_slice(only.bytes),
            _ => join(row, most_bytes, &mut out)?,
        }
    }
    Ok(out.freeze())
}

fn join(row: &[Batch<'_>], most_bytes: usize, out: &mut BytesMut) -> Result<(), String> {
    let finish = |ended: Option<Rebuilt>, out: &mut BytesMut| {
        ended.map_or(Ok(()), |ended| ended.finish(row[0].bytes).map(|built| out.extend_from_slice(&built)))
    };
    let mut open = None::<Rebuilt>;
    for batch in row {
        let Some(mut records) = Unpacked::of(batch.bytes, MOST_UNPACKED_BYTES) else {
            finish(open.take(), out)?;
            out.extend_from_slice(batch.bytes);
            continue;
        };
        while let Some(Seen { offset, timestamp, content, .. }) = records.take() {
            finish(
                open.take_if(|it| it.piece.end() != offset || it.size_bytes() + content.len() > most_bytes),
                out,
            )?;
            open.get_or_insert_with(|| Rebuilt::new(offset, timestamp)).push(timestamp, content);
        }
    }
    finish(open, out)
}
