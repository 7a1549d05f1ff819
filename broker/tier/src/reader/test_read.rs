//! Reads some records of a log as a consumer would, to find lost or archived objects early. It bypasses the caches.

use common::ids::{Offset, TopicIdPartition};
use common::metadata::tier::{PartitionTier, RemoteRange};

use super::batches::Batches;
use super::history::{History, Served, Unread};
use super::{FailedRead, PIECE_BYTES, Reader};
use crate::serving::Piece;

const PAGES_OF_LISTING: usize = 2;

impl Reader {
    /// Reads the oldest block, the newest and a random one. The replica hears of each failure as it does of a
    /// consumer's, and makes a finding of it. Returns whether the store has given out any records.
    pub async fn test_read(&self, id: TopicIdPartition, tier: &PartitionTier) -> bool {
        let (history, mut has_read) = (self.history(tier), false);
        for at in History::sampled_offsets(tier) {
            match history.insisting(|| history.read_block_anew(at)).await {
                Ok(_) => has_read = true,
                Err(unread) => self.report_test(id, at, unread),
            }
        }
        has_read
    }

    /// Looks for lost objects from this offset on. Returns where to go on, unless it has reached the end.
    pub async fn test_listing(
        &self,
        id: TopicIdPartition,
        tier: &PartitionTier,
        from: Offset,
    ) -> Option<Offset> {
        let (history, mut at) = (self.history(tier), from.max(tier.log_start));
        for _ in 0..PAGES_OF_LISTING {
            let range = tier.range_at(at)?;
            let pieces = match history.list(&range.run, at..range.end).await {
                Ok(pieces) => pieces,
                Err(unread) => {
                    self.report_test(id, at, unread);
                    break;
                }
            };
            let end = pieces.last()?.offsets.end;
            // One gap is enough, because the replica then lists the whole range.
            if let Some(unread) = pieces.into_iter().find_map(|piece| Served::of(&range.run, piece).err()) {
                self.report_test(id, at, unread);
            }
            at = end;
        }
        (at < tier.remote_end).then_some(at)
    }

    fn report_test(&self, id: TopicIdPartition, at: Offset, unread: Unread) {
        let _ = self.failures.send(FailedRead { id, at, unread: self.believed(unread) });
    }
}

impl History<'_> {
    /// The oldest, a random one and the newest. Large objects are drawn more often, and lifecycle rules usually spare the
    /// small ones.
    pub fn sampled_offsets(tier: &PartitionTier) -> [Offset; 3] {
        let (oldest, newest) = (tier.log_start, tier.remote_end.plus(-1).max(tier.log_start));
        [oldest, Offset(fastrand::i64(oldest.0..=newest.0)), newest]
    }

    /// Lists the range anew, and reads the trailer of its oldest object, which a lifecycle rule archives first.
    pub async fn test_range(&self, range: &RemoteRange) -> Result<(), Unread> {
        match self.objects.gaps(&range.run, range.from..range.end).await?.pop() {
            Some(offsets) => Served::of(&range.run, Piece { offsets, object: None }).map(drop),
            None => self.sample(range.from).await,
        }
    }

    /// Returns the offset behind the block.
    pub async fn read_block_anew(&self, at: Offset) -> Result<Offset, Unread> {
        Ok(self.read_blocks_anew(at, 1).await?.0)
    }

    /// As many as one piece has, and `most` at most. Returns the offset behind them, and their number.
    pub async fn read_blocks_anew(&self, at: Offset, most: usize) -> Result<(Offset, usize), Unread> {
        let served = self.served(at).await?;
        let trailer =
            self.objects.check(&served.run, served.object).await.map_err(|error| served.unread(error))?;
        let piece_bytes = PIECE_BYTES.min(self.objects.read_memory().capacity_bytes() / 4);
        let (blocks, end) = (trailer.blocks_for(served.offsets.clone(), piece_bytes), served.offsets.end);
        let blocks = &blocks[..blocks.len().min(most)];
        let bytes = self.read(&served, blocks).await?;
        Batches::of(&bytes, end).map_err(|error| served.damaged(error))?;
        Ok((blocks.last().map_or(end, |block| block.offsets.end.min(end)), blocks.len()))
    }
}
