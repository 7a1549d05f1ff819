//! Adoptions, and what else depends on the folders that a sweep covers.

use super::super::Mutation;
use super::super::ranges::Range;
use super::audit::Audit;
use super::image::{Image, Release};
use super::{HOUR, MISSED_POINTS, PRODUCTION, World};

impl World<'_> {
    pub fn adopt(&mut self, cluster: usize, owner: usize, accepts_loss: bool) {
        let image = &self.clusters[cluster].image;
        if owner == image.owner {
            if accepts_loss && cluster == PRODUCTION {
                self.give_up_spared();
            }
            return;
        }
        let is_asked = |other: usize| match self.play.mutation {
            Some(Mutation::AdoptionAsksOneOwner) => other == owner,
            _ => other != image.owner,
        };
        let somebody_lives =
            (0..self.bucket.releases.len()).any(|other| is_asked(other) && self.may_run(other));
        let has_gap =
            image.topics.iter().any(|it| !it.gap.is_empty()) && !self.play.has(Mutation::AdoptsDespiteGap);
        if somebody_lives || has_gap || self.bucket.lacks_newest_listed(image) || self.now <= HOUR {
            return;
        }
        let audit = Audit { now: image, bucket: &self.bucket, folder: owner, play: self.play };
        let is_noted = self.bucket.release_of(owner, self.play).is_some_and(|it| it.adopter == image.owner);
        let is_known = image.adopted.contains(&owner) || self.play.has(Mutation::ForgottenAdoptionCounts);
        if !(is_noted && is_known) {
            let forgotten = audit.of_folder();
            if accepts_loss {
                self.promises.give_up_named(&forgotten, &self.bucket);
            } else if !forgotten.is_empty() && !self.play.has(Mutation::AdoptsForgottenRecords) {
                return;
            }
            let others = (0..self.bucket.releases.len()).filter(|other| *other != image.owner);
            let newest_points = Vec::from_iter(others.map(|other| (other, self.bucket.newest_offset(other))));
            self.bucket.releases[owner] =
                Some(Release { adopter: image.owner, at: image.offset, newest_points });
        }
        let adopted = &mut self.clusters[cluster].image.adopted;
        adopted.retain(|adopted| *adopted != owner);
        adopted.push(owner);
    }

    fn may_run(&self, owner: usize) -> bool {
        let quiet_time = |point: &Image| match self.play.mutation {
            Some(Mutation::QuietTimeIsFixed) => HOUR,
            _ => HOUR.max(MISSED_POINTS * point.interval - 1),
        };
        self.bucket
            .points
            .iter()
            .any(|(point, time)| point.owner == owner && self.now - time <= quiet_time(point))
    }

    /// The sweep spares forgotten uploads in its own folder only as long as it has the points that prove them.
    fn give_up_spared(&mut self) {
        let now = &self.clusters[PRODUCTION].image;
        let Some(oldest) = now.points.first().filter(|_| !self.bucket.has_other_history(now)) else { return };
        let audit = Audit { now, bucket: &self.bucket, folder: now.owner, play: self.play };
        let mut changes = audit.term_changes();
        changes.retain(|change| change.before.offset < oldest.name.offset);
        let forgotten = Vec::from_iter(changes.iter().flat_map(|change| audit.of_term_change(change)));
        if forgotten.is_empty() {
            return;
        }
        self.promises.give_up_named(&forgotten, &self.bucket);
        self.bucket
            .points
            .retain(|(point, _)| changes.iter().all(|it| it.before.position() != point.position()));
    }

    /// Whether some listed point keeps each sweep from these ranges of an unlisted point.
    pub fn has_anchor(&self, cluster: usize, ranges: &[Range]) -> bool {
        let image = &self.clusters[cluster].image;
        let is_stranger = |owner: usize| owner != image.owner && !image.earlier.contains(&owner);
        if ranges.iter().any(|range| is_stranger(range.run.owner) && self.may_run(range.run.owner))
            && !self.play.has(Mutation::RestoresFromRunningRehearsal)
        {
            return false;
        }
        // A known limit: a clone's first point stops neither the clone's own sweep, nor one that has begun.
        let is_stopped = self.bucket.has_other_history(image) && !self.had_clone;
        let spares = |anchor: &Image, range: &Range| {
            let release = self.bucket.release_of(range.run.owner, self.play);
            let is_swept = match release.filter(|release| release.adopter == image.owner) {
                Some(release) => anchor.offset >= release.at,
                None => range.run.owner == image.owner && range.run.offset <= anchor.offset,
            };
            let is_needed = |from| anchor.needs(&Range { run: range.run, from, to: from + 1 });
            is_stopped || !is_swept || (range.from..range.to).all(is_needed)
        };
        let mut anchors = image.points.iter().filter_map(|listed| self.bucket.point(listed.name));
        anchors.any(|anchor| ranges.iter().all(|range| spares(&anchor, range)))
    }
}
