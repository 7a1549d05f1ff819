//! Takes the lost brokers out of the metadata, and plans the new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::moves::DRAINED_BROKERS;
use common::metadata::rebuilt::Unplaced;
use common::metadata::record::{ConfigResourceType, LeaderRecoveryState, PartitionRegistration};

use super::RebuildRefusal;
use crate::control::mirror::lookup::INTERNAL_TOPICS;
use crate::control::settings::MIN_INSYNC_REPLICAS_CONFIG;

const KEYS_WITH_BROKER_IDS: [&str; 3] =
    [DRAINED_BROKERS, "leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

#[derive(Debug, Default)]
pub struct Layout {
    /// Empty: those of the point that were not drained.
    pub brokers: Vec<BrokerId>,
    /// `None`: each topic keeps its own.
    pub replication_factor: Option<i16>,
    pub controllers: Vec<i32>,
    /// Of the new controller's file.
    pub min_insync_replicas: i32,
}

impl Layout {
    pub(super) fn apply(&self, image: &mut MetadataImage) -> Result<Unplaced, RebuildRefusal> {
        let unplaced = self.plan(image)?;
        image.brokers.clear();
        image.impairments.clear();
        image.lowered_min_isr.clear();
        self.adapt_configs(image);
        for (_, topic) in image.topics.by_id.iter_mut() {
            for partition in Arc::make_mut(topic).partitions.iter_mut() {
                let registration = &mut Arc::make_mut(partition).registration;
                *registration = without_replicas(registration);
            }
        }
        Ok(unplaced)
    }

    fn plan(&self, image: &MetadataImage) -> Result<Unplaced, RebuildRefusal> {
        let (mut brokers, mut seen) = (self.brokers.clone(), BTreeSet::new());
        if brokers.is_empty() {
            let drained = image.drained_brokers();
            brokers.extend(image.brokers.keys().filter(|id| !drained.contains(&id.0)));
        }
        for &id in &brokers {
            if id.0 < 0 || self.controllers.contains(&id.0) {
                return Err(RebuildRefusal::NoBrokerId(id));
            }
            if !seen.insert(id) {
                return Err(RebuildRefusal::Twice(id));
            }
        }
        let mut replication_factors = BTreeMap::new();
        for topic in image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id)) {
            let factor = self.replication_factor.unwrap_or_else(|| own_factor(topic)).max(1);
            if factor as usize > brokers.len() {
                return Err(RebuildRefusal::TooFewBrokers {
                    topic: topic.name.clone(),
                    factor,
                    brokers: brokers.len(),
                });
            }
            replication_factors.insert(topic.id, factor);
        }
        Ok(Unplaced { brokers, replication_factors })
    }

    /// The metadata overrides each file. So the `min.insync.replicas` of one backup machine would otherwise hold for a
    /// large cluster, although nobody has chosen that.
    fn adapt_configs(&self, image: &mut MetadataImage) {
        let least = self.replication_factor.map_or(0, |factor| self.min_insync_replicas.min(factor.into()));
        for (resource, configs) in std::mem::take(&mut image.configs) {
            let is_from_file = match resource.resource_type {
                // A new broker with the same id is another machine.
                ConfigResourceType::Broker if !resource.name.is_empty() => continue,
                ConfigResourceType::Broker => true,
                ConfigResourceType::Topic => INTERNAL_TOPICS.contains(&&*resource.name),
                ConfigResourceType::Group | ConfigResourceType::Mirror => false,
            };
            let mut configs = Arc::unwrap_or_clone(configs);
            configs.retain(|key, _| !KEYS_WITH_BROKER_IDS.contains(&key.as_str()));
            if let Some(value) = configs.get_mut(MIN_INSYNC_REPLICAS_CONFIG).filter(|_| is_from_file)
                && value.trim().parse::<i32>().is_ok_and(|replicas| replicas < least)
            {
                *value = least.to_string();
            }
            if !configs.is_empty() {
                image.configs.insert(resource, Arc::new(configs));
            }
        }
    }
}

/// A reassignment counts with its target.
fn own_factor(topic: &TopicImage) -> i16 {
    let registrations = topic.partitions.iter().map(|partition| &partition.registration);
    let most = registrations.map(|it| it.replicas.len().saturating_sub(it.removing_replicas.len())).max();
    i16::try_from(most.unwrap_or(1)).unwrap_or(i16::MAX)
}

fn without_replicas(old: &PartitionRegistration) -> PartitionRegistration {
    PartitionRegistration {
        replicas: Vec::new(),
        directories: Vec::new(),
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
        leader: None,
        leader_epoch: old.leader_epoch,
        partition_epoch: old.partition_epoch,
        leader_recovery_state: LeaderRecoveryState::Recovered,
    }
}
