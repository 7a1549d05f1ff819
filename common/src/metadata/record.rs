//! PURE: every fact that the metadata log can hold.
//!
//! Requests become records on the active controller, the quorum commits them, and the same `replay`
//! changes the image of controllers and brokers alike. How to add a record: `docs/development/extending.md`.

use std::sync::Arc;

use protocol::mirror::commits::SettledTransactions;
use protocol::mirror::failover_report::FailoverReport;
use uuid::Uuid;

use crate::ids::*;
use crate::mirror_state::SourceGone;
use crate::security::acl::{Acl, Origin};
use crate::security::sasl::ScramHash;

use super::access::AccessGaps;
use super::borrowed::BorrowedConfigs;
pub use super::brokers::{BrokerRegistration, Endpoint};
pub use super::commands::MirrorCommand;
pub use super::configs::{ConfigMap, ConfigResource, ConfigResourceType};
use super::deletions::Deletions;
use super::features::KnownLevels;
use super::fence_orders::FenceOrder;
use super::fences::Fence;
use super::fields::{FieldError, Reader, Writer, put_field, take_field};
use super::impairments::Impairment;
pub use super::mirror_mode::MirrorMode;
pub use super::mirrors::{
    CreatedMirror, Cut, CutKind, MirrorImage, OffsetRange, PartitionMirror, Release, TopicMirror,
};
use super::operations::MirrorOperation;
use super::pushes::TopicPush;
use super::quotas::{Entity, Quota};
use super::rebuilt::Rebuilt;
use super::roles::{HeardRole, SiteRole};
use super::scram::ScramCredential;
use super::settlements::SettledTopic;
use super::start_points::{FirstListing, StartPoint};
use super::synchronous::{InSync, SyncHold, SyncRequest};
use super::tier::{
    ChainCommit, ChainState, HeldTopic, Mark, OpenRun, Owner, PartitionTier, RemoteStore, RestorePoint,
    RestoredEnd,
};
pub use super::topics::{LeaderRecoveryState, PartitionChange, PartitionRegistration};
use super::uncopied::UncopiedSettings;
use super::writer_epochs::WriterChain;

/// The records of one request, in one atomic step of the log.
///
/// `term` and the predecessor fence it: a batch whose predecessor is not the last batch applied was
/// computed on a draft that never became true, and is ignored.
#[derive(Clone, Debug, PartialEq)]
pub struct MetadataBatch {
    /// The term under which it was computed.
    pub term: Term,
    /// Its own offset: one above the predecessor's, unless the batch skips offsets.
    pub offset: MetadataOffset,
    /// The term of the batch before it.
    pub predecessor_term: Term,
    /// Wall-clock time at the active controller when it was made, in milliseconds since 1970.
    pub timestamp_ms: i64,
    pub records: Vec<MetadataRecord>,
}

impl MetadataBatch {
    pub(super) fn follows(&self, offset: MetadataOffset) -> bool {
        match self.records[..] {
            [MetadataRecord::SkipOffsets { after }] => after == offset && self.offset > after,
            _ => self.offset == offset.next(),
        }
    }
}

/// Makes the enum and its bytes. A line is `number @level Name { fields }`.
///
/// The number names the record on disk for ever. The level is the first of `kagami.metadata.version` that allows
/// the record. New fields come last, each with the level that allows it: `@7 field: Type`.
macro_rules! records {
    ($(
        $(#[$doc:meta])*
        $number:literal @ $level:literal $name:ident {
            $($(#[$field_doc:meta])* $(@ $field_level:literal)? $field:ident: $type:ty),* $(,)?
        }
    ),* $(,)?) => {
        /// One fact.
        #[derive(Clone, Debug, PartialEq)]
        pub enum MetadataRecord {
            $($(#[$doc])* $name { $($(#[$field_doc])* $field: $type),* }),*
        }

        /// Number, first level and name of every record.
        pub const KINDS: &[(u16, i16, &str)] = &[$(($number, $level, stringify!($name))),*];

        impl MetadataRecord {
            pub fn number(&self) -> u16 {
                match self {
                    $(MetadataRecord::$name { .. } => $number),*
                }
            }

            pub(super) fn put(&self, out: &mut Writer) {
                out.raw(&self.number().to_be_bytes());
                match self {
                    $(MetadataRecord::$name { $($field),* } => {
                        out.needs($level);
                        out.sized(|out| { $(put_field!(out, $field $(, $field_level)?);)* });
                    })*
                }
            }

            pub(super) fn take(input: &mut Reader<'_>) -> Result<MetadataRecord, FieldError> {
                let number = u16::from_be_bytes(input.array()?);
                let mut fields = input.sized()?;
                let (record, name) = match number {
                    $($number => (
                        MetadataRecord::$name { $($field: take_field!(fields $(, $field_level)?)),* },
                        stringify!($name),
                    ),)*
                    _ => return Err(FieldError::Unknown(format!("a record with the number {number}"))),
                };
                fields.end(name)?;
                Ok(record)
            }
        }
    };
}

records! {
    /// The level of a feature (`metadata.version`, `kagami.metadata.version`).
    1 @1 FeatureLevel { name: String, level: i16 },

    /// A broker process registered; its epoch is this record's offset. It starts fenced.
    2 @1 RegisterBroker {
        broker_id: BrokerId,
        incarnation_id: IncarnationId,
        endpoints: Vec<Endpoint>,
        rack: Option<String>,
        directories: Vec<DirectoryId>,
        /// Address of the broker's inter-broker listener, an index into `endpoints`.
        inter_broker_endpoint: u32,
        /// The levels of features that the broker's program knows.
        features: KnownLevels,
    },

    /// A change of a registered broker; `None` leaves a field as it is.
    3 @1 BrokerChange {
        broker_id: BrokerId,
        broker_epoch: BrokerEpoch,
        fenced: Option<bool>,
        in_controlled_shutdown: Option<bool>,
    },

    /// The log directories of a registered broker that are left (KIP-858).
    4 @1 BrokerDirectories { broker_id: BrokerId, broker_epoch: BrokerEpoch, online: Vec<DirectoryId> },

    5 @1 UnregisterBroker { broker_id: BrokerId, broker_epoch: BrokerEpoch },

    /// A topic is created. Its partitions follow in the same batch.
    6 @1 Topic { topic_id: TopicId, name: Arc<str> },

    /// A topic is deleted, with partitions, configs and mirror facts; the image keeps its highest epochs.
    7 @1 RemoveTopic { topic_id: TopicId },

    /// A new partition.
    8 @1 Partition { topic_id: TopicId, partition: i32, registration: PartitionRegistration },

    /// A change of a partition; `None` leaves a field as it is. Every change raises the partition epoch.
    9 @1 PartitionChange { topic_id: TopicId, partition: i32, change: PartitionChange },

    /// Sets (or with `None` removes) a config. `mirror.name` of a topic is one of these: if it is set
    /// without suffix, a new association begins, and the topic's releases become history.
    10 @1 Config { resource: ConfigResource, key: String, value: Option<String> },

    /// A mirror is created.
    11 @1 Mirror { name: Arc<str> },

    /// A mirror is deleted, with its configs. Associations and releases are facts of the topics, and stay.
    12 @1 RemoveMirror { name: Arc<str> },

    /// First contact told the source's cluster id.
    13 @1 MirrorSource { name: Arc<str>, source_cluster_id: String },

    /// A topic was added to a mirror before it exists here; `None` clears it.
    14 @1 PendingMirrorTopic { topic: Arc<str>, mirror: Option<Arc<str>> },

    /// A partition is cut. The offset of this record in the metadata log is the id of the cut. The leader epoch
    /// rises to `leader_epoch` or above.
    15 @1 Cut {
        topic_id: TopicId,
        partition: i32,
        kind: CutKind,
        association: Option<Association>,
        offset: Offset,
        leader_epoch: LeaderEpoch,
        /// The leader that asked, and the directory of its replica.
        broker_id: BrokerId,
        directory: DirectoryId,
        /// LOSS: where the leader's log ends; `offset` is its high watermark.
        log_end: Option<Offset>,
    },

    /// The newest of the source's cuts that the association has checked. It stands in one batch with the
    /// PREPARING or SOURCE cut that does so (ADR 11).
    16 @1 SourceCutChecked { topic_id: TopicId, partition: i32, association: Association, cut_id: CutId },

    /// A stopped partition becomes writable. `offset` counts as last mirrored offset only if the association
    /// made its PREPARING cut.
    17 @1 Release {
        topic_id: TopicId,
        partition: i32,
        association: Association,
        offset: Offset,
        source_cluster_id: String,
        /// The newest of the source's cut ids that the association had checked, -1 none.
        checked_cut_id: i64,
    },

    /// `mirror add --recopy`: partitions that wait uncut may cut to 0.
    18 @1 MirrorRecopy { topic_id: TopicId, association: Association },

    /// `mirror add --delete-local-records`: the PREPARING cut may delete records that only this cluster has.
    19 @1 MirrorDeleteLocal { topic_id: TopicId, association: Association },

    /// Why the association ended although nobody removed the topic from the mirror.
    20 @1 MirrorSourceGone { topic_id: TopicId, association: Association, gone: SourceGone },

    /// A block of producer ids was handed to a broker; the next block starts here.
    21 @1 ProducerIds { broker_id: BrokerId, broker_epoch: BrokerEpoch, next_producer_id: ProducerId },

    /// The cluster that this log belongs to. If the log was copied for another cluster, the first batch of that
    /// cluster says so.
    22 @1 Cluster { cluster_id: Arc<str> },

    /// A client quota was set. `None`: the quota was removed.
    23 @1 ClientQuota { entity: Entity, quota: Quota, per_second: Option<f64> },

    /// An ACL was created, or its origin has changed.
    24 @1 Acl { acl: Acl, origin: Origin },

    /// An ACL was deleted.
    25 @1 RemoveAcl { acl: Acl },

    /// A user got a password for one SCRAM mechanism. `None`: the password was deleted.
    26 @1 ScramUser { user: Arc<str>, hash: ScramHash, credential: Option<ScramCredential> },

    /// The random key from which all nodes make the salts of users who do not exist (ADR 28).
    27 @1 ScramDecoyKey { key: Uuid },

    /// A broker has shown a new key on the quorum's channel, or that key was barred.
    28 @1 BrokerKey { broker_id: BrokerId, key: Fingerprint, barred: bool },

    /// `failover --undo`: the PREPARING cut may delete what was written here after the newest release.
    29 @2 MirrorUndo { topic_id: TopicId, association: Association },

    /// `--no-salvage`: the PREPARING cut goes on if its records cannot be saved.
    30 @2 MirrorNoSalvage { topic_id: TopicId, association: Association },

    /// A switchover has set or changed the fence of a topic. `None`: the fence was lifted.
    31 @2 Fence { topic_id: TopicId, fence: Option<Fence> },

    /// An entry of the history was made, or got its result.
    33 @2 MirrorCommand { command: MirrorCommand },

    /// A pause or a drill began or ended, or the patterns stopped or went on.
    34 @2 MirrorMode { name: Arc<str>, mode: MirrorMode },

    /// A topic with this id was deleted here. Only snapshots need this record: `RemoveTopic` says the same.
    35 @2 DeletedTopic { topic_id: TopicId },

    /// Only this topic id must start above this epoch when it comes back. The record stands before `RemoveTopic`.
    36 @2 HighEpoch { topic_id: TopicId, leader_epoch: LeaderEpoch },

    /// Stands alone in a batch that follows the batch at `after`. The offsets between them are never used (ADR 53).
    37 @3 SkipOffsets { after: MetadataOffset },

    /// A typed answer limits the PREPARING cut of the newest association. `None`: the flags alone decide again.
    38 @3 CutLimit { topic_id: TopicId, partition: i32, limit: Option<OffsetRange> },

    /// An operation has begun, has taken a step, or has ended.
    40 @3 MirrorOperation { operation: Arc<MirrorOperation> },

    /// A copy has taken its source's chain of writers, or a permanent fence was lifted by force (ADR 60).
    44 @3 WriterChain { topic_id: TopicId, chain: WriterChain },

    /// After a restore or a recovery, each topic's chain of writers begins anew.
    45 @3 ForgetWriterChains { since: MetadataOffset },

    /// The source of a copy with a stand-in id has given the topic an id (ADR 65).
    48 @3 SourceTopicId { topic_id: TopicId, source_id: TopicId },
    /// The leader of a copy has found the offset that the mirror's start point stands for (ADR 66).
    66 @3 StartPoint { topic_id: TopicId, partition: i32, start: StartPoint },

    /// The source's topics at the first look after `mirror.start.offset` got its value. Another value drops the list.
    67 @3 FirstListing { name: Arc<str>, topics: FirstListing },

    /// A released partition has a retention of its own, or a client deletes records there (ADR 76).
    68 @4 Deletions { topic_id: TopicId, partition: i32, deletions: Deletions },

    /// What a mirror has changed in the configs of a topic at Apache Kafka (ADR 70). `None`: Kafka has its own again.
    70 @3 BorrowedConfigs { mirror: Arc<str>, topic: Arc<str>, borrowed: Option<BorrowedConfigs> },

    /// The push of a topic to Apache Kafka has begun or changed (ADR 71). `None`: it has ended.
    72 @3 TopicPush { topic_id: TopicId, push: Option<Arc<TopicPush>> },

    /// A mirror asks its source to wait for this cluster (ADR 74), or the source has accepted that.
    74 @3 SyncRequest { mirror: Arc<str>, request: Option<Arc<SyncRequest>> },

    /// The source is known to wait for these topics. `None`: that is no longer known.
    75 @3 InSync { mirror: Arc<str>, in_sync: Option<Arc<InSync>> },

    /// This cluster has accepted the request of a copy, or has lifted that hold.
    76 @3 SyncHold { hold: Arc<SyncHold> },

    /// A failover may release this synchronous topic (ADR 75).
    77 @3 SettledTopic { topic_id: TopicId, settled: Arc<SettledTopic> },

    /// What the newest settling of a mirror has done. `None`: the mirror is deleted.
    78 @3 SettledTransactions { mirror: Arc<str>, transactions: Option<Arc<SettledTransactions>> },

    /// A client deletes offsets of this group in a topic that has failed over (ADR 80).
    80 @4 DeletedOffsets { topic_id: TopicId, group: Arc<str> },

    /// An operator has deleted an ACL that this mirror had copied before a failover (ADR 80).
    81 @4 DeletedAcl { mirror: Arc<str>, acl: Acl },

    /// The source has deleted the topic of this copy at least so long ago (ADR 81).
    86 @4 OrphanAge { topic_id: TopicId, age_ms: i64 },

    /// What a failover has lost (ADR 88). Its entries in the history no longer wait for the report.
    90 @4 FailoverReport { report: Arc<FailoverReport> },

    /// This cluster's role for a mirror and its reverse mirror (ADR 89). `None`: it was the role of the original.
    92 @4 SiteRole { name: Arc<str>, role: Option<Arc<SiteRole>> },

    /// What the source of a mirror has last said of its own role.
    93 @4 HeardRole { mirror: Arc<str>, heard: Option<Arc<HeardRole>> },

    /// A failover has ordered to fence the source of the mirror (ADR 90). `None`: nothing is left of that order.
    96 @4 FenceOrder { mirror: Arc<str>, order: Option<Arc<FenceOrder>> },

    /// What the applications of a mirror's source would miss in this cluster (ADR 93).
    100 @4 AccessGaps { mirror: Arc<str>, gaps: Arc<AccessGaps> },

    /// A mirror has set the quota of the `ClientQuota` before this record, and may change it until the next such record.
    101 @4 CopiedQuota { entity: Entity, quota: Quota, mirror: Arc<str> },

    /// A mirror has copied this credential, and may change it (ADR 94). `None`: an operator has taken it over.
    103 @4 CopiedScramUser { user: Arc<str>, hash: ScramHash, mirror: Option<Arc<str>> },

    /// A broker has its session, but cannot do its work (ADR 96). `None`: it can again.
    108 @4 BrokerImpairment { broker_id: BrokerId, impairment: Option<Arc<Impairment>> },

    /// With an operator's consent, so many in-sync replicas are enough for a topic (ADR 96). `None`: its config holds.
    109 @4 LoweredMinIsr { topic: Arc<str>, replicas: Option<u16> },

    /// All that the bucket holds of a partition, after a rare change such as a first run or a mend (ADR 103).
    120 @4 PartitionTier { topic_id: TopicId, partition: i32, tier: Arc<PartitionTier> },

    /// A commit: the open run now serves the offsets from the remote end up to `end`.
    121 @4 RemoteEnd { topic_id: TopicId, partition: i32, end: Offset, mark: Mark },

    /// The log start of a partition with a tier has risen.
    122 @4 LogStart { topic_id: TopicId, partition: i32, offset: Offset },

    /// The cluster uploads under this owner from now on. All runs close, and all adoptions end.
    123 @4 RemoteOwner { owner: Owner },

    /// A broker has written the `owner` object into this store.
    124 @4 RemoteStore { store: RemoteStore },

    /// The present owner has adopted the folder of another.
    125 @4 AdoptedOwner { owner: Owner, adopted_ms: i64 },

    /// A restore point is listed, and so many of the oldest points are dropped.
    126 @4 RestorePoint { point: RestorePoint, dropped: u8 },

    /// The highest number of a run. Only snapshots need this record: `PartitionTier` says the same.
    127 @4 LastRun { number: RunId },

    /// The partition has lost `compact`, and its replicas may differ below the offset. `None`: it is not known yet.
    128 @4 CleanedBelow { topic_id: TopicId, partition: i32, offset: Option<Offset> },

    /// A restore has created this topic, whose partitions end there (ADR 118).
    135 @5 RestoredTopic { topic_id: TopicId, ends: Arc<Vec<RestoredEnd>> },

    /// The cluster was rebuilt from a restore point, or that rebuild has taken a step (ADR 133).
    136 @5 Rebuilt { rebuilt: Arc<Rebuilt> },

    /// A new leader uploads into this run. The partition's ranges stay, and are not repeated (ADR 139).
    137 @5 RunOpened { topic_id: TopicId, partition: i32, open: OpenRun },

    /// The topics that matched the mirror's patterns at its last listing of the source, and got no copy.
    145 @5 SkippedTopics { name: Arc<str>, topics: Vec<String> },

    /// Whether restore points hold the compacted topics (ADR 137).
    170 @5 CompactedBackup { is_enabled: bool },

    /// All that is known of the backup of a compacted log. The default value removes it.
    171 @5 PartitionChain { topic_id: TopicId, partition: i32, state: Arc<ChainState> },

    /// An upload continues the partition's chain, or replaces it.
    172 @5 ChainEnd { topic_id: TopicId, partition: i32, commit: ChainCommit },

    /// The replication factor of the source's topic, and its configs that the copy does not take.
    180 @6 UncopiedSettings { topic_id: TopicId, settings: Arc<UncopiedSettings> },

    /// No controller renews the lease of this broker (ADR 183). `None`: it is heard again, or fenced.
    183 @8 SilentBroker { broker_id: BrokerId, since: Option<MetadataOffset> },

    /// A backup keeps a topic as a restore point had it (ADR 176).
    230 @8 HeldTopic { held: Arc<HeldTopic> },

    /// The backup no longer keeps that topic.
    231 @8 ReleasedTopic { point: MetadataOffset, topic_id: TopicId },

    /// The restore points below this one are no longer listed.
    232 @8 ExpiredPoints { below: MetadataOffset },

    // From here on: records of snapshots. They restate what the image holds, and decide nothing.

    /// A broker's registration with its epoch.
    1001 @1 BrokerSnapshot { broker_id: BrokerId, registration: BrokerRegistration },

    /// A mirror with the offset of its creation.
    1002 @1 MirrorSnapshot { mirror: CreatedMirror },

    /// A topic with the offset of its creation. Its partitions follow as `Partition` records.
    1003 @1 TopicSnapshot { topic_id: TopicId, name: Arc<str>, created_at: MetadataOffset },

    /// What a topic's `mirror.name` means. The log has this record too, if new partitions were refused.
    1004 @1 TopicMirror { topic_id: TopicId, mirror: TopicMirror },

    /// Cuts and releases of a partition.
    1005 @1 PartitionMirror { topic_id: TopicId, partition: i32, mirror: PartitionMirror },

    /// The epochs above which a topic id that comes back must start.
    1006 @1 DeletedTopicEpochs { leader_epoch: LeaderEpoch, partition_epoch: PartitionEpoch },

    /// Everything that is set on a resource.
    1007 @1 ConfigSnapshot { resource: ConfigResource, configs: ConfigMap },

    /// The first producer id that was not handed out.
    1008 @1 NextProducerId { next_producer_id: ProducerId },
}

/// Numbers rise, so no number can stand there twice.
const _: () = {
    let mut index = 1;
    while index < KINDS.len() {
        assert!(KINDS[index - 1].0 < KINDS[index].0, "the numbers of records must rise");
        index += 1;
    }
};
