//! A topic's configuration as its replicas need it, resolved over all levels.

use std::sync::Arc;

use common::config::topic::TimestampType as ConfiguredTimestampType;
use common::config::{BrokerConfig, TopicConfig};
use common::metadata::record::ConfigResourceType;

use crate::api::topic_names::is_internal;
use broker_log::{LogConfig, Retention, TimestampType};
use broker_metadata::topic_config_sources;
use broker_replica::manager::{
    ReplicationRates, ResolveReplicationRates, ResolveTopicSettings, TopicSettings,
};
use broker_replica::throttle::ThrottledReplicas;
use broker_replica::tiered::TierSettings;

pub fn log_config(topic: &TopicConfig, producer_id_expiration_ms: i32) -> LogConfig {
    // Ranges are the definitions': none of these is negative.
    let size = |bytes: i32| u32::try_from(bytes).unwrap_or(0);
    LogConfig {
        segment_bytes: size(topic.segment_bytes),
        segment_ms: topic.segment_ms,
        segment_jitter_ms: topic.segment_jitter_ms,
        segment_index_bytes: size(topic.segment_index_bytes),
        index_interval_bytes: size(topic.index_interval_bytes),
        retention_ms: topic.retention_ms,
        retention_bytes: topic.retention_bytes,
        delete: topic.delete,
        compact: topic.compact,
        compression: topic.compression,
        max_message_bytes: size(topic.max_message_bytes),
        max_decompressed_message_bytes: size(topic.max_decompressed_message_bytes),
        message_timestamp_type: match topic.message_timestamp_type {
            ConfiguredTimestampType::CreateTime => TimestampType::CreateTime,
            ConfiguredTimestampType::LogAppendTime => TimestampType::LogAppendTime,
        },
        message_timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
        message_timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
        flush_messages: topic.flush_messages,
        flush_ms: topic.flush_ms,
        producer_id_expiration_ms: i64::from(producer_id_expiration_ms),
        delete_retention_ms: topic.delete_retention_ms,
        min_compaction_lag_ms: topic.min_compaction_lag_ms,
        max_compaction_lag_ms: topic.max_compaction_lag_ms,
        min_cleanable_dirty_ratio: topic.min_cleanable_dirty_ratio,
        file_delete_delay_ms: topic.file_delete_delay_ms,
    }
}

pub fn resolver(config: Arc<BrokerConfig>) -> ResolveTopicSettings {
    Arc::new(move |image, topic| {
        let resolved =
            TopicConfig::resolve(&topic_config_sources(image, config.node_id, &config.properties, topic));
        TopicSettings {
            log: Arc::new(log_config(&resolved, config.producer_id_expiration_ms)),
            min_insync_replicas: image
                .min_isr_in_force(topic, usize::try_from(resolved.min_insync_replicas).unwrap_or(1)),
            leader_throttled: Arc::new(ThrottledReplicas::parse(&resolved.leader_throttled_replicas)),
            follower_throttled: Arc::new(ThrottledReplicas::parse(&resolved.follower_throttled_replicas)),
            tier: TierSettings {
                uploads: resolved.uploads() && !is_internal(topic),
                is_enabled: resolved.remote_storage_enable && !is_internal(topic),
                is_compacted: resolved.compact,
                may_have_chain: !resolved.remote_copy_disable && !is_internal(topic),
                deadline_ms: resolved.remote_upload_deadline_ms,
                local_retention: Retention::new(
                    true,
                    resolved.local_retention_ms,
                    resolved.local_retention_bytes,
                ),
            },
        }
    })
}

pub fn replication_rates(config: Arc<BrokerConfig>) -> ResolveReplicationRates {
    Arc::new(move |image| {
        let level = |name: &str| image.config(ConfigResourceType::Broker, name).map(|configs| &**configs);
        // What does not fit together with the file is reported where dynamic configuration is applied.
        let own = config.node_id.to_string();
        config.with_dynamic(level(&own), level("")).map_or_else(
            |_| ReplicationRates::default(),
            |config| ReplicationRates {
                leader: config.leader_replication_throttled_rate,
                follower: config.follower_replication_throttled_rate,
                mirror: config.mirror_replication_throttled_rate,
                moves: config.replica_alter_log_dirs_io_max_bytes_per_second,
            },
        )
    })
}
