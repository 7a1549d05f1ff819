//! PURE: what the controller needs of a restore point to bring a topic back, and what the image keeps of that.

use std::sync::Arc;

use crate::ids::*;
use crate::metadata::fields::fields;
use crate::metadata::image::{ConfigMap, MetadataImage, TopicImage};
use crate::metadata::record::ConfigResourceType;
use crate::security::acl::Acl;

use super::{Chain, Mark, PartitionTier};

#[derive(Clone, Debug, PartialEq)]
pub struct TopicRestore {
    /// A listed point that keeps the sweep from the ranges: the restored one, or its anchor (ADR 117).
    pub point: MetadataOffset,
    /// The sender draws the new id, so that the controller recognises a repeated call.
    pub topic_id: TopicId,
    pub name: String,
    pub replication_factor: i16,
    /// As in the point. The controller lifts the retention, and leaves the mirror out.
    pub configs: ConfigMap,
    pub partitions: Vec<RestoredPartition>,
    /// The batch that creates the topic also creates these, so the topic is never open.
    pub acls: Vec<Acl>,
}

fields!(TopicRestore { point, topic_id, name, replication_factor, configs, partitions, @5 acls });

#[derive(Clone, Debug, PartialEq)]
pub struct RestoredPartition {
    /// As in the point.
    pub leader_epoch: LeaderEpoch,
    /// A partition has a tier or a chain. Without both it comes back empty.
    pub tier: Option<PartitionTier>,
    pub chain: Option<Chain>,
}

fields!(RestoredPartition { leader_epoch, tier, @5 chain });

/// Where the restored records of a partition end, and its own begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoredEnd {
    pub offset: Offset,
    /// The first epoch of the new partition.
    pub leader_epoch: LeaderEpoch,
}

fields!(RestoredEnd { offset, leader_epoch });

impl RestoredEnd {
    /// After a truncation, the partition's own batches can lie below the offset, but not under an older epoch.
    pub fn follows(&self, offset: Offset, epoch: Option<LeaderEpoch>) -> bool {
        offset < self.offset && epoch < Some(self.leader_epoch)
    }
}

impl MetadataImage {
    /// `None`: no restore has created this partition.
    pub fn restored_end(&self, id: TopicIdPartition) -> Option<RestoredEnd> {
        self.tiers.restored.get(&id.topic_id)?.get(usize::try_from(id.partition).ok()?).copied()
    }

    pub(in crate::metadata) fn set_restored(
        &mut self,
        id: TopicId,
        ends: &Arc<Vec<RestoredEnd>>,
    ) -> Result<(), String> {
        self.topic_by_id(id).ok_or_else(|| format!("no topic {id}"))?;
        self.tiers.restored.insert(id, ends.clone());
        Ok(())
    }
}

impl TopicRestore {
    /// All that the point has of a topic. `snapshot` is the point's metadata, and `topic` one of its topics.
    pub fn of(snapshot: &MetadataImage, topic: &TopicImage, name: &str, topic_id: TopicId) -> TopicRestore {
        let partitions = (0..).zip(&topic.partitions).map(|(partition, image)| {
            let id = TopicIdPartition::new(topic.id, partition);
            let chain = snapshot.chain(id).cloned();
            let tier = snapshot.tier(id).filter(|_| chain.is_none()).map(|tier| (**tier).clone());
            RestoredPartition { leader_epoch: image.registration.leader_epoch, tier, chain }
        });
        let replicas = topic.partitions.front().map_or(1, |first| {
            first.registration.replicas.len().saturating_sub(first.registration.adding_replicas.len())
        });
        let configs = snapshot.config(ConfigResourceType::Topic, &topic.name);
        TopicRestore {
            point: snapshot.offset,
            topic_id,
            name: name.to_owned(),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            configs: configs.map(|configs| (**configs).clone()).unwrap_or_default(),
            partitions: partitions.collect(),
            acls: Vec::new(),
        }
    }
}

impl RestoredPartition {
    /// The offsets and ranges that come back.
    pub fn saved(&self) -> Option<&PartitionTier> {
        self.chain.as_ref().map(|chain| &chain.tier).or(self.tier.as_ref())
    }

    /// For `--before`: ends the partition after this batch. `None`: no batch is old enough.
    pub fn end_after(&mut self, last: Option<Mark>) {
        let Some(tier) = &mut self.tier else { return };
        let end = last.map_or(tier.log_start, |last| Offset(last.last_offset.0.saturating_add(1)));
        tier.shorten(end.max(tier.log_start));
        tier.mark = last.filter(|_| tier.has_ranges());
    }
}
