//! PURE: whether the source's brokers confirm the leader from which a partition is copied, and up to when the copy has
//! had all matching topics (rules.md#confirmed-time).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::{LeaderEpoch, TopicIdPartition};

use super::metadata::{SourceMetadata, SourcePartition};

/// Further brokers only list the brokers, so that a large source does not send its partitions many times.
pub const ASKED_FOR_TOPICS: usize = 3;

/// The answers to one round of Metadata requests. If the mirror has patterns, they ask for all topics.
#[derive(Debug)]
pub struct Round {
    /// The first answer.
    pub listing: SourceMetadata,
    /// `None`: the address does not tell which broker has answered.
    pub lister: Option<i32>,
    /// By broker. An answer without topics vouches only for the brokers that it lists.
    pub others: BTreeMap<i32, SourceMetadata>,
}

fn partition_in<'a>(told: &'a SourceMetadata, topic: &str, index: i32) -> Option<&'a SourcePartition> {
    told.topics.get(topic)?.partitions.get(&index)
}

impl Round {
    fn answers(&self) -> impl Iterator<Item = (Option<i32>, &SourceMetadata)> {
        let others = self.others.iter().map(|(broker, told)| (Some(*broker), told));
        std::iter::once((self.lister, &self.listing)).chain(others)
    }

    /// The address of each broker that any answer lists.
    pub fn listed(&self) -> BTreeMap<i32, String> {
        let brokers = self.answers().flat_map(|(_, told)| &told.brokers);
        brokers.map(|(id, (host, port))| (*id, format!("{host}:{port}"))).collect()
    }

    pub fn has_answer_of(&self, broker: i32) -> bool {
        self.lister == Some(broker) || self.others.contains_key(&broker)
    }

    /// How many further brokers must answer, so that more than half of the `listed` ones have.
    pub fn lacking_answers(&self, listed: usize) -> usize {
        let answered = self.others.len() + usize::from(self.lister.is_some() || listed == 1);
        (listed / 2 + 1).saturating_sub(answered)
    }

    /// The partition as the answer with its highest epoch has it.
    fn newest(&self, topic: &str, index: i32) -> Option<&SourcePartition> {
        let told = self.listings().filter_map(|told| partition_in(told, topic, index));
        told.max_by_key(|it| (it.epoch, it.leader, it.in_sync.len()))
    }

    /// The brokers besides the leader that still know it as the leader.
    fn agreeing(&self, topic: &str, index: i32, newest: &SourcePartition) -> impl Iterator<Item = i32> {
        let agrees = move |told: &SourceMetadata| match told.topics.is_empty() {
            true => newest.leader.is_some_and(|leader| told.brokers.contains_key(&leader)),
            false => partition_in(told, topic, index)
                .is_some_and(|it| (it.epoch, it.leader) == (newest.epoch, newest.leader)),
        };
        self.answers()
            .filter_map(move |(broker, told)| broker.filter(|_| broker != newest.leader && agrees(told)))
    }

    /// The leader counts without an answer here, because its answers to fetches name the epoch.
    pub fn confirms(&self, listed: usize, topic: &str, id: TopicIdPartition, epoch: LeaderEpoch) -> bool {
        let newest =
            self.newest(topic, id.partition).filter(|it| it.epoch == Some(epoch) && it.leader.is_some());
        newest.is_some_and(|newest| 2 * (self.agreeing(topic, id.partition, newest).count() + 1) > listed)
    }

    /// The in-sync replicas that do not confirm the leader, if they are enough to acknowledge writes under another one.
    /// Most brokers can be on the side of a split that has lost the controllers, so their number proves nothing.
    pub fn rivals(&self, topic: &str, index: i32, min_in_sync: usize) -> Vec<i32> {
        let Some(newest) = self.newest(topic, index) else { return Vec::new() };
        let agreeing = Vec::from_iter(self.agreeing(topic, index, newest));
        let mut rivals = newest.in_sync.clone();
        rivals.retain(|it| Some(*it) != newest.leader && !agreeing.contains(it));
        if rivals.len() >= min_in_sync.min(newest.replicas) { rivals } else { Vec::new() }
    }

    pub fn most_partitions(&self, topic: &str) -> usize {
        let topics = self.answers().filter_map(|(_, told)| told.topics.get(topic));
        topics.map(|it| it.partitions.len()).max().unwrap_or(0)
    }

    /// The answers that have topics.
    pub fn listings(&self) -> impl Iterator<Item = &SourceMetadata> {
        self.answers().map(|(_, told)| told).filter(|told| !told.topics.is_empty())
    }

    /// A broker that is cut off knows no new topics, and nothing shows that until it is fenced.
    pub fn lacking_listings(&self, listed: usize) -> usize {
        let may_be_twice = self.lister.is_none() && listed > 1;
        let brokers = self.listings().count().saturating_sub(usize::from(may_be_twice));
        (listed / 2 + 1).min(ASKED_FOR_TOPICS).saturating_sub(brokers)
    }
}

/// The matching topics of the last round that had no copy, and when that round began.
#[derive(Debug, Default)]
pub struct UncopiedTopics(Option<(i64, BTreeSet<Arc<str>>)>);

impl UncopiedTopics {
    /// Up to when no matching topic was without a copy. A source that gets new topics all the time must not stop that
    /// time, so topics that the previous listing lacked count only from then on.
    pub fn covered_ms(&mut self, asked_ms: i64, uncopied: &BTreeSet<Arc<str>>) -> Option<i64> {
        let previous = self.0.replace((asked_ms, uncopied.clone()));
        match uncopied.is_empty() {
            true => Some(asked_ms),
            false => previous.filter(|(_, before)| before.is_disjoint(uncopied)).map(|(at_ms, _)| at_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use common::ids::TopicId;

    use super::*;
    use crate::source::{SourcePartition, SourceTopic};

    fn told(brokers: &[i32], leader: Option<(i32, i32)>) -> SourceMetadata {
        let topics = leader.map(|(leader, epoch)| {
            let (leader, epoch) = (Some(leader), Some(LeaderEpoch(epoch)));
            let partitions =
                [(0, SourcePartition { leader, epoch, replicas: 3, in_sync: vec![1, 2, 3], error: None })]
                    .into();
            ("t".into(), SourceTopic { name: "t".into(), id: None, internal: false, error: None, partitions })
        });
        let brokers = brokers.iter().map(|id| (*id, (format!("broker-{id}").into(), 9092))).collect();
        SourceMetadata { brokers, topics: topics.into_iter().collect(), ..SourceMetadata::default() }
    }

    #[test]
    fn more_than_half_of_the_listed_brokers_must_confirm_a_leader() {
        let (three, five, own) = ([1, 2, 3], [1, 2, 3, 4, 5], Some((1, 7)));
        for (what, lister, listed, others, is_confirmed) in [
            ("a single broker behind another name", None, &[1][..], vec![], true),
            ("only the leader answers", Some(1), &three, vec![], false),
            ("an unknown broker answers", None, &three, vec![], false),
            ("the leader's fetches are its vote", Some(2), &three, vec![], true),
            ("a follower agrees", Some(1), &three, vec![(2, told(&three, own))], true),
            ("a follower lags", Some(1), &three, vec![(2, told(&three, Some((3, 6))))], false),
            ("one broker knows a successor", Some(2), &three, vec![(3, told(&three, Some((3, 8))))], false),
            ("two of five", Some(1), &five, vec![(2, told(&five, own))], false),
            ("a third one lists it", Some(2), &five, vec![(3, told(&five, None))], true),
            ("a third one has dropped it", Some(2), &five, vec![(3, told(&five[2..], None))], false),
        ] {
            let round = Round { listing: told(listed, own), lister, others: others.into_iter().collect() };
            let id = TopicIdPartition::new(TopicId::ZERO, 0);
            assert_eq!(round.confirms(round.listed().len(), "t", id, LeaderEpoch(7)), is_confirmed, "{what}");
        }
    }

    #[test]
    fn silent_replicas_are_rivals_if_they_could_acknowledge_writes() {
        let (three, own) = ([1, 2, 3], Some((1, 7)));
        for (what, others, min_in_sync, rivals) in [
            ("one is enough", vec![], 1, &[3][..]),
            ("one is too few", vec![], 2, &[]),
            ("it lists the leader", vec![(3, told(&three, None))], 1, &[]),
            ("it has dropped the leader", vec![(3, told(&three[2..], None))], 1, &[3]),
        ] {
            let round =
                Round { listing: told(&three, own), lister: Some(2), others: others.into_iter().collect() };
            assert_eq!(round.rivals("t", 0, min_in_sync), rivals, "{what}");
        }
    }

    #[test]
    fn a_new_topic_holds_the_time_at_the_last_listing_without_it() {
        let mut topics = UncopiedTopics::default();
        let listings: [&[&str]; 6] = [&["a"], &[], &["b"], &["c"], &["c", "d"], &[]];
        let times = (1..).zip(listings).map(|(at_ms, names)| {
            topics.covered_ms(at_ms, &names.iter().map(|name| Arc::from(*name)).collect())
        });
        assert_eq!(Vec::from_iter(times), [None, Some(2), Some(2), Some(3), None, Some(6)]);
    }
}
