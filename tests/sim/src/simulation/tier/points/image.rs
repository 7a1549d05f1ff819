//! The metadata of a cluster, and the bucket that all clusters share.

use std::rc::Rc;

use super::super::ranges::{BatchId, Range, Run, Tier};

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
    pub adopted: Vec<usize>,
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

#[derive(Default)]
pub struct Bucket {
    pub objects: Vec<Object>,
    /// Each with the time at which the store took it.
    pub points: Vec<(Rc<Image>, i64)>,
    /// For each owner, the adopter that its `owner` object names.
    pub adopters: Vec<Option<usize>>,
}

impl Bucket {
    pub fn point(&self, name: PointName) -> Option<Rc<Image>> {
        self.points.iter().find(|(point, _)| point.position() == name).map(|(point, _)| point.clone())
    }

    /// In a run of one epoch any object would do. The highest epoch gives a run of several epochs its best chance.
    pub fn read(&self, run: Run, offset: i64) -> Option<BatchId> {
        let holding = self.objects.iter().filter(|it| it.range.run == run && it.range.holds(offset));
        holding.max_by_key(|it| it.epoch).map(|it| it.batches[(offset - it.range.from) as usize])
    }
}
