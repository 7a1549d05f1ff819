//! The keys of group coordinators, and of the topic that they keep groups and offsets in.

mod consumer;
mod keys;
mod offset_reset;
mod share;
mod tunable;

pub use consumer::{ConsumerConfig, ConsumerSettings, MigrationPolicy};
pub(super) use keys::BROKER_KEYS;
pub use keys::GROUP_CONFIGS;
pub use offset_reset::OffsetReset;
pub use share::{DeadLetter, ShareConfig, ShareCoordinatorConfig, ShareSettings};

use self::tunable::Overrides;
use super::broker_keys::BROKER_CONFIGS;
use super::controller_keys::CONTROLLER_CONFIGS;
use super::definition::ConfigDef;
use super::error::{ConfigError, nearest_key};
use super::properties::Properties;
use super::reader::{Reader, find};
use crate::metadata::image::ConfigMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    pub initial_rebalance_delay_ms: i32,
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    /// Members of one group.
    pub max_size: i32,
    /// In UTF-16 units, which is how Kafka counts.
    pub offset_metadata_max_bytes: i32,
    pub offsets_commit_timeout_ms: i32,
    pub offsets_retention_minutes: i32,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_topic_num_partitions: i32,
    pub offsets_topic_replication_factor: i16,
    pub offsets_topic_segment_bytes: i32,
    pub consumer: ConsumerConfig,
    pub share: ShareConfig,
    pub share_coordinator: ShareCoordinatorConfig,
}

impl Default for GroupConfig {
    fn default() -> GroupConfig {
        GroupConfig::from_properties(&Default::default()).expect("the defaults of the keys are valid")
    }
}

impl GroupConfig {
    /// Needs none of the other keys that a broker must have.
    pub fn from_properties(properties: &Properties) -> Result<GroupConfig, ConfigError> {
        GroupConfig::read(&Reader::new(BROKER_CONFIGS, CONTROLLER_CONFIGS, properties)?.0)
    }

    pub(super) fn read(reader: &Reader<'_>) -> Result<GroupConfig, ConfigError> {
        let node_id = reader.optional_text("node.id")?.unwrap_or(reader.text("broker.id")?);
        let config = GroupConfig {
            initial_rebalance_delay_ms: reader.number("group.initial.rebalance.delay.ms")?,
            min_session_timeout_ms: reader.number("group.min.session.timeout.ms")?,
            max_session_timeout_ms: reader.number("group.max.session.timeout.ms")?,
            max_size: reader.number("group.max.size")?,
            offset_metadata_max_bytes: reader.number("offset.metadata.max.bytes")?,
            offsets_commit_timeout_ms: reader.number("offsets.commit.timeout.ms")?,
            offsets_retention_minutes: reader.number("offsets.retention.minutes")?,
            offsets_retention_check_interval_ms: reader.number("offsets.retention.check.interval.ms")?,
            offsets_topic_num_partitions: reader.number("offsets.topic.num.partitions")?,
            offsets_topic_replication_factor: reader.number("offsets.topic.replication.factor")?,
            offsets_topic_segment_bytes: reader.number("offsets.topic.segment.bytes")?,
            consumer: ConsumerConfig::read(reader, node_id)?,
            share: ShareConfig::read(reader, node_id)?,
            share_coordinator: ShareCoordinatorConfig::read(reader)?,
        };
        if config.max_session_timeout_ms < config.min_session_timeout_ms {
            return Err(ConfigError::inconsistent(
                "group.max.session.timeout.ms",
                config.max_session_timeout_ms,
                format!(
                    "it must not be below group.min.session.timeout.ms ({})",
                    config.min_session_timeout_ms
                ),
            ));
        }
        Ok(config)
    }
}

pub fn group_config_def(key: &str) -> Option<&'static ConfigDef> {
    find(GROUP_CONFIGS, key)
}

/// Whether a group may have these values, under the bounds in a node's file.
pub fn validate_group_configs(file: &Properties, values: &ConfigMap) -> Result<(), ConfigError> {
    for (key, value) in values {
        let Some(def) = group_config_def(key) else {
            let nearest = nearest_key(key, GROUP_CONFIGS.iter().map(|def| def.name));
            return Err(ConfigError::Unknown { key: key.clone(), nearest });
        };
        def.validate(value)?;
    }
    let bounds: Properties = file.iter().filter(|(key, _)| key.starts_with("group.")).collect();
    let config = GroupConfig::from_properties(&bounds)?;
    config.consumer.timing.check(Overrides::only(values))?;
    config.share.check(Overrides::only(values))
}

#[cfg(test)]
mod tests;
