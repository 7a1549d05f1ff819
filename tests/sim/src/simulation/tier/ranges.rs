//! What the metadata knows about the tier of one partition.

/// Stands for the offsets, the epoch and the CRC of a batch. Each batch has one offset.
pub type BatchId = usize;

/// A folder of objects, named after the metadata record that opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    pub owner: usize,
    pub offset: u64,
    pub term: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    pub run: Run,
    pub from: i64,
    pub to: i64,
}

impl Range {
    pub fn touches(&self, other: &Range) -> bool {
        self.run == other.run && self.from < other.to && other.from < self.to
    }

    pub fn holds(&self, offset: i64) -> bool {
        (self.from..self.to).contains(&offset)
    }
}

pub fn between(ranges: &[Range], from: i64, to: i64) -> Vec<Range> {
    let clipped = ranges.iter().map(|it| Range { run: it.run, from: it.from.max(from), to: it.to.min(to) });
    Vec::from_iter(clipped.filter(|range| range.from < range.to))
}

/// A run takes objects only under the leader epoch that opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Open {
    pub run: Run,
    pub epoch: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tier {
    pub start: i64,
    pub end: i64,
    pub ranges: Vec<Range>,
    pub mark: Option<BatchId>,
    pub open: Option<Open>,
    pub mend: Option<Open>,
    /// The markers of the older records lie below this offset.
    pub older_end: i64,
}

impl Tier {
    pub fn at(start: i64) -> Tier {
        Tier { start, end: start, ..Tier::default() }
    }

    pub fn run_of(&self, epoch: u32) -> Option<Run> {
        self.open.filter(|open| open.epoch == epoch).map(|open| open.run)
    }

    pub fn append(&mut self, range: Range, mark: BatchId) {
        self.ranges = between(&self.ranges, self.start, range.from);
        match self.ranges.last_mut() {
            Some(last) if last.run == range.run => last.to = range.to,
            _ => self.ranges.push(range),
        }
        (self.end, self.mark) = (range.to, Some(mark));
    }

    pub fn raise_start(&mut self, start: i64) {
        self.start = self.start.max(start);
        self.end = self.end.max(start);
        self.clip();
    }

    /// `mark` is the batch before the cut, and counts only inside the ranges.
    pub fn cut(&mut self, offset: i64, mark: Option<BatchId>) {
        (self.open, self.mend) = (None, None);
        self.older_end = self.older_end.min(offset + 1);
        if offset < self.end {
            (self.start, self.end, self.mark) = (self.start.min(offset), offset, mark);
            self.clip();
        }
    }

    /// The commit of a mend.
    pub fn replace(&mut self, range: Range) {
        if range.from < self.start {
            self.older_end = self.older_end.max(range.to);
            self.start = range.from;
        }
        let before = between(&self.ranges, self.start, range.from);
        self.ranges = [before, vec![range], between(&self.ranges, range.to, self.end)].concat();
        self.mend = None;
    }

    fn clip(&mut self) {
        self.ranges = between(&self.ranges, self.start, self.end);
        self.mark = self.mark.filter(|_| !self.ranges.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use common::ids::{LeaderEpoch, Offset, OwnerId, RunId, Term};
    use common::metadata::record::CutKind;
    use common::metadata::tier::{self as real, Mark, OpenRun, Owner, PartitionTier, RemoteRange};

    use super::*;
    use crate::simulation::random::Random;

    fn real_run(run: Run) -> real::Run {
        let owner = Owner { cluster_id: "paris".into(), id: OwnerId(uuid::Uuid::nil()) };
        real::Run { owner, number: RunId(run.offset as i64), term: Term::ZERO }
    }

    /// The id of a batch is its offset here.
    fn real_mark(batch: BatchId) -> Mark {
        let offset = Offset(batch as i64);
        Mark { base_offset: offset, last_offset: offset, leader_epoch: LeaderEpoch(0), crc: 0 }
    }

    fn real_tier(tier: &Tier) -> PartitionTier {
        let range =
            |it: &Range| RemoteRange { run: real_run(it.run), from: Offset(it.from), end: Offset(it.to) };
        let open = |it: Open| OpenRun { run: real_run(it.run), leader_epoch: LeaderEpoch(0) };
        PartitionTier {
            ranges: tier.ranges.iter().map(range).collect(),
            remote_end: Offset(tier.end),
            mark: tier.mark.map(real_mark),
            open_run: tier.open.map(open),
            mend_run: tier.mend.map(open),
            older_end: Offset(tier.older_end),
            ..PartitionTier::empty(Offset(tier.start))
        }
    }

    #[test]
    fn the_products_metadata_changes_as_the_models_does() {
        let (mut random, mut tier) = (Random::new(1), Tier::at(20));
        for step in 0..20_000 {
            let mut product = real_tier(&tier);
            let offset = random.between(tier.start - 2, tier.end + 2).max(0);
            let opened = Open { run: Run { owner: 0, offset: step, term: 0 }, epoch: 0 };
            match random.below(8) {
                0 => {
                    tier.raise_start(offset);
                    product.move_start(Offset(offset));
                }
                1 => {
                    let mark = usize::try_from(offset - 1).ok();
                    let needs_mark = product.cut_needs_mark(CutKind::Preparing, Offset(offset));
                    tier.cut(offset, mark);
                    product.cut(CutKind::Preparing, Offset(offset));
                    product.mark = mark.filter(|_| needs_mark).map(real_mark).or(product.mark);
                }
                // The controller decides mends, so here they only lead to more states.
                2 if tier.mark.is_some() && offset < tier.end => {
                    let to = random.between(tier.start.max(offset + 1), tier.end);
                    tier.replace(Range { run: opened.run, from: offset, to });
                    tier.mend = Some(opened);
                    product = real_tier(&tier);
                }
                _ => {
                    let open = tier.open.filter(|_| random.chance(700)).unwrap_or(opened);
                    tier.open = Some(open);
                    product = real_tier(&tier);
                    let to = tier.end + random.between(1, 4);
                    tier.append(Range { run: open.run, from: tier.end, to }, to as usize - 1);
                    product.append(&real_run(open.run), Offset(to), real_mark(to as usize - 1));
                }
            }
            assert_eq!(product, real_tier(&tier), "step {step}");
            assert!(product.is_consistent(), "step {step}: {product:?}");
        }
    }
}
