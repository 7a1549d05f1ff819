//! The controller: its image, and the requests that it accepts.

use super::super::ranges::{BatchId, Open, Range, Run, Tier};
use super::super::{Checked, Mutation, Violation, require};
use super::oracle::{DELETED_STAYS, ONE_HISTORY, Promised};
use super::{REPLICAS, World};

#[derive(Clone, Debug, Default)]
pub struct Image {
    pub offset: u64,
    pub owner: usize,
    pub epoch: u32,
    pub leader: Option<usize>,
    pub isr: [bool; REPLICAS],
    /// The metadata offset and the log offset of each cut.
    pub cuts: Vec<(u64, i64)>,
    /// None before the first run.
    pub tier: Option<Tier>,
    pub is_copy: bool,
    pub is_turned_off: bool,
    /// Only the oracle reads this. It lies here because a recovery takes it back.
    pub promised: Promised,
}

impl Image {
    pub fn remote_end(&self) -> Option<i64> {
        self.tier.as_ref().map(|tier| tier.end)
    }
}

#[derive(Clone, Debug)]
pub enum Change {
    Open {
        start: i64,
    },
    Commit {
        range: Range,
        first: BatchId,
        mark: BatchId,
    },
    Start {
        start: i64,
    },
    /// Ranges of commits that a recovery has forgotten.
    CloseGap {
        start: i64,
        ranges: Vec<Range>,
        mark: BatchId,
    },
    OpenMend,
    Mend {
        range: Range,
        seen_start: i64,
    },
    /// A failback or an undo. The new source's log ends with `source`.
    Failback {
        offset: i64,
        mark: Option<BatchId>,
        source: Option<BatchId>,
    },
    Failover {
        offset: i64,
    },
}

#[derive(Clone, Debug)]
pub struct Request {
    pub epoch: u32,
    pub change: Change,
}

impl World<'_> {
    /// Ends a change of the image.
    pub fn publish(&mut self) {
        self.image.offset += 1;
        if self.play.has(Mutation::TierStateIsDropped) && self.image.is_turned_off {
            self.image.tier.take_if(|tier| tier.ranges.is_empty());
        }
        self.past.push(self.image.clone());
        let image = &self.image;
        self.play.note(|| format!("  image: {image:?}"));
    }

    pub fn name_leader(&mut self, leader: Option<usize>) {
        self.image.epoch += 1;
        self.image.leader = leader;
        self.publish();
    }

    /// A request whose answer the replica waits for.
    pub fn ask(&mut self, replica: usize, change: Change) -> Checked {
        self.decide(Request { epoch: self.replicas[replica].image.epoch, change })?;
        self.catch_up(replica);
        Ok(())
    }

    pub fn decide(&mut self, request: Request) -> Checked {
        self.play.note(|| format!("  {request:?}"));
        let Request { epoch, change } = request;
        let is_unfenced =
            self.play.has(Mutation::CommitOfDeposedLeader) && matches!(change, Change::Commit { .. });
        if (epoch == self.image.epoch || is_unfenced) && self.accept(change)? {
            self.publish();
        }
        Ok(())
    }

    fn accept(&mut self, change: Change) -> Result<bool, Violation> {
        let epoch = self.image.epoch;
        let opened =
            Open { run: Run { owner: self.image.owner, offset: self.image.offset + 1, term: 0 }, epoch };
        let Image { tier, promised, .. } = &mut self.image;
        match (change, tier) {
            (Change::Open { start }, tier) => {
                let tier = tier.get_or_insert_with(|| Tier::at(start));
                if tier.run_of(epoch).is_some() && start <= tier.start {
                    return Ok(false);
                }
                tier.raise_start(start);
                tier.open = tier.open.filter(|open| open.epoch == epoch).or(Some(opened));
                let (deleted_under, deleted) = self.oracle.deleted_without_tier;
                require(deleted_under != epoch || deleted <= tier.start, DELETED_STAYS, || {
                    format!("{deleted} was acknowledged, and the tier begins at {start}")
                })?;
                promised.raise_start(tier.start);
            }
            (Change::Start { start }, tier) => {
                tier.get_or_insert_with(|| Tier::at(start)).raise_start(start);
                promised.raise_start(start);
            }
            (Change::Commit { range, first, mark }, Some(tier)) => {
                let is_repeated = self.play.has(Mutation::CommitIgnoresOldEnd) && range.from >= tier.start;
                if tier.open.map(|open| open.run) != Some(range.run)
                    || (range.from != tier.end && !is_repeated)
                {
                    return Ok(false);
                }
                let continues = tier.mark.is_none() || self.batches[first].parent == tier.mark;
                require(continues || range.from != tier.end, ONE_HISTORY, || {
                    format!("{range:?} after {tier:?}")
                })?;
                tier.append(range, mark);
                promised.extend(range.to, mark);
                self.oracle.committed.push((range, mark));
            }
            (Change::CloseGap { start, ranges, mark }, tier) => {
                let tier = tier.get_or_insert_with(|| Tier::at(start));
                ranges.into_iter().for_each(|range| tier.append(range, mark));
                promised.raise_start(tier.start);
                promised.extend(tier.end, mark);
            }
            (Change::OpenMend, Some(tier)) => tier.mend = Some(opened),
            (Change::Mend { range, seen_start }, Some(tier)) => {
                let is_current = seen_start == tier.start || self.play.has(Mutation::MendIgnoresLogStart);
                if tier.mend.map(|open| open.run) != Some(range.run) || !is_current {
                    return Ok(false);
                }
                tier.replace(range);
                if range.from < seen_start && seen_start == promised.start {
                    promised.start = range.from;
                }
            }
            (Change::Failback { offset, mark, source }, tier) => {
                let is_inside = tier.as_ref().is_some_and(|tier| tier.start < offset && offset < tier.end);
                if is_inside && mark.is_none() && !self.play.has(Mutation::CutNeedsNoMark) {
                    return Ok(false);
                }
                self.source = self.batches.history(source);
                self.cut(offset, mark, true);
            }
            (Change::Failover { offset }, _) => self.cut(offset, None, false),
            (_, None) => return Ok(false),
        }
        Ok(true)
    }

    fn cut(&mut self, offset: i64, mark: Option<BatchId>, is_copy: bool) {
        let image = &mut self.image;
        image.epoch += 1;
        image.is_copy = is_copy;
        image.cuts.push((image.offset + 1, offset));
        image.promised.cut(offset, &self.batches);
        if let Some(tier) = &mut image.tier {
            let open = tier.open;
            let kept = if self.play.has(Mutation::CutKeepsRanges) { tier.end } else { offset };
            tier.cut(kept, mark.or(tier.mark));
            if self.play.has(Mutation::CutKeepsRunOpen) {
                tier.open = open.map(|open| Open { epoch: image.epoch, ..open });
            }
        }
        self.clients.forget_transactions();
    }
}
