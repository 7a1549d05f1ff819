//! PURE: whether a topic has lost most of its records since an earlier restore point (ADR 152).
//!
//! A copy deletes what its source deletes, and Apache Kafka does not tell why a log start has moved. So each point
//! stores a *watch*, which the writer makes from the watch of the previous point. The newest point therefore tells the
//! wipes, also to a reader that has only the bucket.
//!
//! - A record is removed *early* if the retention under which it was backed up would have kept it. That is so after
//!   DeleteRecords or a shorter retention, and never after ordinary retention. `early` counts such records.
//! - A *loss* begins when a topic loses records early between two points, or has fewer keys with a value. It names
//!   the first of the two points, which is the *last whole point*. Without a count of the keys, tombstones count.
//! - An accident can last for several points, so the loss keeps a *balance*. Further losses raise it, and new records
//!   lower it. The loss ends when the balance is used up, or has not risen for an hour.
//! - A loss whose balance reaches about half of the last whole point is a *wipe*. It stays until that point expires.

pub mod early;
mod encoding;

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use common::config::mirror::own_retention;
use common::config::topic::copying::LocalTopic;
use common::ids::{MetadataOffset, Offset, TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::{ConfigMap, TopicImage};
use common::metadata::record::ConfigResourceType;
use common::metadata::tier::RecordCounts;
use common::words::total;

use super::format::{Summary, TieredTopic};

const QUIET_MS: u64 = 3_600_000;
/// A smaller share of a topic is not worth a look at its objects.
const SMALLEST_SHARE: i64 = 50;
/// Deleting one of two connectors is no wipe.
const FEWEST_TOMBSTONES: i64 = 5;
/// An application that deletes what it has read must not fill the watch. The oldest wipe and the newest ones stay.
const MOST_WIPES_OF_A_TOPIC: usize = 3;
/// Kafka Streams deletes the records of these topics as soon as it has processed them.
const REPARTITION_SUFFIXES: [&str; 3] =
    ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];
/// Kafka Streams writes a tombstone for each window, session or buffered record that ends.
const CHANGELOG_SUFFIX: &str = "-changelog";
const UNNAMED_JOIN: &str = "-KTABLE-FK-JOIN-SUBSCRIPTION-";

/// `i64::MAX` stands for no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedTopic {
    pub retention: Retention,
    /// A longer retention that the topic had, and the number of its offsets that are left from that time.
    pub former: Option<(Retention, i64)>,
    /// The sums over its chains. `None`: it has no chain, or one that was not counted.
    pub counts: Option<RecordCounts>,
    /// Until then a copy still gets the old tombstones of its source.
    pub has_caught_up: bool,
    pub is_deleted_at_source: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    RemovedEarly,
    Tombstones,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    pub topic: String,
    pub topic_id: TopicId,
    pub cause: Cause,
    pub whole_point: MetadataOffset,
    pub whole_point_ms: i64,
    /// What that point has of the topic: offsets that were not overdue, or else its keys or the records of its chains.
    pub size: i64,
    /// 0: the loss has ended.
    pub balance: i64,
    pub risen_ms: i64,
    pub is_wipe: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Watch {
    /// One for each topic of the summary, in its order.
    pub topics: Vec<WatchedTopic>,
    /// Oldest first.
    pub losses: Vec<Loss>,
}

impl Retention {
    pub const UNLIMITED: Retention = Retention { ms: i64::MAX, bytes: i64::MAX };

    /// The shortest that any broker applies, or the source whose log start the topic follows.
    fn of(image: &MetadataImage, topic: &TopicImage, defaults: &[ConfigMap]) -> Retention {
        let own = image.config(ConfigResourceType::Topic, &topic.name).cloned().unwrap_or_default();
        let here = LocalTopic { own: &own, defaults };
        let follows = topic
            .mirror
            .as_ref()
            .is_some_and(|of| !own_retention::names(own_retention::list_of(image, &of.mirror), &topic.name));
        let source = image.settings_at_source(topic.id).filter(|_| follows);
        let values = |key: &'static str| here.values(key).chain(source.and_then(|source| source.value(key)));
        let limit = |key| {
            let limits = values(key).filter_map(|value| value.trim().parse::<i64>().ok());
            limits.filter(|limit| *limit >= 0).min().unwrap_or(i64::MAX)
        };
        match values("cleanup.policy").any(|policy| policy.contains("delete")) {
            true => Retention { ms: limit("retention.ms"), bytes: limit("retention.bytes") },
            false => Retention::UNLIMITED,
        }
    }

    fn longest(self, other: Retention) -> Retention {
        Retention { ms: self.ms.max(other.ms), bytes: self.bytes.max(other.bytes) }
    }
}

/// `None`: the topic has no chain, or one that was not counted.
pub fn counts_of(image: &MetadataImage, topic: &TieredTopic) -> Option<RecordCounts> {
    let chains = ids(topic).filter_map(|id| image.chain(id));
    let add = |sum: RecordCounts, counts: RecordCounts| RecordCounts {
        keys: sum.keys.zip(counts.keys).map(|(sum, keys)| sum.saturating_add(keys)),
        ..sum.plus(counts)
    };
    chains.map(|chain| chain.counts).reduce(|sum, counts| Some(add(sum?, counts?))).flatten()
}

pub fn is_deleted_at_source(topic: &TopicImage) -> bool {
    topic.mirror.as_ref().is_some_and(|of| of.source_gone.is_some() && !of.removed)
}

fn ids(topic: &TieredTopic) -> impl Iterator<Item = TopicIdPartition> {
    (0..).take(topic.partitions.len()).map(move |index| TopicIdPartition::new(topic.id, index))
}

fn length(offsets: &Range<Offset>) -> i64 {
    offsets.end.0.saturating_sub(offsets.start.0).max(0)
}

pub fn is_repartition_topic(name: &str) -> bool {
    REPARTITION_SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) || name.contains(UNNAMED_JOIN)
}

impl Watch {
    /// For a new point, before it is compared with the previous one. `defaults` has those of each broker.
    pub fn of(snapshot: &MetadataImage, summary: &Summary, defaults: &[ConfigMap]) -> Watch {
        let never_complete =
            summary.moment.iter().flat_map(|moment| &moment.late).filter(|(_, at)| at.is_none());
        let behind: HashSet<TopicId> = never_complete.map(|(id, _)| id.topic_id).collect();
        let topics = summary.topics.iter().map(|saved| {
            let topic = snapshot.topic_by_id(saved.id);
            WatchedTopic {
                retention: topic
                    .map_or(Retention::UNLIMITED, |topic| Retention::of(snapshot, topic, defaults)),
                former: None,
                counts: counts_of(snapshot, saved),
                has_caught_up: !behind.contains(&saved.id),
                is_deleted_at_source: topic.is_some_and(|topic| is_deleted_at_source(topic)),
            }
        });
        Watch { topics: topics.collect(), losses: Vec::new() }
    }

    /// Oldest first.
    pub fn wipes(&self) -> impl DoubleEndedIterator<Item = &Loss> {
        self.losses.iter().filter(|loss| loss.is_wipe)
    }
}

/// The offsets of one partition that the log start has passed between two points.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    pub id: TopicIdPartition,
    pub offsets: Range<Offset>,
    pub retention: Retention,
}

/// One topic in two points that follow each other.
struct Step<'a> {
    before: &'a TieredTopic,
    was: &'a WatchedTopic,
    after: &'a TieredTopic,
}

impl Step<'_> {
    fn removed(&self) -> impl Iterator<Item = (TopicIdPartition, Range<Offset>)> {
        let pairs = self.before.partitions.iter().zip(&self.after.partitions);
        let removed = ids(self.before).zip(pairs.map(|(old, new)| old.start..new.start.min(old.end)));
        removed.filter(|(_, offsets)| !offsets.is_empty())
    }

    fn removed_offsets(&self) -> i64 {
        total(self.removed().map(|(_, offsets)| length(&offsets)))
    }

    fn offsets_before(&self) -> i64 {
        total(self.before.partitions.iter().map(length))
    }

    fn new_offsets(&self) -> i64 {
        let pairs = self.before.partitions.iter().zip(&self.after.partitions);
        total(pairs.map(|(old, new)| length(&(old.end.max(new.start)..new.end))))
    }

    /// The one under which most of the removed records were backed up.
    fn retention(&self) -> Retention {
        let former = self.was.former.filter(|(_, left)| left.saturating_mul(2) > self.removed_offsets());
        former.map_or(self.was.retention, |(former, _)| former.longest(self.was.retention))
    }

    fn former(&self, present: Retention) -> Option<(Retention, i64)> {
        let WatchedTopic { retention, former, .. } = *self.was;
        let (longer, left) = match present.longest(retention) == present {
            true => former?,
            false => {
                (former.map_or(retention, |(former, _)| former.longest(retention)), self.offsets_before())
            }
        };
        let left = left.saturating_sub(self.removed_offsets());
        (left > 0 && present.longest(longer) != present).then_some((longer, left))
    }

    /// How many keys fewer have a value, and how many had one. Without a count of the keys, these are the new tombstones
    /// less the new values, and the records that the chains had.
    fn deleted_keys(&self, now: &WatchedTopic) -> Option<(i64, i64)> {
        let counts = self.was.has_caught_up && !self.after.name.ends_with(CHANGELOG_SUFFIX);
        let (old, new) = self.was.counts.zip(now.counts).filter(|_| counts)?;
        let signed = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
        if let Some((old, new)) = old.keys.map(signed).zip(new.keys.map(signed)) {
            // The keys that went with the log start are judged as removed records.
            let removed = self.removed_offsets().min((old - new).max(0));
            return Some((old - new - removed, old - removed));
        }
        // The counts begin again with a chain that was dropped.
        let (tombstones, values) =
            (new.tombstones.checked_sub(old.tombstones)?, new.values.checked_sub(old.values)?);
        Some((signed(tombstones) - signed(values), signed(old.records)))
    }
}

/// Two points that follow each other. The later one has the watch that `Watch::of` has made.
#[derive(Clone, Copy)]
pub struct Comparison<'a> {
    pub previous_point: MetadataOffset,
    pub previous: &'a Summary,
    pub next: &'a Summary,
    /// The backup has copied these anew in between, so their two states have nothing to do with each other.
    pub renewed: &'a HashSet<TopicId>,
    /// The operator has given up the records that a longer `--keep` had saved.
    pub has_shortened: bool,
}

impl<'a> Comparison<'a> {
    /// Each with the place of its topic in the later point.
    fn steps(self) -> Vec<(usize, Step<'a>)> {
        let watched = self.previous.watch.iter().flat_map(|watch| &watch.topics);
        let known: HashMap<_, _> =
            self.previous.topics.iter().zip(watched).map(|pair| (pair.0.id, pair)).collect();
        let topics =
            self.next.topics.iter().enumerate().filter(|(_, topic)| !is_repartition_topic(&topic.name));
        topics
            .filter(|(_, topic)| !self.renewed.contains(&topic.id))
            .filter_map(|(place, after)| {
                known.get(&after.id).map(|&(before, was)| (place, Step { before, was, after }))
            })
            .collect()
    }

    /// Those of which `conclude` must know how many offsets went early.
    pub fn removals(self) -> Vec<Removal> {
        let mut removals = Vec::new();
        for (_, step) in self.steps().into_iter().filter(|_| !self.has_shortened) {
            if step.removed_offsets().saturating_mul(SMALLEST_SHARE) >= step.offsets_before() {
                let retention = step.retention();
                removals.extend(step.removed().map(|(id, offsets)| Removal { id, offsets, retention }));
            }
        }
        removals
    }

    /// The watch of the later point, and the wipes that are new in it. `early` has the offsets that each topic has lost
    /// early, and `is_listed` tells whether a point is still kept.
    pub fn conclude(
        self,
        early: &HashMap<TopicId, i64>,
        is_listed: impl Fn(MetadataOffset) -> bool,
    ) -> (Watch, Vec<Loss>) {
        let (mut watch, mut new_wipes) = (self.next.watch.clone().unwrap_or_default(), Vec::new());
        let mut losses = HashMap::<TopicId, Vec<Loss>>::new();
        for loss in
            self.previous.watch.iter().flat_map(|watch| &watch.losses).filter(|it| is_listed(it.whole_point))
        {
            let is_quiet = self.next.written_ms.abs_diff(loss.risen_ms) > QUIET_MS;
            let balance = if is_quiet { 0 } else { loss.balance };
            losses.entry(loss.topic_id).or_default().push(Loss { balance, ..loss.clone() });
        }
        for (place, step) in self.steps() {
            let Some(now) = watch.topics.get_mut(place) else { continue };
            now.has_caught_up |= step.was.has_caught_up;
            now.former = step.former(now.retention).filter(|_| !self.has_shortened);
            let (own, early) =
                (losses.entry(step.after.id).or_default(), early.get(&step.after.id).copied().unwrap_or(0));
            let overdue = step.removed_offsets().saturating_sub(early);
            let removed = (
                Cause::RemovedEarly,
                early,
                step.new_offsets(),
                step.offsets_before().saturating_sub(overdue),
            );
            let deleted = step
                .deleted_keys(now)
                .map(|(net, size)| (Cause::Tombstones, net.max(0), (-net).max(0), size));
            for (cause, lost, gained, size) in [removed].into_iter().chain(deleted) {
                let Some(loss) = self.book(own, step.after, cause, (lost, gained), size) else { continue };
                if !loss.is_wipe && loss.is_large() {
                    (loss.is_wipe, now.former) = (true, None);
                    new_wipes.push(loss.clone());
                }
            }
            let wipes = Vec::from_iter((0..own.len()).filter(|place| own[*place].is_wipe));
            if wipes.len() > MOST_WIPES_OF_A_TOPIC {
                own.remove(wipes[1]);
            }
        }
        watch.losses =
            losses.into_values().flatten().filter(|loss| loss.is_wipe || loss.balance > 0).collect();
        watch.losses.sort_by(|a, b| (a.whole_point, &a.topic).cmp(&(b.whole_point, &b.topic)));
        (watch, new_wipes)
    }

    /// Continues the loss of a topic, or begins one.
    fn book<'l>(
        self,
        own: &'l mut Vec<Loss>,
        topic: &TieredTopic,
        cause: Cause,
        (lost, gained): (i64, i64),
        size: i64,
    ) -> Option<&'l mut Loss> {
        if let Some(place) = own.iter().position(|loss| loss.cause == cause && loss.balance > 0) {
            let loss = &mut own[place];
            loss.balance = loss.balance.saturating_add(lost).saturating_sub(gained).max(0);
            // A wipe must not swallow the loss of records that its point lacks.
            let is_refilled = lost == 0 && gained > 0;
            if loss.is_wipe && (is_refilled || loss.balance > loss.size.saturating_add(loss.size / 10)) {
                loss.balance = 0;
            } else if lost > 0 {
                loss.risen_ms = self.next.written_ms;
            }
            if loss.balance > 0 {
                return own.get_mut(place);
            }
        }
        if lost == 0 || size <= 0 {
            return None;
        }
        own.push(Loss {
            topic: topic.name.clone(),
            topic_id: topic.id,
            cause,
            whole_point: self.previous_point,
            whole_point_ms: self.previous.written_ms,
            size,
            balance: lost,
            risen_ms: self.next.written_ms,
            is_wipe: false,
        });
        own.last_mut()
    }
}

impl Loss {
    fn is_large(&self) -> bool {
        match self.cause {
            Cause::RemovedEarly => self.balance > self.size / 2,
            // The chains also hold overwritten values, so less than half of them is enough.
            Cause::Tombstones => {
                self.balance >= FEWEST_TOMBSTONES
                    && self.balance.saturating_mul(5) >= self.size.saturating_mul(2)
            }
        }
    }
}

#[cfg(test)]
mod tests;
