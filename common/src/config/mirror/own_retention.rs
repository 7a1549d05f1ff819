//! PURE: the copies that keep their records by their own retention, whatever their source has deleted (ADR 138).

use super::{MAX_VALUE_BYTES, TOPIC_PROPERTIES_EXCLUDE, compiled};
use crate::config::definition::{ConfigDef, ValueType};
use crate::config::topic::deleting::is_retention;
use crate::metadata::MetadataImage;
use crate::metadata::deletions::OwnRetention;
use crate::metadata::record::ConfigResourceType;

pub const TOPICS: &str = "mirror.own.retention.topics";

pub(super) const TOPICS_KEY: ConfigDef = ConfigDef::new(
    TOPICS,
    ValueType::List,
    Some(""),
    "Copies that keep records by their own retention.ms and retention.bytes, also after the source has deleted them: \
     regular expressions that must match a whole name.",
);

/// Whether this value of [`TOPICS`] names the topic. A value that no mirror can have names none.
pub fn names(list: &str, topic: &str) -> bool {
    (1..=MAX_VALUE_BYTES).contains(&list.len()) && compiled::is_match(TOPICS, list, topic)
}

/// Whether this value of [`TOPICS`] keeps the mirror from copying a config of the topic.
pub fn excludes(list: &str, topic: &str, key: &str) -> bool {
    is_retention(key) && names(list, topic)
}

/// The mirror's value of [`TOPICS`].
pub fn list_of<'a>(image: &'a MetadataImage, mirror: &str) -> &'a str {
    let values = image.config(ConfigResourceType::Mirror, mirror);
    values.and_then(|values| values.get(TOPICS)).map_or("", String::as_str)
}

/// The copies that would follow their source's log start again if the mirror had the list `new`.
pub fn leaving<'a>(image: &'a MetadataImage, mirror: &str, new: &str) -> Vec<&'a str> {
    let old = list_of(image, mirror);
    let copies = image.topics.by_id.values().filter(|topic| topic.is_copy_in(mirror));
    copies.map(|topic| &*topic.name).filter(|topic| names(old, topic) && !names(new, topic)).collect()
}

/// The configs of the retention that a mirror copies for no topic. The default list has none of them.
pub fn of_mirror(image: &MetadataImage, mirror: &str) -> OwnRetention {
    let values = image.config(ConfigResourceType::Mirror, mirror);
    let list = values.and_then(|values| values.get(TOPIC_PROPERTIES_EXCLUDE));
    OwnRetention::of(|key| list.is_some_and(|list| compiled::is_match(TOPIC_PROPERTIES_EXCLUDE, list, key)))
}

/// The configs of the retention that a mirror does not copy for this topic.
pub fn of_topic(image: &MetadataImage, mirror: &str, topic: &str) -> OwnRetention {
    of_mirror(image, mirror).or(OwnRetention::of(|key| excludes(list_of(image, mirror), topic, key)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_copy_has_its_own_limits_and_still_takes_the_cleanup_policy() {
        for (list, topic, key, is_excluded) in [
            ("audit, ord.*", "orders", "retention.ms", true),
            ("audit, ord.*", "audit", "retention.bytes", true),
            ("audit, ord.*", "audit-2", "retention.ms", false),
            (".*", "_schemas", "cleanup.policy", false),
            ("", "orders", "retention.ms", false),
        ] {
            assert_eq!(excludes(list, topic, key), is_excluded, "{list}: {key} of {topic}");
        }
    }
}
