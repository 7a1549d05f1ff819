//! PURE: the records that this cluster has deleted, and that Kafka still has. Kafka can only delete the beginning of a
//! log, so the deletion ends before the first record that only Kafka has.

use std::ops::Range;
use std::sync::Arc;

use common::ids::{Offset, TopicIdPartition};
use common::metadata::deletions::OwnRetention;
use common::metadata::image::TopicImage;
use common::metadata::record::OffsetRange;
use protocol::mirror::push_state::translate;

use super::super::{Homeward, KafkaTopic, Log, Logs, Rules, Turn, partitions, passing};
use super::{Difference, Item, Left};
use crate::reason::{Reason, ReasonCode};

const BEHIND_OWN_RECORDS: &str = "Kafka has records before them that Kagami never had or has let expire, \
                                  and the command deletes those too";

/// One partition, in Kafka's offsets.
#[derive(Debug)]
pub(super) struct Sides {
    partition: i32,
    kafka_start: i64,
    /// The log start here.
    start: i64,
    /// Where Kafka may have records that this cluster never had. Sorted by their beginning, and none is empty.
    only_at_kafka: Vec<Range<i64>>,
}

impl Sides {
    /// `never_had`: the copy began at this offset. `tail`: of the newest failback.
    pub fn new(partition: i32, log: &Log, never_had: i64, tail: Range<i64>) -> Sides {
        let mut only_at_kafka = vec![0..never_had.min(log.shared_offset), tail];
        // Whatever lies between two stretches of the map was not pushed.
        let mut pushed_end = log.shared_offset;
        for stretch in &log.map {
            only_at_kafka.push(pushed_end..stretch.from.saturating_add(stretch.shift));
            pushed_end = stretch.to.saturating_add(stretch.shift);
        }
        only_at_kafka.retain(|range| range.start.max(log.start_at_kafka) < range.end);
        only_at_kafka.sort_by_key(|range| range.start);
        Sides {
            partition,
            kafka_start: log.start_at_kafka,
            start: translate(&log.map, log.start),
            only_at_kafka,
        }
    }

    /// For sites with separate retentions: only DeleteRecords counts, and what has expired here is Kafka's own.
    pub fn only_requested(mut self, log: &Log, requested: Option<OffsetRange>) -> Sides {
        let at_kafka = |offset: Offset| translate(&log.map, offset.0);
        let (from, end) = requested.map_or((0, 0), |range| (at_kafka(range.from), at_kafka(range.end)));
        self.start = self.start.min(end);
        if self.kafka_start < from {
            self.only_at_kafka.insert(0, 0..from);
        }
        self
    }

    pub fn kafka_has_own_records(&self) -> bool {
        !self.only_at_kafka.is_empty()
    }

    /// The log start up to which Kafka deletes only records that both sides had.
    pub fn deletable(&self) -> Option<i64> {
        let first_own = self.only_at_kafka.first().map_or(i64::MAX, |range| range.start);
        Some(self.start.min(first_own)).filter(|below| *below > self.kafka_start)
    }

    /// The log start that would also take the deleted records behind Kafka's own.
    pub fn blocked(&self) -> Option<i64> {
        let mut first_shared = self.deletable().unwrap_or(self.kafka_start);
        for range in &self.only_at_kafka {
            if range.start <= first_shared {
                first_shared = first_shared.max(range.end);
            }
        }
        (first_shared < self.start).then_some(self.start)
    }
}

impl Homeward<'_> {
    pub(super) fn sides_of(&self, topic: &TopicImage, logs: &Logs, rules: &Rules) -> Turn<Vec<Sides>> {
        let has_own_retention =
            OwnRetention::of(|key| rules.excludes(key)).is_any() || self.has_own_retention(&topic.name);
        let sides = |id: TopicIdPartition| {
            let (log, start) = (logs.get(&id)?, self.image.pushes.get(&topic.id)?.start_of(id.partition));
            let copy = &self.image.partition(id)?.mirror;
            let never_had = copy.start.map_or(Offset::ZERO, |point| point.chosen_starts().highest());
            let never_had = never_had.max(copy.deletions.start_point);
            let sides = Sides::new(id.partition, log, never_had.0, start.tail_from..start.kafka_end);
            // The exclusion may be gone by now, but what expired under it was never deleted on purpose.
            let has_own_retention = has_own_retention || copy.deletions.own_retention.is_any();
            Some(if has_own_retention { sides.only_requested(log, copy.deletions.requested) } else { sides })
        };
        let unknown = || {
            let reason =
                Reason::new(ReasonCode::NotKnown, "a leader has not reported its log start and its shift");
            passing(reason.of_topic(topic.name.clone())).into()
        };
        partitions(topic).map(sides).collect::<Option<_>>().ok_or_else(unknown)
    }
}

pub(super) fn items(topic: &Arc<str>, sides: &[Sides], there: &KafkaTopic) -> Vec<Item> {
    let item = |of: fn(&Sides) -> Option<i64>, left: Option<&'static str>| {
        let below = Vec::from_iter(sides.iter().filter_map(|one| Some((one.partition, of(one)?))));
        let places =
            below.iter().map(|(partition, offset)| format!("offset {offset} in partition {partition}"));
        let text = format!("delete the records below {}", Vec::from_iter(places).join(", "));
        (!below.is_empty()).then(|| Item {
            difference: Difference::Records { topic: topic.clone(), below },
            text,
            needs_consent: true,
            mirror_lacks_permission: there.lacks_delete,
            left: left.map(Left::ByRule),
        })
    };
    item(Sides::deletable, None).into_iter().chain(item(Sides::blocked, Some(BEHIND_OWN_RECORDS))).collect()
}
