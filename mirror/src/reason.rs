//! PURE: why a copy differs from its source, or waits. Programs decide by the code, and people read the sentence.

use std::fmt;
use std::sync::Arc;

use protocol::ErrorCode;
use protocol::mirror::describe_mirrors::PartitionDetail;
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};
use protocol::mirror::reason::DescribedReason;

use crate::evidence::Question;

/// What a reason means for the verdict on readiness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Data is missing or wrong, or that is not known.
    Fails,
    /// As `Fails`, but the copy catches up when the writes stop. So a switchover may begin.
    Lags,
    /// The operator has chosen the difference, or the difference loses no data.
    Warns,
}

macro_rules! question {
    (Cluster) => {
        None
    };
    ($question:ident) => {
        Some(Question::$question)
    };
}

/// A line is `Variant "code" Severity Question "words"`. Codes never change. The words begin the sentence.
macro_rules! reason_codes {
    ($($(#[$doc:meta])* $variant:ident $name:literal $severity:ident $question:ident $text:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ReasonCode {
            $($(#[$doc])* $variant,)*
        }

        impl ReasonCode {
            pub const ALL: &[ReasonCode] = &[$(ReasonCode::$variant,)*];

            /// `None`: the code belongs to the health of the cluster.
            pub const fn question(self) -> Option<Question> {
                match self {
                    $(ReasonCode::$variant => question!($question),)*
                }
            }

            const fn row(self) -> (&'static str, Severity, &'static str) {
                match self {
                    $(ReasonCode::$variant => ($name, Severity::$severity, $text),)*
                }
            }
        }
    };
}

reason_codes! {
    // Of a partition's state. State records and older nodes have only the words, so these words never change.
    SourceShorter "source_shorter" Fails Current "source log is shorter",
    SourceCut "source_cut" Fails Current "source was cut",
    SourceDiffers "source_differs" Fails Records "source log differs",
    SourceReplaced "source_replaced" Fails Coverage "source topic was deleted: the source made a new one with the same name",
    SourceDeleted "source_deleted" Fails Coverage "source topic was deleted",
    /// The source tells no topic ids, and its log does not show that it continues the copy.
    ContinuityUnproven "continuity_unproven" Fails Current "source topic has no id, and may have been made anew",
    SourceLacksRequest "source_lacks_request" Fails Current "source lacks requests that a mirror needs",
    OtherSourceCluster "other_source_cluster" Fails Current "source is another cluster",
    OwnCluster "own_cluster" Fails Current "source is this cluster",
    TopicIdMismatch "topic_id_mismatch" Fails Current "source topic has another id",
    FewerPartitions "fewer_partitions" Fails Current "source topic has fewer partitions",
    CorruptBatch "corrupt_batch" Fails Current "corrupt batch",
    OldMessageFormat "old_message_format" Fails Current "the source has records in an old message format",
    /// A copy can only go on behind a gap without the records before it, and those exist nowhere else.
    GapBeforeSource "gap_before_source" Fails Current "the source has deleted records before they were copied",
    /// Batches that are not what was asked for: offsets below or out of order.
    UnexpectedOffset "unexpected_offset" Fails Current "unexpected offset",
    BatchEpochAboveSource "batch_epoch_above_source" Fails Current "batch epoch is above the source's",
    /// An epoch so far above ours that it can only be damage.
    EpochJump "epoch_jump" Fails Current "epoch jump",
    /// The answer to a fetch is too large, or cannot be read.
    AnswerRefused "answer_refused" Fails Current "an answer of the source cannot be used",
    TieredStorage "tiered_storage" Fails Current "offset moved to tiered storage",
    /// The local log refused the append.
    LocalStorage "local_storage" Fails Current "local log",
    ProducerIdRange "producer_id_range" Fails Current "source uses this cluster's producer ids",
    /// The controller does not record this source for another reason.
    FirstContact "first_contact" Fails Current "source was not recorded",
    Authentication "authentication" Fails Current "authentication failed",
    ForbiddenAddress "forbidden_address" Fails Current "source address is not allowed",
    /// A secret does not open, or a key or a certificate cannot be read.
    Configuration "configuration" Fails Current "mirror configuration cannot be used",
    NoWritableSide "no_writable_side" Fails Current "the clusters copy each other, and none takes writes",
    /// The leader could not read or write its record in `__mirror_state`.
    Coordinator "coordinator" Fails Failover "mirror coordinator",
    ReadOnlySource "read_only_source" Fails Current "the topic is not writable at the source",
    SourceInDrill "source_in_drill" Fails Current "the source is in a drill, or is about to truncate its log",
    Paused "paused" Fails Current "the mirror is paused",
    Drill "drill" Fails Current "a drill has not ended",
    SourceSilent "source_silent" Fails Current "the source does not answer",
    Preparing "preparing" Fails Current "copying has not begun",
    FailingOver "failing_over" Fails Failover "a failover has not ended",
    NotKnown "not_known" Fails Cluster "not known",
    CatchingUp "catching_up" Lags Current "the copy has not caught up yet",
    Behind "behind" Lags Current "the copy is more than a minute behind",
    Stalled "stalled" Fails Current "the copy makes no progress",
    AwaitsEviction "awaits_eviction" Lags Current "the copy waits for room on a disk",

    // Of operations.
    Refused "refused" Fails Failover "the cluster refuses",
    OperationConflict "operation_conflict" Fails Failover "another operation has these topics",
    IdInUse "id_in_use" Fails Failover "another request has this id",
    Replaced "replaced" Fails Failover "a later change has ended the operation",
    TooLateToCancel "too_late_to_cancel" Fails Failover "the operation has made its change",
    NeedsRecopy "needs_recopy" Fails Records "the log here must be copied anew",
    CopiedFromHere "copied_from_here" Fails Failover "the topic cannot be a copy on both sides",
    WaitsForPeer "waits_for_peer" Fails Failover "waiting for the other cluster",
    Draining "draining" Fails Failover "the last writes have not arrived",
    PauseOver "pause_over" Fails Failover "the longest pause of the writes is over",
    PeerGaveUp "peer_gave_up" Fails Failover "the other cluster has given the switchover up",
    NotReady "not_ready" Fails Failover "the copy is not ready",
    FenceLost "fence_lost" Fails Failover "the fence no longer stands",
    Unconfirmed "unconfirmed" Fails Failover "a leader has not confirmed that it accepts writes",
    LeftOutOfDrill "left_out_of_drill" Warns Coverage "the drill leaves out a topic that the source has deleted",
    NotInherited "not_inherited" Warns Failover "the reverse mirror has not inherited a config",
    TakenOver "taken_over" Fails Failover "the copy has taken over",
    TombstonesExpired "tombstones_expired" Warns Records "deleted keys can come back",
    OldestNotCopied "oldest_not_copied" Warns Coverage "the copy will at first lack the oldest records",
    OnlyAtSource "only_at_source" Warns Coverage "only the source has the topic, so the failback does not take it",
    NewSourceIsOld "new_source_is_old" Fails Current "another cluster has taken over from the new source",
    TopicStays "topic_stays" Warns Coverage "the switchover does not move the topic",
    NewTopic "new_topic" Fails Coverage "the mirror has not created the copy of a new topic yet",

    // Of the round trip with Apache Kafka.
    KafkaRightMissing "kafka_right_missing" Fails Failover "the mirror's user lacks a permission at Kafka",
    GroupHasMembers "group_has_members" Fails Applications "a consumer group has members at Kafka",
    ConsumersRun "consumers_run" Fails Applications "consumers still read from this cluster",
    NotPushing "not_pushing" Fails Current "the push to Kafka does not run",
    PushBehind "push_behind" Lags Current "Kafka is far behind this cluster",
    PushMayLag "push_may_lag" Warns Current "the push may not keep up",
    TopicNotPushed "topic_not_pushed" Warns Coverage "the topic is not pushed",
    GroupNotPushed "group_not_pushed" Fails Applications "group offsets are not being copied to Kafka",
    ReadsTail "reads_tail" Warns Applications "a group will read records that only Kafka has",
    CopiesMustFollow "copies_must_follow" Warns Failover "other clusters copy these topics from this cluster",
    StaysHere "stays_here" Warns Applications "this does not go to Kafka",
    NotCarriedOver "not_carried_over" Warns Applications "not carried over to Kafka",
    KafkaHasWriters "kafka_has_writers" Fails Current "a client writes at Kafka",
    KafkaTransactionOpen "kafka_transaction_open" Fails Current "a transaction is open at Kafka",
    KafkaHasMorePartitions "kafka_has_more_partitions" Fails Current "the topic has more partitions at Kafka",
    RecordsTooOld "records_too_old" Fails Current "Kafka can append such old records twice",
    TransactionDiffers "transaction_differs" Fails Current "a transaction is committed here and aborted at Kafka",
    CopyIncomplete "copy_incomplete" Fails Current "only a complete copy can repair a compacted topic",
    PushedRecordsGone "pushed_records_gone" Fails Current "Kafka no longer serves the pushed records",
    RepairRefused "repair_refused" Fails Current "a compacted topic cannot be repaired at Kafka",
    WritersRun "writers_run" Fails Failover "a client still writes at Kafka",
    ProbeAccepted "probe_accepted" Fails Failover "the source has accepted an invalid test batch, which Apache Kafka always rejects",
    ProbingStopped "probing_stopped" Fails Failover "this mirror sends no test batches, because its source has once accepted one",
    KafkaNotChanged "kafka_not_changed" Fails Failover "the mirror has not been able to change a topic config at Kafka",
    WorkMayRepeat "work_may_repeat" Warns Applications "records arrived after the last offset sync",
    PushStray "push_stray" Fails Current "another producer has written at Kafka",
    PushOutOfSequence "push_out_of_sequence" Fails Current "Kafka has pushed records twice or out of order",
    PushLost "push_lost" Fails Current "Kafka has lost pushed records",
    PushRecordsGone "push_records_gone" Fails Current "records are gone here before their push has ended",
    PushTooLate "push_too_late" Fails Current "the push lags by delete.retention.ms",
    PushRefused "push_refused" Fails Current "Kafka refuses the push",
    KafkaStaysFenced "kafka_stays_fenced" Warns Failover "Kafka refuses writers until a failback or an undo",

    // Of synchronous mirroring.
    SyncJoining "sync_joining" Lags Current "the synchronous copy is not in sync yet",
    SyncRefused "sync_refused" Fails Coverage "the source cannot wait for this copy",
    SyncUnknown "sync_unknown" Fails Current "it is not known whether the source still waits for this copy",
    SyncLeaving "sync_leaving" Fails Coverage "the source has not accepted the end of synchronous mirroring",
    SyncBlocked "sync_blocked" Fails Cluster "producers wait for a copy that does not confirm",
    SyncLifted "sync_lifted" Fails Coverage "this cluster no longer waits for its synchronous copy",
    Settling "settling" Fails Failover "the failover settles the transactions of the synchronous topics",
    NoSyncTopic "no_sync_topic" Warns Coverage "no topic of the mirror is synchronous",
    SyncTopicMissing "sync_topic_missing" Fails Coverage "mirror.sync.topics names a topic that this cluster does not have",
    TopicIsSynchronous "topic_is_synchronous" Fails Failover "the source waits for the topic",

    // Of the records.
    LogDamaged "log_damaged" Fails Records "a replica has lost records",
    StartsAboveSource "starts_above_source" Fails Coverage "the source has older records than the copy",
    ShorterRetention "shorter_retention" Warns Coverage "this cluster keeps records for a shorter time than the source",
    StartPoint "start_point" Warns Coverage "the copy begins at its configured start point",
    OlderRecordsKept "older_records_kept" Warns Records "this cluster keeps older records that the source no longer has",
    DeletedRecordsKept "deleted_records_kept" Warns Records "this cluster still has records that a client has deleted at the source",
    StaleCompaction "stale_compaction" Fails Records "the copy may hold keys that the source has deleted",
    NotCompacted "not_compacted" Warns Records "a tiered topic keeps all records, although its policy is compact",
    NeedsConsent "needs_consent" Fails Current "the next step would delete records, and waits for your consent",
    SourceNotReady "source_not_ready" Fails Current "the source is itself a copy, and that copy is not ready",
    WrongDirection "wrong_direction" Fails Failover "this cluster took over last",
    UnknownDirection "unknown_direction" Fails Failover "the clusters cannot tell which of them took over last",
    SourceTakesWrites "source_takes_writes" Fails Clients "the old source takes writes, although this cluster has taken over",
    /// Stands beside the `SourceTakesWrites` of the same topic, which released programs read.
    TakenBack "taken_back" Fails Clients "the old source has taken over again",
    LeftAtSource "left_at_source" Warns Current "the old source has records that were not copied",
    OnlyAtOldSource "only_at_old_source" Warns Coverage "only the old source has a topic that matches the mirror's patterns",
    LeftBehind "left_behind" Fails Coverage "a topic has stayed at the old site, and has no copy",
    OtherAtOldSource "other_at_old_source" Warns Coverage "the old source has a different topic with the same name",
    NameClash "name_clash" Fails Coverage "production and the old site have different topics with the same name",
    CannotFence "cannot_fence" Warns Failover "the source may stay writable, because it cannot be fenced",
    FenceDue "fence_due" Warns Failover "the old source is not fenced yet",
    SourceNotFenced "source_not_fenced" Fails Failover "the old source could not be fenced",
    FenceAwaitsOrder "fence_awaits_order" Fails Failover "the order to fence the old source must be repeated",
    FencedByFailover "fenced_by_failover" Fails Cluster "a failover to another cluster has fenced this cluster",

    // Of the role of a site.
    Superseded "superseded" Fails Cluster "another cluster has taken over from this one",
    TwoProductionSites "two_production_sites" Fails Cluster "two clusters claim production",
    SourceSuperseded "source_superseded" Fails Current "another cluster has taken over from the source",
    FailoverForgotten "failover_forgotten" Fails Failover "the controllers have forgotten a failover to this cluster",
    ListenerFollowsNothing "listener_follows_nothing" Fails Clients "a bootstrap listener names a mirror that this cluster does not have",
    SourceListenerClosed "source_listener_closed" Fails Clients "this cluster is a source, but its bootstrap listener is closed",
    SourceStaysOpen "source_stays_open" Warns Clients "a failover would not close the bootstrap listener of the source",
    OldSourceNotTold "old_source_not_told" Warns Clients "the old source does not know of the failover",
    /// It only warns, because a rolling upgrade waits for a healthy status before it can raise the level.
    MirrorNameShared "mirror_name_shared" Warns Failover "both clusters have a mirror of this name, each for other topics",
    PairsMerged "pairs_merged" Fails Failover "two pairs of mirrors are not kept apart",
    TopicOffRole "topic_off_role" Warns Clients "a topic is not writable where production runs",
    Detached "detached" Warns Coverage "the mirror is detached from its source",

    // Of topics and their configs.
    ListingFails "listing_fails" Fails Coverage "the mirror cannot list the topics of the source",
    PatternsStopped "patterns_stopped" Fails Coverage "a failover has stopped the patterns of mirror.topics.include",
    TopicSkipped "topic_skipped" Fails Coverage "a topic matches a pattern of the mirror, but is not copied",
    PartitionsMissing "partitions_missing" Fails Coverage "the source has partitions that this cluster could not create",
    TopicNotFound "topic_not_found" Fails Coverage "the source has no topic of this name",
    PatternFitsNothing "pattern_fits_nothing" Warns Coverage "a pattern matches no topic",
    PatternTooWide "pattern_too_wide" Warns Coverage "a pattern is wider than what the mirror's user may see",
    PatternsOverlap "patterns_overlap" Warns Coverage "a topic matches the patterns, but another mirror copies it",
    TopicLeftOut "topic_left_out" Fails Coverage "mirror.topics.include leaves out a topic because its name looks internal",
    ConfigsUnreadable "configs_unreadable" Fails Applications "the mirror cannot read the topic configs of the source",
    ConfigNotCopied "config_not_copied" Fails Applications "a config that deletes or refuses records is not copied",
    ConfigDiffers "config_differs" Warns Applications "a topic config differs from the source",
    SourceKeepsLess "source_keeps_less" Warns Records "the retention or cleanup policy of this cluster keeps more than the source's",
    FewerReplicas "fewer_replicas" Warns Failover "a topic has fewer replicas than at the source",
    CopyExpires "copy_expires" Warns Coverage "the copy of a deleted topic will be deleted too",
    RemovedAtSource "removed_at_source" Warns Applications "this cluster has ACLs or group offsets that the source does not have",

    // Of groups and rights.
    GroupOffsetsAwaited "group_offsets_awaited" Lags Applications "the first offset sync has not finished",
    GroupOffsetsOld "group_offsets_old" Lags Applications "group offsets have not been copied for more than a minute",
    GroupOffsetsAhead "group_offsets_ahead" Lags Applications "group offsets were copied ahead of the records of lagging partitions",
    /// Older brokers tell only the words, so these words never change.
    WaitsForRecords "waits_for_records" Lags Applications "newer offsets wait for the records of",
    GroupHeldBack "group_held_back" Fails Applications "the offsets of some groups are not being copied",
    GroupOffsetsDiffer "group_offsets_differ" Warns Applications "group offsets can differ from the source",
    NoAuthorizer "no_authorizer" Fails Applications "the source has ACLs, but this cluster has no authorizer",
    AclsNotCopied "acls_not_copied" Fails Applications "ACLs of the source are not being copied",
    SourceClusterHidden "source_cluster_hidden" Fails Applications "the mirror's user may not describe the source cluster",
    ResourceOpen "resource_open" Fails Applications "clients may do more in this cluster than at the source",
    AclsDiffer "acls_differ" Warns Applications "ACLs differ between the clusters",
    PasswordsNotCopied "passwords_not_copied" Fails Applications "SCRAM credentials of the source are not being copied",
    PasswordsDiffer "passwords_differ" Warns Applications "SCRAM credentials can differ from the source",
    NotChecked "not_checked" Warns Cluster "not checked",

    // Of what applications need.
    UsersMissing "users_missing" Fails Applications "this cluster lacks SCRAM users of the source",
    UsersDiffer "users_differ" Warns Applications "some SCRAM users of the source cannot authenticate to this cluster",
    QuotasDiffer "quotas_differ" Warns Applications "client quotas differ between the clusters",
    MirrorThrottled "mirror_throttled" Warns Current "a consumer quota at the source applies to this synchronous mirror",
    MechanismMissing "mechanism_missing" Warns Applications "the source offers a SASL mechanism that this cluster does not",
    StreamsGroups "streams_groups" Warns Applications "the source has streams groups, which Kagami does not serve",
    DelegationTokens "delegation_tokens" Warns Applications "the source issues delegation tokens, which Kagami does not accept",
    SourceAccessHidden "source_access_hidden" Warns Applications "the mirror cannot check all that applications need",

    // Of the cluster.
    DiskFull "disk_full" Fails Cluster "a disk is full",
    NoTransactionCoordinator "no_transaction_coordinator" Fails Applications "this cluster cannot create its transaction coordinators",
    NoLeader "no_leader" Fails Records "some partitions have no leader",
    TooFewReplicas "too_few_replicas" Fails Failover "too few replicas are in sync",
    LeaderImpaired "leader_impaired" Fails Failover "a leader cannot work, and no in-sync replica can take over",
    BrokerImpaired "broker_impaired" Warns Cluster "a broker is impaired",
    MinIsrLowered "min_isr_lowered" Warns Cluster "topics accept writes with fewer replicas than min.insync.replicas",
    BelowMinIsr "below_min_isr" Warns Cluster "production topics refuse writes, because too few replicas are in sync",

    // Of tiered logs.
    RemoteUnreachable "remote_unreachable" Fails Records "a broker cannot use the object store",
    UploadBehind "upload_behind" Warns Backup "uploads to the object store are behind",
    UploadsOff "uploads_off" Warns Backup "topics have records in the bucket, but no longer upload",
    RestorePointOld "restore_point_old" Warns Backup "restore points are overdue",
    RestoreWindowTooLong "restore_window_too_long" Warns Backup "the restore window needs more points than the cluster can list",
    RecordsForgotten "records_forgotten" Warns Backup "the bucket has records that are missing in their topics",
    SweepStopped "sweep_stopped" Warns Backup "unused objects are not being deleted from the bucket",
}

/// Stands between the parts of a partition's sentence.
pub const SEPARATOR: &str = "; ";

impl ReasonCode {
    pub const OF_THE_TIER: [ReasonCode; 7] = [
        ReasonCode::RemoteUnreachable,
        ReasonCode::UploadBehind,
        ReasonCode::UploadsOff,
        ReasonCode::RestorePointOld,
        ReasonCode::RestoreWindowTooLong,
        ReasonCode::RecordsForgotten,
        ReasonCode::SweepStopped,
    ];

    /// On the wire, in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        self.row().0
    }

    pub const fn severity(self) -> Severity {
        self.row().1
    }

    pub const fn text(self) -> &'static str {
        self.row().2
    }

    /// `None`: a newer node has told a code that this program does not know.
    pub fn from_name(name: &str) -> Option<ReasonCode> {
        ReasonCode::ALL.iter().copied().find(|code| code.name() == name)
    }

    /// The mirror's address leads to a wrong cluster. Then the name of that address is not the name of the source.
    pub fn is_wrong_cluster(self) -> bool {
        matches!(self, ReasonCode::OtherSourceCluster | ReasonCode::OwnCluster)
    }

    /// No wait brings the missing records of such a partition, so the rest of the mirror does not wait for them.
    pub fn never_catches_up(self) -> bool {
        matches!(self, ReasonCode::OldMessageFormat | ReasonCode::GapBeforeSource)
    }

    /// The source no longer has the history that was copied. That does not pass: once such a log has outgrown
    /// the copy it looks like the right one in every other way, so no timer tries again (rules.md#source-epochs).
    pub fn waits_for_operator(self) -> bool {
        use ReasonCode::*;
        matches!(
            self,
            SourceShorter | SourceCut | SourceDiffers | SourceDeleted | SourceReplaced | ContinuityUnproven
        )
    }
}

/// The codes of a sentence that a state record or an older node has without codes. No other function reads our own
/// sentences. A detail can quote the source, so only the words at the beginning name a failure.
pub fn codes_in(sentence: &str) -> Vec<ReasonCode> {
    use ReasonCode::{Coordinator, Paused};
    let after_pause = sentence.strip_prefix(Paused.text()).map(|rest| rest.trim_start_matches(SEPARATOR));
    let rest = after_pause.unwrap_or(sentence);
    let first = ReasonCode::ALL.iter().copied().find(|code| rest.starts_with(code.text()));
    let waits = rest.split(SEPARATOR).skip(1).any(|part| part.starts_with(Coordinator.text()));
    [after_pause.map(|_| Paused), first, waits.then_some(Coordinator)].into_iter().flatten().collect()
}

pub fn codes_of(partition: &PartitionDetail) -> Vec<ReasonCode> {
    match &partition.reason_codes {
        Some(names) => names.iter().filter_map(|name| ReasonCode::from_name(name)).collect(),
        None => partition.reason.as_deref().map(codes_in).unwrap_or_default(),
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reason {
    pub code: ReasonCode,
    /// `None`: the reason is of the whole mirror. Only a client that may describe the topic is told of its reasons.
    pub topic: Option<Arc<str>>,
    pub detail: String,
    /// A command line that mends the difference. The command fills in [`BOOTSTRAP`] and [`CLUSTER_FLAGS`].
    pub command: Option<String>,
}

/// In a mending command: the addresses of this cluster, for Kafka's tools.
pub const BOOTSTRAP: &str = "$BOOTSTRAP";
/// In a mending command: the flags with which `kagami` reaches this cluster.
pub const CLUSTER_FLAGS: &str = "$CLUSTER_FLAGS";

impl Reason {
    pub fn new(code: ReasonCode, detail: impl Into<String>) -> Reason {
        Reason { code, topic: None, detail: detail.into(), command: None }
    }

    pub fn of_topic(self, topic: impl Into<Arc<str>>) -> Reason {
        Reason { topic: Some(topic.into()), ..self }
    }

    pub fn described(&self) -> DescribedReason {
        DescribedReason {
            code: self.code.name().into(),
            fails: self.code.severity() != Severity::Warns,
            topic: self.topic.as_deref().map(|topic| topic.to_owned().into()),
            text: self.to_string().into(),
            command: self.command.clone().map(Into::into),
            more: 0,
        }
    }

    pub fn mended_by(self, command: impl Into<String>) -> Reason {
        Reason { command: Some(command.into()), ..self }
    }
}

/// Why a change is not made, with the error that a request gets for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub code: ErrorCode,
    pub reason: Reason,
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Refusal {
        let is_silent = reason.code == ReasonCode::SourceSilent;
        Refusal {
            code: if is_silent { ErrorCode::NetworkException } else { ErrorCode::InvalidRequest },
            reason,
        }
    }
}

impl Refusal {
    /// For a cause of which only the error is known.
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Refusal {
        let cause = match code {
            ErrorCode::NetworkException => ReasonCode::SourceSilent,
            ErrorCode::InconsistentTopicId => ReasonCode::TopicIdMismatch,
            ErrorCode::InconsistentClusterId => ReasonCode::OtherSourceCluster,
            _ if code.retriable() => ReasonCode::NotKnown,
            _ => ReasonCode::Refused,
        };
        Refusal { code, reason: Reason::new(cause, detail) }
    }

    pub fn of_topic(self, topic: &str) -> Refusal {
        Refusal { reason: self.reason.of_topic(topic), ..self }
    }

    pub fn of_planned_topic(topic: &PlannedTopic) -> Option<Refusal> {
        let why = topic.error_message.as_deref().unwrap_or_default();
        (topic.error_code != 0)
            .then(|| Refusal::planned(topic.error_code, &topic.reason_code, why).of_topic(&topic.name))
    }

    /// For a partition that has failed, or would wait.
    pub fn of_planned_partition(topic: &PlannedTopic, partition: &PlannedPartition) -> Refusal {
        let why = partition.error_message.as_deref().unwrap_or_default();
        let mut refusal = Refusal::planned(partition.error_code, &partition.reason_code, why);
        refusal.reason.detail = format!("{}-{}: {why}", topic.name.as_str(), partition.partition_index);
        refusal.of_topic(&topic.name)
    }

    fn planned(error: i16, cause: &str, why: &str) -> Refusal {
        let code = ErrorCode::from_code(error).filter(|code| *code != ErrorCode::None);
        let mut refusal = Refusal::new(code.unwrap_or(ErrorCode::InvalidRequest), why);
        let cause = ReasonCode::from_name(cause).or_else(|| codes_in(why).first().copied());
        refusal.reason.code = cause.unwrap_or(refusal.reason.code);
        refusal
    }

    /// For Kafka's clients another topic id is only old metadata. Here the source has made the topic anew.
    pub fn may_pass(&self) -> bool {
        self.code.retriable() && self.code != ErrorCode::InconsistentTopicId
    }
}

/// Without the topic.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code.text())?;
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}

#[cfg(test)]
mod tests {
    use super::ReasonCode::*;
    use super::*;

    #[test]
    fn the_words_of_older_brokers_are_understood_also_in_a_pause() {
        for (sentence, codes) in [
            ("the mirror is paused", &[Paused][..]),
            ("source is this cluster: a; check bootstrap.servers", &[OwnCluster]),
            ("the mirror is paused; source is another cluster: a", &[Paused, OtherSourceCluster]),
            ("corrupt batch: the mirror is paused; source is this cluster", &[CorruptBatch]),
            ("the line is slow; mirror coordinator: too few replicas", &[Coordinator]),
            (
                "source topic was deleted: the source made a new one with the same name; all",
                &[SourceReplaced],
            ),
        ] {
            assert_eq!(codes_in(sentence), codes, "{sentence}");
        }
    }

    #[test]
    fn the_words_of_no_code_hide_another_code() {
        for &code in ReasonCode::ALL {
            assert_eq!((codes_in(code.text()), ReasonCode::from_name(code.name())), (vec![code], Some(code)));
        }
    }
}
