//! PURE: the settings that a single group may change, within the bounds that the broker's file gives.

use crate::config::error::ConfigError;
use crate::config::reader::Reader;
use crate::metadata::MetadataImage;
use crate::metadata::image::ConfigMap;
use crate::metadata::record::ConfigResourceType;

/// What the metadata log holds for one group at one broker.
#[derive(Clone, Copy, Default)]
pub(super) struct Overrides<'a> {
    group: Option<&'a ConfigMap>,
    broker: Option<&'a ConfigMap>,
    cluster: Option<&'a ConfigMap>,
}

impl<'a> Overrides<'a> {
    pub(super) fn of(image: &'a MetadataImage, node_id: &str, group: &str) -> Overrides<'a> {
        let values = |kind, name: &str| image.config(kind, name).map(|values| &**values);
        Overrides {
            group: values(ConfigResourceType::Group, group),
            broker: values(ConfigResourceType::Broker, node_id),
            cluster: values(ConfigResourceType::Broker, ""),
        }
    }

    pub(super) fn only(group: &'a ConfigMap) -> Overrides<'a> {
        Overrides { group: Some(group), ..Overrides::default() }
    }

    pub(super) fn of_group(self, key: &str) -> Option<&'a str> {
        self.group?.get(key).map(|value| value.trim())
    }

    pub(super) fn of_broker(self, key: &str) -> Option<&'a str> {
        let mut levels = [self.broker, self.cluster].into_iter().flatten();
        levels.find_map(|values| values.get(key)).map(|value| value.trim())
    }
}

/// A number with four keys: `KIND.NAME` of the group, and `group.KIND.NAME`, `group.KIND.min.NAME` and
/// `group.KIND.max.NAME` of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tunable {
    group_key: String,
    broker_key: String,
    bound_keys: [String; 2],
    default: i32,
    min: i32,
    max: i32,
}

impl Tunable {
    pub(super) fn read(reader: &Reader<'_>, kind: &str, name: &str) -> Result<Tunable, ConfigError> {
        let tunable = Tunable::read_dynamic(reader, kind, name)?;
        tunable.check_bounds(&tunable.broker_key, tunable.default)?;
        Ok(tunable)
    }

    /// The default may lie outside the bounds. An error would keep the broker from using its other dynamic values.
    fn read_dynamic(reader: &Reader<'_>, kind: &str, name: &str) -> Result<Tunable, ConfigError> {
        let broker_key = format!("group.{kind}.{name}");
        let [min_key, max_key] = ["min", "max"].map(|bound| format!("group.{kind}.{bound}.{name}"));
        let (min, max): (i32, i32) = (reader.number(&min_key)?, reader.number(&max_key)?);
        if max < min {
            let reason = format!("it must not be below {min_key} ({min})");
            return Err(ConfigError::inconsistent(&max_key, max, reason));
        }
        let default = reader.number(&broker_key)?;
        let group_key = format!("{kind}.{name}");
        Ok(Tunable { group_key, broker_key, bound_keys: [min_key, max_key], default, min, max })
    }

    /// If the bounds have changed since the value was set, the nearest bound counts.
    pub(super) fn value(&self, overrides: Overrides<'_>) -> i32 {
        let set = overrides.of_group(&self.group_key).or_else(|| overrides.of_broker(&self.broker_key));
        set.and_then(|text| text.parse().ok()).unwrap_or(self.default).clamp(self.min, self.max)
    }

    pub(super) fn check(&self, overrides: Overrides<'_>) -> Result<(), ConfigError> {
        let set = overrides.of_group(&self.group_key).and_then(|text| text.parse().ok());
        set.map_or(Ok(()), |value| self.check_bounds(&self.group_key, value))
    }

    fn check_bounds(&self, key: &str, value: i32) -> Result<(), ConfigError> {
        let Tunable { bound_keys: [min_key, max_key], min, max, .. } = self;
        if (*min..=*max).contains(&value) {
            return Ok(());
        }
        let reason = format!("it must lie between {min_key} ({min}) and {max_key} ({max})");
        Err(ConfigError::inconsistent(key, value, reason))
    }
}

/// The times that consumer groups and share groups both have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Timing {
    pub session_timeout: Tunable,
    pub heartbeat_interval: Tunable,
    pub assignment_interval: Tunable,
}

impl Timing {
    pub(super) fn read(reader: &Reader<'_>, kind: &str) -> Result<Timing, ConfigError> {
        let timing = Timing {
            session_timeout: Tunable::read(reader, kind, "session.timeout.ms")?,
            heartbeat_interval: Tunable::read(reader, kind, "heartbeat.interval.ms")?,
            assignment_interval: Tunable::read_dynamic(reader, kind, "assignment.interval.ms")?,
        };
        timing.check_heartbeat(&timing.heartbeat_interval.broker_key, Overrides::default())?;
        Ok(timing)
    }

    pub(super) fn check(&self, overrides: Overrides<'_>) -> Result<(), ConfigError> {
        self.session_timeout.check(overrides)?;
        self.heartbeat_interval.check(overrides)?;
        self.assignment_interval.check(overrides)?;
        self.check_heartbeat(&self.heartbeat_interval.group_key, overrides)
    }

    fn check_heartbeat(&self, key: &str, overrides: Overrides<'_>) -> Result<(), ConfigError> {
        let (heartbeat, session) =
            (self.heartbeat_interval.value(overrides), self.session_timeout.value(overrides));
        if heartbeat < session {
            return Ok(());
        }
        Err(ConfigError::inconsistent(
            key,
            heartbeat,
            format!("it must be below the session timeout ({session})"),
        ))
    }
}
