use std::sync::Arc;
use std::time::Duration;

use super::*;
use crate::metadata::MetadataImage;
use crate::metadata::features::SHARE_FEATURE;
use crate::metadata::record::{ConfigResource, ConfigResourceType};

fn values(pairs: &[(&str, &str)]) -> ConfigMap {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn set(image: &mut MetadataImage, resource_type: ConfigResourceType, name: &str, pairs: &[(&str, &str)]) {
    image.configs.insert(ConfigResource { resource_type, name: name.into() }, Arc::new(values(pairs)));
}

fn config(pairs: &[(&str, &str)]) -> Result<GroupConfig, ConfigError> {
    GroupConfig::from_properties(&pairs.iter().copied().collect())
}

#[test]
fn the_group_counts_before_the_broker_and_the_bounds_before_both() {
    let key = "group.consumer.assignment.interval.ms";
    let config = config(&[("node.id", "1"), (key, "1")]).unwrap();
    let mut image = MetadataImage::default();
    let interval = |image: &MetadataImage| config.consumer.of_group(image, "g").assignment_interval_ms;
    assert_eq!(interval(&image), 1);
    for (kind, name, key, value, expected) in [
        (ConfigResourceType::Broker, "", key, "2", 2),
        (ConfigResourceType::Broker, "9", key, "9", 2),
        (ConfigResourceType::Broker, "1", key, "3", 3),
        (ConfigResourceType::Group, "other", "consumer.assignment.interval.ms", "9", 3),
        (ConfigResourceType::Group, "g", "consumer.assignment.interval.ms", "4", 4),
        (ConfigResourceType::Group, "g", "consumer.assignment.interval.ms", "99999", 15_000),
    ] {
        set(&mut image, kind, name, &[(key, value)]);
        assert_eq!(interval(&image), expected, "{kind:?} {name}");
    }
}

#[test]
fn a_dead_letter_topic_needs_its_feature_level() {
    let share = config(&[]).unwrap().share;
    let mut image = MetadataImage::default();
    set(&mut image, ConfigResourceType::Group, "g", &[("errors.deadletterqueue.topic.name", "dlq.g")]);
    for (level, expected) in [(1, None), (2, Some("dlq.g"))] {
        image.features.insert(SHARE_FEATURE.to_owned(), level);
        assert_eq!(share.of_group(&image, "g").dead_letter.map(|dead| dead.topic).as_deref(), expected);
    }
}

#[test]
fn bad_values_are_refused_with_their_key() {
    let file: Properties = [("group.share.max.heartbeat.interval.ms", "50000")].into_iter().collect();
    assert_eq!(validate_group_configs(&file, &values(&[("share.heartbeat.interval.ms", "44999")])), Ok(()));
    for (key, value) in [
        ("share.heartbeat.interval.ms", "45000"),
        ("consumer.session.timeout.ms", "44999"),
        ("consumer.heartbeat.interval.ms", "often"),
        ("share.record.lock.duration.ms", "60001"),
        ("share.delivery.count.limit", "11"),
        ("share.partition.max.record.locks", "4001"),
        ("share.auto.offset.reset", "none"),
        ("share.isolation.level", "serializable"),
        ("errors.deadletterqueue.topic.name", "__consumer_offsets"),
        ("retention.ms", "1"),
    ] {
        assert_eq!(validate_group_configs(&file, &values(&[(key, value)])).unwrap_err().key(), key);
    }
    for (key, value) in [
        ("group.consumer.session.timeout.ms", "1000"),
        ("group.share.max.session.timeout.ms", "1000"),
        ("group.consumer.assignors", ""),
        ("group.consumer.migration.policy", "sideways"),
    ] {
        assert_eq!(config(&[(key, value)]).unwrap_err().key(), key);
    }
}

#[test]
fn durations_are_those_of_iso_8601() {
    let parse = |text: &str| OffsetReset::parse(&format!("by_duration:{text}"));
    for (text, ms) in [("PT0S", 0), ("pt1.5s", 1500), ("P1D", 86_400_000), ("P1DT1H1M1S", 90_061_000)] {
        assert_eq!(parse(text), Some(OffsetReset::ByDuration(Duration::from_millis(ms))), "{text}");
    }
    for text in ["", "P", "PT", "P1DT", "P1M", "PT-1S", "PT1S1H", "PT1.5H", "PTS", "P99999999999999999999D"] {
        assert_eq!(parse(text), None, "{text}");
    }
}
