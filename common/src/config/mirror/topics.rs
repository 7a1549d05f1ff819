//! The *standing patterns* of a mirror, `mirror.topics.include` and `mirror.topics.exclude`: regular expressions that
//! choose which new topics of the source are copied without a command (ADR 38).

use protocol::mirror::patterns::TopicFilter;

use super::{MAX_VALUE_BYTES, Patterns};
use crate::config::Properties;
use crate::config::definition::{ConfigDef, ValueType};
use crate::expression::split_expressions;
use crate::ids::TopicId;
use crate::metadata::MetadataImage;
use crate::metadata::min_isr::COORDINATOR_TOPICS;
use crate::metadata::record::ConfigResourceType;
use crate::names::is_brokers_own;

pub const INCLUDE: &str = "mirror.topics.include";
pub const EXCLUDE: &str = "mirror.topics.exclude";

pub(super) const INCLUDE_KEY: ConfigDef = ConfigDef::new(
    INCLUDE,
    ValueType::List,
    Some(""),
    "Topics of the source that the mirror adds by itself: regular expressions that must match a whole name.",
);
pub(super) const EXCLUDE_KEY: ConfigDef = ConfigDef::new(
    EXCLUDE,
    ValueType::List,
    Some(""),
    "Exceptions from mirror.topics.include: regular expressions that must match a whole name.",
);

/// The single expressions of a key's value.
pub fn expressions(value: &str) -> impl Iterator<Item = &str> {
    split_expressions(value)
}

fn value<'a>(image: &'a MetadataImage, mirror: &str, key: &str) -> &'a str {
    let values = image.config(ConfigResourceType::Mirror, mirror);
    values.and_then(|values| values.get(key)).map_or("", |value| value.trim())
}

/// The mirror has patterns, and no failover has stopped them.
pub fn has_active_patterns(image: &MetadataImage, mirror: &str) -> bool {
    image.mirrors.get(mirror).is_some_and(|known| !known.mode.patterns_stopped)
        && expressions(value(image, mirror, INCLUDE)).next().is_some()
}

/// The patterns as they travel to the source, also if they are stopped. `None`: the mirror has none.
pub fn filter_of(image: &MetadataImage, mirror: &str) -> Option<TopicFilter> {
    let text = |key: &str| value(image, mirror, key).to_owned().into();
    let filter = TopicFilter { include: text(INCLUDE), exclude: text(EXCLUDE) };
    let has_patterns = expressions(&filter.include).next().is_some();
    has_patterns.then_some(filter)
}

/// The value of `INCLUDE`, if a failover has stopped these patterns.
pub fn stopped_patterns<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a str> {
    let is_stopped = image.mirrors.get(mirror)?.mode.patterns_stopped;
    Some(value(image, mirror, INCLUDE)).filter(|value| is_stopped && expressions(value).next().is_some())
}

/// The replicas of a new copy: as at the source, as far as there are brokers. `None`: the node's file decides.
pub fn replication_factor(image: &MetadataImage, file: &Properties, at_source: usize) -> Option<i16> {
    let brokers = image.undrained_brokers().count();
    let replicas = i16::try_from(at_source.min(brokers).max(1)).ok();
    replicas.filter(|_| file.get("default.replication.factor").is_none())
}

#[derive(Clone, Debug)]
pub struct StandingPatterns {
    include: Patterns,
    exclude: Patterns,
    /// The brokers' own topics that `include` names.
    named: Vec<String>,
}

impl StandingPatterns {
    /// `None`: the mirror adds no topic by itself now.
    pub fn in_force(image: &MetadataImage, mirror: &str) -> Option<StandingPatterns> {
        if image.is_paused(mirror) { None } else { StandingPatterns::active(image, mirror) }
    }

    /// Also during a pause.
    pub fn active(image: &MetadataImage, mirror: &str) -> Option<StandingPatterns> {
        if !has_active_patterns(image, mirror) {
            return None;
        }
        StandingPatterns::configured(image, mirror)
    }

    /// Also after a failover has stopped the patterns.
    pub fn configured(image: &MetadataImage, mirror: &str) -> Option<StandingPatterns> {
        StandingPatterns::parse(value(image, mirror, INCLUDE), value(image, mirror, EXCLUDE))
    }

    /// `None`: no mirror can have these patterns. The other cluster has chosen them.
    pub fn of(filter: &TopicFilter) -> Option<StandingPatterns> {
        if filter.include.len().max(filter.exclude.len()) > MAX_VALUE_BYTES {
            return None;
        }
        StandingPatterns::parse(&filter.include, &filter.exclude)
    }

    pub fn parse(include: &str, exclude: &str) -> Option<StandingPatterns> {
        let names = expressions(include).map(|pattern| pattern.replace(r"\.", "."));
        let named = names
            .filter(|name| is_brokers_own(name) && !COORDINATOR_TOPICS.contains(&name.as_str()))
            .collect();
        let (include, exclude) =
            (Patterns::parse(INCLUDE, include).ok()?, Patterns::parse(EXCLUDE, exclude).ok()?);
        Some(StandingPatterns { include, exclude, named })
    }

    pub fn fits(&self, name: &str) -> bool {
        !self.needs_name(name) && self.include.is_match(name) && !self.excludes(name)
    }

    /// The name would fit, if it were not that of one of the brokers' own topics.
    pub fn leaves_out(&self, name: &str) -> bool {
        self.needs_name(name) && self.include.is_match(name) && !self.excludes(name)
    }

    fn needs_name(&self, name: &str) -> bool {
        is_brokers_own(name) && !self.named.iter().any(|named| named == name)
    }

    pub fn includes(&self, name: &str) -> bool {
        self.include.is_match(name)
    }

    pub fn excludes(&self, name: &str) -> bool {
        self.exclude.is_match(name)
    }

    /// A pattern only creates a topic that this cluster has never had. So a pattern cuts nothing and takes back no
    /// failover. A pattern makes no circle either, because a copy of a local topic has that topic's id.
    pub fn takes(&self, image: &MetadataImage, name: &str, id: TopicId) -> bool {
        image.topic(name).is_none()
            && image.topic_by_id(id).is_none()
            && !image.deleted_topics.contains(id)
            && !image.pending_mirror_topics.contains_key(name)
            && self.fits(name)
    }
}
