//! PURE: which objects a sweep may delete. It judges only by restore points, so a stale sweeper is harmless (ADR 105).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use common::ids::*;
use common::metadata::tier::{Owner, RemoteRange, Run};
use common::metadata::{History, MetadataImage};

use super::format::{Lists, PointName};
use crate::paths::Place;

/// The ranges, and the offsets that a leader may still commit.
pub fn needs_of(image: &MetadataImage) -> Vec<RemoteRange> {
    let mut needs = Vec::new();
    for (id, tier) in &image.tiers.partitions {
        needs.extend(tier.ranges.iter().cloned());
        let Some(epoch) = image.partition(*id).map(|it| it.registration.leader_epoch) else { continue };
        for (run, from) in [(tier.run_of(epoch), tier.log_start), (tier.mend_run_of(epoch), Offset::ZERO)] {
            needs.extend(run.map(|run| RemoteRange { run: run.clone(), from, end: Offset(i64::MAX) }));
        }
    }
    for (id, state) in &image.tiers.chains {
        needs.extend(
            image.partition(*id).into_iter().flat_map(|it| state.needs(it.registration.leader_epoch)),
        );
    }
    needs
}

/// Whether a point of the present owner proves that a clone runs, or that disks were put back.
pub fn is_foreign(image: &MetadataImage, offset: MetadataOffset, term: Term) -> bool {
    // The image forgets very old terms.
    image.history(offset, term) != History::Shared
        && image.tiers.point(offset).is_none_or(|listed| listed.term != term)
}

/// The earlier owners of this cluster id whose folders no sweep covers.
pub fn due_for_adoption(image: &MetadataImage) -> Vec<OwnerId> {
    let cluster_id = image.tiers.owner.as_ref().map(|owner| &owner.cluster_id);
    let earlier = image.tiers.earlier_owners.iter().filter(|earlier| earlier.adopted_ms.is_none());
    earlier.filter(|it| Some(&it.owner.cluster_id) == cluster_id).map(|it| it.owner.id).collect()
}

/// The parts of `offsets` that lie in none of the holes, in ascending order.
pub fn outside(offsets: Range<Offset>, holes: impl Iterator<Item = Range<Offset>>) -> Vec<Range<Offset>> {
    let mut parts = Vec::from_iter(Some(offsets));
    for hole in holes.filter(|hole| !hole.is_empty()) {
        let sides =
            |part: Range<Offset>| [part.start..part.end.min(hole.start), part.start.max(hole.end)..part.end];
        parts = parts.into_iter().flat_map(sides).filter(|part| !part.is_empty()).collect();
    }
    parts
}

/// The union of needs. It grows with the runs, and neither with the points nor with the objects.
#[derive(Debug, Default)]
pub struct Needed(BTreeMap<Run, Vec<Range<Offset>>>);

impl Needed {
    pub fn add(&mut self, needs: Vec<RemoteRange>) {
        for RemoteRange { run, mut from, mut end } in needs {
            let known = self.0.entry(run).or_default();
            known.retain(|other| {
                let is_apart = other.end < from || end < other.start;
                if !is_apart {
                    (from, end) = (from.min(other.start), end.max(other.end));
                }
                is_apart
            });
            known.push(from..end);
        }
    }

    pub fn forget(&mut self, run: &Run) {
        self.0.remove(run);
    }

    pub fn touches(&self, run: &Run, offsets: Range<Offset>) -> bool {
        self.0
            .get(run)
            .is_some_and(|all| all.iter().any(|it| it.start < offsets.end && offsets.start < it.end))
    }

    /// The parts of `offsets` that are not needed.
    pub fn without(&self, run: &Run, offsets: Range<Offset>) -> Vec<Range<Offset>> {
        outside(offsets, self.0.get(run).into_iter().flatten().cloned())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// What a sweep may delete in one folder, unless it is kept or needed. Anything newer may be unknown to its points.
#[derive(Clone, Copy, Debug)]
pub struct Reach {
    pub last_point: MetadataOffset,
    pub last_run: Option<RunId>,
}

impl Reach {
    pub const ALL: Reach = Reach { last_point: MetadataOffset(i64::MAX), last_run: Some(RunId(i64::MAX)) };
}

#[derive(Debug)]
pub struct Sweep {
    kept: BTreeSet<PointName>,
    oldest: MetadataOffset,
    /// They come from the oldest kept point. An adoption shows there one window later.
    adopted: Vec<Owner>,
    reaches: BTreeMap<Owner, Reach>,
    /// The caller adds the needs of each kept point.
    pub needed: Needed,
}

impl Sweep {
    /// `kept` has the points that the newest listed point lists, and then that point. `lists` are those of the first.
    ///
    /// `None`: nothing may be deleted yet. Under a new owner, all objects are newer than the oldest point. And in a
    /// cluster's first window, no point may have given a clone away.
    pub fn new(owner: &Owner, kept: &[PointName], lists: Lists) -> Option<Sweep> {
        let oldest = kept.first().filter(|oldest| oldest.owner == *owner && !lists.points.is_empty())?.offset;
        // A recovery can forget higher offsets than the present ones, so nothing in an adopted folder is newer.
        let mut reaches = BTreeMap::from_iter(lists.adopted.iter().map(|owner| (owner.clone(), Reach::ALL)));
        reaches.insert(owner.clone(), Reach { last_point: oldest, last_run: lists.last_run });
        Some(Sweep { oldest, adopted: lists.adopted, ..Sweep::within(reaches, kept) })
    }

    /// For a backup, whose claim shows that it is the only writer.
    pub fn within(reaches: BTreeMap<Owner, Reach>, kept: &[PointName]) -> Sweep {
        let (kept, oldest) = (kept.iter().cloned().collect(), MetadataOffset::ZERO);
        Sweep { kept, oldest, adopted: Vec::new(), reaches, needed: Needed::default() }
    }

    /// Keeps a point that has left the window, but not the objects that it names.
    pub fn keep(&mut self, point: PointName) {
        self.kept.insert(point);
    }

    /// Whether each kept point knows all that the metadata had at this offset.
    pub fn has_passed(&self, offset: MetadataOffset) -> bool {
        self.oldest >= offset
    }

    /// The sweep covers such a folder only while its objects `owner` and `adoption` name this cluster's owner.
    pub fn adopted(&self) -> &[Owner] {
        &self.adopted
    }

    pub fn deletes(&self, folder: &Owner, place: &Place) -> bool {
        let Some(reach) = self.reaches.get(folder) else { return false };
        match place {
            Place::Owner => false,
            Place::Point(offset, term) => {
                let name = PointName { owner: folder.clone(), offset: *offset, term: *term };
                *offset <= reach.last_point && !self.kept.contains(&name)
            }
            Place::Log(run, name) => {
                Some(run.number) <= reach.last_run && !self.needed.touches(run, name.offsets())
            }
        }
    }
}
