//! The invariants of one partition. They use the histories of the batches, which no replica knows.

use super::super::ranges::{BatchId, Range};
use super::super::{Checked, Violation, require};
use super::World;
use super::batches::{Batches, Kind};
use super::reader::{Object, Unread};
use super::replica::Standing;

pub const ONE_HISTORY: &str = "a reader sees one history, and no other bytes than those that were uploaded";
const UPLOADED_STAYS: &str = "only a cut or a deletion removes an uploaded record";
const OUTCOMES: &str = "read_committed shows exactly the committed records";
const START_STAYS: &str = "only a deletion raises the log start";
pub const DELETED_STAYS: &str = "an acknowledged deletion is not undone";
const EVICTED_IS_KNOWN: &str = "the replica's snapshot leads to each batch that it evicts";
pub const NO_NEEDLESS_CUT: &str = "no replica drops a batch that continues the log";
pub const NO_MISSING_RANGE: &str = "a recovery leaves no missing range";
pub const RUNNING_STAYS: &str = "a leader aborts no running transaction";
pub const DISKS_SUFFICE: &str = "a power cut costs no uploaded record its outcome, and needs no object";
pub const SAVED: &str = "the records of a cut are saved";
pub const FAILOVER_KEEPS_BUCKET: &str = "a failover cuts nothing from the bucket";
const BEST_IS_ELECTED: &str = "an unclean election takes no log that another log continues";
pub const GETS_LEVEL: &str = "after the last fault the bucket has all records, and all replicas are in sync";

/// What the controller has acknowledged.
#[derive(Clone, Copy, Debug, Default)]
pub struct Promised {
    pub start: i64,
    end: i64,
    last: Option<BatchId>,
}

impl Promised {
    pub fn raise_start(&mut self, start: i64) {
        self.start = self.start.max(start);
    }

    pub fn extend(&mut self, end: i64, last: BatchId) {
        if end > self.end {
            (self.end, self.last) = (end, Some(last));
        }
    }

    pub fn has(&self, batch: BatchId, all: &Batches) -> bool {
        all[batch].offset >= self.start && all.history(self.last).contains(&batch)
    }

    pub fn cut(&mut self, offset: i64, all: &Batches) {
        (self.start, self.end) = (self.start.min(offset), self.end.min(offset));
        self.last = all.history(self.last)[..self.end as usize].last().copied();
    }
}

#[derive(Default)]
pub struct Oracle {
    /// The highest log start that anybody has asked for.
    pub deletable: i64,
    /// The leader epoch and the offset of the last deletion before the first run.
    pub deleted_without_tier: (u32, i64),
    /// The only replica has kept its disk, and the quorum its memory.
    pub disks_suffice: bool,
    pub lost_objects: Vec<Range>,
    /// What the salvage files of new leaders have.
    pub salvaged: Vec<BatchId>,
    /// Each with its last batch. A restore point may name any of them.
    pub committed: Vec<(Range, BatchId)>,
}

impl World<'_> {
    /// Reads the whole log at the leader.
    pub fn check_reads(&mut self) -> Checked {
        let Some(leader) = self.image.leader else { return Ok(()) };
        if self.replicas[leader].serving != Some(self.image.epoch) || self.replicas[leader].is_frozen {
            return Ok(());
        }
        self.catch_up(leader);
        let (held, promised) = (&self.replicas[leader], self.image.promised);
        let (tier, stable) = (held.tier(), held.last_stable_offset(&self.batches));
        require(tier.start <= self.oracle.deletable, START_STAYS, || format!("{tier:?}"))?;
        require(tier.start >= promised.start, DELETED_STAYS, || format!("{tier:?}, {promised:?}"))?;
        require(promised.end <= tier.end, UPLOADED_STAYS, || format!("{tier:?}, {promised:?}"))?;
        let history = self.batches.history(held.log.last().or(tier.mark));
        let is_kept =
            promised.end <= tier.start || history.get(promised.end as usize - 1) == promised.last.as_ref();
        require(is_kept, ONE_HISTORY, || format!("{:?} does not continue {promised:?}", held.log))?;
        let is_cut = tier.mark.is_none() || tier.end == promised.end;
        require(is_cut, ONE_HISTORY, || format!("{tier:?} has more than {promised:?}"))?;
        for offset in tier.start..held.high_watermark {
            let expected = history.get(offset as usize).copied();
            let remote = (offset < tier.end).then(|| self.read_remote(leader, &tier.ranges, offset));
            for read in remote.into_iter().chain([self.read(leader, offset)]) {
                let found = self.excuse(read, offset)?;
                require(found.is_none() || found == expected, ONE_HISTORY, || format!("offset {offset}"))?;
            }
            if offset < stable && self.read(leader, offset).is_ok() {
                self.check_outcome(leader, &history[offset as usize..])?;
            }
        }
        Ok(())
    }

    /// Nothing if a fault explains why the read has failed.
    fn excuse<T>(&self, read: Result<T, Unread>, offset: i64) -> Result<Option<T>, Violation> {
        let is_explained = match read {
            Ok(_) | Err(Unread::NotNow) => true,
            Err(Unread::Corrupt(run, at)) => {
                self.oracle.lost_objects.iter().any(|it| it.run == run && it.holds(at))
            }
            Err(Unread::NoRecords) => false,
        };
        require(is_explained, UPLOADED_STAYS, || format!("offset {offset}: {:?}", read.as_ref().err()))?;
        Ok(read.ok())
    }

    /// Of the first of these batches.
    fn check_outcome(&self, leader: usize, from_here: &[BatchId]) -> Checked {
        let record = self.batches[from_here[0]];
        let Kind::Record { producer, transaction } = record.kind else { return Ok(()) };
        let marker = from_here.iter().map(|id| self.batches[*id].kind).find(|kind| kind.ends(producer));
        let expected = match self.excuse(self.is_aborted(leader, producer, record.offset), record.offset)? {
            Some(true) => Kind::Abort { producer },
            Some(false) => Kind::Commit { producer, transaction },
            None => return Ok(()),
        };
        // A source may have lost a marker long ago, and its next one counts.
        let is_sources_outcome = !self.clients.is_own(transaction)
            && matches!((marker, expected), (Some(Kind::Commit { .. }), Kind::Commit { .. }));
        require(marker == Some(expected) || is_sources_outcome, OUTCOMES, || {
            format!("{record:?} ends with {marker:?}, not {expected:?}")
        })
    }

    pub fn check_new_object(&self, object: &Object) -> Checked {
        self.oracle.committed.iter().filter(|(range, _)| range.touches(&object.range)).try_for_each(
            |(range, last)| {
                let shared = object.batches[(range.to.min(object.range.to) - 1 - object.range.from) as usize];
                require(shared.is_none_or(|batch| self.leads_to(batch, Some(*last))), ONE_HISTORY, || {
                    format!("{object:?} has other batches than {range:?}")
                })
            },
        )
    }

    pub fn check_eviction(&self, replica: usize, offset: i64) -> Checked {
        let held = &self.replicas[replica];
        let is_uploaded = |promised: Promised| {
            held.log.before(offset).is_some_and(|batch| self.leads_to(batch, promised.last))
        };
        require(
            is_uploaded(held.snapshot.promised) && is_uploaded(held.image.promised),
            EVICTED_IS_KNOWN,
            || format!("{:?} evicts below {offset}", held.log),
        )
    }

    pub fn check_attach(&self, leader: usize) -> Checked {
        let (log, tier) = (&self.replicas[leader].log, self.replicas[leader].tier());
        let continues = log.end() > tier.end && tier.mark.is_some_and(|mark| self.leads_to(mark, log.last()));
        require(!continues, NO_NEEDLESS_CUT, || format!("{log:?} attaches to {tier:?}"))?;
        let is_needed = tier.mark.is_some() && !log.must_attach;
        require(!is_needed || !self.oracle.disks_suffice, DISKS_SUFFICE, || format!("{log:?}, {tier:?}"))
    }

    pub fn check_election(&self, winner: usize) -> Checked {
        let Some(mark) = self.image.tier.as_ref().and_then(|tier| tier.mark) else { return Ok(()) };
        let last_of = |replica: usize| {
            let last = self.replicas[replica].log.last().filter(|last| self.leads_to(mark, Some(*last)));
            matches!(self.standing(replica), Standing::Continues | Standing::MustAttach)
                .then(|| last.unwrap_or(mark))
        };
        let Some(won) = last_of(winner) else { return Ok(()) };
        let better = (0..self.replicas.len())
            .find(|other| last_of(*other).is_some_and(|last| last != won && self.leads_to(won, Some(last))));
        require(better.is_none(), BEST_IS_ELECTED, || format!("{winner} wins against {better:?}"))
    }
}
