//! One topic in all restore points. A compacted log forgets, so its history is what each point had as it was new.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::rc::Rc;

use broker_tier::points::format::Summary;
use broker_tier::points::reading::{ReadError, summary};
use cli_support::failure::Failure;
use common::ids::{Offset, TopicId};
use futures::{StreamExt, stream};

use crate::committed::{Log, Piece};
use crate::points::failures::{unread, unusable};
use crate::points::reading::Judged;
use crate::restore::backup::{Gaps, SavedTopic};
use crate::restore::bucket::Bucket;
use crate::restore::point::as_listed;
use crate::restore::records::Records;

const POINTS_AT_ONCE: usize = 32;

/// What one point has of the topic.
#[derive(Clone, Debug)]
pub struct Stop {
    pub point: i64,
    pub time_ms: i64,
    pub topic_id: TopicId,
    pub offsets: Vec<Range<i64>>,
    /// The partitions that are not `late` have all that Kafka had then.
    pub complete_ms: i64,
    pub late: BTreeMap<i32, Option<i64>>,
}

pub struct Timeline<'a> {
    bucket: &'a Bucket,
    judged: &'a Judged,
    name: &'a str,
    /// The oldest first.
    pub stops: Vec<Stop>,
    loaded: RefCell<HashMap<i64, Rc<SavedTopic>>>,
}

/// These offsets of one partition, as one point has them.
#[derive(Clone)]
pub struct Stretch {
    pub topic: Rc<SavedTopic>,
    pub partition: usize,
    pub offsets: Range<i64>,
}

/// Reads ascending stretches as one log, and passes damaged objects.
pub struct Reader<'a>(Vec<(Range<i64>, Records<'a>)>);

impl Stop {
    fn of(point: i64, summary: &Summary, name: &str) -> Option<Stop> {
        let (topic, moment) = (summary.topics.iter().find(|it| it.name == name)?, summary.moment.as_ref());
        let late = moment.into_iter().flat_map(|it| &it.late).filter(|(id, _)| id.topic_id == topic.id);
        Some(Stop {
            point,
            time_ms: summary.written_ms,
            topic_id: topic.id,
            offsets: topic.partitions.iter().map(|it| it.start.0..it.end.0.max(it.start.0)).collect(),
            complete_ms: moment.map_or(summary.written_ms, |it| it.complete_ms),
            late: late.map(|(id, complete_ms)| (id.partition, *complete_ms)).collect(),
        })
    }

    pub fn of_partition(&self, partition: usize) -> Range<i64> {
        self.offsets.get(partition).cloned().unwrap_or(0..0)
    }

    /// Whether it has all records that the partition had at this time.
    pub fn reaches(&self, partition: usize, time_ms: i64) -> bool {
        self.late.get(&(partition as i32)).copied().unwrap_or(Some(self.complete_ms)) >= Some(time_ms)
    }
}

impl<'a> Timeline<'a> {
    pub async fn read(
        bucket: &'a Bucket,
        judged: &'a Judged,
        name: &'a str,
    ) -> Result<Timeline<'a>, Failure> {
        let (store, mut stops) = (bucket.objects.store(), Vec::new());
        let held = judged.newest.snapshot.tiers.held.values().filter(|held| held.name == name);
        for id in held.map(|held| held.point.0).filter(|id| judged.history.point(*id).is_none()) {
            stops.extend(
                Box::pin(judged.point(store, id)).await?.and_then(|it| Stop::of(id, &it.summary, name)),
            );
        }
        let points = judged.history.points.iter().rev();
        let reads =
            points.map(|point| Box::pin(async move { (point.id, summary(store, &point.name).await) }));
        let mut reads = stream::iter(reads).buffered(POINTS_AT_ONCE);
        while let Some((id, read)) = reads.next().await {
            match read {
                Ok(summary) => stops.extend(Stop::of(id, &summary, name)),
                Err(ReadError::Unreadable { .. }) => {}
                Err(error) => return Err(unread(error)),
            }
        }
        Ok(Timeline { bucket, judged, name, stops, loaded: RefCell::default() })
    }

    pub async fn load(&self, stop: usize) -> Result<Rc<SavedTopic>, Failure> {
        let id = self.stops[stop].point;
        if let Some(loaded) = self.loaded.borrow().get(&id) {
            return Ok(loaded.clone());
        }
        let found = Box::pin(self.judged.point(self.bucket.objects.store(), id)).await?;
        let saved = found.and_then(|found| as_listed(&found.snapshot, self.name));
        let saved =
            Rc::new(saved.ok_or_else(|| unusable(format!("restore point {id} lacks {}", self.name)))?);
        self.loaded.borrow_mut().insert(id, saved.clone());
        Ok(saved)
    }

    /// Takes each of the `offsets` from the first of the `stops` that has it. Later points often have the same objects,
    /// and a search finds the last of those, because a backup can have thousands of points.
    pub async fn covering(
        &self,
        mut stops: Range<usize>,
        partition: usize,
        mut offsets: Range<i64>,
    ) -> Result<Vec<Stretch>, Failure> {
        let (held, mut stretches) = (|stop: usize| self.stops[stop].of_partition(partition), Vec::new());
        while !offsets.is_empty()
            && let Some(first) = stops.clone().find(|stop| held(*stop).end > offsets.start)
        {
            let run_in = async |stop| {
                let topic = self.load(stop).await?;
                let range = topic
                    .partitions
                    .get(partition)
                    .and_then(|it| it.tier.range_at(Offset(held(first).end - 1)));
                Ok::<_, Failure>(range.map(|range| range.run.clone()))
            };
            let (mut same, mut other, mut next) = (first, stops.end, stops.end - 1);
            while other - same > 1 && held(same).end < offsets.end {
                let has_start = held(next).start <= offsets.start.max(held(first).start);
                match has_start && run_in(next).await? == run_in(first).await? {
                    true => same = next,
                    false => other = next,
                }
                next = same.midpoint(other);
            }
            let end = held(same).end.min(offsets.end);
            stretches.push(Stretch { topic: self.load(same).await?, partition, offsets: offsets.start..end });
            (offsets.start, stops.start) = (end, same + 1);
        }
        Ok(stretches)
    }
}

impl<'a> Reader<'a> {
    pub fn new(bucket: &'a Bucket, stretches: &'a [Stretch]) -> Reader<'a> {
        let parts = stretches.iter().filter_map(|Stretch { topic, partition, offsets }| {
            let log = topic.partitions.get(*partition)?;
            Some((offsets.start..offsets.end.min(log.end()), Records::passing_damage(bucket, log)))
        });
        Reader(parts.collect())
    }

    /// The offsets that the reads so far have skipped, because their objects are lost or damaged.
    pub fn damage(&self) -> Gaps {
        Gaps::of(
            self.0
                .iter()
                .flat_map(|(offsets, it)| Vec::from_iter(it.passed_damage().within(offsets.clone()).iter())),
        )
    }
}

impl Log for Reader<'_> {
    async fn piece_from(&mut self, from: i64) -> Result<Option<Piece>, Failure> {
        let part = self.0.iter_mut().find(|(offsets, _)| offsets.end > from.max(offsets.start));
        let Some((offsets, records)) = part else { return Ok(None) };
        if from < offsets.start {
            return Ok(Some(Piece { offsets: from..offsets.start, ..Piece::default() }));
        }
        let piece = records.take_piece(from).await?;
        Ok(Some(Piece { offsets: from..piece.offsets.end.min(offsets.end), ..piece }))
    }
}
