//! Which records of a folder an earlier state of the cluster still had, and the present one lacks.

use std::rc::Rc;

use super::super::ranges::{Range, Run};
use super::super::{Mutation, Play};
use super::image::{Bucket, Image};

/// The topic whose records a run holds.
#[derive(Clone, Copy)]
struct Home {
    topic: usize,
    /// The cluster's own history had the topic at this metadata offset, so it knows each later deletion.
    known_at: Option<u64>,
}

struct Claim {
    range: Range,
    home: Option<Home>,
}

/// Two successive points of one history under different terms.
pub struct TermChange {
    pub before: Rc<Image>,
    pub after: Rc<Image>,
}

pub struct Audit<'a> {
    pub now: &'a Image,
    pub bucket: &'a Bucket,
    pub folder: usize,
    pub play: &'a Play,
}

fn from_offset(run: Run, from: i64) -> Range {
    Range { run, from, to: i64::MAX }
}

impl Audit<'_> {
    pub fn term_changes(&self) -> Vec<TermChange> {
        let mut firsts = self.bucket.points_of(self.folder);
        firsts.retain(|it| {
            self.now.has_passed(it.position()) || !self.play.has(Mutation::AuditIgnoresForgottenTerms)
        });
        firsts.sort_by_key(|point| point.position().term);
        firsts.dedup_by_key(|point| point.position().term);
        Vec::from_iter(firsts.into_iter().filter_map(|after| {
            let before = self.bucket.point(after.points.last()?.name)?;
            let is_change = before.owner == self.folder && before.position().term != after.position().term;
            is_change.then_some(TermChange { before, after })
        }))
    }

    /// Whether an owner from which this cluster descends has checked the folder, and may have swept a part of it. A
    /// restore that let the check pass is known only if a later point has it.
    fn was_judged(&self) -> bool {
        let adopter = self.bucket.release_of(self.folder, self.play).map(|release| release.adopter);
        adopter.filter(|it| *it == self.now.owner || self.now.earlier.contains(it)).is_some_and(|adopter| {
            self.bucket.newest_offset(self.folder).is_none()
                || self.bucket.points_of(adopter).last().is_some_and(|it| it.adopted.contains(&self.folder))
                || self.play.has(Mutation::ForgottenAdoptionCounts)
        })
    }

    /// What an adoption would give to the sweep. Each range has one offset.
    pub fn of_folder(&self) -> Vec<Range> {
        let was_judged = self.was_judged();
        let mut tips = Vec::new();
        for owner in (0..self.bucket.releases.len()).filter(|owner| !was_judged || *owner != self.folder) {
            let mut rest = self.bucket.points_of(owner);
            rest.retain(|point| owner != self.now.owner || !self.now.has_passed(point.position()));
            while let Some(tip) = rest.pop() {
                let is_single = self.play.has(Mutation::AuditReadsOneHistory);
                rest.retain(|older| !is_single && !tip.has_passed(older.position()));
                tips.push(tip);
            }
        }
        if was_judged {
            return self.forgotten(&tips, &[], Vec::new());
        }
        let mut changes = self.term_changes();
        changes.retain(|_| !self.play.has(Mutation::AuditIgnoresTermChanges));
        self.forgotten(&tips, &changes, self.bucket.runs_of(self.folder))
    }

    /// In the folder of the present owner.
    pub fn of_term_change(&self, change: &TermChange) -> Vec<Range> {
        self.forgotten(&[], std::slice::from_ref(change), self.bucket.runs_of(self.folder))
    }

    /// A tip is the newest point of one history. `runs` may have records that no point knows.
    fn forgotten(&self, tips: &[Rc<Image>], changes: &[TermChange], mut runs: Vec<Run>) -> Vec<Range> {
        let mut claims = Vec::new();
        for tip in tips.iter().filter(|tip| !self.now.has_passed(tip.position())) {
            for topic in tip.topics.iter().filter(|_| !self.play.has(Mutation::AuditIgnoresPoints)) {
                let home = Some(Home { topic: topic.id, known_at: None });
                claims.extend(topic.tier.ranges.iter().map(|range| Claim { range: *range, home }));
            }
        }
        let own_tips = || tips.iter().filter(|tip| tip.owner == self.folder);
        for point in own_tips().chain(changes.iter().map(|change| &change.before)) {
            let known_at = self.now.has_passed(point.position()).then_some(point.offset);
            for topic in point.topics.iter().filter(|_| !self.play.has(Mutation::AuditIgnoresOpenRuns)) {
                let home = Some(Home { topic: topic.id, known_at });
                let open = topic.tier.run_of(topic.epoch);
                claims.extend(open.map(|run| Claim { range: from_offset(run, topic.tier.end), home }));
            }
        }
        runs.retain(|run| {
            let is_seen = (self.folder == self.now.owner && self.now.has_term(run.term))
                || own_tips().any(|tip| run.offset <= tip.offset && tip.has_term(run.term));
            let is_between = |TermChange { before, after }: &TermChange| {
                run.offset > before.offset
                    && (before.position().term..after.position().term).contains(&run.term)
            };
            (!is_seen || changes.iter().any(is_between)) && !self.play.has(Mutation::AuditIgnoresNewRuns)
        });
        let witnesses = || tips.iter().chain(changes.iter().map(|change| &change.after)).map(|it| &**it);
        for run in runs {
            let home = [self.now].into_iter().chain(witnesses()).find_map(|image| self.home_in(image, run));
            claims.push(Claim { range: from_offset(run, 0), home });
        }
        let objects = self.bucket.objects.iter().filter(|object| object.range.run.owner == self.folder);
        let records = objects.map(|it| it.range).flat_map(|Range { run, from, to }| {
            (from..to).map(move |offset| Range { run, from: offset, to: offset + 1 })
        });
        Vec::from_iter(records.filter(|record| {
            claims.iter().any(|claim| claim.range.touches(record) && self.is_lacking(record, claim.home))
                && !self.now.needs(record)
        }))
    }

    fn home_in(&self, image: &Image, run: Run) -> Option<Home> {
        let topic = image.topics.iter().find(|topic| {
            let open = topic.tier.open.iter().chain(&topic.tier.mend).map(|open| open.run);
            topic.tier.ranges.iter().map(|range| range.run).chain(open).any(|other| other == run)
        })?;
        Some(Home { topic: topic.id, known_at: self.now.has_passed(image.position()).then_some(run.offset) })
    }

    /// The cluster has not deleted the record itself, and has no equal batch in another run.
    fn is_lacking(&self, record: &Range, home: Option<Home>) -> bool {
        let (offset, batch) = (record.from, self.bucket.read(record.run, record.from));
        let topics = || self.now.topics.iter().filter(|it| home.is_none_or(|home| home.topic == it.id));
        let mut ranges = topics().flat_map(|topic| &topic.tier.ranges).filter(|range| range.holds(offset));
        let is_equal =
            |run| self.bucket.read(run, offset) == batch || self.play.has(Mutation::AuditComparesOffsets);
        if ranges.any(|range| is_equal(range.run)) {
            return false;
        }
        let Some(Home { known_at, .. }) = home else { return true };
        let Some(topic) = topics().next() else { return known_at.is_none() };
        let is_cut = topic.cuts.iter().any(|(id, cut)| known_at.is_some_and(|at| *id > at) && *cut <= offset);
        offset >= topic.tier.start && !is_cut
    }
}
