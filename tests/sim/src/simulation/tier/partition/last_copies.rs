//! What keeps a record when the store loses objects: replicas look before they drop a batch, and leaders upload again.

use super::super::ranges::{BatchId, Range, Tier};
use super::super::{Checked, LAST_COPY_STAYS, Mutation, require};
use super::World;
use super::batches::Producers;
use super::control::Change;
use super::reader::Unread;

impl World<'_> {
    pub fn lose_objects(&mut self, places: std::ops::Range<usize>) {
        self.oracle.lost_objects.extend(self.bucket.drain(places).map(|lost| lost.range));
    }

    /// Looks for the objects with those of the offsets that lie in the ranges.
    pub fn confirm(&self, replica: usize, ranges: &[Range], from: i64, to: i64) -> Result<(), Unread> {
        let from = if self.play.has(Mutation::ConfirmsOnlyLastObject) { from.max(to - 1) } else { from };
        let mut uploaded = (from..to).filter(|offset| ranges.iter().any(|range| range.holds(*offset)));
        uploaded.try_for_each(|offset| match self.object_at(replica, ranges, offset) {
            Err(Unread::NotNow) if self.play.has(Mutation::NotNowConfirms) => Ok(()),
            found => found.map(drop),
        })
    }

    /// Before an attach drops the whole log. A follower keeps it until its leader has uploaded the lost records again.
    /// Nobody would do so for a new leader, which saves them.
    pub fn release_log(&mut self, replica: usize) -> Result<(), Unread> {
        let held = &self.replicas[replica];
        let leads = held.image.leader == Some(replica);
        if !leads && !held.log.must_attach && held.log.end() > held.tier().end {
            // Its metadata has yet to show the uploads.
            return Err(Unread::NotNow);
        }
        match self.confirm(replica, held.ranges(), held.log.local_start, held.log.end()) {
            Err(Unread::Corrupt(..)) if leads => {
                let saved =
                    held.log.batches.iter().filter(|_| !self.play.has(Mutation::LeaderAttachesUnsaved));
                self.oracle.salvaged.extend(saved);
                Ok(())
            }
            _ if !leads && self.play.has(Mutation::FollowerAttachesUnconfirmed) => Ok(()),
            confirmed => confirmed,
        }
    }

    pub fn is_lost(&self, leader: usize, tier: &Tier, offset: i64) -> bool {
        !self.oracle.lost_objects.is_empty()
            && matches!(self.object_at(leader, &tier.ranges, offset), Err(Unread::Corrupt(..)))
    }

    /// From the disk of any replica that runs. The product tells another history by its leader epochs.
    fn donated(&self, leader: usize, tier: &Tier, offset: i64) -> Option<BatchId> {
        self.replicas.iter().enumerate().find_map(|(replica, held)| {
            let is_asked =
                self.replicas[leader].image.isr[replica] || !self.play.has(Mutation::MendAsksOnlyIsr);
            let batch = held.log.slice(offset, offset + 1)?[0];
            let fits = self.leads_to(batch, tier.mark) || self.play.has(Mutation::MendTrustsFollower);
            (is_asked && !held.is_frozen && fits).then_some(batch)
        })
    }

    /// Replaces the first lost stretch from the source, or as much of it as the disks have.
    pub fn mend(&mut self, leader: usize) -> Checked {
        let (log, tier) = (&self.replicas[leader].log, self.replicas[leader].tier());
        let is_lost = |offset: &i64| self.is_lost(leader, &tier, *offset);
        let Some(from) = (tier.start..tier.end).find(is_lost) else { return Ok(()) };
        let to = (from..tier.end).find(|offset| !is_lost(offset)).unwrap_or(tier.end);
        let on_disks = |from: i64| Vec::from_iter((from..to).map_while(|at| self.donated(leader, &tier, at)));
        let ids = Some(on_disks(from)).filter(|ids| !ids.is_empty());
        let (from, producers, ids) = match ids.or_else(|| self.take_from_source(leader, &tier, from, to)) {
            Some(ids) if from == tier.start => (from, Ok(Producers::default()), ids),
            Some(ids) => (from, self.remote_producers(leader, &tier, from), ids),
            // The local log does not know the transactions of older records.
            None if from < log.local_start && tier.older_end <= log.local_start => {
                (log.local_start, Ok(log.producers), on_disks(log.local_start))
            }
            None => return Ok(()),
        };
        match producers {
            Ok(producers) if !ids.is_empty() => self.upload_mend(leader, tier.start, from, producers, &ids),
            _ => Ok(()),
        }
    }

    /// The operator deletes the records up to the last one that is gone from the bucket and from all disks.
    pub fn give_up_lost_records(&mut self, leader: usize) -> Checked {
        let tier = self.replicas[leader].tier();
        let is_on_disk = |offset: i64| {
            let mut batches = self.replicas.iter().filter_map(|held| held.log.slice(offset, offset + 1));
            batches.any(|batch| self.leads_to(batch[0], tier.mark))
        };
        let is_gone = |offset: &i64| self.is_lost(leader, &tier, *offset) && !is_on_disk(*offset);
        let Some(last) = (tier.start..tier.end).rfind(is_gone) else { return Ok(()) };
        self.oracle.deletable = self.oracle.deletable.max(last + 1);
        self.ask(leader, Change::Start { start: last + 1 })
    }

    /// After each step. It judges all that a replica has dropped for another reason than a cut, a deletion or a fault.
    pub fn check_dropped(&mut self, replica: usize) -> Checked {
        let dropped = std::mem::take(&mut self.replicas[replica].log.dropped);
        if self.oracle.lost_objects.is_empty() {
            return Ok(());
        }
        let is_left = |batch: &BatchId| {
            self.bucket.iter().any(|object| object.batches.contains(&Some(*batch)))
                || self.replicas.iter().any(|held| held.log.batches.contains(batch))
                || self.oracle.salvaged.contains(batch)
        };
        let gone = dropped.into_iter().find(|it| !is_left(it) && self.image.promised.has(*it, &self.batches));
        require(gone.is_none(), LAST_COPY_STAYS, || {
            format!("replica {replica} drops {:?}", gone.map(|batch| self.batches[batch]))
        })
    }
}
