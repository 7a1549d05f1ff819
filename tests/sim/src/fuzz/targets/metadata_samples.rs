//! A small cluster as an image, and batches with every kind of record that fit it.

use std::sync::Arc;

use common::ids::*;
use common::metadata::access::{AccessGaps, Hidden};
use common::metadata::borrowed::{BorrowStage, BorrowedConfigs, BorrowedKey, Purpose};
use common::metadata::features::known_levels;
use common::metadata::pushes::{PushStart, TopicPush};
use common::metadata::quotas::{Entity, Name, Quota};
use common::metadata::record::*;
use common::metadata::scram::ScramCredential;
use common::metadata::settlements::SettledTopic;
use common::metadata::synchronous::{HeldTopic, InSync, Lift, SyncHold, SyncMode, SyncRequest};
use common::metadata::witness;
use common::metadata::writer_epochs::WriterEpoch;
use common::metadata::{MetadataBatch, MetadataDelta, MetadataImage, MetadataRecord};
use common::mirror_state::SourceGone;
use common::security::acl::{Acl, Operation, Origin, Resource};
use common::security::sasl::ScramHash;
use protocol::mirror::commits::{SettledTransactions, TransactionRange};
use uuid::Uuid;

/// The term of the image's last batch.
const TERM: Term = Term(3);
const BROKERS: [BrokerId; 3] = [BrokerId(1), BrokerId(2), BrokerId(3)];
pub const ORDERS: TopicId = TopicId(Uuid::from_bytes([7; 16]));
const COPIES: TopicId = TopicId(Uuid::from_bytes([8; 16]));
const DIRECTORY: DirectoryId = DirectoryId(Uuid::from_bytes([9; 16]));

fn batch(offset: MetadataOffset, records: Vec<MetadataRecord>) -> MetadataBatch {
    let predecessor_term = if offset == MetadataOffset(1) { Term::ZERO } else { TERM };
    MetadataBatch { term: TERM, offset, predecessor_term, timestamp_ms: 1_700_000_000_000, records }
}

fn endpoints() -> Vec<Endpoint> {
    let endpoint =
        Endpoint { name: "PLAINTEXT".into(), host: "host".into(), port: 9092, security_protocol: 0 };
    vec![endpoint]
}

fn registration() -> PartitionRegistration {
    PartitionRegistration {
        replicas: BROKERS.to_vec(),
        directories: vec![DIRECTORY, DirectoryId::ZERO, DirectoryId::ZERO],
        isr: BROKERS[..2].to_vec(),
        elr: vec![],
        last_known_elr: vec![],
        adding_replicas: vec![],
        removing_replicas: vec![],
        leader: Some(BROKERS[0]),
        leader_epoch: LeaderEpoch(2),
        partition_epoch: PartitionEpoch(4),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    }
}

fn config(resource_type: ConfigResourceType, name: &str, key: &str, value: Option<&str>) -> MetadataRecord {
    MetadataRecord::Config {
        resource: ConfigResource { resource_type, name: name.into() },
        key: key.into(),
        value: value.map(str::to_owned),
    }
}

fn topic(topic_id: TopicId, name: &str, partitions: i32) -> Vec<MetadataRecord> {
    let mut records = vec![MetadataRecord::Topic { topic_id, name: name.into() }];
    records.extend((0..partitions).map(|partition| MetadataRecord::Partition {
        topic_id,
        partition,
        registration: registration(),
    }));
    records
}

fn cut(kind: CutKind, association: Option<Association>, offset: i64) -> MetadataRecord {
    MetadataRecord::Cut {
        topic_id: COPIES,
        partition: 0,
        kind,
        association,
        offset: Offset(offset),
        leader_epoch: LeaderEpoch(9),
        broker_id: BROKERS[0],
        directory: DIRECTORY,
        log_end: None,
    }
}

fn release(association: Association) -> MetadataRecord {
    MetadataRecord::Release {
        topic_id: COPIES,
        partition: 0,
        association,
        offset: Offset(40),
        source_cluster_id: "source".into(),
        checked_cut_id: -1,
    }
}

/// How the image came about, request by request. `copies` is the copy of a mirror that was stopped and released.
fn history() -> Vec<Vec<MetadataRecord>> {
    let register = |broker_id: BrokerId| MetadataRecord::RegisterBroker {
        broker_id,
        incarnation_id: IncarnationId(Uuid::from_bytes([broker_id.0 as u8; 16])),
        endpoints: endpoints(),
        rack: Some(format!("rack-{broker_id}")),
        directories: vec![DIRECTORY],
        inter_broker_endpoint: 0,
        features: known_levels(),
    };
    let mirror_name = |value| config(ConfigResourceType::Topic, "copies", "mirror.name", Some(value));
    vec![
        vec![MetadataRecord::FeatureLevel { name: "metadata.version".into(), level: 33 }],
        BROKERS.map(register).to_vec(),
        topic(ORDERS, "orders", 2),
        topic(COPIES, "copies", 1),
        vec![
            config(ConfigResourceType::Topic, "orders", "cleanup.policy", Some("compact")),
            config(ConfigResourceType::Broker, "", "min.insync.replicas", Some("2")),
            MetadataRecord::Mirror { name: "m1".into() },
            config(ConfigResourceType::Mirror, "m1", "bootstrap.servers", Some("source:9092")),
            config(ConfigResourceType::Group, "g", "share.auto.offset.reset", Some("earliest")),
            MetadataRecord::ScramDecoyKey { key: Uuid::from_bytes([10; 16]) },
            MetadataRecord::ScramUser {
                user: "u".into(),
                hash: ScramHash::Sha256,
                credential: Some(ScramCredential {
                    salt: vec![1; 26],
                    iterations: 4096,
                    keys: "keys".into(),
                }),
            },
            MetadataRecord::ClientQuota {
                entity: Entity {
                    user: Some(Name::Default),
                    client_id: Some(Name::Given("c".into())),
                    ip: None,
                },
                quota: Quota::FetchedBytes,
                per_second: Some(1024.0),
            },
            MetadataRecord::Acl {
                acl: Acl::allow("User:a", Operation::Write, Resource::Topic("orders")),
                origin: Origin { operator: true, mirrors: vec!["m1".into()], revoked: Vec::new() },
            },
            MetadataRecord::RemoveAcl { acl: Acl::deny("User:*", Operation::All, Resource::Cluster) },
        ],
        vec![mirror_name("m1")],
        vec![cut(CutKind::Preparing, Some(Association(6)), 0)],
        vec![mirror_name("m1.removed"), cut(CutKind::Stopping, Some(Association(6)), 40)],
        vec![release(Association(6))],
        vec![MetadataRecord::PendingMirrorTopic { topic: "later".into(), mirror: Some("m1".into()) }],
    ]
}

pub fn image() -> MetadataImage {
    let mut image = MetadataImage::default();
    for records in history() {
        let batch = batch(image.offset.next(), records);
        let applied = image.apply(&batch, &mut MetadataDelta::default());
        applied.unwrap_or_else(|error| panic!("the sample image: {error}"));
    }
    image
}

/// Each can be applied to the image.
pub fn batches() -> Vec<MetadataBatch> {
    let next = image().offset.next();
    let (broker_id, broker_epoch) = (BROKERS[0], BrokerEpoch(2));
    let change = PartitionChange {
        leader: Some(Some(BROKERS[1])),
        isr: Some(vec![BROKERS[1]]),
        elr: Some(vec![BROKERS[0]]),
        leader_recovery_state: Some(LeaderRecoveryState::Recovering),
        leader_epoch: Some(LeaderEpoch(20)),
        ..PartitionChange::default()
    };
    let mirror = TopicMirror {
        mirror: "m1".into(),
        removed: false,
        association: Association(6),
        recopy: true,
        delete_local: false,
        undo: false,
        no_salvage: false,
        was_detached: false,
        refused_partition_count: 0,
        source_gone: Some(SourceGone::MadeAnew),
    };
    let registration_of_broker = BrokerRegistration {
        broker_epoch,
        incarnation_id: IncarnationId(Uuid::from_bytes([4; 16])),
        endpoints: endpoints(),
        inter_broker_endpoint: 0,
        rack: None,
        directories: vec![DIRECTORY],
        features: known_levels(),
        fenced: false,
        in_controlled_shutdown: true,
    };
    let again = config(ConfigResourceType::Topic, "copies", "mirror.name", Some("m1"));
    let requests: Vec<Vec<MetadataRecord>> = vec![
        vec![
            MetadataRecord::BrokerChange {
                broker_id,
                broker_epoch,
                fenced: Some(false),
                in_controlled_shutdown: None,
            },
            MetadataRecord::BrokerDirectories { broker_id, broker_epoch, online: vec![] },
        ],
        vec![MetadataRecord::Fence {
            topic_id: ORDERS,
            fence: Some(common::metadata::fences::Fence {
                stage: common::metadata::fences::FenceStage::Permanent,
                version: MetadataOffset(5),
                ticket: Some(6),
                mirror: "m".into(),
                peer_cluster_id: "id".into(),
                peer_name: "b".into(),
                since_ms: 7,
                until_ms: Some(8),
            }),
        }],
        vec![MetadataRecord::BrokerKey { broker_id, key: Uuid::from_bytes([9; 16]).into(), barred: true }],
        vec![MetadataRecord::UnregisterBroker { broker_id, broker_epoch }],
        topic(TopicId(Uuid::from_bytes([10; 16])), "new", 3),
        vec![MetadataRecord::RemoveTopic { topic_id: ORDERS }],
        vec![
            MetadataRecord::HighEpoch { topic_id: ORDERS, leader_epoch: LeaderEpoch(1_500_000) },
            MetadataRecord::RemoveTopic { topic_id: ORDERS },
        ],
        vec![MetadataRecord::PartitionChange { topic_id: ORDERS, partition: 1, change }],
        vec![MetadataRecord::Partition { topic_id: ORDERS, partition: 2, registration: registration() }],
        vec![config(ConfigResourceType::Topic, "orders", "cleanup.policy", None)],
        vec![
            again.clone(),
            MetadataRecord::MirrorRecopy { topic_id: COPIES, association: Association(next.0) },
            MetadataRecord::MirrorDeleteLocal { topic_id: COPIES, association: Association(next.0) },
            MetadataRecord::MirrorUndo { topic_id: COPIES, association: Association(next.0) },
            MetadataRecord::MirrorNoSalvage { topic_id: COPIES, association: Association(next.0) },
            MetadataRecord::MirrorSourceGone {
                topic_id: COPIES,
                association: Association(next.0),
                gone: SourceGone::Deleted,
            },
        ],
        vec![
            again.clone(),
            MetadataRecord::SourceCutChecked {
                topic_id: COPIES,
                partition: 0,
                association: Association(next.0),
                cut_id: CutId(7),
            },
            cut(CutKind::Source, Some(Association(next.0)), 12),
        ],
        vec![again, cut(CutKind::Preparing, Some(Association(next.0)), 10), release(Association(next.0))],
        vec![cut(CutKind::Loss, None, 5)],
        vec![MetadataRecord::MirrorSource { name: "m1".into(), source_cluster_id: "source".into() }],
        vec![MetadataRecord::PendingMirrorTopic { topic: "later".into(), mirror: None }],
        vec![MetadataRecord::RemoveMirror { name: "m1".into() }],
        vec![MetadataRecord::SourceTopicId {
            topic_id: COPIES,
            source_id: TopicId(Uuid::from_bytes([13; 16])),
        }],
        vec![MetadataRecord::Cluster { cluster_id: "here".into() }],
        vec![MetadataRecord::MirrorOperation { operation: Default::default() }],
        vec![MetadataRecord::SkipOffsets { after: image().offset }],
        vec![MetadataRecord::ForgetWriterChains { since: MetadataOffset(5) }],
        vec![MetadataRecord::WriterChain { topic_id: COPIES, chain: vec![WriterEpoch::first("source")] }],
        vec![MetadataRecord::CutLimit { topic_id: COPIES, partition: 0, limit: None }],
        vec![MetadataRecord::SkippedTopics { name: "m1".into(), topics: vec!["audit".into()] }],
        vec![MetadataRecord::FirstListing { name: "m1".into(), topics: [(COPIES, 1)].into() }],
        vec![MetadataRecord::BorrowedConfigs {
            mirror: "m1".into(),
            topic: "copies".into(),
            borrowed: Some(borrowed_configs()),
        }],
        vec![MetadataRecord::TopicPush { topic_id: ORDERS, push: Some(Arc::new(topic_push())) }],
        vec![MetadataRecord::AccessGaps {
            mirror: "m1".into(),
            gaps: Arc::new(AccessGaps { quotas_hidden: Some(Hidden::Denied), ..Default::default() }),
        }],
        vec![MetadataRecord::CopiedQuota {
            entity: Entity { user: Some(Name::Default), ..Default::default() },
            quota: Quota::FetchedBytes,
            mirror: "m1".into(),
        }],
        vec![MetadataRecord::OrphanAge { topic_id: COPIES, age_ms: 60_000 }],
        vec![MetadataRecord::UncopiedSettings {
            topic_id: COPIES,
            settings: std::sync::Arc::new(common::metadata::uncopied::UncopiedSettings {
                replication_factor: 3,
                own: [("min.insync.replicas".into(), "2".into())].into(),
                inherited: [("retention.ms".into(), "2000".into())].into(),
            }),
        }],
        vec![
            common::metadata::roles::SiteRole {
                name: "m1".into(),
                notice: Some(Default::default()),
                ..Default::default()
            }
            .record(),
        ],
        vec![MetadataRecord::FenceOrder { mirror: "m1".into(), order: Some(Arc::default()) }],
        vec![MetadataRecord::HeardRole { mirror: "m1".into(), heard: Some(Arc::default()) }],
        vec![MetadataRecord::DeletedOffsets { topic_id: ORDERS, group: "billing".into() }],
        vec![MetadataRecord::CopiedScramUser {
            user: "u".into(),
            hash: ScramHash::Sha256,
            mirror: Some("m1".into()),
        }],
        vec![MetadataRecord::DeletedAcl {
            mirror: "m1".into(),
            acl: common::security::acl::Acl::allow(
                "User:u",
                common::security::acl::Operation::Read,
                common::security::acl::Resource::Topic("orders"),
            ),
        }],
        synchronous(),
        super::tier_proposal::records(),
        vec![MetadataRecord::Deletions {
            topic_id: COPIES,
            partition: 0,
            deletions: common::metadata::deletions::Deletions::default()
                .with_request(common::metadata::record::OffsetRange { from: Offset(3), end: Offset(7) }),
        }],
        vec![MetadataRecord::StartPoint {
            topic_id: COPIES,
            partition: 0,
            start: common::metadata::start_points::StartPoint {
                association: Association(5),
                choice: Default::default(),
                offset: Offset(7),
                replaced: Offset(9),
            },
        }],
        vec![MetadataRecord::ProducerIds { broker_id, broker_epoch, next_producer_id: ProducerId(5000) }],
        vec![
            MetadataRecord::DeletedTopicEpochs {
                leader_epoch: LeaderEpoch(5),
                partition_epoch: PartitionEpoch(6),
            },
            MetadataRecord::TopicMirror { topic_id: COPIES, mirror },
            MetadataRecord::PartitionMirror {
                topic_id: COPIES,
                partition: 0,
                mirror: PartitionMirror::default(),
            },
            MetadataRecord::MirrorSnapshot { mirror: mirror_image() },
            MetadataRecord::MirrorMode { name: "m2".into(), mode: Default::default() },
            MetadataRecord::MirrorCommand { command: Default::default() },
            MetadataRecord::FailoverReport { report: Default::default() },
            MetadataRecord::BrokerImpairment { broker_id: BrokerId(9), impairment: Some(Default::default()) },
            MetadataRecord::SilentBroker { broker_id: BrokerId(9), since: Some(MetadataOffset(3)) },
            MetadataRecord::LoweredMinIsr { topic: "restated".into(), replicas: Some(1) },
            MetadataRecord::DeletedTopic { topic_id: TopicId(Uuid::from_bytes([12; 16])) },
            MetadataRecord::TopicSnapshot {
                topic_id: TopicId(Uuid::from_bytes([11; 16])),
                name: "restated".into(),
                created_at: MetadataOffset(4),
            },
            MetadataRecord::Rebuilt {
                rebuilt: common::metadata::rebuilt::Rebuilt {
                    unplaced: Some(common::metadata::rebuilt::Unplaced {
                        brokers: vec![broker_id],
                        replication_factors: [(TopicId(Uuid::from_bytes([11; 16])), 1)].into(),
                    }),
                    ..Default::default()
                }
                .into(),
            },
            MetadataRecord::HeldTopic {
                held: common::metadata::tier::HeldTopic {
                    name: "orders".to_owned(),
                    id: TopicId(Uuid::from_bytes([11; 16])),
                    point: common::ids::MetadataOffset(7),
                    point_ms: 8,
                    cause: common::metadata::tier::LossCause::Deleted,
                    seen_ms: 9,
                    ranges: Vec::new(),
                    snapshot: vec![1, 2],
                    groups: vec![3],
                }
                .into(),
            },
            MetadataRecord::ReleasedTopic {
                point: common::ids::MetadataOffset(7),
                topic_id: TopicId(Uuid::from_bytes([11; 16])),
            },
            MetadataRecord::ExpiredPoints { below: common::ids::MetadataOffset(7) },
            MetadataRecord::RestoredTopic {
                topic_id: TopicId(Uuid::from_bytes([11; 16])),
                ends: vec![common::metadata::tier::RestoredEnd {
                    offset: Offset(9),
                    leader_epoch: LeaderEpoch(2),
                }]
                .into(),
            },
            MetadataRecord::ConfigSnapshot {
                resource: ConfigResource {
                    resource_type: ConfigResourceType::Topic,
                    name: "restated".into(),
                },
                configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            },
            MetadataRecord::NextProducerId { next_producer_id: ProducerId(5000) },
            MetadataRecord::BrokerSnapshot { broker_id, registration: registration_of_broker },
        ],
        history().concat().into_iter().take(4).collect(),
    ];
    requests.into_iter().map(|records| batch(next, records)).collect()
}

fn borrowed_configs() -> BorrowedConfigs {
    let key = BorrowedKey { name: "max.message.bytes".into(), value: "78".into(), ..Default::default() };
    BorrowedConfigs {
        purpose: Purpose::Fence,
        stage: BorrowStage::Held,
        keys: vec![key],
        version: MetadataOffset(5),
        since_ms: 1,
        trouble: String::new(),
        sum_of_ends: 9,
    }
}

fn topic_push() -> TopicPush {
    let start = PushStart { id: 5, shared_offset: 20, first_offset: 20, kafka_end: 25, ..Default::default() };
    TopicPush { mirror: "m1".into(), id: 5, producer_id: 7, starts: vec![start], ..Default::default() }
}

fn synchronous() -> Vec<MetadataRecord> {
    let (id, mode, timeout_ms) = (5, SyncMode::Strict, 1000);
    let topics = std::collections::BTreeMap::from([(COPIES, Association(5))]);
    let settings =
        witness::Settings { mode: witness::Mode::On, folder: witness::Folder(3), timeout_ms: 2000 };
    let agreement = witness::Agreement { term: witness::Term(2), settings };
    let offer = witness::Offer { agreement, replaces: Some(witness::Term(1)), was_on: true };
    let request = SyncRequest {
        id,
        mode,
        timeout_ms,
        witness: Some(offer),
        topics: topics.clone(),
        ..Default::default()
    };
    let hold = SyncHold {
        copy_cluster_id: "copy".into(),
        mirror: "dr".into(),
        id,
        mode,
        timeout_ms,
        topics: [(ORDERS, HeldTopic::named(MetadataOffset(5), 1))].into(),
        lift: Some(Lift { id: 6, is_forced: true, is_granted: true }),
        witness: Some(witness::Held { agreement, is_restored: false }),
        patterns: Some(Default::default()),
    };
    let commits = [(0, vec![TransactionRange { producer_id: 7, first_offset: 2, last_offset: 4 }])].into();
    let settled =
        SettledTopic { association: Association(5), commits, is_complete: true, awaits_offsets: true };
    let transactions = SettledTransactions {
        mixed_topics: Some(vec!["orders".into()]),
        groups_in_use: vec!["g".into()],
        ..Default::default()
    };
    vec![
        MetadataRecord::SettledTopic { topic_id: COPIES, settled: Arc::new(settled) },
        MetadataRecord::SettledTransactions {
            mirror: "m1".into(),
            transactions: Some(Arc::new(transactions)),
        },
        MetadataRecord::SyncRequest { mirror: "m1".into(), request: Some(Arc::new(request)) },
        MetadataRecord::InSync {
            mirror: "m1".into(),
            in_sync: Some(Arc::new(InSync {
                request_id: id,
                mode,
                topics,
                covers_patterns: true,
                witness: Some(agreement),
            })),
        },
        MetadataRecord::SyncHold { hold: Arc::new(hold) },
    ]
}

fn mirror_image() -> CreatedMirror {
    CreatedMirror { name: Arc::from("m2"), created_at: MetadataOffset(5), source_cluster_id: None }
}

pub fn words() -> Vec<Vec<u8>> {
    let mut words: Vec<Vec<u8>> = ["orders", "copies", "mirror.name", "m1", "m1.removed", "cleanup.policy"]
        .iter()
        .map(|word| [&[word.len() as u8], word.as_bytes()].concat())
        .collect();
    words.extend([
        [7; 16].to_vec(),
        [8; 16].to_vec(),
        vec![0xff, 0xff, 0xff, 0xff, 0x0f],
        vec![1, 0],
        vec![0x80; 9],
    ]);
    words
}
