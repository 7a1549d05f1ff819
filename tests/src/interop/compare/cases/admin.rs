//! Configurations, partitions, elections and what else administrators ask.

use protocol::ApiKey;
use protocol::messages::alter_configs_request as whole;
use protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::messages::create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic};
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use protocol::messages::elect_leaders_request::TopicPartitions;
use protocol::messages::incremental_alter_configs_request as parts;
use protocol::messages::update_features_request::FeatureUpdateKey;
use protocol::messages::*;

use crate::client::{text, topic_name};
use crate::interop::compare::{Case, all, case};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
pub(super) const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

pub(super) fn described(resource_type: i8, name: &str, keys: &[&str]) -> DescribeConfigsResource {
    DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configuration_keys(Some(keys.iter().map(|key| text(key)).collect()))
}

type Change<'a> = (&'a str, i8, Option<&'a str>);

pub(super) fn changed(resource_type: i8, name: &str, changes: &[Change<'_>]) -> parts::AlterConfigsResource {
    let change = |(key, operation, value): &Change<'_>| {
        parts::AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(*operation)
            .with_value(value.map(text))
    };
    parts::AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configs(changes.iter().map(change).collect())
}

pub(super) fn alter(
    name: &'static str,
    resources: impl Fn() -> Vec<parts::AlterConfigsResource> + Send + Sync + 'static,
) -> Case {
    case(name, all(ApiKey::IncrementalAlterConfigs), move |_, _| {
        IncrementalAlterConfigsRequest::default().with_resources(resources())
    })
}

fn replace(name: &'static str, topic: &'static str, configs: &'static [(&str, Option<&str>)]) -> Case {
    case(name, all(ApiKey::AlterConfigs), move |_, _| {
        let config = |(key, value): &(&str, Option<&str>)| {
            whole::AlterableConfig::default().with_name(text(key)).with_value(value.map(text))
        };
        let resource = whole::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(text(topic))
            .with_configs(configs.iter().map(config).collect());
        AlterConfigsRequest::default().with_resources(vec![resource])
    })
}

pub fn configs() -> Vec<Case> {
    const KEYS: [&str; 5] =
        ["retention.ms", "cleanup.policy", "compression.type", "max.message.bytes", "no.such.key"];
    let describe = |resources: fn() -> Vec<DescribeConfigsResource>| {
        move |_: &super::super::server::Server, _: i16| {
            DescribeConfigsRequest::default().with_resources(resources()).with_include_synonyms(true)
        }
    };
    let versions = all(ApiKey::DescribeConfigs);
    vec![
        alter("set, append, subtract, delete", || {
            vec![changed(
                TOPIC,
                "stamped",
                &[
                    ("retention.ms", SET, Some("60000")),
                    ("cleanup.policy", APPEND, Some("compact")),
                    ("segment.ms", DELETE, None),
                ],
            )]
        }),
        alter("subtract", || {
            vec![changed(TOPIC, "stamped", &[("cleanup.policy", SUBTRACT, Some("compact"))])]
        }),
        alter("a key given twice", || {
            vec![changed(TOPIC, "t", &[("retention.ms", SET, Some("1")), ("retention.ms", SET, Some("2"))])]
        }),
        alter("a topic given twice", || {
            let change = changed(TOPIC, "t", &[("retention.ms", SET, Some("70000"))]);
            vec![change.clone(), change]
        }),
        alter("an unknown key", || vec![changed(TOPIC, "t", &[("no.such.key", SET, Some("1"))])]),
        alter("a wrong value", || vec![changed(TOPIC, "t", &[("retention.ms", SET, Some("soon"))])]),
        alter("no value", || vec![changed(TOPIC, "t", &[("retention.ms", SET, None)])]),
        alter("append to what is no list", || {
            vec![changed(TOPIC, "t", &[("retention.ms", APPEND, Some("1"))])]
        }),
        alter("an unknown operation", || vec![changed(TOPIC, "t", &[("retention.ms", 9, Some("1"))])]),
        alter("an unknown topic", || vec![changed(TOPIC, "nobody", &[("retention.ms", SET, Some("1"))])]),
        alter("no topic", || vec![changed(TOPIC, "", &[("retention.ms", SET, Some("1"))])]),
        alter("an unknown kind", || vec![changed(77, "t", &[("retention.ms", SET, Some("1"))])]),
        alter("a broker that is no number", || {
            vec![changed(BROKER, "x", &[("log.cleaner.threads", SET, Some("2"))])]
        }),
        replace("all of a topic's", "small", &[("max.message.bytes", Some("300"))]),
        replace("an unknown key", "small", &[("no.such.key", Some("300"))]),
        replace("an unknown topic", "nobody", &[("retention.ms", Some("300"))]),
        case(
            "topics",
            versions.clone(),
            describe(|| vec![described(TOPIC, "stamped", &KEYS), described(TOPIC, "t", &KEYS)]),
        ),
        case("an unknown topic", versions.clone(), describe(|| vec![described(TOPIC, "nobody", &KEYS)])),
        case("no topic", versions.clone(), describe(|| vec![described(TOPIC, "", &KEYS)])),
        case("an unknown kind", versions.clone(), describe(|| vec![described(77, "t", &KEYS)])),
        case(
            "another broker",
            versions.clone(),
            describe(|| vec![described(BROKER, "99", &["log.retention.ms"])]),
        ),
        case(
            "a broker that is no number",
            versions,
            describe(|| vec![described(BROKER, "x", &["log.retention.ms"])]),
        ),
        case("all kinds", all(ApiKey::ListConfigResources), |_, _| ListConfigResourcesRequest::default()),
        case("topics, and a kind that is none", 1..=1, |_, _| {
            ListConfigResourcesRequest::default().with_resource_types(vec![TOPIC, 77])
        }),
    ]
}

fn grown(name: &str, count: i32) -> CreatePartitionsTopic {
    CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(count).with_assignments(None)
}

fn grow(
    name: &'static str,
    topics: impl Fn(i16) -> Vec<CreatePartitionsTopic> + Send + Sync + 'static,
) -> Case {
    case(name, all(ApiKey::CreatePartitions), move |_, version| {
        CreatePartitionsRequest::default().with_topics(topics(version)).with_timeout_ms(10_000)
    })
}

pub fn changes() -> Vec<Case> {
    let elect = |topics: &'static [(&str, &[i32])]| {
        move |_: &super::super::server::Server, _: i16| {
            let topics = topics.iter().map(|(name, partitions)| {
                TopicPartitions::default().with_topic(topic_name(name)).with_partitions(partitions.to_vec())
            });
            ElectLeadersRequest::default()
                .with_topic_partitions(Some(topics.collect()))
                .with_timeout_ms(5_000)
        }
    };
    let reassign = |name: &'static str, partition: i32, to: Option<&'static [i32]>| {
        move |_: &super::super::server::Server, _: i16| {
            let replicas = to.map(|to| to.iter().map(|id| BrokerId(*id)).collect());
            let partition =
                ReassignablePartition::default().with_partition_index(partition).with_replicas(replicas);
            let topic =
                ReassignableTopic::default().with_name(topic_name(name)).with_partitions(vec![partition]);
            AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]).with_timeout_ms(5_000)
        }
    };
    let update = |feature: &'static str, level: i16| {
        move |_: &super::super::server::Server, version: i16| {
            let update =
                FeatureUpdateKey::default().with_feature(text(feature)).with_max_version_level(level);
            let update = if version > 0 { update.with_upgrade_type(1) } else { update };
            UpdateFeaturesRequest::default().with_feature_updates(vec![update]).with_timeout_ms(5_000)
        }
    };
    let (elections, moves, features) =
        (all(ApiKey::ElectLeaders), all(ApiKey::AlterPartitionReassignments), all(ApiKey::UpdateFeatures));
    vec![
        grow("more", |version| vec![grown("compacted", i32::from(version) + 3)]),
        grow("fewer, as many, none", |_| vec![grown("t", 1), grown("stamped", 2), grown("small", 0)]),
        grow("a name given twice", |_| vec![grown("t", 5), grown("t", 6), grown("plain", 1)]),
        grow("an unknown topic", |_| vec![grown("nobody", 5)]),
        grow("wrong assignments", |_| {
            let to = |ids: &[i32]| {
                CreatePartitionsAssignment::default()
                    .with_broker_ids(ids.iter().map(|id| BrokerId(*id)).collect())
            };
            vec![
                grown("t", 3).with_assignments(Some(vec![to(&[99])])),
                grown("plain", 3).with_assignments(Some(vec![])),
                grown("small", 3).with_assignments(Some(vec![to(&[])])),
            ]
        }),
        case("no election is due", elections.clone(), elect(&[("t", &[0, 1])])),
        case("unknown partitions", elections, elect(&[("t", &[9]), ("nobody", &[0])])),
        case("to an unknown broker", moves.clone(), reassign("t", 0, Some(&[99]))),
        case("to nobody", moves.clone(), reassign("t", 0, Some(&[]))),
        case("nothing to cancel", moves.clone(), reassign("t", 0, None)),
        case("an unknown partition", moves.clone(), reassign("t", 9, Some(&[99]))),
        case("an unknown topic", moves, reassign("nobody", 0, Some(&[99]))),
        case("moves", 0..=0, |_, _| ListPartitionReassignmentsRequest::default().with_topics(None)),
        case("an unknown feature", features.clone(), update("no.such.feature", 1)),
        case("an impossible level", features.clone(), update("metadata.version", 999)),
        case("level 0", features, update("metadata.version", 0)),
        case("another topic's quorum", all(ApiKey::DescribeQuorum), |_, _| {
            let topic = TopicData::default()
                .with_topic_name(topic_name("t"))
                .with_partitions(vec![PartitionData::default()]);
            DescribeQuorumRequest::default().with_topics(vec![topic])
        }),
        case("an unknown broker", 0..=0, |_, _| {
            UnregisterBrokerRequest::default().with_broker_id(BrokerId(99))
        }),
        case("an unknown directory", all(ApiKey::AlterReplicaLogDirs), |_, _| {
            let topic =
                AlterReplicaLogDirTopic::default().with_name(topic_name("t")).with_partitions(vec![0, 9]);
            let directory =
                AlterReplicaLogDir::default().with_path(text("/no/such")).with_topics(vec![topic]);
            AlterReplicaLogDirsRequest::default().with_dirs(vec![directory])
        }),
        case("a directory's logs", all(ApiKey::DescribeLogDirs), |_, _| {
            let topic = |name| {
                DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(vec![0])
            };
            DescribeLogDirsRequest::default().with_topics(Some(vec![topic("small"), topic("nobody")]))
        }),
        case("a voter of another cluster", 0..=0, |_, _| {
            RemoveRaftVoterRequest::default().with_cluster_id(Some(text("another"))).with_voter_id(99)
        }),
    ]
}
