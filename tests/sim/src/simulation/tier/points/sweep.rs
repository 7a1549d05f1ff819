//! The sweep. It reads the points at one time, and lists and deletes the objects at any later time.

use std::rc::Rc;

use super::super::ranges::{Range, Run};
use super::super::{Mutation, Play};
use super::image::{Bucket, Image, PointName};

pub struct Sweep {
    owner: usize,
    /// The newest listed point and those that it lists, oldest first.
    kept: Vec<Rc<Image>>,
    adopted: Vec<usize>,
}

impl Sweep {
    /// None if nothing may be deleted.
    pub fn plan(image: &Image, bucket: &Bucket, unreadable: Option<PointName>, play: &Play) -> Option<Sweep> {
        let mut own =
            bucket.points.iter().map(|(point, _)| point.position()).filter(|it| it.owner == image.owner);
        let may_be_foreign = own.any(|name| !image.has_passed(name));
        if bucket.adopters[image.owner].is_some()
            || (may_be_foreign && !play.has(Mutation::SweepIgnoresOtherHistory))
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
            bucket.adopters[*owner] == Some(image.owner) || play.has(Mutation::NewOwnerKeepsAdoptions)
        });
        Some(Sweep { owner: image.owner, kept, adopted })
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
        self.covers(name, play) && self.kept.iter().all(|point| point.position() != name)
    }

    pub fn deletes(&self, object: &Range, play: &Play) -> bool {
        let is_own = object.run.owner == self.owner;
        if !(self.covers(object.run, play) || (is_own && play.has(Mutation::SweepTakesNewerRuns))) {
            return false;
        }
        let skipped = if play.has(Mutation::SweepIgnoresListedPoints) { self.kept.len() - 1 } else { 0 };
        let may_be_committed = self.judges(play).iter().flat_map(|point| &point.topics).any(|topic| {
            let is_above_start = object.to > topic.tier.start;
            let is_mend =
                topic.tier.mend.is_some_and(|open| open.run == object.run && open.epoch == topic.epoch);
            let is_open = topic.tier.run_of(topic.epoch) == Some(object.run);
            (is_mend && (is_above_start || !play.has(Mutation::SweepTrimsMend)))
                || (is_open && is_above_start && !play.has(Mutation::SweepTakesOpenRuns))
        });
        !may_be_committed && !self.kept[skipped..].iter().any(|point| point.names(object))
    }
}
