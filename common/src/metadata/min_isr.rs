//! PURE: the `min.insync.replicas` in force for a topic. An operator may lower it for a while, so that a failover can
//! finish with brokers down. That changes no config, so no mirror copies the lower number to another cluster (ADR 96).

use std::sync::Arc;

use super::delta::MetadataDelta;
use super::image::MetadataImage;
use super::record::{ConfigResource, ConfigResourceType, MetadataRecord};
use crate::mirror_state::MIRROR_STATE_TOPIC;
use crate::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};

pub const MIN_INSYNC_REPLICAS_CONFIG: &str = "min.insync.replicas";
/// A failover needs the first of these topics, and the applications need the others afterwards.
pub const COORDINATOR_TOPICS: [&str; 4] =
    [MIRROR_STATE_TOPIC, OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC];

/// By name, because the topic of a coordinator may not exist yet.
pub type LoweredMinIsr = imbl::OrdMap<Arc<str>, u16>;

impl MetadataImage {
    /// The topic's own value, else that of the cluster, which the first active controller stores.
    pub fn configured_min_isr(&self, topic: &str) -> Option<usize> {
        let value = |kind, name| self.config(kind, name)?.get(MIN_INSYNC_REPLICAS_CONFIG);
        let value = value(ConfigResourceType::Topic, topic).or_else(|| value(ConfigResourceType::Broker, ""));
        value?.trim().parse().ok()
    }

    pub fn min_isr_in_force(&self, topic: &str, configured: usize) -> usize {
        self.lowered_min_isr.get(topic).map_or(configured, |lowered| configured.min(usize::from(*lowered)))
    }

    /// The replicas take the number as they take a config.
    pub(super) fn set_lowered_min_isr(
        &mut self,
        topic: &Arc<str>,
        replicas: Option<u16>,
        delta: &mut MetadataDelta,
    ) {
        match replicas {
            Some(replicas) => self.lowered_min_isr.insert(topic.clone(), replicas),
            None => self.lowered_min_isr.remove(topic),
        };
        delta
            .configs
            .insert(ConfigResource { resource_type: ConfigResourceType::Topic, name: topic.clone() });
    }
}

pub(super) fn restate(lowered: &LoweredMinIsr, out: &mut impl Extend<MetadataRecord>) {
    out.extend(lowered.iter().map(|(topic, replicas)| MetadataRecord::LoweredMinIsr {
        topic: topic.clone(),
        replicas: Some(*replicas),
    }));
}
