//! PURE: the settings of share groups (KIP-932), and of the coordinator that keeps their state.

use super::offset_reset::OffsetReset;
use super::tunable::{Overrides, Timing, Tunable};
use crate::config::definition::parse_boolean;
use crate::config::error::ConfigError;
use crate::config::reader::Reader;
use crate::metadata::MetadataImage;
use crate::metadata::features::SHARE_FEATURE;

const AUTO_OFFSET_RESET: &str = "share.auto.offset.reset";
const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
const DEAD_LETTER_AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";
const FIRST_LEVEL_WITH_DEAD_LETTERS: i16 = 2;

/// The keys `group.share.*` and `errors.deadletterqueue.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareConfig {
    pub max_size: i32,
    pub max_share_sessions: i32,
    pub initialize_retry_interval_ms: i32,
    timing: Timing,
    record_lock_duration: Tunable,
    delivery_count_limit: Tunable,
    partition_max_record_locks: Tunable,
    dead_letter_prefix: String,
    dead_letter_auto_create: bool,
    node_id: String,
}

/// What holds for one share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub record_lock_duration_ms: i32,
    pub delivery_count_limit: i32,
    pub partition_max_record_locks: i32,
    pub auto_offset_reset: OffsetReset,
    pub read_committed: bool,
    pub renew_acknowledge_enable: bool,
    /// `None`: the group names no such topic, or the level of `share.version` allows none.
    pub dead_letter: Option<DeadLetter>,
}

/// Where a share group reports the records that it could not process (KIP-1191).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    pub topic: String,
    pub copy_record: bool,
    /// The broker writes only to a topic whose name begins like this.
    pub topic_prefix: String,
    pub auto_create: bool,
}

impl ShareConfig {
    pub(super) fn read(reader: &Reader<'_>, node_id: &str) -> Result<ShareConfig, ConfigError> {
        Ok(ShareConfig {
            max_size: reader.number("group.share.max.size")?,
            max_share_sessions: reader.number("group.share.max.share.sessions")?,
            initialize_retry_interval_ms: reader.number("group.share.initialize.retry.interval.ms")?,
            timing: Timing::read(reader, "share")?,
            record_lock_duration: Tunable::read(reader, "share", "record.lock.duration.ms")?,
            delivery_count_limit: Tunable::read(reader, "share", "delivery.count.limit")?,
            partition_max_record_locks: Tunable::read(reader, "share", "partition.max.record.locks")?,
            dead_letter_prefix: reader.text(DEAD_LETTER_PREFIX)?.to_owned(),
            dead_letter_auto_create: reader.boolean(DEAD_LETTER_AUTO_CREATE)?,
            node_id: node_id.to_owned(),
        })
    }

    pub fn of_group(&self, image: &MetadataImage, group: &str) -> ShareSettings {
        let overrides = Overrides::of(image, &self.node_id, group);
        let renews = overrides.of_group("share.renew.acknowledge.enable").and_then(parse_boolean);
        ShareSettings {
            session_timeout_ms: self.timing.session_timeout.value(overrides),
            heartbeat_interval_ms: self.timing.heartbeat_interval.value(overrides),
            assignment_interval_ms: self.timing.assignment_interval.value(overrides),
            record_lock_duration_ms: self.record_lock_duration.value(overrides),
            delivery_count_limit: self.delivery_count_limit.value(overrides),
            partition_max_record_locks: self.partition_max_record_locks.value(overrides),
            auto_offset_reset: overrides
                .of_group(AUTO_OFFSET_RESET)
                .and_then(OffsetReset::parse)
                .unwrap_or_default(),
            read_committed: overrides.of_group("share.isolation.level") == Some("read_committed"),
            renew_acknowledge_enable: renews.unwrap_or(true),
            dead_letter: self
                .dead_letter(overrides)
                .filter(|_| image.feature_level(SHARE_FEATURE) >= FIRST_LEVEL_WITH_DEAD_LETTERS),
        }
    }

    fn dead_letter(&self, overrides: Overrides<'_>) -> Option<DeadLetter> {
        let topic = overrides.of_group(DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty())?;
        let copies = overrides.of_group("errors.deadletterqueue.copy.record.enable").and_then(parse_boolean);
        let creates = overrides.of_broker(DEAD_LETTER_AUTO_CREATE).and_then(parse_boolean);
        Some(DeadLetter {
            topic: topic.to_owned(),
            copy_record: copies.unwrap_or(false),
            topic_prefix: overrides
                .of_broker(DEAD_LETTER_PREFIX)
                .unwrap_or(&self.dead_letter_prefix)
                .to_owned(),
            auto_create: creates.unwrap_or(self.dead_letter_auto_create),
        })
    }

    pub(super) fn check(&self, overrides: Overrides<'_>) -> Result<(), ConfigError> {
        if let Some(text) =
            overrides.of_group(AUTO_OFFSET_RESET).filter(|text| OffsetReset::parse(text).is_none())
        {
            let allowed = "allowed is latest, earliest, or by_duration: with a duration such as PT1H30M";
            return Err(ConfigError::invalid(AUTO_OFFSET_RESET, text, allowed));
        }
        if let Some(topic) = overrides.of_group(DEAD_LETTER_TOPIC).filter(|topic| topic.starts_with("__")) {
            return Err(ConfigError::invalid(DEAD_LETTER_TOPIC, topic, "the name must not begin with __"));
        }
        self.timing.check(overrides)?;
        self.record_lock_duration.check(overrides)?;
        self.delivery_count_limit.check(overrides)?;
        self.partition_max_record_locks.check(overrides)
    }
}

/// The keys `share.coordinator.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareCoordinatorConfig {
    pub write_timeout_ms: i32,
    pub updates_per_snapshot: i32,
    pub cold_partition_snapshot_interval_ms: i32,
    pub state_topic_prune_interval_ms: i32,
    pub state_topic_num_partitions: i32,
    pub state_topic_replication_factor: i16,
    pub state_topic_min_isr: i16,
    pub state_topic_segment_bytes: i32,
}

impl ShareCoordinatorConfig {
    pub(super) fn read(reader: &Reader<'_>) -> Result<ShareCoordinatorConfig, ConfigError> {
        Ok(ShareCoordinatorConfig {
            write_timeout_ms: reader.number("share.coordinator.write.timeout.ms")?,
            updates_per_snapshot: reader.number("share.coordinator.snapshot.update.records.per.snapshot")?,
            cold_partition_snapshot_interval_ms: reader
                .number("share.coordinator.cold.partition.snapshot.interval.ms")?,
            state_topic_prune_interval_ms: reader
                .number("share.coordinator.state.topic.prune.interval.ms")?,
            state_topic_num_partitions: reader.number("share.coordinator.state.topic.num.partitions")?,
            state_topic_replication_factor: reader
                .number("share.coordinator.state.topic.replication.factor")?,
            state_topic_min_isr: reader.number("share.coordinator.state.topic.min.isr")?,
            state_topic_segment_bytes: reader.number("share.coordinator.state.topic.segment.bytes")?,
        })
    }
}
