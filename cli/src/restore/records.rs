//! The committed records of one partition of the backup, read in order.

use std::ops::Range;

use broker::log::AbortedTransaction;
use broker::mirror::to_kafka::push::held::Held;
use broker::tier::reader::history::{History, Unread};
use bytes::{Bytes, BytesMut};
use common::ids::Offset;
use protocol::record_batch::{BatchHeader, batches};
use tokio::time::sleep;

use super::backup::SavedPartition;
use super::bucket::Bucket;
use crate::failure::Failure;

/// Besides the bytes of a piece, for requests and for rebuilt batches.
const ROOM_BYTES: usize = 2 << 20;
const MOST_TRIES: usize = 12;

#[derive(Default)]
struct Piece {
    offsets: Range<i64>,
    bytes: Bytes,
    aborted: Vec<AbortedTransaction>,
}

pub struct Records<'a> {
    history: History<'a>,
    log: &'a SavedPartition,
    piece: Piece,
    /// All of them, once a transaction was met in a chain.
    aborted_in_chain: Option<Vec<AbortedTransaction>>,
}

impl<'a> Records<'a> {
    pub fn new(bucket: &'a Bucket, log: &'a SavedPartition) -> Records<'a> {
        let history = History { objects: &bucket.objects, tier: &log.tier };
        Records { history, log, piece: Piece::default(), aborted_in_chain: None }
    }

    /// The records for one window. Below the end of the log, the result always reaches beyond `from`.
    pub async fn held_from(&mut self, from: i64, padding: bool) -> Result<Held, Failure> {
        if from >= self.log.end() {
            let mut held = Held::default();
            held.reach(from);
            return Ok(held);
        }
        let (mut pauses, mut tries) = (self.history.objects.store().pauses(), 1);
        while let Err(unread) = self.load(from).await {
            match unread {
                Unread::NotNow(_) if tries < MOST_TRIES => tries += 1,
                Unread::NotNow(why) => return Err(Failure::timed_out(format!("the bucket: {why}"))),
                other => return Err(Failure::refused(format!("the bucket: {other}"))),
            }
            sleep(pauses.after_failure()).await;
        }
        let piece = &mut self.piece;
        let first = batches(&piece.bytes).map_while(Result::ok).find(|it| it.header.last_offset() >= from);
        let position = first.map_or(piece.bytes.len(), |first| first.position);
        (piece.bytes, piece.offsets.start) = (piece.bytes.slice(position..), from);
        let held = Held::of(BytesMut::from(&piece.bytes[..]), from, &piece.aborted, ROOM_BYTES, padding);
        let mut held = held.map_err(|why| Failure::refused(format!("the bucket: {why}")))?;
        if held.cut_after_bytes.is_none() {
            held.reach(piece.offsets.end);
        }
        Ok(held)
    }

    /// The offset of the first committed record, and the newest timestamp of its batch.
    pub async fn first(&mut self) -> Result<Option<(i64, i64)>, Failure> {
        let mut from = self.log.start();
        while from < self.log.end() {
            let mut held = self.held_from(from, false).await?;
            if let Some(piece) = held.pieces().first().copied() {
                let header = held.take(piece, 0, 0, 0).and_then(|batch| BatchHeader::parse(&batch).ok());
                return Ok(header.map(|header| (piece.offset, header.max_timestamp)));
            }
            from = held.end;
        }
        Ok(None)
    }

    /// Lets the bucket work while Kafka does. After an error, `held_from` tries again.
    pub async fn read_ahead(&mut self, from: i64) {
        if from < self.log.end() {
            let _ = self.load(from).await;
        }
    }

    async fn load(&mut self, from: i64) -> Result<(), Unread> {
        if self.piece.offsets.contains(&from) {
            return Ok(());
        }
        self.piece = Piece::default();
        if let Some(gap) = self.log.lost.iter().find(|gap| gap.contains(&Offset(from))) {
            self.piece.offsets = from..gap.end.0.min(self.log.end());
            return Ok(());
        }
        let (reserved, end) = Box::pin(self.history.batches_from(Offset(from))).await?;
        // The next read may wait for the store's memory, so this one must give it back first.
        let bytes = Bytes::copy_from_slice(&reserved);
        drop(reserved);
        let has_transactions = batches(&bytes).map_while(Result::ok).any(|it| it.header.is_transactional());
        let aborted = if !has_transactions {
            Vec::new()
        } else if self.log.is_chain {
            if self.aborted_in_chain.is_none() {
                self.aborted_in_chain = Some(Box::pin(self.history.aborted_in_chain()).await?);
            }
            let all = self.aborted_in_chain.iter().flatten().copied();
            all.filter(|it| it.first_offset < end && it.last_offset.0 >= from).collect()
        } else {
            Box::pin(self.history.aborted_in(Offset(from)..end)).await?
        };
        self.piece = Piece { offsets: from..end.0, bytes, aborted };
        Ok(())
    }
}
