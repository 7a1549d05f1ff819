//! Every batch that was ever written. Each knows its predecessor, so the oracle can tell histories apart.

use super::super::ranges::BatchId;

pub const PRODUCERS: usize = 2;

/// For each producer, the first offset of its open transaction.
pub type Producers = [Option<i64>; PRODUCERS];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Record { producer: usize, transaction: u32 },
    Commit { producer: usize, transaction: u32 },
    Abort { producer: usize },
}

impl Kind {
    pub fn ends(self, of: usize) -> bool {
        matches!(self, Kind::Commit { producer, .. } | Kind::Abort { producer } if producer == of)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Batch {
    pub parent: Option<BatchId>,
    pub offset: i64,
    pub epoch: u32,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug)]
pub struct Aborted {
    pub producer: usize,
    pub first: i64,
    pub marker: i64,
}

impl Aborted {
    pub fn covers(&self, producer: usize, offset: i64) -> bool {
        self.producer == producer && (self.first..self.marker).contains(&offset)
    }
}

#[derive(Default)]
pub struct Batches(Vec<Batch>);

impl std::ops::Index<BatchId> for Batches {
    type Output = Batch;

    fn index(&self, id: BatchId) -> &Batch {
        &self.0[id]
    }
}

impl Batches {
    pub fn add(&mut self, parent: Option<BatchId>, epoch: u32, kind: Kind) -> BatchId {
        let offset = parent.map_or(0, |parent| self[parent].offset + 1);
        self.0.push(Batch { parent, offset, epoch, kind });
        self.0.len() - 1
    }

    /// A history for the offsets below `end`, which nobody has.
    pub fn unknown(&mut self, end: i64) -> Option<BatchId> {
        (0..end).fold(None, |parent, _| Some(self.add(parent, 0, Kind::Plain)))
    }

    /// All batches from offset 0 up to this one.
    pub fn history(&self, last: Option<BatchId>) -> Vec<BatchId> {
        let mut history = Vec::from_iter(std::iter::successors(last, |id| self[*id].parent));
        history.reverse();
        history
    }

    pub fn replay(&self, mut producers: Producers, ids: &[BatchId]) -> (Producers, Vec<Aborted>) {
        let mut aborted = Vec::new();
        for batch in ids.iter().map(|id| &self[*id]) {
            match batch.kind {
                Kind::Plain => {}
                Kind::Record { producer, .. } => {
                    producers[producer] = producers[producer].or(Some(batch.offset));
                }
                Kind::Commit { producer, .. } => producers[producer] = None,
                Kind::Abort { producer } => aborted.extend(producers[producer].take().map(|first| Aborted {
                    producer,
                    first,
                    marker: batch.offset,
                })),
            }
        }
        (producers, aborted)
    }

    /// The offsets and transactions of the producer's records after its last marker, newest first.
    pub fn unmarked(&self, last: Option<BatchId>, of: usize) -> Vec<(i64, u32)> {
        let newest_first = std::iter::successors(last, |id| self[*id].parent).map(|id| &self[id]);
        Vec::from_iter(newest_first.take_while(|it| !it.kind.ends(of)).filter_map(|it| match it.kind {
            Kind::Record { producer, transaction } if producer == of => Some((it.offset, transaction)),
            _ => None,
        }))
    }
}

pub fn first_open(producers: Producers) -> Option<i64> {
    producers.into_iter().flatten().min()
}
