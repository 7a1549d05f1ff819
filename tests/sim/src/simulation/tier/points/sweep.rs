//! The sweep. It reads the points at one time, and lists and deletes the objects at any later time.

use std::rc::Rc;

use super::super::ranges::{Range, Run};
use super::super::{Mutation, Play};
use super::MISSED_POINTS;
use super::audit::{Audit, TermChange};
use super::image::{Bucket, Image, PointName};

pub struct Sweep {
    owner: usize,
    /// The newest listed point and those that it lists, oldest first.
    kept: Vec<Rc<Image>>,
    adopted: Vec<usize>,
    /// The sweeper's own metadata.
    now: Rc<Image>,
    /// The points that the bucket had at first, except those that prove forgotten uploads.
    judged: Vec<PointName>,
    forgotten: Vec<Range>,
}

impl Sweep {
    /// None if nothing may be deleted.
    pub fn plan(
        image: &Rc<Image>,
        bucket: &Bucket,
        unreadable: Option<PointName>,
        play: &Play,
    ) -> Option<Sweep> {
        if bucket.releases[image.owner].is_some()
            || (bucket.has_other_history(image) && !play.has(Mutation::SweepIgnoresOtherHistory))
        {
            return None;
        }
        let newest = bucket.point(image.points.last()?.name)?;
        let mut kept = Vec::new();
        for listed in &newest.points {
            match bucket.point(listed.name).filter(|_| unreadable != Some(listed.name)) {
                Some(point) => kept.push(point),
                None if play.has(Mutation::SweepSkipsUnreadablePoint) => {}
                None => return None,
            }
        }
        kept.push(newest);
        if kept[0].points.is_empty() && !play.has(Mutation::YoungClusterSweeps) {
            return None;
        }
        let mut adopted = if kept[0].owner == image.owner { kept[0].adopted.clone() } else { Vec::new() };
        adopted.retain(|owner| {
            let is_checked = |at: u64| kept[0].offset >= at || play.has(Mutation::SweepPrecedesCheck);
            bucket.release_of(*owner, play).is_some_and(|it| it.adopter == image.owner && is_checked(it.at))
                || play.has(Mutation::NewOwnerKeepsAdoptions)
        });
        let judged = Vec::from_iter(bucket.points.iter().map(|(point, _)| point.position()));
        let sweep =
            Sweep { owner: image.owner, kept, adopted, now: image.clone(), judged, forgotten: Vec::new() };
        sweep.spare_forgotten(&Audit { now: image, bucket, folder: image.owner, play })
    }

    /// Disks that go back begin a new term, and the time that they forget need not have left a point.
    fn spare_forgotten(mut self, audit: &Audit<'_>) -> Option<Sweep> {
        for change in audit.term_changes() {
            let TermChange { before, after } = &change;
            if before.offset >= self.kept[0].offset {
                continue;
            }
            // A clone begins a new term too, and only the original's next point gives it away.
            let passed = audit.now.points.last()?.time - after.points.last()?.time;
            if passed.abs() < MISSED_POINTS * before.interval
                && !audit.play.has(Mutation::SweepOutrunsOriginal)
            {
                return None;
            }
            let forgotten = audit.of_term_change(&change);
            if !forgotten.is_empty() && !audit.play.has(Mutation::SweepTakesForgottenUploads) {
                self.forgotten.extend(forgotten);
                self.judged.retain(|name| ![before.position(), after.position()].contains(name));
            }
        }
        Some(self)
    }

    /// The points that say what is open or newer.
    fn judges(&self, play: &Play) -> &[Rc<Image>] {
        &self.kept[if play.has(Mutation::SweepJudgesByNewestPoint) { self.kept.len() - 1 } else { 0 }..]
    }

    fn covers(&self, name: Run, play: &Play) -> bool {
        let oldest = &self.judges(play)[0];
        let is_newer = oldest.owner != self.owner || name.offset > oldest.offset;
        self.adopted.contains(&name.owner) || (name.owner == self.owner && !is_newer)
    }

    pub fn deletes_point(&self, name: PointName, play: &Play) -> bool {
        self.covers(name, play)
            && self.judged.contains(&name)
            && self.kept.iter().all(|point| point.position() != name)
    }

    pub fn deletes(&self, object: &Range, play: &Play) -> bool {
        let is_own = object.run.owner == self.owner;
        if !(self.covers(object.run, play) || (is_own && play.has(Mutation::SweepTakesNewerRuns))) {
            return false;
        }
        let skipped = if play.has(Mutation::SweepIgnoresListedPoints) { self.kept.len() - 1 } else { 0 };
        let may_be_committed =
            self.judges(play).iter().chain([&self.now]).flat_map(|point| &point.topics).any(|topic| {
                let is_above_start = object.to > topic.tier.start;
                let is_mend =
                    topic.tier.mend.is_some_and(|open| open.run == object.run && open.epoch == topic.epoch);
                let is_open = topic.tier.run_of(topic.epoch) == Some(object.run);
                (is_mend && (is_above_start || !play.has(Mutation::SweepTrimsMend)))
                    || (is_open && is_above_start && !play.has(Mutation::SweepTakesOpenRuns))
            });
        let is_spared = self.now.names(object) || self.forgotten.iter().any(|range| range.touches(object));
        !may_be_committed && !is_spared && !self.kept[skipped..].iter().any(|point| point.names(object))
    }
}
