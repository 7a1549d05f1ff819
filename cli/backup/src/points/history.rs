//! PURE: what the summaries of a backup's restore points tell together. It takes one summary at a time, the newest
//! first, and keeps little of each, because a backup can have thousands of points.

use std::collections::BTreeMap;

use broker_tier::points::format::{PointName, Summary, TieredTopic};
use broker_tier::points::wipes::{Cause, Loss, is_deleted_at_source};
use common::ids::{MetadataOffset, Offset, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::LossCause;
use common::words::{count, total};

use super::judge::Incident;
use crate::points::is_restorable;

pub struct Point {
    pub id: i64,
    pub name: PointName,
    /// Of its moment. For an unreadable point, when the store has got it.
    pub time_ms: i64,
    /// The error says why the point cannot be read.
    pub content: Result<Content, String>,
}

pub struct Content {
    pub offsets: i64,
    /// `None`: the point is from before metadata level 5, and does not tell.
    pub late_partitions: Option<usize>,
    pub lacks_groups: bool,
}

/// A topic that the source no longer has at the newest point.
struct Gone {
    incident: Incident,
    /// The place in `points` of the oldest one that shows the deletion, as far as the walk has come.
    shown_by: Option<usize>,
    /// The walk has reached a point from before the deletion.
    is_dated: bool,
}

pub struct History {
    /// The newest first.
    pub points: Vec<Point>,
    newest: MetadataImage,
    wipes: BTreeMap<(TopicId, MetadataOffset), (Loss, usize)>,
    gone: BTreeMap<TopicId, Gone>,
    /// The partitions of which the newest point tells no time, with their ends. A restart makes its writer forget them.
    undated: BTreeMap<TopicIdPartition, Offset>,
    /// What older points tell of those partitions.
    pub complete_ms: BTreeMap<TopicIdPartition, i64>,
}

impl Point {
    pub fn is_complete(&self) -> bool {
        self.content.as_ref().is_ok_and(|it| it.late_partitions == Some(0) && !it.lacks_groups)
    }

    pub fn notes(&self) -> Vec<String> {
        let content = match &self.content {
            Ok(content) => content,
            Err(why) => return vec![format!("unreadable: {why}")],
        };
        let late = content.late_partitions.filter(|late| *late > 0).map(|late| count(late, "late partition"));
        late.into_iter().chain(content.lacks_groups.then(|| "lacks some groups".to_owned())).collect()
    }
}

impl Gone {
    fn new(topic: &str, id: TopicId, (point, point_ms): (i64, i64)) -> Gone {
        let incident =
            Incident { has_records: false, ..Incident::new(topic, id, LossCause::Deleted, point, point_ms) };
        Gone { incident, shown_by: None, is_dated: false }
    }
}

fn offsets_of(topic: &TieredTopic) -> i64 {
    total(topic.partitions.iter().map(|offsets| offsets.end.0.saturating_sub(offsets.start.0)))
}

fn end_of(topic: &TieredTopic, partition: i32) -> Option<Offset> {
    Some(topic.partitions.get(usize::try_from(partition).ok()?)?.end)
}

impl History {
    /// The arguments are those of the newest readable point, which must be added too.
    pub fn new(id: i64, summary: &Summary, snapshot: &MetadataImage) -> History {
        let topics = snapshot.topics.by_id.values();
        let gone = topics.filter(|topic| is_restorable(&topic.name) && is_deleted_at_source(topic));
        let gone = gone.map(|topic| (topic.id, Gone::new(&topic.name, topic.id, (id, summary.written_ms))));
        let late = summary.moment.iter().flat_map(|moment| &moment.late);
        let undated = late
            .filter(|(_, complete_ms)| complete_ms.is_none())
            .map(|(id, _)| (*id, snapshot.saved(*id).map_or(Offset::ZERO, |log| log.remote_end)));
        History {
            points: Vec::new(),
            newest: snapshot.clone(),
            wipes: BTreeMap::new(),
            gone: gone.collect(),
            undated: undated.collect(),
            complete_ms: BTreeMap::new(),
        }
    }

    pub fn add_unreadable(&mut self, id: i64, name: PointName, time_ms: i64, why: String) {
        self.points.push(Point { id, name, time_ms, content: Err(why) });
    }

    pub fn add(&mut self, id: i64, name: PointName, summary: &Summary) {
        let (place, newer) = (self.points.len(), self.points.iter().rposition(|point| point.content.is_ok()));
        let mut offsets = 0_i64;
        for (index, topic) in summary.topics.iter().enumerate().filter(|(_, it)| is_restorable(&it.name)) {
            offsets = offsets.saturating_add(offsets_of(topic));
            self.date_partitions(topic, summary);
            if self.newest.topic_by_id(topic.id).is_none() {
                let new = || Gone::new(&topic.name, topic.id, (id, summary.written_ms));
                self.gone.entry(topic.id).or_insert_with(new);
            }
            let Some(gone) = self.gone.get_mut(&topic.id) else { continue };
            let incident = &mut gone.incident;
            if !incident.has_records && offsets_of(topic) > 0 {
                (incident.has_records, incident.point, incident.point_ms) = (true, id, summary.written_ms);
            }
            let watched = summary.watch.as_ref().and_then(|watch| watch.topics.get(index));
            if !gone.is_dated {
                gone.is_dated = !watched.is_some_and(|watched| watched.is_deleted_at_source);
                gone.shown_by = if gone.is_dated { newer } else { Some(place) };
                incident.last_alive = gone.is_dated.then_some(id);
            }
        }
        for wipe in summary.watch.iter().flat_map(|watch| watch.wipes()) {
            self.wipes.entry((wipe.topic_id, wipe.whole_point)).or_insert_with(|| (wipe.clone(), place));
        }
        let late_partitions = summary.moment.as_ref().map(|moment| moment.late.len());
        let content = Content { offsets, late_partitions, lacks_groups: !summary.silent.is_empty() };
        self.points.push(Point { id, name, time_ms: summary.written_ms, content: Ok(content) });
    }

    /// A log that ends no earlier than in an older point is complete at least as far as it was there.
    fn date_partitions(&mut self, topic: &TieredTopic, summary: &Summary) {
        let of_topic = TopicIdPartition::new(topic.id, 0)..=TopicIdPartition::new(topic.id, i32::MAX);
        for (id, end) in self.undated.range(of_topic) {
            let known = summary.moment.as_ref().and_then(|moment| moment.complete_ms_of(*id));
            if let Some(at_ms) =
                known.filter(|_| end_of(topic, id.partition).is_some_and(|older| older <= *end))
            {
                self.complete_ms.entry(*id).or_insert(at_ms);
            }
        }
    }

    /// The topics that the newest point lacks altogether, by the point that has their records.
    pub fn vanished(&self) -> BTreeMap<PointName, Vec<TopicId>> {
        let mut by_point = BTreeMap::<PointName, Vec<TopicId>>::new();
        for (id, gone) in self.gone.iter().filter(|(id, _)| self.newest.topic_by_id(**id).is_none()) {
            if let Some(point) = self.points.iter().find(|point| point.id == gone.incident.point) {
                by_point.entry(point.name.clone()).or_default().push(*id);
            }
        }
        by_point
    }

    pub fn forget(&mut self, topic: TopicId) {
        self.gone.remove(&topic);
    }

    pub fn point(&self, id: i64) -> Option<&Point> {
        self.points.iter().find(|point| point.id == id)
    }

    /// Those that the points show. Each ends when the last point with its records has left the store.
    pub fn incidents(&self) -> Vec<Incident> {
        let wipes = self.wipes.values().filter_map(|(wipe, place)| {
            // If the last whole point is damaged, the one before it has most of the records.
            let is_whole = |point: &&Point| point.name.offset <= wipe.whole_point && point.content.is_ok();
            let whole = self.points[*place..].iter().find(is_whole)?;
            let cause = match wipe.cause {
                Cause::RemovedEarly => LossCause::RemovedEarly,
                Cause::Tombstones => LossCause::KeysDeleted,
            };
            Some(Incident {
                id: (wipe.topic_id.0, Some(wipe.whole_point.0)),
                seen_ms: Some(wipe.risen_ms),
                ..Incident::new(&wipe.topic, wipe.topic_id, cause, whole.id, whole.time_ms)
            })
        });
        let oldest = self.points.iter().rposition(|point| point.content.is_ok());
        let deletions = self.gone.values().map(|gone| Incident {
            seen_ms: gone
                .shown_by
                .filter(|place| Some(*place) != oldest)
                .map(|place| self.points[place].time_ms),
            ..gone.incident.clone()
        });
        wipes.chain(deletions).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use broker_tier::points::wipes::{Retention, Watch, WatchedTopic};
    use common::ids::{OwnerId, Term};
    use common::metadata::tier::Owner;
    use uuid::Uuid;

    use super::*;

    /// Each point, the newest first, lacks `orders`, or tells whether the source has deleted it. Ids and times count
    /// down from 1,000.
    pub fn history(points: &[Option<bool>]) -> History {
        let summary = |written_ms, orders: Option<bool>| {
            let (name, id) = ("orders".to_owned(), TopicId(Uuid::from_u128(1)));
            let topic = TieredTopic { name, id, partitions: Vec::from_iter(Some(Offset::ZERO..Offset(9))) };
            let watched = orders.map(|is_deleted_at_source| WatchedTopic {
                retention: Retention::UNLIMITED,
                former: None,
                counts: None,
                has_caught_up: true,
                is_deleted_at_source,
            });
            Summary {
                written_ms,
                groups_read_at: MetadataOffset::ZERO,
                silent: Vec::new(),
                topics: Vec::from_iter(orders.map(|_| topic)),
                moment: None,
                watch: Some(Watch { topics: Vec::from_iter(watched), losses: Vec::new() }),
            }
        };
        let mut history = History::new(1_000, &summary(1_000, None), &MetadataImage::default());
        for (id, orders) in (0..=1_000).rev().zip(points) {
            let owner = Owner { cluster_id: "b".into(), id: OwnerId(Uuid::nil()) };
            history.add(
                id,
                PointName { owner, offset: MetadataOffset(id), term: Term(1) },
                &summary(id, *orders),
            );
        }
        history
    }

    #[test]
    fn a_deletion_has_the_time_of_the_first_point_that_shows_it() {
        let (lacks, deleted, alive) = (None, Some(true), Some(false));
        for (points, seen_ms, point) in [
            (&[lacks, lacks, alive, alive][..], Some(999), 998),
            (&[lacks, deleted, deleted, alive], Some(998), 999),
            // It was created and deleted between two points.
            (&[lacks, deleted, lacks], Some(999), 999),
            (&[lacks, deleted, deleted], None, 999),
        ] {
            let incident = history(points).incidents().remove(0);
            assert_eq!((incident.seen_ms, incident.point), (seen_ms, point), "{points:?}");
        }
    }
}
