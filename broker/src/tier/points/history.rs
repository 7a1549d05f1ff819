//! PURE: what a row of points has of one topic, and after which of them the most records were deleted.

use std::collections::HashMap;
use std::ops::Range;

use common::ids::Offset;
use common::metadata::MetadataImage;
use common::words::total;
use protocol::restore::{DescribedMoment, DescribedPoint, LackingPartition, Span, TopicInPoint};

use super::format::{PointName, Summary, TieredTopic};

/// Of one answer. Beyond that, only the suggested point tells its partitions.
const MOST_SPANS: usize = 200_000;
/// Of the partitions of one point that are late or lack results.
const MOST_NAMED: usize = 100;

pub struct History {
    topic: Option<String>,
    most_partitions: usize,
    points: Vec<DescribedPoint>,
    /// The last readable point, if it has the topic.
    previous: Option<(usize, TieredTopic)>,
    /// The point before the largest deletion so far, with the size of that deletion.
    suggested: Option<(usize, TieredTopic, i64)>,
}

fn count(offsets: &Range<Offset>) -> i64 {
    (offsets.end.0 - offsets.start.0).max(0)
}

fn spans(topic: &TieredTopic) -> Vec<Span> {
    topic.partitions.iter().map(|offsets| Span { start: offsets.start.0, end: offsets.end.0 }).collect()
}

fn deleted_between(before: &TieredTopic, after: Option<&TieredTopic>) -> i64 {
    let after = after.filter(|after| after.id == before.id);
    total(before.partitions.iter().enumerate().map(|(index, old)| {
        let new = after.and_then(|after| after.partitions.get(index));
        count(old) - new.map_or(0, |new| count(&(old.start.max(new.start)..old.end.min(new.end))))
    }))
}

impl History {
    /// For so many points.
    pub fn new(topic: Option<&str>, points: usize) -> History {
        let (topic, most_partitions) = (topic.map(str::to_owned), MOST_SPANS / points.max(1));
        History { topic, most_partitions, points: Vec::new(), previous: None, suggested: None }
    }

    pub fn push(&mut self, name: &PointName, summary: Summary) {
        let found = summary.topics.iter().find(|topic| Some(&topic.name) == self.topic.as_ref());
        self.compare(found);
        self.previous = found.map(|topic| (self.points.len(), topic.clone()));
        let topic = found.map(|topic| TopicInPoint {
            topic_id: topic.id.0,
            offsets: total(topic.partitions.iter().map(count)),
            partitions: (topic.partitions.len() <= self.most_partitions).then(|| spans(topic)),
            ..Default::default()
        });
        let moment = self.moment_of(&summary);
        self.points.push(DescribedPoint {
            id: name.offset.0,
            owner: name.owner.id.0,
            time_ms: summary.written_ms,
            trouble: None,
            tiered_topics: summary.topics.len() as i32,
            silent_coordinators: summary.silent_coordinators(),
            topic,
            moment,
            ..Default::default()
        });
    }

    fn moment_of(&self, summary: &Summary) -> Option<Box<DescribedMoment>> {
        let moment = summary.moment.as_ref()?;
        let names: HashMap<_, _> = summary.topics.iter().map(|topic| (topic.id, &topic.name)).collect();
        let mut named =
            Vec::from_iter(moment.named().into_iter().filter_map(|id| Some((*names.get(&id.topic_id)?, id))));
        named.sort_by_key(|&(name, id)| {
            (Some(name) != self.topic.as_ref(), !moment.late.contains_key(&id), name)
        });
        named.truncate(MOST_NAMED.min(self.most_partitions));
        let partitions = named.into_iter().map(|(name, id)| LackingPartition {
            topic: name.clone().into(),
            partition_index: id.partition,
            is_late: moment.late.contains_key(&id),
            lacks_results: moment.lack_results.contains(&id),
            complete_ms: moment.complete_ms_of(id).unwrap_or(-1),
        });
        let (late, lack_results) = (moment.late.len() as i32, moment.lack_results.len() as i32);
        Some(Box::new(DescribedMoment { late, lack_results, partitions: partitions.collect() }))
    }

    pub fn push_unreadable(&mut self, name: &PointName, time_ms: i64, why: String) {
        let (id, owner, trouble) = (name.offset.0, name.owner.id.0, Some(why.into()));
        self.points.push(DescribedPoint { id, owner, time_ms, trouble, ..Default::default() });
    }

    fn compare(&mut self, next: Option<&TieredTopic>) {
        let Some((place, previous)) = self.previous.take() else { return };
        let deleted = deleted_between(&previous, next);
        if let Some(told) = &mut self.points[place].topic {
            told.deleted_afterwards = deleted;
        }
        if deleted >= self.suggested.as_ref().map_or(1, |(_, _, largest)| *largest) {
            self.suggested = Some((place, previous, deleted));
        }
    }

    /// `now`: the metadata of the running cluster.
    pub fn finish(mut self, now: Option<&MetadataImage>) -> Vec<DescribedPoint> {
        if let Some(image) = now {
            let topic = self.topic.as_deref().and_then(|name| image.topic(name));
            self.compare(topic.and_then(|topic| TieredTopic::of(image, topic)).as_ref());
        }
        if let Some((place, topic, _)) = &self.suggested
            && let Some(told) = &mut self.points[*place].topic
        {
            (told.is_suggested, told.partitions) = (true, Some(spans(topic)));
        }
        self.points
    }
}
