//! The bytes of every record stand in `golden/`, one file each. They are what older programs wrote: a test that
//! fails here has found a change that such a log does not survive.
//!
//! A file is called `NUMBER-NAME@LEVEL.hex`. If a record grows, the file of its new level stands beside the old one.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::mirror::commits::{SettledTransactions, TransactionRange};
use uuid::Uuid;

use crate::ids::*;
use crate::mirror_state::SourceGone;
use crate::security::acl::{Acl, Operation, Origin, Resource};
use crate::security::sasl::ScramHash;

use super::commands::{CommandResult, Effect};
use super::features::{KnownLevels, METADATA_LEVEL};
use super::fields::{NeedsLevel, Reader, Writer};
use super::mirror_mode::{Drill, Overdue, Pause};
use super::quotas::{Entity, Name, Quota};
use super::record::*;
use super::scram::ScramCredential;
use super::settlements::SettledTopic;
use super::synchronous::{HeldTopic, InSync, Lift, SyncHold, SyncMode, SyncRequest};
use super::tier::{
    Chain, ChainBase, ChainCommit, ChainState, Mark, OpenRun, Owner, PartitionTier, RemoteRange, RemoteStore,
    RestorePoint, Run,
};
use super::witness;
use super::writer_epochs::WriterEpoch;
use super::{MetadataDelta, MetadataImage, codec, snapshot};

const TOPIC: TopicId = TopicId(Uuid::from_bytes([0x11; 16]));
const DIRECTORY: DirectoryId = DirectoryId(Uuid::from_bytes([0x22; 16]));
const PROCESS: IncarnationId = IncarnationId(Uuid::from_bytes([0x33; 16]));
const BROKER: BrokerId = BrokerId(1);
const EPOCH: BrokerEpoch = BrokerEpoch(300);
const ASSOCIATION: Association = Association(400);

fn known_levels() -> KnownLevels {
    [("kagami.metadata.version".into(), (1, 2))].into()
}

fn endpoints() -> Vec<Endpoint> {
    vec![Endpoint { name: "CLIENTS".into(), host: "broker-1".into(), port: 9092, security_protocol: 3 }]
}

fn registration() -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![BROKER, BrokerId(2)],
        directories: vec![DIRECTORY, DirectoryId::ZERO],
        isr: vec![BROKER],
        elr: vec![BrokerId(2)],
        last_known_elr: vec![BrokerId(3)],
        adding_replicas: vec![BrokerId(4)],
        removing_replicas: vec![BrokerId(2)],
        leader: Some(BROKER),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(6),
        leader_recovery_state: LeaderRecoveryState::Recovering,
    }
}

fn cut(kind: CutKind) -> Cut {
    Cut {
        id: CutId(401),
        kind,
        association: Some(ASSOCIATION),
        offset: Offset(1000),
        leader_epoch: LeaderEpoch(7),
        broker_id: BROKER,
        directory: DIRECTORY,
        log_end: Some(Offset(1001)),
    }
}

fn release() -> Release {
    Release {
        association: ASSOCIATION,
        offset: Some(Offset(2000)),
        source_cluster_id: "source".into(),
        checked_cut_id: 12,
        released_at: MetadataOffset(402),
        preparing_cut: Some(CutId(401)),
    }
}

/// Every record with all its fields set. Those of snapshots give an image together.
fn samples() -> Vec<MetadataRecord> {
    use MetadataRecord as R;
    let (topic_id, partition, association) = (TOPIC, 0, ASSOCIATION);
    let (broker_id, broker_epoch) = (BROKER, EPOCH);
    let name: Arc<str> = "orders".into();
    let mirror: Arc<str> = "m1".into();
    let resource = ConfigResource { resource_type: ConfigResourceType::Topic, name: name.clone() };
    vec![
        R::FeatureLevel { name: "kagami.metadata.version".into(), level: 1 },
        R::RegisterBroker {
            broker_id,
            incarnation_id: PROCESS,
            endpoints: endpoints(),
            rack: Some("rack".into()),
            directories: vec![DIRECTORY],
            inter_broker_endpoint: 1,
            features: known_levels(),
        },
        R::BrokerChange { broker_id, broker_epoch, fenced: Some(true), in_controlled_shutdown: Some(false) },
        R::BrokerDirectories { broker_id, broker_epoch, online: vec![DIRECTORY] },
        R::UnregisterBroker { broker_id, broker_epoch },
        R::Topic { topic_id, name: name.clone() },
        R::RemoveTopic { topic_id },
        R::Partition { topic_id, partition, registration: registration() },
        R::PartitionChange {
            topic_id,
            partition,
            change: PartitionChange {
                leader: Some(Some(BROKER)),
                isr: Some(vec![BROKER]),
                elr: Some(vec![BrokerId(2)]),
                last_known_elr: Some(vec![BrokerId(3)]),
                replicas: Some(vec![BROKER, BrokerId(2)]),
                directories: Some(vec![DIRECTORY, DIRECTORY]),
                adding_replicas: Some(vec![BrokerId(4)]),
                removing_replicas: Some(vec![BrokerId(5)]),
                leader_recovery_state: Some(LeaderRecoveryState::Recovered),
                leader_epoch: Some(LeaderEpoch(8)),
            },
        },
        R::Config { resource: resource.clone(), key: "retention.ms".into(), value: Some("1000".into()) },
        R::Mirror { name: mirror.clone() },
        R::RemoveMirror { name: mirror.clone() },
        R::MirrorSource { name: mirror.clone(), source_cluster_id: "source".into() },
        R::PendingMirrorTopic { topic: "later".into(), mirror: Some(mirror.clone()) },
        R::Cut {
            topic_id,
            partition,
            kind: CutKind::Loss,
            association: Some(association),
            offset: Offset(1000),
            leader_epoch: LeaderEpoch(7),
            broker_id,
            directory: DIRECTORY,
            log_end: Some(Offset(1001)),
        },
        R::SourceCutChecked { topic_id, partition, association, cut_id: CutId(12) },
        R::Release {
            topic_id,
            partition,
            association,
            offset: Offset(2000),
            source_cluster_id: "source".into(),
            checked_cut_id: 12,
        },
        R::MirrorRecopy { topic_id, association },
        R::MirrorDeleteLocal { topic_id, association },
        R::MirrorUndo { topic_id, association },
        R::MirrorNoSalvage { topic_id, association },
        R::MirrorSourceGone { topic_id, association, gone: SourceGone::MadeAnew },
        R::ProducerIds { broker_id, broker_epoch, next_producer_id: ProducerId(5000) },
        R::Cluster { cluster_id: "cluster".into() },
        R::ClientQuota {
            entity: Entity {
                user: Some(Name::Given("u".into())),
                client_id: Some(Name::Default),
                ip: Some(Name::Given("::1".into())),
            },
            quota: Quota::RequestTime,
            per_second: Some(12.5),
        },
        R::Acl {
            acl: Acl::allow("User:u", Operation::Write, Resource::Topic("t")),
            origin: Origin { operator: true, mirrors: vec!["m".into()], revoked: vec!["m".into()] },
        },
        R::RemoveAcl { acl: Acl::deny("User:u", Operation::Alter, Resource::Mirror("m")) },
        R::Fence {
            topic_id,
            fence: Some(super::fences::Fence {
                stage: super::fences::FenceStage::Permanent,
                version: MetadataOffset(5),
                ticket: Some(6),
                mirror: "m".into(),
                peer_cluster_id: "id".into(),
                peer_name: "b".into(),
                since_ms: 7,
                until_ms: Some(8),
            }),
        },
        R::BrokerKey { broker_id, key: Fingerprint(Uuid::from_bytes([0x44; 16])), barred: true },
        R::ScramUser {
            user: "u".into(),
            hash: ScramHash::Sha512,
            credential: Some(ScramCredential { salt: vec![1, 200], iterations: 4096, keys: "keys".into() }),
        },
        R::CopiedScramUser { user: "u".into(), hash: ScramHash::Sha512, mirror: Some("m1".into()) },
        R::ScramDecoyKey { key: Uuid::from_bytes([0x44; 16]) },
        R::MirrorCommand {
            command: MirrorCommand {
                number: 7,
                id: Uuid::from_bytes([0x55; 16]),
                at_ms: 1_700_000_000_000,
                principal: "User:anna".into(),
                address: "10.0.3.7".into(),
                from_console: true,
                mirror: "m1".into(),
                verb: "drill".into(),
                detail: "1 topic".into(),
                topics: vec!["t".into()],
                result: CommandResult::Done,
                took_ms: Some(310),
                missing: "missing".into(),
                report: "report".into(),
                released: Some(vec![TopicId(Uuid::from_bytes([0x66; 16]))]),
                effect: Effect::EndsDrill,
                peer_cluster_id: "peer".into(),
                copied: vec![TopicId(Uuid::from_bytes([0x77; 16]))],
                awaits_report: true,
            },
        },
        R::FailoverReport { report: Arc::new(failover_report()) },
        R::BrokerImpairment {
            broker_id: BrokerId(1),
            impairment: Some(Arc::new(super::impairments::Impairment {
                full_directories: vec![DIRECTORY],
                cannot_reach: vec![BrokerId(2)],
                unreachable_from: vec![BrokerId(3)],
                silent_sources: vec!["m1".into()],
            })),
        },
        R::SilentBroker { broker_id: BROKER, since: Some(crate::ids::MetadataOffset(500)) },
        R::LoweredMinIsr { topic: "t".into(), replicas: Some(1) },
        R::PartitionTier { topic_id, partition, tier: Arc::new(partition_tier()) },
        R::RunOpened { topic_id, partition, open: partition_tier().open_run.unwrap() },
        R::RemoteEnd { topic_id, partition, end: Offset(500), mark: MARK },
        R::LogStart { topic_id, partition, offset: Offset(100) },
        R::RemoteOwner { owner: owner() },
        R::RemoteStore { store: RemoteStore { url: "s3://tier/paris".into(), is_owner_written: true } },
        R::AdoptedOwner { owner: owner(), adopted_ms: 1 },
        R::RestorePoint {
            point: RestorePoint { owner: owner(), offset: MetadataOffset(1), term: Term(2), listed_ms: 3 },
            dropped: 2,
        },
        R::Rebuilt {
            rebuilt: Arc::new(super::rebuilt::Rebuilt {
                point_offset: MetadataOffset(1),
                point_ms: 3,
                complete_ms: [(topic_id, vec![Some(2), Some(1)])].into(),
                unplaced: Some(super::rebuilt::Unplaced {
                    brokers: vec![broker_id],
                    replication_factors: [(topic_id, 1)].into(),
                }),
                pending_groups: Some(super::rebuilt::PendingGroups {
                    point: RestorePoint {
                        owner: owner(),
                        offset: MetadataOffset(1),
                        term: Term(2),
                        listed_ms: 3,
                    },
                    partitions: vec![0, 2],
                }),
            }),
        },
        R::CompactedBackup { is_enabled: true },
        R::PartitionChain { topic_id, partition, state: Arc::new(chain_state()) },
        R::ChainEnd {
            topic_id,
            partition,
            commit: ChainCommit {
                run: RunId(72),
                base: Some(CHAIN_BASE),
                log_start: Offset(90),
                from: Offset(100),
                end: Offset(500),
                mark: Some(MARK),
                bytes: 7_000,
                objects: 2,
                counts: Some(COUNTS),
            },
        },
        R::LastRun { number: RunId(71) },
        R::HeldTopic {
            held: Arc::new(super::tier::HeldTopic {
                name: "orders".to_owned(),
                id: topic_id,
                point: MetadataOffset(40),
                point_ms: 41,
                cause: super::tier::LossCause::KeysDeleted,
                seen_ms: 42,
                ranges: partition_tier().ranges,
                snapshot: vec![1, 200],
                groups: vec![3],
            }),
        },
        R::ReleasedTopic { point: MetadataOffset(40), topic_id },
        R::ExpiredPoints { below: MetadataOffset(43) },
        R::RestoredTopic {
            topic_id,
            ends: Arc::new(vec![super::tier::RestoredEnd {
                offset: Offset(100),
                leader_epoch: LeaderEpoch(3),
            }]),
        },
        R::CleanedBelow { topic_id, partition, offset: Some(Offset(100)) },
        R::MirrorMode {
            name: mirror.clone(),
            mode: MirrorMode {
                pause: Some(Pause { since_ms: 1, until_ms: Some(2), is_of_rebuild: true }),
                dropped_sync_mode: super::synchronous::SyncMode::Strict,
                drill: Some(Drill {
                    id: Uuid::from_bytes([0x55; 16]),
                    since_ms: 3,
                    until_ms: 4,
                    topics: vec![TOPIC],
                }),
                patterns_stopped: true,
                overdue: Some(Overdue { topic: "t".into(), loss: "loss".into() }),
                inherits: true,
                source_change: Some(ASSOCIATION),
                has_rejoined: true,
                detachment: Some(super::detachment::Detachment::Clone),
            },
        },
        R::WriterChain {
            topic_id,
            chain: vec![WriterEpoch { number: 1, cluster_id: "id".into(), id: MetadataOffset(5) }],
        },
        R::ForgetWriterChains { since: MetadataOffset(5) },
        R::DeletedTopic { topic_id },
        R::SourceTopicId { topic_id, source_id: TopicId(Uuid::from_bytes([0x22; 16])) },
        R::HighEpoch { topic_id, leader_epoch: LeaderEpoch(1_500_000) },
        R::MirrorOperation { operation: Arc::new(operation()) },
        R::SkipOffsets { after: MetadataOffset(397) },
        R::CutLimit { topic_id, partition, limit: Some(OffsetRange { from: Offset(100), end: Offset(120) }) },
        R::StartPoint { topic_id, partition, start: start_point() },
        R::SkippedTopics { name: mirror.clone(), topics: vec!["audit".into()] },
        R::FirstListing { name: mirror.clone(), topics: [(topic_id, 3)].into() },
        R::Deletions { topic_id, partition, deletions: deletions() },
        R::BorrowedConfigs { mirror: mirror.clone(), topic: "t".into(), borrowed: Some(borrowed()) },
        R::TopicPush { topic_id, push: Some(Arc::new(push())) },
        R::AccessGaps { mirror: mirror.clone(), gaps: Arc::new(access_gaps()) },
        R::CopiedQuota { entity: entity(), quota: Quota::FetchedBytes, mirror: mirror.clone() },
        R::OrphanAge { topic_id, age_ms: 90 },
        R::UncopiedSettings {
            topic_id,
            settings: Arc::new(super::uncopied::UncopiedSettings {
                replication_factor: 3,
                own: [("min.insync.replicas".into(), "2".into())].into(),
                inherited: [("message.timestamp.type".into(), "CreateTime".into())].into(),
            }),
        },
        site_role().record(),
        fence_order().record("m1"),
        R::HeardRole { mirror: mirror.clone(), heard: Some(Arc::new(heard_role())) },
        R::DeletedOffsets { topic_id, group: "g".into() },
        R::DeletedAcl {
            mirror: "m1".into(),
            acl: Acl::allow("User:u", Operation::Read, Resource::Topic("t")),
        },
        R::SyncRequest {
            mirror: mirror.clone(),
            request: Some(Arc::new(SyncRequest {
                id: 5,
                mode: SyncMode::Strict,
                timeout_ms: 6,
                lift_seen: Some(7),
                topics: [(topic_id, Association(8))].into(),
                leaving: [(topic_id, Association(9))].into(),
                is_accepted: true,
                patterns: Some(sync_patterns()),
                witness: Some(witness::Offer {
                    agreement: agreement(),
                    replaces: Some(witness::Term(10)),
                    was_on: true,
                }),
                recent_lifts: 2,
            })),
        },
        R::InSync {
            mirror: mirror.clone(),
            in_sync: Some(Arc::new(InSync {
                request_id: 5,
                mode: SyncMode::Fallback,
                topics: [(topic_id, Association(8))].into(),
                covers_patterns: true,
                witness: Some(agreement()),
            })),
        },
        R::SyncHold {
            hold: Arc::new(SyncHold {
                copy_cluster_id: "id".into(),
                mirror: mirror.clone(),
                id: 5,
                mode: SyncMode::Off,
                timeout_ms: 6,
                topics: [(
                    topic_id,
                    HeldTopic {
                        since: MetadataOffset(7),
                        partitions: 3,
                        cause: super::synchronous::HoldCause::Fits,
                    },
                )]
                .into(),
                lift: Some(Lift { id: 8, is_forced: true, is_granted: true }),
                witness: Some(witness::Held { agreement: agreement(), is_restored: true }),
                patterns: Some(super::synchronous::HeldPatterns {
                    wanted: sync_patterns(),
                    principal: "User:mirror".into(),
                    address: "10.0.3.7".into(),
                    since: MetadataOffset(9),
                }),
            }),
        },
        R::SettledTopic {
            topic_id,
            settled: Arc::new(SettledTopic {
                association: Association(8),
                commits: [(1, vec![TransactionRange { producer_id: 2, first_offset: 3, last_offset: 4 }])]
                    .into(),
                is_complete: true,
                awaits_offsets: true,
            }),
        },
        R::SettledTransactions {
            mirror: mirror.clone(),
            transactions: Some(Arc::new(settled_transactions())),
        },
        R::BrokerSnapshot {
            broker_id,
            registration: BrokerRegistration {
                broker_epoch,
                incarnation_id: PROCESS,
                endpoints: endpoints(),
                inter_broker_endpoint: 1,
                rack: Some("rack".into()),
                directories: vec![DIRECTORY],
                features: known_levels(),
                fenced: true,
                in_controlled_shutdown: true,
            },
        },
        R::MirrorSnapshot {
            mirror: CreatedMirror {
                name: mirror.clone(),
                created_at: MetadataOffset(399),
                source_cluster_id: Some("source".into()),
            },
        },
        R::TopicSnapshot { topic_id, name, created_at: MetadataOffset(398) },
        R::TopicMirror {
            topic_id,
            mirror: TopicMirror {
                mirror,
                removed: true,
                association,
                recopy: true,
                delete_local: true,
                undo: true,
                no_salvage: true,
                was_detached: true,
                refused_partition_count: 7,
                source_gone: Some(SourceGone::Deleted),
            },
        },
        R::PartitionMirror {
            topic_id,
            partition,
            mirror: PartitionMirror {
                cuts: vec![cut(CutKind::Preparing), cut(CutKind::Source)],
                preparing_cut: Some(cut(CutKind::Preparing)),
                stopping_cut: Some(cut(CutKind::Stopping)),
                release: Some(release()),
                history: vec![release()],
                checked_source_cut: Some(CutId(12)),
                cut_limit: Some(OffsetRange { from: Offset(100), end: Offset(120) }),
                start: Some(start_point()),
                deletions: deletions(),
            },
        },
        R::DeletedTopicEpochs { leader_epoch: LeaderEpoch(9), partition_epoch: PartitionEpoch(10) },
        R::ConfigSnapshot { resource, configs: [("mirror.name".into(), "m1.removed".into())].into() },
        R::NextProducerId { next_producer_id: ProducerId(5000) },
    ]
}

fn entity() -> Entity {
    Entity { user: Some(Name::Given("u".into())), client_id: Some(Name::Default), ip: Some(Name::Default) }
}

fn access_gaps() -> super::access::AccessGaps {
    use super::access::*;
    use super::setting_gaps::{SettingGaps, SourceSetting};
    AccessGaps {
        users: UserGaps {
            missing: vec![MissingUser { name: "u".into(), hashes: vec![ScramHash::Sha512], is_needed: true }],
            more: 1,
            unoffered: vec![ScramHash::Sha256],
            source_is_kagami: true,
            other_iterations: vec![SourceCredential {
                user: "v".into(),
                hash: ScramHash::Sha512,
                iterations: 8192,
            }],
        },
        users_hidden: Some(Hidden::Denied),
        settings: SettingGaps {
            brokers: [("k".to_owned(), SourceSetting { value: "v".to_owned(), is_set: true })].into(),
            hidden: Some(Hidden::Denied),
            groups: [("g".to_owned(), [("k".to_owned(), "v".to_owned())].into())].into(),
            denied_groups: vec!["d".into()],
            unread_groups: 6,
            hidden_keys: vec!["h".into()],
        },
        quotas: QuotaGaps {
            differing: vec![SourceQuota {
                entity: entity(),
                quota: Quota::FetchedBytes,
                per_second: Some(2.0),
            }],
            more: 3,
            mirror_bytes_per_second: Some(4.0),
        },
        quotas_hidden: Some(Hidden::Untold),
        features: FeatureGaps {
            mechanisms: vec!["GSSAPI".into()],
            streams_groups: vec!["g".into()],
            more_streams_groups: 5,
            issues_tokens: true,
            listeners: vec![ClientListener { name: "APPS".into(), protocol: "SSL".into(), is_open: true }],
        },
        own: OwnGaps {
            is_too_old_to_fence: true,
            unfenceable_topics: vec!["t".into()],
            hidden_examples: vec!["h".into()],
        },
        clients: vec![ClientGap {
            principal: "User:u".into(),
            cause: GapCause::CreateTopics,
            acl: Some(Acl::allow("User:u", Operation::Create, Resource::Cluster)),
            is_proven: true,
        }],
        rules: Some(SourceRules {
            has_authorizer: true,
            allows_everyone: Some(false),
            super_users: Some(vec!["User:s".into()]),
        }),
    }
}

fn deletions() -> super::deletions::Deletions {
    use super::deletions::{Deletions, OwnRetention};
    let own_retention = OwnRetention::of(|key| key == "retention.ms");
    Deletions {
        own_retention,
        start_point: Offset(90),
        requested: Some(OffsetRange { from: Offset(100), end: Offset(120) }),
    }
}

fn start_point() -> super::start_points::StartPoint {
    use super::start_points::{StartChoice, StartFrom, StartPoint};
    let choice = StartChoice { from: StartFrom::TimeMs(1_000), skips_old_format: true };
    StartPoint { association: Association(400), choice, offset: Offset(100), replaced: Offset(120) }
}

fn borrowed() -> super::borrowed::BorrowedConfigs {
    use super::borrowed::*;
    BorrowedConfigs {
        purpose: Purpose::PermanentFence,
        stage: BorrowStage::Lost,
        keys: vec![BorrowedKey {
            name: "key".into(),
            value: "78".into(),
            old: Some("100".into()),
            inherited: Some("200".into()),
            is_being_given_back: true,
            replaced: vec!["300".into()],
        }],
        version: MetadataOffset(5),
        since_ms: 6,
        trouble: "why".into(),
        sum_of_ends: 7,
    }
}

fn push() -> super::pushes::TopicPush {
    use super::pushes::*;
    TopicPush {
        mirror: "m1".into(),
        id: 5,
        producer_id: 6,
        kafka_topic_id: Uuid::from_bytes([0x22; 16]),
        padding: true,
        force: true,
        takes_new_topics: true,
        stage: PushStage::Draining,
        starts: vec![PushStart {
            id: 7,
            shared_offset: 20,
            first_offset: 21,
            tail_from: 22,
            kafka_end: 25,
            producer_epoch: 2,
            repair: Repair::AllKeys,
        }],
    }
}

fn operation() -> super::operations::MirrorOperation {
    use protocol::mirror::operations::*;
    use protocol::mirror::{CommandNote, plan_mirror::StricterConfig, reason::DescribedReason};
    let (id, topic_id) = (Uuid::from_u128(7), TOPIC.0);
    let config = StricterConfig { name: "retention.ms".into(), old_value: "2".into(), new_value: "1".into() };
    let cut = Some(LostRange { from: 100, end: 120, last_epoch: 3 });
    let loss = Some(vec![PartitionLoss {
        topic: "t".into(),
        topic_id,
        partition: 1,
        cut,
        older_records: 4,
        stricter_configs: vec![config],
    }]);
    let reason = Some(DescribedReason {
        code: "paused".into(),
        fails: true,
        topic: Some("t".into()),
        text: "why".into(),
        command: Some("how".into()),
        more: 1,
        arguments: None,
    });
    let preview = Some(KafkaPreview {
        topics: vec![PreviewedTopic {
            name: "t".into(),
            partitions: 1,
            to_push: 2,
            kept_there: 3,
            repairs: 4,
            pads: 5,
            shifts: vec![-6],
            is_copied_whole: true,
        }],
        changes: vec![KafkaChange { kind: ChangeKind::Pads, name: "t".into(), text: "what".into() }],
        notes: vec![PreviewNote { reason: reason.clone().unwrap(), group: Some("g".into()) }],
        pause_ms: 14,
        carried: vec![KafkaChange { kind: ChangeKind::RemoveAcl, name: "t".into(), text: "what".into() }],
    });
    let plan = Some(protocol::mirror::preview::PreviewSummary {
        topics: vec![protocol::mirror::preview::TopicCounts {
            name: "t".into(),
            partitions: 1,
            cut_offsets: 2,
            cut_records: 3,
            oldest_ms: 4,
            newest_ms: 5,
            to_copy: 6,
            older_records: 7,
            retained_records: 8,
        }],
        reasons: vec![protocol::mirror::preview::PreviewReason {
            reason: reason.clone().unwrap(),
            may_pass: true,
        }],
        left_out: 9,
    });
    super::operations::MirrorOperation {
        id,
        mirror: "m1".into(),
        kind: Kind::Failback,
        topics: vec![OperationTopic { name: "t".into(), topic_id }],
        is_all: true,
        validate_only: true,
        consent: OperationConsent {
            delete_local_records: true,
            recopy: true,
            delete_older_records: true,
            no_salvage: true,
            up_to: loss.clone(),
            carry_deletions_and_acls: true,
            fewer_replicas: true,
            two_writers: true,
            leave_deletions_and_acls: true,
        },
        options: OperationOptions {
            force: 2,
            fail_fast: true,
            duration_ms: 5,
            move_clients: true,
            accept_differences: true,
            peer_name: "paris".into(),
            no_padding: true,
            no_settle: true,
            source_cluster_id: "id".into(),
            fence_source: true,
            detach: true,
            ..Default::default()
        },
        configs: [("key".into(), Some("value".into()))].into(),
        principal: "User:anna".into(),
        address: "10.0.3.7".into(),
        note: CommandNote {
            id,
            verb: "failback".into(),
            from_console: true,
            drill_ms: 6,
            ends_drill: id,
            history_seen: 8,
        },
        started_ms: 9,
        ended_ms: Some(10),
        revision: 11,
        progress: Progress {
            state: State::Failed,
            step: Step::Preparing,
            reason: reason.clone(),
            error_code: 42,
            loss,
            fence_version: 12,
            ticket: 13,
            preview,
            plan,
            sync: Some(protocol::mirror::synchronous::FailoverClaim {
                nothing_lost: true,
                sync_topics: vec!["t".into()],
                needs_witness: true,
                transactions: Some(settled_transactions()),
                covers_patterns: true,
            }),
            coverage: Some(protocol::mirror::patterns::Coverage {
                patterns: sync_patterns().patterns,
                late: vec![OperationTopic { name: "t".into(), topic_id }],
                refused: vec![id],
            }),
            inheritance: Some(protocol::mirror::operations::Inheritance {
                configs: vec![protocol::mirror::create_mirror::MirrorConfig {
                    name: "key".into(),
                    value: Some("value".into()),
                }],
                warnings: Vec::from_iter(reason),
            }),
            role_change: super::roles::RoleChange::Moves,
        },
        has_stopped_patterns: true,
    }
}

fn agreement() -> witness::Agreement {
    let settings = witness::Settings { mode: witness::Mode::On, folder: witness::Folder(12), timeout_ms: 6 };
    witness::Agreement { term: witness::Term(11), settings }
}

fn sync_patterns() -> protocol::mirror::patterns::SyncPatterns {
    use protocol::mirror::patterns::{SyncPatterns, TopicFilter};
    SyncPatterns {
        patterns: TopicFilter { include: "t.*".into(), exclude: "tx".into() },
        sync_topics: "t.".into(),
    }
}

fn site_role() -> super::roles::SiteRole {
    use super::roles::{Cause, Notice, Role, SiteRole};
    SiteRole {
        name: "m1".into(),
        reverse: Some("back".into()),
        role: Role::Superseded,
        cause: Cause::Notice,
        generation: 3,
        since: MetadataOffset(4),
        peer_cluster_id: "berlin".into(),
        has_failed_back: true,
        has_handed_over: true,
        took_over_earlier: true,
        is_affirmed: true,
        pair: Some(super::pairs::MirrorPair {
            id: "m1#2".into(),
            local: Some("back".into()),
            remote: Some("m1".into()),
            first_source: super::roles::FirstSource::ThisCluster,
        }),
        confirmed_at: MetadataOffset(5),
        rival: Some("rome".into()),
        notice: Some(Notice {
            address: "b:1".into(),
            keeps_listener: true,
            topics: Some(Arc::new(vec![TOPIC])),
        }),
    }
}

fn fence_order() -> super::fence_orders::FenceOrder {
    use super::fence_orders::{FenceOrder, Mandate, SourceKind};
    FenceOrder {
        version: MetadataOffset(4),
        topics: [(TOPIC, Mandate::Lapsed)].into(),
        source_cluster_id: "paris".into(),
        generation: 3,
        confirmed_at: MetadataOffset(5),
        source: SourceKind::Kafka,
        trouble: "why".into(),
        is_delivered: true,
        has_fences: true,
        awaits_lifting: true,
    }
}

fn heard_role() -> super::roles::HeardRole {
    use protocol::mirror::roles::*;
    HeardRole {
        answer: RoleAnswer {
            cluster_id: "paris".into(),
            kind: PeerKind::Older,
            mirror_name: "m1".into(),
            role: Role::Production,
            is_stored: true,
            generation: 3,
            peer_cluster_id: "berlin".into(),
            rival_cluster_id: "rome".into(),
            may_alter: true,
            lacks_alter_configs: true,
            wants_topics: true,
            listener: PeerListener::OtherName,
            partner: Some("back".into()),
        },
        asked_since: 4,
        highest_generation: 5,
        successor: Some(Successor {
            cluster_id: "rome".into(),
            address: "r:1".into(),
            topics: vec![TOPIC.0],
        }),
    }
}

fn settled_transactions() -> SettledTransactions {
    SettledTransactions {
        committed: 1,
        aborted: 2,
        mixed_topics: Some(vec!["u".into()]),
        groups_in_use: vec!["g".into()],
    }
}

fn failover_report() -> protocol::mirror::failover_report::FailoverReport {
    use protocol::mirror::failover_report::*;
    use protocol::mirror::synchronous::FailoverClaim;
    use protocol::mirror::transactions::{AwaitedTransaction, CopiedCommit};
    let names = |name: &'static str, more| Names { named: vec![name.into()], more };
    FailoverReport {
        entries: vec![1, 2],
        mirror_name: "m1".into(),
        source_bootstrap: Some("paris:9092".into()),
        accepted_ms: 3,
        topics: names("t", 4),
        partitions: 5,
        absent_topics: names("a", 6),
        claim: Some(FailoverClaim {
            nothing_lost: true,
            sync_topics: vec!["s".into()],
            needs_witness: true,
            transactions: Some(settled_transactions()),
            covers_patterns: true,
        }),
        doubt: Doubt::GroupInUse,
        records: CopiedRecords {
            topics: names("r", 7),
            partitions: 8,
            complete_ms: 9,
            undated_partitions: 10,
            missing: 11,
            uncounted_partitions: 12,
        },
        metadata: CopiedMetadata {
            offsets_ms: 13,
            groups_copied: 14,
            offsets_may_be_ahead: true,
            own_offsets: names("g", 15),
            awaited: Some(AwaitedTransaction {
                topic: "t".into(),
                partition_index: 16,
                first_offset: 17,
                producer_id: 18,
                transactional_id: Some("x".into()),
            }),
            copies_no_acls: true,
            acls_ms: 19,
            acls_left: 20,
        },
        truncation: Truncation {
            unknown_partitions: 21,
            records: 22,
            offsets: 23,
            bytes: 24,
            truncated: Unfinished { transactions: 25, records: 26 },
            aborted: Unfinished { transactions: 27, records: 28 },
            unsaved_partitions: 29,
            directories: vec![SalvageDirectory { broker_id: 30, path: "/salvage".into() }],
        },
        affected: vec![AffectedPartition {
            topic: "t".into(),
            partition_index: 31,
            broker_id: 32,
            end_offset: 33,
            complete_ms: 34,
            missing: 35,
            truncated: 36,
            file: Some("/salvage/f".into()),
            not_saved: Some("why".into()),
        }],
        more_affected: 37,
        torn: Some(vec![TornPartition {
            topic: "t".into(),
            partition_index: 38,
            commits: vec![CopiedCommit {
                producer_id: 39,
                producer_epoch: 40,
                first_offset: 41,
                last_offset: 42,
            }],
        }]),
        more_torn: 43,
        made_drill_final: true,
        fewer_replicas: names("few", 44),
        is_automatic: true,
    }
}

const MARK: Mark = Mark {
    base_offset: Offset(490),
    last_offset: Offset(499),
    leader_epoch: LeaderEpoch(4),
    crc: 0xdead_beef,
};

fn owner() -> Owner {
    Owner { cluster_id: "paris".into(), id: OwnerId(Uuid::from_bytes([0x66; 16])) }
}

const CHAIN_BASE: ChainBase =
    ChainBase { compacted_end: Offset(300), lowest_end: Offset(310), stale_below: Some(Offset(150)) };

const COUNTS: super::tier::RecordCounts =
    super::tier::RecordCounts { records: 300, values: 280, tombstones: 40, keys: Some(90) };

fn chain_state() -> ChainState {
    let chain = Chain {
        tier: partition_tier(),
        base: CHAIN_BASE,
        first_bytes: 7_000,
        later_bytes: 900,
        later_objects: 3,
        cut_to: Some(Offset(400)),
        counts: Some(COUNTS),
    };
    let lost = chain.tier.ranges.last().cloned();
    ChainState { open_run: partition_tier().open_run, lost, ..ChainState::restored(chain) }
}

fn partition_tier() -> PartitionTier {
    let run = |number| Run { owner: owner(), number: RunId(number), term: Term(3) };
    PartitionTier {
        log_start: Offset(100),
        remote_end: Offset(500),
        ranges: vec![RemoteRange { run: run(71), from: Offset(100), end: Offset(500) }],
        mark: Some(MARK),
        open_run: Some(OpenRun { run: run(72), leader_epoch: LeaderEpoch(5) }),
        mend_run: Some(OpenRun { run: run(73), leader_epoch: LeaderEpoch(6) }),
        older_end: Offset(200),
        committed: vec![Offset(480)],
    }
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/metadata/golden")
}

fn hex(bytes: &[u8]) -> String {
    let lines =
        bytes.chunks(32).map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect::<String>());
    lines.map(|line| line + "\n").collect()
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.chars().filter_map(|digit| Some(digit.to_digit(16)? as u8)).collect();
    digits.chunks(2).map(|pair| (pair[0] << 4) | pair[1]).collect()
}

/// The bytes must be those of the file. Only a file that is not there is ever written, and only on demand.
fn check(file: &str, bytes: &[u8]) {
    let path = folder().join(file);
    if !path.exists() && std::env::var_os("KAGAMI_NEW_GOLDEN").is_some() {
        fs::write(&path, hex(bytes)).unwrap();
    }
    let stored = fs::read_to_string(&path).unwrap_or_else(|_| {
        panic!("golden/{file} is missing: `KAGAMI_NEW_GOLDEN=1 cargo test -p kagami-common golden` writes it")
    });
    assert_eq!(
        hex(bytes),
        stored,
        "golden/{file}: logs that exist hold these bytes, so they must not change"
    );
}

fn write(record: &MetadataRecord, level: i16) -> Result<Vec<u8>, NeedsLevel> {
    let mut out = Writer::new(level);
    record.put(&mut out);
    out.allowed()
}

#[test]
fn every_record_has_a_file_with_its_bytes() {
    let samples = samples();
    for (number, first_level, name) in KINDS {
        let sample = samples.iter().find(|sample| sample.number() == *number);
        let sample = sample.unwrap_or_else(|| panic!("`samples` needs a {name}, with all fields set"));
        // No record stores the arguments of a reason.
        let text = format!("{sample:?}").replace("arguments: None", "");
        let unset = ["None", "[]", "{}", "\"\""].into_iter().find(|unset| text.contains(unset));
        assert_eq!(unset, None, "all fields of the sample must be set: {text}");
        let level = (*first_level..=METADATA_LEVEL).find(|level| write(sample, *level).is_ok());
        let level = level.unwrap_or_else(|| panic!("{name} needs a higher level than METADATA_LEVEL"));
        let file = format!("{number:04}-{name}@{level}.hex");
        assert!(
            level > super::features::FLOOR_LEVEL || folder().join(&file).exists(),
            "level {level} is released, so what is new in {name} belongs to level {METADATA_LEVEL}"
        );
        check(&file, &write(sample, level).unwrap());
    }
}

#[test]
fn the_bytes_of_every_file_can_be_read_and_written_again() {
    for file in fs::read_dir(folder()).unwrap() {
        let path = file.unwrap().path();
        let stem = path.file_stem().unwrap().to_str().unwrap().to_owned();
        let Some((number, rest)) = stem.split_once('-') else { continue };
        let (name, level) = rest.split_once('@').unwrap();
        let kind = KINDS.iter().find(|kind| kind.0 == number.parse::<u16>().unwrap());
        assert_eq!(
            kind.map(|kind| kind.2),
            Some(name),
            "the number {number} was that of {name}, and stays it"
        );
        let bytes = unhex(&fs::read_to_string(&path).unwrap());
        let mut reader = Reader::new(&bytes);
        let record = MetadataRecord::take(&mut reader).unwrap();
        assert!(reader.is_empty());
        assert_eq!(write(&record, level.parse().unwrap()).unwrap(), bytes, "{stem}");
    }
}

/// The sample of a command can hold only one effect.
#[test]
fn every_effect_keeps_its_code() {
    let mut out = Writer::new(2);
    for effect in [Effect::Plain, Effect::Confirms, Effect::MayCut, Effect::EndsDrill, Effect::EndsPause] {
        super::fields::Field::put(&effect, &mut out);
    }
    check("effects.hex", &out.allowed().unwrap());
}

#[test]
fn a_batch_and_a_snapshot_keep_their_bytes() {
    let restated = |record: &MetadataRecord| {
        record.number() > 1000
            || matches!(
                record,
                MetadataRecord::Cluster { .. }
                    | MetadataRecord::FeatureLevel { .. }
                    | MetadataRecord::PendingMirrorTopic { .. }
            )
    };
    let mut records: Vec<MetadataRecord> = samples().into_iter().filter(restated).collect();
    // Both files are of level 1, which lacks these fields.
    for record in &mut records {
        if let MetadataRecord::TopicMirror { mirror, .. } = record {
            (mirror.undo, mirror.no_salvage, mirror.was_detached) = (false, false, false);
            mirror.refused_partition_count = 0;
        }
        if let MetadataRecord::PartitionMirror { mirror, .. } = record {
            (mirror.cut_limit, mirror.start, mirror.deletions) = (None, None, Default::default());
        }
    }
    let partition = MetadataRecord::Partition { topic_id: TOPIC, partition: 0, registration: registration() };
    let topic = records.iter().position(|record| matches!(record, MetadataRecord::TopicSnapshot { .. }));
    records.insert(topic.unwrap() + 1, partition);
    let batch = MetadataBatch {
        term: Term(3_000_000_007),
        offset: MetadataOffset(1),
        predecessor_term: Term::ZERO,
        timestamp_ms: 1_700_000_000_000,
        records,
    };
    let bytes = codec::encode(&batch, 1).unwrap();
    check("batch.hex", &bytes);
    assert_eq!(codec::decode(&bytes).unwrap(), std::slice::from_ref(&batch));

    let mut image = MetadataImage::default();
    image.apply(&batch, &mut MetadataDelta::default()).unwrap();
    check("snapshot.hex", &snapshot::write(&image));
    let stored = unhex(&fs::read_to_string(folder().join("snapshot.hex")).unwrap());
    assert_eq!(snapshot::read(&stored).unwrap(), image);
}
