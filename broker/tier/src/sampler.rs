//! Regularly reads and lists some objects, so that a broken bucket shows before a failover or a restore needs it. The
//! broker's tiered replicas take turns, so the cost depends neither on their number nor on their history. Followers
//! take part, so an election does not reset the time of the last successful read.

use std::collections::HashMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use broker_metadata::MetadataCache;
use common::config::BrokerConfig;
use common::ids::{BrokerId, Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::PartitionTier;
use common::pauses::Pauses;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::ownership::Ownership;
use super::reader::Reader;

const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
const LONGEST_PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// A listing moves no records, so it can cover more replicas than the reads do.
const LISTED_IN_TURN: usize = 16;

#[derive(Clone, Copy, Debug)]
pub enum Sampled {
    /// The broker has no replica with objects.
    Nothing,
    TriesSince(Instant),
    ReadAt(Instant),
}

pub struct Sampler {
    applied: Arc<MetadataCache>,
    state: Mutex<Sampled>,
}

pub fn sample_interval(config: &BrokerConfig) -> Duration {
    pause_between_samples(Duration::from_millis(config.log_scrub_interval_ms.unsigned_abs()))
}

pub fn pause_between_samples(scrub_interval: Duration) -> Duration {
    scrub_interval.clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
}

/// The replica with objects that follows `last` at this broker. The first one follows the last one.
pub fn next_sampled(
    image: &MetadataImage,
    broker: BrokerId,
    last: Option<TopicIdPartition>,
) -> Option<(TopicIdPartition, Arc<PartitionTier>)> {
    let is_hosted = |id| image.partition(id).is_some_and(|it| it.registration.replicas.contains(&broker));
    let after: (Bound<TopicIdPartition>, Bound<TopicIdPartition>) =
        (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    match image.tiers.partitions.range(after).find(|(id, tier)| tier.has_ranges() && is_hosted(**id)) {
        Some((id, tier)) => Some((*id, tier.clone())),
        None => last.and_then(|_| next_sampled(image, broker, None)),
    }
}

/// The replicas that follow `last`, each at most once.
fn listed_in_turn<Id: Copy + PartialEq>(
    last: Option<Id>,
    next: impl Fn(Option<Id>) -> Option<Id>,
) -> Vec<Id> {
    let first = next(last);
    let round = std::iter::successors(first, |id| next(Some(*id)).filter(|id| Some(*id) != first));
    round.take(LISTED_IN_TURN).collect()
}

/// Otherwise the brokers would repeat each other's samples, and frequent restarts would spare the last replicas.
fn random_start(image: &MetadataImage) -> Option<TopicIdPartition> {
    let partitions = &image.tiers.partitions;
    partitions.keys().nth(fastrand::usize(..=partitions.len())).copied()
}

impl Sampler {
    pub(super) fn new(applied: Arc<MetadataCache>) -> Sampler {
        Sampler { applied, state: Mutex::new(Sampled::Nothing) }
    }

    pub fn state(&self) -> Sampled {
        *self.state.lock()
    }

    pub(super) async fn run(
        &self,
        reader: &Reader,
        ownership: &Ownership,
        broker: BrokerId,
        (interval, lists): (Duration, bool),
    ) {
        let (mut images, mut last, mut pauses) = (
            self.applied.watch(),
            None::<TopicIdPartition>,
            Pauses::between(SHORTEST_PAUSE, interval.min(LONGEST_PAUSE_AFTER_FAILURE)),
        );
        let (mut listed_below, mut last_listed) = (HashMap::<TopicIdPartition, Offset>::new(), None);
        loop {
            let image = images.borrow_and_update().clone();
            last = last.or_else(|| random_start(&image));
            let (next, is_own_bucket) = (next_sampled(&image, broker, last), ownership.check(&image).is_ok());
            listed_below.retain(|id, _| image.tier(*id).is_some());
            drop(image);
            let Some((id, tier)) = next else {
                *self.state.lock() = Sampled::Nothing;
                sleep(SHORTEST_PAUSE).await;
                // The cache lives as long as the broker.
                let _ = images.changed().await;
                continue;
            };
            if matches!(self.state(), Sampled::Nothing) {
                *self.state.lock() = Sampled::TriesSince(Instant::now());
            }
            if !is_own_bucket {
                sleep(SHORTEST_PAUSE).await;
                continue;
            }
            last = Some(id);
            if !reader.test_read(id, &tier).await {
                pauses.wait().await;
                continue;
            }
            *self.state.lock() = Sampled::ReadAt(Instant::now());
            let began = Instant::now();
            let next = |after| Some(next_sampled(&self.applied.image(), broker, after)?.0);
            for id in listed_in_turn(last_listed.or(last), next).into_iter().filter(|_| lists) {
                last_listed = Some(id);
                let Some(tier) = self.applied.image().tier(id).cloned() else { continue };
                let from = listed_below.remove(&id).unwrap_or(Offset::ZERO);
                if let Some(end) = reader.test_listing(id, &tier, from).await {
                    listed_below.insert(id, end);
                }
                // Slow listings must not let the evidence of the reads expire.
                if began.elapsed() > interval {
                    break;
                }
            }
            pauses.reset();
            sleep(interval).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_lists_the_next_replicas_up_to_its_budget_and_none_twice() {
        let listed = |count: usize, last| {
            listed_in_turn(last, |id| id.map_or(0, |id: usize| id + 1).checked_rem(count))
        };
        assert_eq!(listed(0, None), Vec::<usize>::new());
        assert_eq!(listed(3, Some(0)), [1, 2, 0]);
        assert_eq!(listed(30, Some(19)), Vec::from_iter((20..30).chain(0..6)));
    }
}
