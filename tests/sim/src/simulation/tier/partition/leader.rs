//! What only a leader does: it takes over, uploads, mends, deletes and proposes cuts.

use super::super::ranges::{BatchId, Run, Tier, between};
use super::super::{Checked, Mutation, Violation, require};
use super::batches::{Kind, PRODUCERS, Producers, first_open};
use super::control::{Change, Request};
use super::oracle::{DISKS_SUFFICE, FAILOVER_KEEPS_BUCKET, NO_MISSING_RANGE, RUNNING_STAYS, SAVED};
use super::reader::{Object, Unread};
use super::replica::Standing;
use super::{REPLICAS, World};

/// A task that may wake up at any later time.
#[derive(Clone, Copy, Debug)]
pub struct Upload {
    epoch: u32,
    run: Run,
    from: i64,
    to: i64,
}

#[derive(Clone, Debug)]
pub struct Put {
    object: Object,
    reaches_bucket: bool,
    commit: Request,
}

impl World<'_> {
    fn send(&mut self, leader: usize, change: Change) {
        self.requests.push(Request { epoch: self.replicas[leader].image.epoch, change });
    }

    pub fn take_over(&mut self, leader: usize) -> Checked {
        let held = &self.replicas[leader];
        if held.image.leader != Some(leader) || held.serves() {
            return Ok(());
        }
        let (tier, own_start) = (held.tier(), held.log.own_start);
        let prepared = match self.standing(leader) {
            Standing::StartsLater => return self.ask(leader, Change::Start { start: own_start }),
            Standing::Gap => match self.gap_closer(leader, &tier)? {
                Ok(Some(change)) => return self.ask(leader, change),
                Ok(None) => self.check_attach(leader).map(|()| self.attach(leader))?,
                Err(unread) => Err(unread),
            },
            Standing::MustAttach => self.check_attach(leader).map(|()| self.attach(leader))?,
            Standing::Continues => Ok(()),
        };
        match prepared.and_then(|()| self.lost_markers(leader)) {
            Ok(_) => self.serve(leader),
            // Only an operator gets past a lost object.
            Err(Unread::Corrupt(..)) => {
                self.oracle.deletable = self.oracle.deletable.max(tier.end);
                self.ask(leader, Change::Start { start: tier.end })
            }
            Err(_) => Ok(()),
        }
    }

    /// None if the log has another history than the bucket.
    fn gap_closer(&self, leader: usize, tier: &Tier) -> Result<Result<Option<Change>, Unread>, Violation> {
        let log = &self.replicas[leader].log;
        if self.play.has(Mutation::GapBecomesLogStart) {
            return Ok(Ok(Some(Change::Start { start: log.local_start })));
        }
        let shares_batch = || {
            let last_run = tier.ranges.last().map(|range| range.run);
            self.bucket.iter().any(|it| Some(it.range.run) == last_run && it.range.holds(log.local_start))
        };
        let base = log.base.as_ref().filter(|base| base.ranges.iter().any(|range| range.holds(tier.end)));
        let Some(base) = base.filter(|_| !self.play.has(Mutation::GapNeedsSharedBatch) || shares_batch())
        else {
            return Err(Violation { rule: NO_MISSING_RANGE, detail: format!("{log:?}, {tier:?}") });
        };
        let continues = match tier.mark.filter(|_| !self.play.has(Mutation::GapIsClosedUnchecked)) {
            Some(mark) => self.read_remote(leader, &base.ranges, tier.end - 1).map(|batch| batch == mark),
            None => Ok(true),
        };
        let ranges = between(&base.ranges, tier.end, log.local_start);
        let change = Change::CloseGap { start: tier.start, ranges, mark: base.mark };
        Ok(continues.map(|continues| continues.then_some(change)))
    }

    fn serve(&mut self, leader: usize) -> Checked {
        let held = &mut self.replicas[leader];
        held.serving = Some(held.image.epoch);
        held.high_watermark = held.tier().end.max(held.log.local_start);
        held.fetched = [0; REPLICAS];
        (held.has_proposed_run, held.owes_aborts) = (false, true);
        if !self.play.has(Mutation::WritesBeforeAborts) {
            self.abort_abandoned(leader)?;
        }
        self.raise_high_watermark(leader);
        Ok(())
    }

    /// The producers whose open transaction has ended before an upload.
    fn lost_markers(&self, leader: usize) -> Result<[bool; PRODUCERS], Unread> {
        let (held, tier) = (&self.replicas[leader], self.replicas[leader].tier());
        let mut lost = [false; PRODUCERS];
        if held.image.is_copy || tier.mark.is_none() || self.play.has(Mutation::LostMarkerStaysLost) {
            return Ok(lost);
        }
        for (producer, first) in held.log.producers_at(held.log.end(), &self.batches).into_iter().enumerate()
        {
            lost[producer] = match first {
                Some(first) if first < tier.start && !self.play.has(Mutation::AbortsBelowLogStart) => {
                    self.remote_producers(leader, &tier, tier.end)?[producer].is_some()
                }
                first => first.is_some_and(|first| first < tier.end),
            };
        }
        Ok(lost)
    }

    pub fn abort_abandoned(&mut self, leader: usize) -> Checked {
        let held = &self.replicas[leader];
        let Ok(lost) = self.lost_markers(leader) else { return Ok(()) };
        if held.image.is_copy {
            return Ok(());
        }
        let (tier, open) = (held.tier(), held.log.producers_at(held.log.end(), &self.batches));
        let is_current = held.image.epoch == self.image.epoch;
        for producer in (0..PRODUCERS).filter(|producer| open[*producer].is_some()) {
            let mut records = self.batches.unmarked(self.replicas[leader].log.last(), producer);
            records.retain(|(offset, _)| *offset >= tier.start);
            let runs = records.iter().any(|(_, transaction)| self.clients.runs(producer, *transaction));
            let is_copied = records.iter().any(|(_, transaction)| !self.clients.is_own(*transaction));
            let is_uploaded = records.iter().any(|(offset, _)| *offset < tier.end);
            if lost[producer] && !is_copied && is_current {
                let is_cut_short = runs && self.clients.is_undecided(producer);
                require(!is_cut_short, RUNNING_STAYS, || format!("{records:?} of producer {producer}"))?;
                require(!is_uploaded || !self.oracle.disks_suffice, DISKS_SUFFICE, || {
                    format!("{records:?}")
                })?;
            }
            // A failover aborts what was copied. What hangs above the bucket is no matter of the tier.
            if lost[producer] || is_copied || !(runs || is_uploaded) {
                self.append(leader, Kind::Abort { producer });
            }
        }
        self.replicas[leader].owes_aborts = false;
        Ok(())
    }

    pub fn raise_high_watermark(&mut self, leader: usize) {
        let held = &mut self.replicas[leader];
        let followers = (0..REPLICAS).filter(|replica| *replica != leader && held.image.isr[*replica]);
        let reached = followers.map(|replica| held.fetched[replica]).min().unwrap_or(held.log.end());
        held.high_watermark = held.high_watermark.max(reached);
    }

    pub fn begin_upload(&mut self, leader: usize) {
        let held = &mut self.replicas[leader];
        let (tier, epoch) = (held.tier(), held.image.epoch);
        let stable = if self.play.has(Mutation::UploadsUnstableRecords) {
            held.high_watermark
        } else {
            held.last_stable_offset(&self.batches)
        };
        if stable <= tier.end || held.image.is_turned_off {
            return;
        }
        let Some(run) = tier.run_of(epoch) else {
            held.has_proposed_run = true;
            return self.send(leader, Change::Open { start: tier.start });
        };
        let to = (tier.end + self.play.random.between(1, 10)).min(stable);
        let upload = Upload { epoch, run, from: tier.end, to };
        held.uploads.push(upload);
        self.put(leader, upload);
    }

    /// A retry reads the batches again.
    pub fn retry_put(&mut self, replica: usize) {
        let uploads = &self.replicas[replica].uploads;
        if let Some(upload) = self.play.random.pick(&uploads[uploads.len().saturating_sub(4)..]) {
            self.put(replica, upload);
        }
    }

    fn put(&mut self, replica: usize, Upload { epoch, run, from, to }: Upload) {
        let held = &self.replicas[replica];
        let Some(ids) = held.log.slice(from, to) else { return };
        let hole = held.log.hole.filter(|hole| (from..to).contains(hole));
        if (held.image.epoch != epoch && !self.play.has(Mutation::UploadIsNotChecked))
            || (hole.is_some() && !self.play.has(Mutation::UploadPassesHole))
            || (held.has_wrong_bucket && !self.play.has(Mutation::UploadsToWrongBucket))
        {
            return;
        }
        let mut object = self.make_object(run, from, held.log.producers_at(from, &self.batches), ids);
        if let Some(hole) = hole {
            object.batches[(hole - from) as usize] = None;
        }
        let change = Change::Commit { range: object.range, first: ids[0], mark: ids[ids.len() - 1] };
        self.puts.push(Put {
            object,
            reaches_bucket: !held.has_wrong_bucket,
            commit: Request { epoch, change },
        });
        let log = &mut self.replicas[replica].log;
        log.synced = log.synced.max(match self.play.mutation {
            Some(Mutation::CommitsUnflushed) => 0,
            Some(Mutation::FlushEndsWithObject) => to,
            _ => log.end(),
        });
    }

    pub fn finish_put(&mut self) -> Checked {
        if self.store_is_down || self.puts.is_empty() {
            return Ok(());
        }
        let put = self.puts.remove(self.play.soon(self.puts.len()));
        self.play.note(|| format!("  {:?}", put.object));
        self.check_new_object(&put.object)?;
        self.bucket.extend(put.reaches_bucket.then_some(put.object));
        self.requests.push(put.commit);
        Ok(())
    }

    /// Retention, DeleteRecords, or a copy that follows its source.
    pub fn delete_records(&mut self, leader: usize) {
        let held = &mut self.replicas[leader];
        let step = if self.play.random.chance(500) { 30 } else { 3 };
        let start = (held.start() + self.play.random.between(1, step)).min(held.high_watermark);
        self.oracle.deletable = self.oracle.deletable.max(start);
        let waits = held.has_proposed_run && !self.play.has(Mutation::FirstRunUndoesDeletion);
        if held.image.tier.is_none() && !waits {
            held.log.delete_below(start, &self.batches);
            self.oracle.deleted_without_tier = (held.image.epoch, start);
            return;
        }
        if self.play.has(Mutation::DeletionIsAnsweredEarly) {
            self.image.promised.raise_start(start);
        }
        self.send(leader, Change::Start { start });
    }

    pub fn fail_back(&mut self, leader: usize) -> Checked {
        let held = &self.replicas[leader];
        let (tier, end) = (held.tier(), held.log.end());
        let near = if tier.older_end > tier.start { tier.older_end.min(end) } else { end };
        let depth = if self.play.random.chance(500) { 3 } else { 12 };
        let offset = (near - self.play.random.between(0, depth)).max(0);
        let unsaved = (offset.max(tier.start)..end).find(|offset| self.read(leader, *offset).is_err());
        let is_inside = tier.start < offset && offset < tier.end;
        let mark = is_inside.then(|| self.read(leader, offset - 1));
        if unsaved.is_some() && !self.play.has(Mutation::NotNowLetsCutPass)
            || mark.is_some_and(|it| it.is_err())
        {
            return Ok(());
        }
        require(unsaved.is_none(), SAVED, || format!("offset {unsaved:?}"))?;
        // After an undo the same batches may come again.
        let shared = if self.play.random.chance(300) { end } else { offset };
        let last = held.log.last().or_else(|| self.batches.unknown(end));
        let source = self.batches.history(last)[..shared as usize].last().copied();
        self.send(leader, Change::Failback { offset, mark: mark.and_then(Result::ok), source });
        Ok(())
    }

    pub fn fail_over(&mut self, leader: usize) -> Checked {
        let held = &self.replicas[leader];
        if !held.image.is_copy || held.high_watermark < held.log.end() {
            return Ok(());
        }
        let (stable, tier) = (held.last_stable_offset(&self.batches), held.tier());
        let reopens = first_open(held.log.producers_at(stable, &self.batches)).is_some();
        let offset = match stable < tier.end {
            true if self.play.has(Mutation::FailoverCutsIntoBucket) => stable,
            is_inside if is_inside || reopens => held.log.end(),
            _ => stable,
        };
        require(offset >= tier.end, FAILOVER_KEEPS_BUCKET, || format!("{offset} in {tier:?}"))?;
        self.ask(leader, Change::Failover { offset })
    }

    pub fn add_older_records(&mut self, leader: usize) -> Checked {
        let tier = self.replicas[leader].tier();
        let from = (tier.start - self.play.random.between(1, 6)).max(0);
        if from == tier.start || tier.mark.is_none() || (self.source.len() as i64) < tier.end {
            return Ok(());
        }
        let has_markers = |to: &i64| {
            let (open, _) =
                self.batches.replay(Producers::default(), &self.source[from as usize..*to as usize]);
            first_open(open).is_none_or(|first| first >= tier.start)
                || self.play.has(Mutation::OlderRecordsLackMarkers)
        };
        let ids = (tier.start + 1..=tier.end)
            .find(has_markers)
            .and_then(|to| self.take_from_source(leader, &tier, from, to));
        ids.map_or(Ok(()), |ids| self.upload_mend(leader, tier.start, from, Producers::default(), &ids))
    }

    pub fn take_from_source(&self, leader: usize, tier: &Tier, from: i64, to: i64) -> Option<Vec<BatchId>> {
        let (at, neighbour) =
            if to < tier.end { (to, self.read(leader, to).ok()?) } else { (to - 1, tier.mark?) };
        let matches =
            self.source.get(at as usize) == Some(&neighbour) || self.play.has(Mutation::MendTrustsSource);
        let ids = self.source.get(from as usize..to as usize)?;
        (matches && self.replicas[leader].image.is_copy).then(|| ids.to_vec())
    }

    pub fn upload_mend(
        &mut self,
        leader: usize,
        seen_start: i64,
        from: i64,
        before: Producers,
        ids: &[BatchId],
    ) -> Checked {
        let epoch = self.replicas[leader].image.epoch;
        if !self.reaches_store(leader) {
            return Ok(());
        }
        self.ask(leader, Change::OpenMend)?;
        if let Some(open) = self.replicas[leader].tier().mend.filter(|_| self.image.epoch == epoch) {
            let object = self.make_object(open.run, from, before, ids);
            let commit = Request { epoch, change: Change::Mend { range: object.range, seen_start } };
            self.puts.push(Put { object, reaches_bucket: true, commit });
        }
        Ok(())
    }
}
