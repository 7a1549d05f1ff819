//! PURE: Apache Kafka cannot mirror, so in a failback to it the leaders here *push*: they produce their records to
//! Kafka. The image keeps each pushed topic's producer id and first offsets, so a new leader can continue (ADR 72).

use std::sync::Arc;

pub use protocol::mirror::operations::{PushStage, PushStart, Repair};

use super::delta::MetadataDelta;
use super::fields::{codes, fields};
use super::image::{MetadataImage, TopicImage};
use super::record::MetadataRecord;
use crate::ids::{TopicId, TopicIdPartition};

pub type Pushes = imbl::OrdMap<TopicId, Arc<TopicPush>>;

/// Lasts until the topic is a copy again, or until the topic or the mirror is deleted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicPush {
    /// Its source is that Kafka. The topic need not have been a copy in this mirror.
    pub mirror: Arc<str>,
    /// The metadata offset at which the push began. A repeated failback keeps it, and also the producer id.
    pub id: i64,
    pub producer_id: i64,
    /// Differs from the id here if the topic was created at Kafka for the push.
    pub kafka_topic_id: uuid::Uuid,
    pub padding: bool,
    /// Records may be older than Kafka remembers their producer.
    pub force: bool,
    /// The failback has named no topics, so new topics that fit the patterns of the mirror join the push.
    pub takes_new_topics: bool,
    pub stage: PushStage,
    /// By partition.
    pub starts: Vec<PushStart>,
}

fields!(TopicPush {
    mirror,
    id,
    producer_id,
    kafka_topic_id,
    padding,
    force,
    takes_new_topics,
    stage,
    starts
});
fields!(PushStart { id, shared_offset, first_offset, tail_from, kafka_end, producer_epoch, repair });
codes!(PushStage { 0 Pushing, 1 Draining, 2 Stopped });
codes!(Repair { 0 Nothing, 1 TailKeys, 2 AllKeys });

impl TopicPush {
    pub fn is_running(&self) -> bool {
        self.stage != PushStage::Stopped
    }

    /// A partition that was added during the push begins at offset 0 on both sides.
    pub fn start_of(&self, partition: i32) -> PushStart {
        let recorded = usize::try_from(partition).ok().and_then(|index| self.starts.get(index));
        recorded.cloned().unwrap_or(PushStart { id: self.id, ..PushStart::default() })
    }
}

impl MetadataImage {
    /// The stopped pushes too.
    pub fn pushes_of<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<TopicImage>, &'a Arc<TopicPush>)> {
        let own = self.pushes.iter().filter(move |(_, push)| *push.mirror == *mirror);
        own.filter_map(|(id, push)| Some((self.topic_by_id(*id)?, push)))
    }

    pub fn running_push(&self, topic: TopicId) -> Option<&Arc<TopicPush>> {
        self.pushes.get(&topic).filter(|push| push.is_running())
    }

    pub(super) fn set_push(
        &mut self,
        id: TopicId,
        push: Option<&Arc<TopicPush>>,
        delta: &mut MetadataDelta,
    ) -> Result<(), String> {
        let topic = self.topic_by_id(id).ok_or_else(|| format!("no topic {id}"))?;
        let partitions = 0..topic.partitions.len() as i32;
        delta.partitions.extend(partitions.map(|index| TopicIdPartition::new(id, index)));
        delta.topics_mirror.insert(id);
        match push {
            Some(push) => self.pushes.insert(id, push.clone()),
            None => self.pushes.remove(&id),
        };
        Ok(())
    }

    pub(super) fn end_pushes_of(&mut self, mirror: &str, delta: &mut MetadataDelta) -> Result<(), String> {
        let ids = Vec::from_iter(self.pushes_of(mirror).map(|(topic, _)| topic.id));
        ids.into_iter().try_for_each(|id| self.set_push(id, None, delta))
    }
}

pub(super) fn restate(pushes: &Pushes, out: &mut impl Extend<MetadataRecord>) {
    out.extend(
        pushes.iter().map(|(id, push)| MetadataRecord::TopicPush { topic_id: *id, push: Some(push.clone()) }),
    );
}
