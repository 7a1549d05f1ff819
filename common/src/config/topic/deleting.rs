//! PURE: the topic configs that decide which records a log keeps, and whether a change of them deletes more (ADR 36). A
//! mirror asks this before it gives a topic the configs of its source. The sizes and ages of segments are not among
//! them: they only decide when a log deletes the records that these configs have given up already.

use super::TopicConfig;

struct DeletingConfig {
    key: &'static str,
    value: fn(&TopicConfig) -> String,
    /// Takes the old configs, and then the new configs.
    deletes_more: fn(&TopicConfig, &TopicConfig) -> bool,
}

static DELETING_CONFIGS: [DeletingConfig; 7] = [
    DeletingConfig {
        key: "cleanup.policy",
        value: |config| policy(config).to_owned(),
        deletes_more: |old, new| {
            let has_limit = new.retention_ms >= 0 || new.retention_bytes >= 0;
            (new.compact && !old.compact) || (new.delete && !old.delete && has_limit)
        },
    },
    DeletingConfig {
        key: "retention.ms",
        value: |config| config.retention_ms.to_string(),
        deletes_more: |old, new| new.delete && is_lower(old.retention_ms, new.retention_ms),
    },
    DeletingConfig {
        key: "retention.bytes",
        value: |config| config.retention_bytes.to_string(),
        deletes_more: |old, new| new.delete && is_lower(old.retention_bytes, new.retention_bytes),
    },
    DeletingConfig {
        key: "min.compaction.lag.ms",
        value: |config| config.min_compaction_lag_ms.to_string(),
        deletes_more: |old, new| new.compact && new.min_compaction_lag_ms < old.min_compaction_lag_ms,
    },
    DeletingConfig {
        key: "delete.retention.ms",
        value: |config| config.delete_retention_ms.to_string(),
        deletes_more: |old, new| new.compact && new.delete_retention_ms < old.delete_retention_ms,
    },
    DeletingConfig {
        key: "min.cleanable.dirty.ratio",
        value: |config| config.min_cleanable_dirty_ratio.to_string(),
        deletes_more: |old, new| new.compact && holds_cleaner(old) && !holds_cleaner(new),
    },
    DeletingConfig {
        key: "max.compaction.lag.ms",
        value: |config| config.max_compaction_lag_ms.to_string(),
        deletes_more: |old, new| {
            new.compact && holds_cleaner(old) && new.max_compaction_lag_ms < old.max_compaction_lag_ms
        },
    },
];

pub fn keys() -> impl Iterator<Item = &'static str> {
    DELETING_CONFIGS.iter().map(|config| config.key)
}

/// The limits of a log's age and size.
pub fn is_retention(key: &str) -> bool {
    matches!(key, "retention.ms" | "retention.bytes")
}

/// For two values of such a limit.
pub fn is_longer(one: &str, other: &str) -> bool {
    let limit = |value: &str| value.trim().parse::<i64>().ok();
    limit(one).zip(limit(other)).is_some_and(|(one, other)| is_lower(one, other))
}

/// The changes that delete more records: the key, the old value and the new value.
pub fn stricter(old: &TopicConfig, new: &TopicConfig) -> Vec<(&'static str, String, String)> {
    let found = DELETING_CONFIGS.iter().filter(|config| (config.deletes_more)(old, new));
    found.map(|config| (config.key, (config.value)(old), (config.value)(new))).collect()
}

fn policy(config: &TopicConfig) -> &'static str {
    match (config.compact, config.delete) {
        (true, true) => "compact,delete",
        (true, false) => "compact",
        (false, true) => "delete",
        (false, false) => "none",
    }
}

/// A negative value means no limit.
fn is_lower(old: i64, new: i64) -> bool {
    new >= 0 && (old < 0 || new < old)
}

/// No log exceeds a ratio of 1, so only `max.compaction.lag.ms` starts the cleaner. With a lower ratio the cleaner may
/// start after any write, and neither key protects a record.
fn holds_cleaner(config: &TopicConfig) -> bool {
    config.min_cleanable_dirty_ratio >= 1.0
}
