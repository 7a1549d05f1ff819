//! PURE: the keys of synchronous mirroring, in which the source acknowledges a write with `acks=all` only when this
//! cluster has it (ADR 74): the mode, the timeout, the topics, and whether a failover may happen automatically.

use super::Patterns;
use crate::config::definition::{ConfigDef, ValueType, types};
use crate::metadata::MetadataImage;
use crate::metadata::record::{ConfigMap, ConfigResourceType};
use crate::metadata::synchronous::SyncMode;
use crate::metadata::witness::Mode;

pub const MODE: &str = "mirror.sync.mode";
pub const TIMEOUT_MS: &str = "mirror.sync.timeout.ms";
pub const TOPICS: &str = "mirror.sync.topics";
pub const AUTOMATIC_FAILOVER: &str = "mirror.automatic.failover";
pub const KEYS: [&str; 4] = [MODE, TIMEOUT_MS, TOPICS, AUTOMATIC_FAILOVER];

pub const SHORTEST_TIMEOUT_MS: i32 = 1000;
/// With `on`, a shorter time-out would take a few late questions of the standby for an outage.
pub const SHORTEST_AUTOMATIC_TIMEOUT_MS: i32 = 2000;
const DEFAULT_TIMEOUT_MS: i32 = 10_000;

pub(super) const MODE_KEY: ConfigDef = ConfigDef::new(
    MODE,
    ValueType::OneOf(&["off", "strict", "fallback"]),
    Some("off"),
    "Whether the source acknowledges a write with acks=all only when this cluster has it. Without this cluster, strict \
     stops these writes, and fallback lets the source go on alone.",
);
pub(super) const TIMEOUT_KEY: ConfigDef = ConfigDef::new(
    TIMEOUT_MS,
    types::int_from(SHORTEST_TIMEOUT_MS),
    Some("10000"),
    "How long a record waits for this cluster. Then a strict source refuses producers, and a fallback source goes on \
     alone.",
);
pub(super) const TOPICS_KEY: ConfigDef = ConfigDef::new(
    TOPICS,
    ValueType::List,
    Some(".*"),
    "Topics of the mirror to which mirror.sync.mode applies: regular expressions that must match a whole name.",
);
pub(super) const AUTOMATIC_FAILOVER_KEY: ConfigDef = ConfigDef::new(
    AUTOMATIC_FAILOVER,
    ValueType::OneOf(&["off", "observe", "on"]),
    Some("off"),
    "Whether a witness decides which site continues when a strict mirror loses a site or the network link. With \
     observe, the history only records what each site would have tried.",
);

pub fn automatic_failover_in(values: &ConfigMap) -> Mode {
    let value = values.get(AUTOMATIC_FAILOVER).map(|value| value.trim());
    Mode::ALL.iter().copied().find(|mode| Some(mode.name()) == value).unwrap_or_default()
}

pub fn automatic_failover_of(image: &MetadataImage, mirror: &str) -> Mode {
    image.config(ConfigResourceType::Mirror, mirror).map_or(Mode::Off, |values| automatic_failover_in(values))
}

/// For advice: the configs that make the mirror asynchronous, with `separator` between them.
pub fn configs_for_off(image: &MetadataImage, mirror: &str, separator: &str) -> String {
    match automatic_failover_of(image, mirror) {
        Mode::Off => format!("{MODE}=off"),
        Mode::Observe | Mode::On => format!("{MODE}=off{separator}{AUTOMATIC_FAILOVER}=off"),
    }
}

pub fn mode_in(values: &ConfigMap) -> SyncMode {
    match values.get(MODE).map(|value| value.trim()) {
        Some("strict") => SyncMode::Strict,
        Some("fallback") => SyncMode::Fallback,
        _ => SyncMode::Off,
    }
}

pub fn mode_of(image: &MetadataImage, mirror: &str) -> SyncMode {
    image.config(ConfigResourceType::Mirror, mirror).map_or(SyncMode::Off, |values| mode_in(values))
}

#[derive(Clone, Debug)]
pub struct SyncSettings {
    pub mode: SyncMode,
    pub timeout_ms: i32,
    pub automatic_failover: Mode,
    /// `None`: all topics.
    topics: Option<Patterns>,
}

impl SyncSettings {
    pub fn of(image: &MetadataImage, mirror: &str) -> SyncSettings {
        let values = image.config(ConfigResourceType::Mirror, mirror).cloned().unwrap_or_default();
        SyncSettings::from_values(&values)
    }

    /// A value that is not valid counts as the default, so it takes no topic out of the mode.
    pub fn from_values(values: &ConfigMap) -> SyncSettings {
        let value = |key: &str| values.get(key).map(|value| value.trim());
        SyncSettings {
            mode: mode_in(values),
            timeout_ms: value(TIMEOUT_MS).and_then(|ms| ms.parse().ok()).unwrap_or(DEFAULT_TIMEOUT_MS),
            automatic_failover: automatic_failover_in(values),
            topics: value(TOPICS).and_then(|list| Patterns::parse(TOPICS, list).ok()),
        }
    }

    /// Whether a copy of this name is synchronous. In the mode `off` none is.
    pub fn fits(&self, name: &str) -> bool {
        self.mode != SyncMode::Off && self.topics.as_ref().is_none_or(|patterns| patterns.is_match(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::mirror::validate_mirror_config;

    fn settings(pairs: &[(&str, &str)]) -> SyncSettings {
        SyncSettings::from_values(
            &pairs.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        )
    }

    #[test]
    fn only_a_mode_makes_topics_synchronous_and_the_list_narrows_them() {
        assert!(!settings(&[(TOPICS, ".*")]).fits("orders"));
        let all = settings(&[(MODE, " strict ")]);
        assert_eq!((all.mode, all.fits("orders")), (SyncMode::Strict, true));
        assert_eq!(Some(all.timeout_ms.to_string().as_str()), TIMEOUT_KEY.default);
        let some = settings(&[(MODE, "fallback"), (TOPICS, "pay.*,x{1,2}")]);
        assert_eq!(["payments", "xx", "repay"].map(|name| some.fits(name)), [true, true, false]);
        assert!(!settings(&[(MODE, "strict"), (TOPICS, "")]).fits("orders"));
    }

    #[test]
    fn bad_values_are_refused() {
        for (key, good, bad) in [(MODE, "off", "on"), (TIMEOUT_MS, "1000", "999"), (TOPICS, "a.*", "(")] {
            assert!(validate_mirror_config(key, good).is_ok(), "{key}");
            assert!(validate_mirror_config(key, bad).is_err(), "{key}");
        }
    }
}
