//! PURE: the keys of consumer groups and share groups, with the names and defaults of Kafka 4.4.

use crate::config::definition::{ConfigDef, ValueType, types};

const SESSION: &str = "The coordinator removes a member that sends no heartbeat for this long.";
const HEARTBEAT: &str = "Time between two heartbeats of a member.";
const ASSIGNMENT: &str = "The shortest time between two runs of the assignor for a group.";
const LOCK: &str = "How long a member may keep a record before another member can get the record.";
const DELIVERIES: &str = "How often a record is delivered at most.";
const LOCKS: &str = "Records of one partition that a share group may have in work.";
const LOWEST: &str = "The lowest value that a group may set.";
const HIGHEST: &str = "The highest value that a group may set.";

/// What a single group may set. If the broker has the key with `group.` in front, that key gives the default.
pub static GROUP_CONFIGS: &[ConfigDef] = &[
    ConfigDef::new("consumer.assignment.interval.ms", types::NATURAL_INT, Some("1000"), ASSIGNMENT),
    ConfigDef::new("consumer.heartbeat.interval.ms", types::POSITIVE_INT, Some("5000"), HEARTBEAT),
    ConfigDef::new("consumer.session.timeout.ms", types::POSITIVE_INT, Some("45000"), SESSION),
    ConfigDef::new(
        "errors.deadletterqueue.copy.record.enable",
        ValueType::Boolean,
        Some("false"),
        "Whether a dead letter holds the key and the value of its record.",
    ),
    ConfigDef::new(
        "errors.deadletterqueue.topic.name",
        ValueType::String,
        Some(""),
        "The topic that gets the records which a share group could not process.",
    ),
    ConfigDef::new("share.assignment.interval.ms", types::NATURAL_INT, Some("1000"), ASSIGNMENT),
    ConfigDef::new(
        "share.auto.offset.reset",
        ValueType::String,
        Some("latest"),
        "Where the group starts in a partition: latest, earliest, or by_duration:PnDTnHnMn.nS.",
    ),
    ConfigDef::new("share.delivery.count.limit", types::int_from(2), Some("5"), DELIVERIES),
    ConfigDef::new("share.heartbeat.interval.ms", types::POSITIVE_INT, Some("5000"), HEARTBEAT),
    ConfigDef::new(
        "share.isolation.level",
        ValueType::OneOf(&["read_committed", "read_uncommitted"]),
        Some("read_uncommitted"),
        "Whether members get the records of open and aborted transactions.",
    ),
    ConfigDef::new("share.partition.max.record.locks", types::int_from(100), Some("2000"), LOCKS),
    ConfigDef::new("share.record.lock.duration.ms", types::int_from(1000), Some("30000"), LOCK),
    ConfigDef::new(
        "share.renew.acknowledge.enable",
        ValueType::Boolean,
        Some("true"),
        "Whether a member may renew the lock of a record.",
    ),
    ConfigDef::new("share.session.timeout.ms", types::POSITIVE_INT, Some("45000"), SESSION),
];

pub(crate) const BROKER_KEYS: &[ConfigDef] = &[
    ConfigDef::new(
        "errors.deadletterqueue.auto.create.topics.enable",
        ValueType::Boolean,
        Some("false"),
        "Whether the broker creates a missing dead-letter topic.",
    )
    .cluster_wide(),
    ConfigDef::new(
        "errors.deadletterqueue.topic.name.prefix",
        ValueType::String,
        Some("dlq."),
        "The name of a dead-letter topic must begin like this.",
    )
    .cluster_wide(),
    ConfigDef::new("group.consumer.assignment.interval.ms", types::NATURAL_INT, Some("1000"), ASSIGNMENT)
        .cluster_wide(),
    ConfigDef::new(
        "group.consumer.assignors",
        ValueType::ListOf(&["uniform", "range"]),
        Some("uniform,range"),
        "The assignors that members may ask for. The first is the default.",
    ),
    ConfigDef::new("group.consumer.heartbeat.interval.ms", types::POSITIVE_INT, Some("5000"), HEARTBEAT),
    ConfigDef::new("group.consumer.max.assignment.interval.ms", types::NATURAL_INT, Some("15000"), HIGHEST),
    ConfigDef::new("group.consumer.max.heartbeat.interval.ms", types::POSITIVE_INT, Some("15000"), HIGHEST),
    ConfigDef::new("group.consumer.max.session.timeout.ms", types::POSITIVE_INT, Some("60000"), HIGHEST),
    ConfigDef::new(
        "group.consumer.max.size",
        types::POSITIVE_INT,
        Some("2147483647"),
        "Members of one consumer group.",
    ),
    ConfigDef::new(
        "group.consumer.migration.policy",
        ValueType::String,
        Some("bidirectional"),
        "How a group with members may change its protocol: bidirectional, upgrade, downgrade or disabled.",
    ),
    ConfigDef::new("group.consumer.min.assignment.interval.ms", types::NATURAL_INT, Some("0"), LOWEST),
    ConfigDef::new("group.consumer.min.heartbeat.interval.ms", types::POSITIVE_INT, Some("5000"), LOWEST),
    ConfigDef::new("group.consumer.min.session.timeout.ms", types::POSITIVE_INT, Some("45000"), LOWEST),
    ConfigDef::new(
        "group.consumer.regex.refresh.interval.ms",
        types::int_from(10000),
        Some("600000"),
        "Time after which the coordinator matches a regular expression against the topics again.",
    ),
    ConfigDef::new("group.consumer.session.timeout.ms", types::POSITIVE_INT, Some("45000"), SESSION),
    ConfigDef::new("group.share.assignment.interval.ms", types::NATURAL_INT, Some("1000"), ASSIGNMENT)
        .cluster_wide(),
    ConfigDef::new("group.share.delivery.count.limit", types::int_range(2, 10), Some("5"), DELIVERIES),
    ConfigDef::new("group.share.heartbeat.interval.ms", types::POSITIVE_INT, Some("5000"), HEARTBEAT),
    ConfigDef::new(
        "group.share.initialize.retry.interval.ms",
        types::POSITIVE_INT,
        Some("30000"),
        "Time after which the coordinator tries again to create the state of a share-partition.",
    ),
    ConfigDef::new("group.share.max.assignment.interval.ms", types::NATURAL_INT, Some("15000"), HIGHEST),
    ConfigDef::new("group.share.max.delivery.count.limit", types::int_range(5, 25), Some("10"), HIGHEST),
    ConfigDef::new("group.share.max.heartbeat.interval.ms", types::POSITIVE_INT, Some("15000"), HIGHEST),
    ConfigDef::new(
        "group.share.max.partition.max.record.locks",
        types::int_range(2000, 10000),
        Some("4000"),
        HIGHEST,
    ),
    ConfigDef::new(
        "group.share.max.record.lock.duration.ms",
        types::int_range(30000, 3_600_000),
        Some("60000"),
        HIGHEST,
    ),
    ConfigDef::new("group.share.max.session.timeout.ms", types::POSITIVE_INT, Some("60000"), HIGHEST),
    ConfigDef::new(
        "group.share.max.share.sessions",
        types::POSITIVE_INT,
        Some("2000"),
        "Share sessions of one broker.",
    ),
    ConfigDef::new(
        "group.share.max.size",
        types::int_range(1, 1000),
        Some("200"),
        "Members of one share group.",
    ),
    ConfigDef::new("group.share.min.assignment.interval.ms", types::NATURAL_INT, Some("0"), LOWEST),
    ConfigDef::new("group.share.min.delivery.count.limit", types::int_range(2, 5), Some("2"), LOWEST),
    ConfigDef::new("group.share.min.heartbeat.interval.ms", types::POSITIVE_INT, Some("5000"), LOWEST),
    ConfigDef::new(
        "group.share.min.partition.max.record.locks",
        types::int_range(100, 2000),
        Some("100"),
        LOWEST,
    ),
    ConfigDef::new(
        "group.share.min.record.lock.duration.ms",
        types::int_range(1000, 30000),
        Some("15000"),
        LOWEST,
    ),
    ConfigDef::new("group.share.min.session.timeout.ms", types::POSITIVE_INT, Some("45000"), LOWEST),
    ConfigDef::new(
        "group.share.partition.max.record.locks",
        types::int_range(100, 10000),
        Some("2000"),
        LOCKS,
    ),
    ConfigDef::new(
        "group.share.record.lock.duration.ms",
        types::int_range(1000, 3_600_000),
        Some("30000"),
        LOCK,
    ),
    ConfigDef::new("group.share.session.timeout.ms", types::POSITIVE_INT, Some("45000"), SESSION),
    ConfigDef::new(
        "share.coordinator.cold.partition.snapshot.interval.ms",
        types::POSITIVE_INT,
        Some("300000"),
        "Time after which a share-partition without changes gets a new snapshot.",
    ),
    ConfigDef::new(
        "share.coordinator.snapshot.update.records.per.snapshot",
        types::NATURAL_INT,
        Some("500"),
        "Updates of a share-partition between two snapshots.",
    ),
    ConfigDef::new(
        "share.coordinator.state.topic.min.isr",
        types::POSITIVE_SHORT,
        Some("2"),
        "min.insync.replicas of __share_group_state when the topic is created.",
    ),
    ConfigDef::new(
        "share.coordinator.state.topic.num.partitions",
        types::POSITIVE_INT,
        Some("50"),
        "Partitions of __share_group_state when the topic is created.",
    ),
    ConfigDef::new(
        "share.coordinator.state.topic.prune.interval.ms",
        types::POSITIVE_INT,
        Some("300000"),
        "Time between two deletions of outdated records in __share_group_state.",
    ),
    ConfigDef::new(
        "share.coordinator.state.topic.replication.factor",
        types::POSITIVE_SHORT,
        Some("3"),
        "Replicas of __share_group_state when the topic is created.",
    ),
    ConfigDef::new(
        "share.coordinator.state.topic.segment.bytes",
        types::POSITIVE_INT,
        Some("104857600"),
        "Segment size of __share_group_state when the topic is created.",
    ),
    ConfigDef::new(
        "share.coordinator.write.timeout.ms",
        types::POSITIVE_INT,
        Some("5000"),
        "How long a write of share state waits for its replicas.",
    ),
];
