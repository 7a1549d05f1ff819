//! PURE: the settings of groups that speak the consumer protocol (KIP-848).

use super::tunable::{Overrides, Timing};
use crate::config::error::ConfigError;
use crate::config::reader::Reader;
use crate::metadata::MetadataImage;

/// In which direction a group with members may change between the classic protocol and the consumer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    Bidirectional,
    Upgrade,
    Downgrade,
    Disabled,
}

impl MigrationPolicy {
    pub fn allows_upgrade(self) -> bool {
        matches!(self, MigrationPolicy::Bidirectional | MigrationPolicy::Upgrade)
    }

    pub fn allows_downgrade(self) -> bool {
        matches!(self, MigrationPolicy::Bidirectional | MigrationPolicy::Downgrade)
    }

    fn read(reader: &Reader<'_>) -> Result<MigrationPolicy, ConfigError> {
        const KEY: &str = "group.consumer.migration.policy";
        let text = reader.text(KEY)?;
        match text.to_ascii_lowercase().as_str() {
            "bidirectional" => Ok(MigrationPolicy::Bidirectional),
            "upgrade" => Ok(MigrationPolicy::Upgrade),
            "downgrade" => Ok(MigrationPolicy::Downgrade),
            "disabled" => Ok(MigrationPolicy::Disabled),
            _ => Err(ConfigError::invalid(
                KEY,
                text,
                "allowed is one of bidirectional, upgrade, downgrade, disabled",
            )),
        }
    }
}

/// The keys `group.consumer.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerConfig {
    pub max_size: i32,
    /// Never empty. If no member names an assignor, the group uses the first.
    pub assignors: Vec<String>,
    pub migration_policy: MigrationPolicy,
    pub regex_refresh_interval_ms: i32,
    pub(super) timing: Timing,
    node_id: String,
}

/// What holds for one consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
}

impl ConsumerConfig {
    pub(super) fn read(reader: &Reader<'_>, node_id: &str) -> Result<ConsumerConfig, ConfigError> {
        let assignors = reader.list("group.consumer.assignors")?;
        if assignors.is_empty() {
            return Err(ConfigError::invalid(
                "group.consumer.assignors",
                "",
                "at least one assignor is needed",
            ));
        }
        Ok(ConsumerConfig {
            max_size: reader.number("group.consumer.max.size")?,
            assignors: assignors.into_iter().map(str::to_owned).collect(),
            migration_policy: MigrationPolicy::read(reader)?,
            regex_refresh_interval_ms: reader.number("group.consumer.regex.refresh.interval.ms")?,
            timing: Timing::read(reader, "consumer")?,
            node_id: node_id.to_owned(),
        })
    }

    pub fn of_group(&self, image: &MetadataImage, group: &str) -> ConsumerSettings {
        let overrides = Overrides::of(image, &self.node_id, group);
        ConsumerSettings {
            session_timeout_ms: self.timing.session_timeout.value(overrides),
            heartbeat_interval_ms: self.timing.heartbeat_interval.value(overrides),
            assignment_interval_ms: self.timing.assignment_interval.value(overrides),
        }
    }
}
