use protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

use super::MayKeepLess::*;
use super::*;

fn map(list: &str) -> ConfigMap {
    let pairs = list.split(' ').filter_map(|pair| pair.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn broker(keys: &str) -> ConfigMap {
    defaults(TopicConfigSources {
        topic: None,
        broker: None,
        cluster: Some(&map(keys)),
        file: &Properties::new(),
    })
}

fn described(own: &str, mut all: ConfigMap) -> DescribedTopic {
    let own = map(own);
    all.extend(own.clone());
    let entry = |(key, value): (String, String)| {
        DescribeConfigsResourceResult::default()
            .with_config_source(if own.contains_key(&key) { 1 } else { 4 })
            .with_name(key.into())
            .with_value(Some(value.into()))
    };
    DescribedTopic::of(&DescribeConfigsResult::default().with_configs(all.into_iter().map(entry).collect()))
}

/// The configs of the copy after the plan, and then what still differs.
fn outcome(source: &DescribedTopic, own: &str, defaults: &[ConfigMap], may: MayKeepLess) -> String {
    let is_excluded = |key: &str| key == "min.insync.replicas" || key.contains("throttled");
    let plan = LocalTopic { own: &map(own), defaults }.plan(source, is_excluded, may);
    let after = plan.applied_to(&map(own));
    let again = LocalTopic { own: &after, defaults }.plan(source, is_excluded, may);
    assert!(again.changes.is_empty(), "{plan:?}, then {again:?}");
    let set = after.iter().map(|(key, value)| format!("{key}={value}"));
    Vec::from_iter(set.chain(plan.differing.iter().map(|(key, why)| format!("{key}:{why:?}")))).join(" ")
}

#[test]
fn a_new_copy_takes_the_values_in_force_where_they_differ() {
    for (own, defaults, expected) in [
        ("", "", ""),
        ("", "log.roll.ms=5 log.cleaner.min.cleanable.ratio=0.50 log.retention.bytes=-7", ""),
        ("segment.ms=5 retention.bytes=-1", "", "retention.bytes=-1 segment.ms=5"),
        ("", "log.retention.hours=720", "retention.ms=2592000000"),
        ("", "log.retention.ms=1 log.cleanup.policy=compact", "cleanup.policy=compact retention.ms=1"),
        ("", "message.max.bytes=10000000", "max.message.bytes=10000000"),
        ("leader.replication.throttled.replicas=*", "min.insync.replicas=2", "min.insync.replicas:Excluded"),
        ("only.in.kafka=1 retention.ms=x", "", "only.in.kafka:Refused retention.ms:Refused"),
    ] {
        assert_eq!(outcome(&described(own, broker(defaults)), "", &[broker("")], AnyValue), expected);
    }
}

#[test]
fn the_keys_of_the_tier_are_neither_copied_nor_removed_nor_compared() {
    let source =
        described("remote.storage.enable=true local.retention.ms=1 remote.log.copy.disable=true", broker(""));
    let own = "local.retention.bytes=5 local.retention.ms=7";
    assert_eq!(outcome(&source, "", &[broker("")], AnyValue), "");
    assert_eq!(outcome(&source, own, &[broker("")], OwnValues), own);
}

#[test]
fn a_default_of_the_source_never_makes_an_existing_copy_keep_less() {
    for (own, defaults, here, expected) in [
        ("", "log.retention.hours=720", "", "retention.ms=2592000000"),
        ("", "log.retention.ms=1", "", "retention.ms:KeepsLess"),
        ("", "log.retention.ms=1", "retention.ms=1", "retention.ms=1"),
        ("retention.ms=1", "", "", "retention.ms=1"),
        ("", "", "retention.ms=-1", "retention.ms=-1 retention.ms:KeepsLess"),
        ("", "", "retention.ms=1 segment.ms=5", ""),
        ("", "log.cleanup.policy=compact", "", "cleanup.policy= cleanup.policy:KeepsLess"),
        ("", "log.cleanup.policy=compact,delete", "", "cleanup.policy:KeepsLess"),
        ("", "", "cleanup.policy=compact", "cleanup.policy= cleanup.policy:KeepsLess"),
    ] {
        assert_eq!(outcome(&described(own, broker(defaults)), here, &[broker("")], OwnValues), expected);
    }
}

#[test]
fn before_the_preparing_cut_a_copy_only_keeps_more() {
    for (own, here, expected) in [
        ("retention.ms=1 segment.ms=5", "", "segment.ms=5 retention.ms:KeepsLess"),
        ("retention.ms=2592000000", "", "retention.ms=2592000000"),
        (
            "retention.ms=-1 delete.retention.ms=0",
            "cleanup.policy=compact",
            "cleanup.policy=compact retention.ms=-1 cleanup.policy:KeepsLess delete.retention.ms:KeepsLess",
        ),
    ] {
        assert_eq!(outcome(&described(own, broker("")), here, &[broker("")], NoValue), expected);
    }
}

#[test]
fn the_defaults_of_every_broker_here_count() {
    let with = |other| outcome(&described("", broker("")), "", &[broker(""), broker(other)], OwnValues);
    assert_eq!(with("log.retention.hours=1"), "retention.ms=604800000");
    assert_eq!(with("log.retention.hours=720"), "retention.ms=2592000000 retention.ms:KeepsLess");
}

#[test]
fn the_one_timestamp_bound_of_an_old_kafka_holds_for_both_directions() {
    let source = described("", map("message.timestamp.difference.max.ms=9223372036854775807"));
    let expected = "message.timestamp.after.max.ms=9223372036854775807";
    assert_eq!(outcome(&source, "", &[broker("")], AnyValue), expected);
}

#[test]
fn a_fence_of_the_source_never_arrives_at_the_copy() {
    let fenced = "max.message.bytes=78 compression.type=gzip";
    for (there, here, expected) in [
        (fenced, "", "compression.type:Fence max.message.bytes:Fence"),
        ("max.message.bytes=78", "max.message.bytes=5000", "max.message.bytes=5000 max.message.bytes:Fence"),
        ("max.message.bytes=78", "max.message.bytes=78", "max.message.bytes:Fence"),
        ("max.message.bytes=79 compression.type=gzip", "", "compression.type=gzip max.message.bytes=79"),
    ] {
        assert_eq!(outcome(&described(there, broker("")), here, &[broker("")], OwnValues), expected);
    }
}

#[test]
fn a_new_copy_with_its_own_retention_stores_the_longer_of_both_limits() {
    let limits = |ms: &str, bytes: &str| {
        ConfigMap::from([
            ("retention.ms".to_owned(), ms.to_owned()),
            ("retention.bytes".to_owned(), bytes.to_owned()),
        ])
    };
    let source = DescribedTopic { own: limits("7", "-1"), ..Default::default() };
    let copy = LocalTopic { own: &ConfigMap::new(), defaults: &[limits("365", "100")] };
    let plan =
        ConfigPlan { changes: copy.first_own_retention(&source).into_iter().collect(), ..Default::default() };
    assert_eq!(plan.applied_to(copy.own), limits("365", "-1"));
}
