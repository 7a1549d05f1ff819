//! The committed records of a log, one by one, from a backup or from Kafka.

use std::ops::Range;

use broker_log::AbortedTransaction;
use broker_mirroring::to_kafka::push::held::AbortedSpans;
use bytes::Bytes;
use cli_support::failure::Failure;
use protocol::record_batch::{BatchHeader, Record, Records, TimestampType, batches};

/// Of one batch, packed or unpacked. A damaged length must not use up the memory.
pub const MOST_BATCH_BYTES: usize = 512 << 20;

/// Whole batches, which have all records of these offsets, and maybe earlier ones.
#[derive(Default)]
pub struct Piece {
    pub offsets: Range<i64>,
    pub bytes: Bytes,
    pub aborted: Vec<AbortedTransaction>,
}

pub struct Row<'a> {
    pub header: &'a BatchHeader,
    pub record: Record<'a>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct OwnedRow {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

#[expect(async_fn_in_trait, reason = "the command reads a log in one task")]
pub trait Log {
    /// The piece begins at this offset. `None`: the log ends there.
    async fn piece_from(&mut self, from: i64) -> Result<Option<Piece>, Failure>;

    /// Returns the offset that it has reached. `missing` gets the offsets that were cleaned away or deleted.
    async fn scan(
        &mut self,
        Range { start: mut from, end }: Range<i64>,
        mut missing: impl FnMut(Range<i64>),
        mut visit: impl FnMut(&Row<'_>),
    ) -> Result<i64, Failure> {
        while from < end
            && let Some(mut piece) = Box::pin(self.piece_from(from)).await?
        {
            piece.offsets.end = piece.offsets.end.min(end);
            piece.each(&mut missing, &mut visit)?;
            from = piece.offsets.end;
        }
        Ok(from)
    }

    /// Takes the first of the ascending `offsets` off, and returns those of their records that the log has.
    async fn pick(&mut self, offsets: &mut &[i64]) -> Result<Vec<OwnedRow>, Failure> {
        let (all, mut rows) = (std::mem::take(offsets), Vec::new());
        if let Some(first) = all.first()
            && let Some(piece) = Box::pin(self.piece_from(*first)).await?
        {
            let wanted;
            (wanted, *offsets) = all.split_at(all.partition_point(|offset| *offset < piece.offsets.end));
            piece.each(drop, |row| {
                rows.extend(wanted.binary_search(&row.offset()).ok().map(|_| row.owned()))
            })?;
        }
        Ok(rows)
    }

    async fn pick_all(&mut self, mut offsets: Vec<i64>) -> Result<Vec<OwnedRow>, Failure> {
        offsets.sort_unstable();
        let (mut left, mut rows) = (&offsets[..], Vec::new());
        while !left.is_empty() {
            rows.extend(self.pick(&mut left).await?);
        }
        Ok(rows)
    }
}

impl Piece {
    pub fn each(
        &self,
        mut missing: impl FnMut(Range<i64>),
        mut visit: impl FnMut(&Row<'_>),
    ) -> Result<(), Failure> {
        let (aborted, Range { start: mut next, end }) =
            (AbortedSpans::of(&self.aborted), self.offsets.clone());
        let mut cover = |offsets: Range<i64>| {
            if next < offsets.start.min(end) {
                missing(next..offsets.start.min(end));
            }
            next = next.max(offsets.end);
        };
        for batch in batches(&self.bytes).map_while(Result::ok) {
            let header = &batch.header;
            if header.last_offset() < self.offsets.start
                || header.base_offset >= end
                || header.records_count == 0
            {
                continue;
            } else if header.is_control() || aborted.has(header) {
                cover(header.base_offset..header.next_offset());
                continue;
            }
            let damaged = |why: &dyn ToString| {
                Failure::refused(format!("the batch at offset {}: {}", header.base_offset, why.to_string()))
            };
            let codec = header.compression().map_err(|why| damaged(&why))?;
            let body =
                broker_log::unpacked(codec, batch.body(), MOST_BATCH_BYTES).map_err(|why| damaged(&why))?;
            for record in Records::new(&body, header.records_count) {
                let row = Row { header, record: record.map_err(|why| damaged(&why))? };
                if self.offsets.contains(&row.offset()) {
                    cover(row.offset()..row.offset() + 1);
                    visit(&row);
                }
            }
        }
        cover(end..end);
        Ok(())
    }
}

impl Row<'_> {
    pub fn offset(&self) -> i64 {
        self.header.base_offset.wrapping_add(self.record.offset_delta.into())
    }

    pub fn timestamp_ms(&self) -> i64 {
        match self.header.timestamp_type() {
            TimestampType::CreateTime => self.header.base_timestamp.wrapping_add(self.record.timestamp_delta),
            TimestampType::LogAppendTime => self.header.max_timestamp,
        }
    }

    pub fn owned(&self) -> OwnedRow {
        OwnedRow {
            offset: self.offset(),
            timestamp_ms: self.timestamp_ms(),
            key: self.record.key.unwrap_or_default().to_vec(),
            value: self.record.value.map(<[u8]>::to_vec),
            headers: self
                .record
                .headers()
                .map(|(name, it)| (name.to_vec(), it.map(<[u8]>::to_vec)))
                .collect(),
        }
    }
}
