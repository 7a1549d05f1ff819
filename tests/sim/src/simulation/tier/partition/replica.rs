//! What each replica does: it applies metadata, follows, evicts and attaches.

use super::super::ranges::{BatchId, Range, Tier, between};
use super::super::{Checked, Mutation, Violation, require};
use super::batches::{Batches, Producers, first_open};
use super::control::Image;
use super::leader::Upload;
use super::log::{Base, Log};
use super::oracle::NO_NEEDLESS_CUT;
use super::reader::Unread;
use super::{REPLICAS, World};

#[derive(Clone, Debug, Default)]
pub struct Replica {
    pub log: Log,
    pub image: Image,
    /// `metadata.snapshot`
    pub snapshot: Image,
    pub has_wrong_bucket: bool,
    pub is_frozen: bool,
    /// It gets no metadata and fetches nothing.
    pub is_isolated: bool,
    /// The epoch under which it has begun to serve as the leader.
    pub serving: Option<u32>,
    pub high_watermark: i64,
    pub fetched: [i64; REPLICAS],
    pub has_proposed_run: bool,
    pub owes_aborts: bool,
    pub uploads: Vec<Upload>,
    /// Only for `EvictsByOldConfirmation`.
    pub confirmed_end: i64,
}

/// How a log relates to the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Continues,
    MustAttach,
    /// The replica has deleted records that the metadata still has.
    StartsLater,
    /// The local start lies above the remote end.
    Gap,
}

impl Replica {
    pub fn tier(&self) -> Tier {
        self.image.tier.clone().unwrap_or_else(|| Tier::at(self.log.own_start))
    }

    pub fn ranges(&self) -> &[Range] {
        self.image.tier.as_ref().map_or(&[], |tier| &tier.ranges)
    }

    pub fn start(&self) -> i64 {
        self.image.tier.as_ref().map_or(self.log.own_start, |tier| tier.start)
    }

    pub fn serves(&self) -> bool {
        self.serving == Some(self.image.epoch)
    }

    pub fn last_stable_offset(&self, all: &Batches) -> i64 {
        let open = first_open(self.log.producers_at(self.high_watermark, all));
        open.unwrap_or(self.high_watermark).max(self.start())
    }
}

impl World<'_> {
    pub fn reaches_store(&self, replica: usize) -> bool {
        !self.store_is_down && !self.replicas[replica].has_wrong_bucket
    }

    pub fn catch_up(&mut self, replica: usize) {
        let Replica { log, image, .. } = &mut self.replicas[replica];
        if image.offset != self.image.offset {
            image.clone_from(&self.image);
        }
        let older_end = image.tier.as_ref().map_or(0, |tier| tier.older_end);
        for &(id, offset) in &image.cuts {
            if id > log.applied_cut {
                log.applied_cut = id;
                log.truncate(offset);
                if offset < older_end && !self.play.has(Mutation::CutKeepsIgnorantState) {
                    self.oracle.salvaged.extend(&log.batches);
                    log.give_up();
                }
                log.dropped.retain(|batch| self.batches[*batch].offset < offset);
            }
        }
        if let Some(tier) = &image.tier {
            log.delete_below(tier.start, &self.batches);
        }
    }

    pub fn standing(&self, replica: usize) -> Standing {
        let (log, tier) = (&self.replicas[replica].log, self.replicas[replica].tier());
        // A mend of older records ends above the log start that it undoes.
        let starts_later = log.own_start > tier.start && log.own_start >= tier.older_end.min(tier.end);
        if log.must_attach {
            Standing::MustAttach
        } else if starts_later && !self.play.has(Mutation::OwnStartIsIgnored) {
            Standing::StartsLater
        } else if log.local_start > tier.end {
            Standing::Gap
        } else if log.end() < tier.end {
            Standing::MustAttach
        } else {
            let is_evicted = log.local_start == tier.end;
            let agrees = match self.play.mutation {
                Some(Mutation::LeaderIgnoresMark) => true,
                Some(Mutation::EvictedBatchIsBelieved) if is_evicted => true,
                Some(Mutation::EvictedBatchDiffers) if is_evicted => false,
                _ => log.before(tier.end) == tier.mark,
            };
            if agrees || tier.mark.is_none() { Standing::Continues } else { Standing::MustAttach }
        }
    }

    pub fn attach(&mut self, replica: usize) -> Result<(), Unread> {
        let tier = self.replicas[replica].tier();
        let producers = match tier.mark {
            Some(_) => self.remote_producers(replica, &tier, tier.end)?,
            None => Producers::default(),
        };
        self.release_log(replica)?;
        let base = tier.mark.map(|mark| Base { mark, ranges: tier.ranges });
        self.replicas[replica].log.begin_at(tier.end, producers, base, tier.start);
        Ok(())
    }

    /// The epoch of the last batch and the log end, as an election is told them.
    pub fn report(&self, replica: usize) -> (u32, i64) {
        let (log, tier) = (&self.replicas[replica].log, self.replicas[replica].tier());
        let attaches = self.standing(replica) == Standing::MustAttach
            && (!self.play.has(Mutation::ReportIgnoresBucket) || log.batches.is_empty());
        let (last, end) = if attaches { (tier.mark, tier.end) } else { (log.last(), log.end()) };
        (last.map_or(0, |last| self.batches[last].epoch), end)
    }

    pub fn evict(&mut self, replica: usize) -> Checked {
        let held = &self.replicas[replica];
        let image = if self.play.has(Mutation::EvictsByLiveImage) { &held.image } else { &held.snapshot };
        let has_newest_cut =
            image.cuts == held.image.cuts || self.play.has(Mutation::EvictsBySnapshotBeforeCut);
        let Some(tier) = image.tier.as_ref().filter(|_| has_newest_cut) else { return Ok(()) };
        let holds_mark = held.log.before(tier.end) == tier.mark || self.play.has(Mutation::EvictsWithoutMark);
        let limit = tier.end.min(held.log.end());
        if !holds_mark || limit <= held.log.local_start || held.has_wrong_bucket || held.image.is_turned_off {
            return Ok(());
        }
        let offset = self.play.random.between(held.log.local_start + 1, limit + 2).min(limit);
        let ranges = between(&tier.ranges, tier.start, offset);
        let base = held.log.before(offset).map(|mark| Base { mark, ranges });
        let confirm = |end| self.confirm(replica, &tier.ranges, held.log.local_start, end).is_ok();
        let is_confirmed = match self.play.mutation {
            Some(Mutation::EvictsUnconfirmed) => true,
            Some(Mutation::EvictsByOldConfirmation) => offset <= held.confirmed_end || confirm(limit),
            _ => confirm(offset),
        };
        if !is_confirmed {
            return Ok(());
        }
        self.check_eviction(replica, offset)?;
        self.replicas[replica].confirmed_end = limit;
        let log = &mut self.replicas[replica].log;
        log.drop_below(offset, base, &self.batches);
        match self.play.mutation {
            Some(Mutation::EvictionMovesLogStart) => log.own_start = offset,
            Some(Mutation::EvictionForgetsProducers) => log.producers = Producers::default(),
            _ => {}
        }
        Ok(())
    }

    pub fn follow(&mut self, follower: usize) -> Checked {
        let image = &self.replicas[follower].image;
        let Some(leader) = image.leader.filter(|leader| *leader != follower) else { return Ok(()) };
        let leading = &self.replicas[leader];
        if !leading.serves() || leading.image.epoch != image.epoch || leading.is_frozen {
            return Ok(());
        }
        let (start, local_start, end) = (leading.start(), leading.log.local_start, leading.log.end());
        let has_tier = image.tier.is_some();
        let log = &mut self.replicas[follower].log;
        if !has_tier {
            log.delete_below(start, &self.batches);
        }
        if log.end() > end {
            log.truncate(end);
        }
        if !self.compare(follower, leader)? {
            return Ok(());
        }
        let log = &self.replicas[follower].log;
        if log.must_attach || log.end() < local_start {
            // If the store does not answer, the next fetch tries again.
            let _ = self.attach(follower);
            return Ok(());
        }
        let from = log.end();
        let most = (from + self.play.random.between(1, 8)).min(end);
        let fetched = Vec::from_iter((from..most).map_while(|offset| self.read(leader, offset).ok()));
        let log = &mut self.replicas[follower].log;
        log.batches.extend(fetched);
        let reached = log.end();
        self.replicas[leader].fetched[follower] = reached;
        if reached == end
            && !self.image.isr[follower]
            && self.replicas[leader].serving == Some(self.image.epoch)
        {
            self.image.isr[follower] = true;
            self.publish();
            self.catch_up(leader);
        }
        self.raise_high_watermark(leader);
        Ok(())
    }

    /// Truncates the follower to the last batch that both share. False if that cannot be told now.
    fn compare(&mut self, follower: usize, leader: usize) -> Result<bool, Violation> {
        while let Some(last) = self.replicas[follower].log.last() {
            let (leading, offset) = (&self.replicas[leader], self.batches[last].offset);
            let theirs = leading.log.before(offset + 1).map_or_else(|| self.read(leader, offset), Ok);
            match theirs {
                Ok(theirs) if theirs == last => break,
                Ok(_) => {}
                Err(Unread::NotNow) if self.play.has(Mutation::NotNowTruncates) => {}
                // The follower will attach, and keeps nothing.
                Err(Unread::Corrupt(..)) => break,
                Err(_) => return Ok(false),
            }
            require(!self.leads_to(last, leading.log.last()), NO_NEEDLESS_CUT, || {
                format!("replica {follower} drops offset {offset}, which the leader has")
            })?;
            self.replicas[follower].log.truncate(offset);
        }
        Ok(true)
    }

    pub fn leads_to(&self, batch: BatchId, last: Option<BatchId>) -> bool {
        self.batches.history(last).get(self.batches[batch].offset as usize) == Some(&batch)
    }
}
