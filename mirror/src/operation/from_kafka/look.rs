//! PURE: a *look* is the offsets of Kafka's partitions at one moment, and whether each leader refused a test write. Two
//! equal looks show that the fence works and the logs no longer grow, so the copy can be compared with them.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::mirror::alter_fence::TopicStanding;
use protocol::mirror::describe_drain::PartitionEnd;
use uuid::Uuid;

use crate::operation::switchover::Ends;
use crate::reason::{Reason, ReasonCode};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Look {
    /// Lacks the topics that Kafka does not have.
    pub topics: BTreeMap<Arc<str>, KafkaTopic>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaTopic {
    pub id: Uuid,
    /// By index.
    pub partitions: Vec<KafkaPartition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KafkaPartition {
    pub leader_epoch: i32,
    /// The leader has refused the probe for its size, before it told the offsets.
    pub is_fenced: bool,
    /// Records with acks=1 can lie above the high watermark.
    pub log_end: i64,
    pub high_watermark: i64,
    pub last_stable: i64,
}

impl Look {
    fn partitions(&self) -> impl Iterator<Item = (&Arc<str>, usize, &KafkaPartition)> {
        let topics = self.topics.iter();
        topics.flat_map(|(name, topic)| {
            topic.partitions.iter().enumerate().map(move |(at, one)| (name, at, one))
        })
    }

    pub fn sum_of_ends(&self, topic: &str) -> i64 {
        let partitions = self.topics.get(topic).into_iter().flat_map(|topic| &topic.partitions);
        partitions.fold(0, |sum, partition| sum.saturating_add(partition.log_end))
    }

    /// The first partition whose log has ended elsewhere at the earlier look.
    pub fn moved_since(&self, earlier: &Look) -> Option<(Arc<str>, usize)> {
        let mut all = self.partitions();
        let (name, index, _) = all.find(|(name, index, now)| {
            let then = earlier.topics.get(*name).and_then(|topic| topic.partitions.get(*index));
            then.map_or(0, |then| then.log_end) != now.log_end
        })?;
        Some((name.clone(), index))
    }

    /// Kafka has these very topics, with as many partitions.
    pub(super) fn require_topics(&self, copies: &[TopicStanding], code: ReasonCode) -> Result<(), Reason> {
        for copy in copies {
            let why = match self.topics.get(copy.name.as_str()).filter(|topic| topic.id == copy.topic_id) {
                None => "Kafka does not have a topic with the id of the copy. First fail that topic over",
                Some(topic) if topic.partitions.len() != copy.partitions as usize => {
                    "the topic has a different number of partitions at Kafka than in Kagami"
                }
                Some(_) => continue,
            };
            return Err(Reason::new(code, why).of_topic(copy.name.as_str()));
        }
        Ok(())
    }

    /// No leader takes a record, and a consumer can read all that the leaders have.
    pub(super) fn require_final(&self) -> Result<(), Reason> {
        for (name, index, partition) in self.partitions() {
            let why = match partition {
                KafkaPartition { is_fenced: false, .. } => "its leader at Kafka still takes writes",
                one if one.high_watermark != one.log_end => "its last records are not replicated at Kafka",
                one if one.last_stable != one.log_end => "a transaction is open at Kafka",
                _ => continue,
            };
            let detail = format!("partition {index}: {why}");
            return Err(Reason::new(ReasonCode::Draining, detail).of_topic(name.clone()));
        }
        Ok(())
    }

    pub(super) fn ends(&self) -> Ends {
        let mut ends = Ends::default();
        for topic in self.topics.values() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let end = PartitionEnd { log_end_offset: partition.log_end, ..Default::default() };
                ends.partitions.insert((topic.id, index), end);
            }
        }
        ends
    }
}
