//! The metadata of a cluster, and the bucket that all clusters share.

use std::rc::Rc;

use super::super::ranges::{BatchId, Range, Run, Tier};
use super::super::{Mutation, Play};

#[derive(Clone, Debug, Default)]
pub struct Topic {
    pub id: usize,
    pub epoch: u32,
    pub tier: Tier,
    /// The metadata offset and the log offset of each cut.
    pub cuts: Vec<(u64, i64)>,
    /// Commits that a recovery has forgotten, and that the leader's base note knows.
    pub gap: Vec<Range>,
    /// For the oracle: each batch with its leader epoch, from offset 0 to the log end.
    pub batches: Vec<(BatchId, u32)>,
    /// The committed offset of a group.
    pub group: i64,
}

/// A point is named like a run.
pub type PointName = Run;

#[derive(Clone, Copy, Debug)]
pub struct Listed {
    pub name: PointName,
    /// By the controller's clock.
    pub time: i64,
    /// For the oracle.
    pub true_time: i64,
}

#[derive(Clone, Debug, Default)]
pub struct Image {
    pub offset: u64,
    /// The first offset of each term.
    pub terms: Vec<(u64, u32)>,
    pub owner: usize,
    pub earlier: Vec<usize>,
    pub adopted: Vec<usize>,
    /// The pause between points. It is a broker key, and each point declares it.
    pub interval: i64,
    pub topics: Vec<Topic>,
    /// Oldest first.
    pub points: Vec<Listed>,
}

impl Image {
    pub fn position(&self) -> Run {
        Run { owner: self.owner, offset: self.offset, term: self.terms.last().map_or(0, |(_, term)| *term) }
    }

    pub fn has_passed(&self, name: PointName) -> bool {
        let term = self.terms.iter().rfind(|(first, _)| *first <= name.offset).map_or(0, |(_, term)| *term);
        name.offset <= self.offset && term == name.term
    }

    pub fn has_term(&self, term: u32) -> bool {
        term == 0 || self.terms.iter().any(|(_, known)| *known == term)
    }

    /// A range names the object, or a leader may still commit it.
    pub fn needs(&self, object: &Range) -> bool {
        self.names(object)
            || self.topics.iter().any(|Topic { tier, epoch, .. }| {
                tier.mend.is_some_and(|open| (open.run, open.epoch) == (object.run, *epoch))
                    || (tier.run_of(*epoch) == Some(object.run) && object.to > tier.start)
            })
    }

    pub fn lists(&self, name: PointName) -> bool {
        self.points.iter().any(|listed| listed.name == name)
    }

    pub fn names(&self, object: &Range) -> bool {
        self.topics.iter().flat_map(|topic| &topic.tier.ranges).any(|range| range.touches(object))
    }
}

#[derive(Clone, Debug)]
pub struct Object {
    pub range: Range,
    pub epoch: u32,
    pub batches: Vec<BatchId>,
}

/// What an adoption writes into a folder.
#[derive(Clone)]
pub struct Release {
    pub adopter: usize,
    /// The adoption was checked against the metadata at this offset.
    pub at: u64,
    /// The offset of each other owner's newest point at that time.
    pub newest_points: Vec<(usize, Option<u64>)>,
}

#[derive(Clone, Default)]
pub struct Bucket {
    pub objects: Vec<Object>,
    /// Each with the time at which the store took it.
    pub points: Vec<(Rc<Image>, i64)>,
    /// For each owner.
    pub releases: Vec<Option<Release>>,
}

impl Bucket {
    pub fn point(&self, name: PointName) -> Option<Rc<Image>> {
        self.points.iter().find(|(point, _)| point.position() == name).map(|(point, _)| point.clone())
    }

    /// In the order of their offsets.
    pub fn points_of(&self, owner: usize) -> Vec<Rc<Image>> {
        let mut points =
            Vec::from_iter(self.points.iter().map(|(it, _)| it).filter(|it| it.owner == owner).cloned());
        points.sort_by_key(|point| (point.offset, point.position().term));
        points
    }

    pub fn newest_offset(&self, owner: usize) -> Option<u64> {
        self.points.iter().filter(|(point, _)| point.owner == owner).map(|(point, _)| point.offset).max()
    }

    pub fn runs_of(&self, owner: usize) -> Vec<Run> {
        let mut runs =
            Vec::from_iter(self.objects.iter().map(|it| it.range.run).filter(|run| run.owner == owner));
        runs.sort_by_key(|run| (run.offset, run.term));
        runs.dedup();
        runs
    }

    pub fn lacks_newest_listed(&self, image: &Image) -> bool {
        image.points.last().is_some_and(|newest| self.point(newest.name).is_none())
    }

    pub fn has_other_history(&self, image: &Image) -> bool {
        self.points.iter().any(|(point, _)| point.owner == image.owner && !image.has_passed(point.position()))
    }

    /// None also if an owner that seemed to have stopped has written a point since.
    pub fn release_of(&self, owner: usize, play: &Play) -> Option<&Release> {
        self.releases[owner].as_ref().filter(|release| {
            play.has(Mutation::SweepIgnoresLaterPoints)
                || release.newest_points.iter().all(|(other, noted)| self.newest_offset(*other) <= *noted)
        })
    }

    /// In a run of one epoch any object would do. The highest epoch gives a run of several epochs its best chance.
    pub fn read(&self, run: Run, offset: i64) -> Option<BatchId> {
        let holding = self.objects.iter().filter(|it| it.range.run == run && it.range.holds(offset));
        holding.max_by_key(|it| it.epoch).map(|it| it.batches[(offset - it.range.from) as usize])
    }
}
