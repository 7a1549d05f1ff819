//! PURE: the name, severity, wording and advice of each reason code (ADR 129). It generates docs/reference/reasons.md.

use super::Severity;
use crate::evidence::Question;

/// `so`, `fix` and `runbook` can be empty. The reasons with which an operation waits or ends explain themselves in
/// their details.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    pub(crate) name: &'static str,
    pub(crate) severity: Severity,
    pub(crate) question: Option<Question>,
    pub(crate) text: &'static str,
    /// What is wrong. A row gives it only if its words are stored, and so cannot be improved.
    pub problem: &'static str,
    /// What follows, in sentences.
    pub so: &'static str,
    /// What to do. It follows "Fix:".
    pub fix: &'static str,
    /// The name of a page in docs/runbooks.
    pub runbook: &'static str,
    /// While this warning holds, the answer to its question is `unknown` at best. The exit code stays 0.
    pub doubts: bool,
    /// The reasons that only follow from this one. The status leaves them out while this one holds.
    pub explains: &'static [ReasonCode],
    /// No other reason explains this one if it names a topic or has a command, because the source has answered for it.
    pub stands_if_specific: bool,
}

impl Row {
    const fn new(
        name: &'static str,
        severity: Severity,
        question: Option<Question>,
        text: &'static str,
    ) -> Row {
        Row {
            name,
            severity,
            question,
            text,
            problem: text,
            so: "",
            fix: "",
            runbook: "",
            doubts: false,
            explains: &[],
            stands_if_specific: false,
        }
    }
}

macro_rules! question {
    (Cluster) => {
        None
    };
    ($question:ident) => {
        Some(Question::$question)
    };
}

/// A row is `Variant "code" Severity Question "words"`, and then any public fields of [`Row`] with their values. Codes
/// never change. The words begin the sentence.
macro_rules! reason_codes {
    ($(
        $(#[$doc:meta])*
        $variant:ident $name:literal $severity:ident $question:ident $text:literal $($field:ident $value:tt)*,
    )*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ReasonCode {
            $($(#[$doc])* $variant,)*
        }

        const ROWS: &[Row] = &[
            $(Row { $($field: $value,)* ..Row::new($name, Severity::$severity, question!($question), $text) },)*
        ];

        impl ReasonCode {
            pub const ALL: &[ReasonCode] = &[$(ReasonCode::$variant,)*];

            pub const fn row(self) -> &'static Row {
                &ROWS[self as usize]
            }
        }
    };
}

const NOT_COPYING: &str =
    "These partitions keep their records and copy nothing, so a failover would lose newer records.";
const KEPT_READ_ONLY: &str = "The copy keeps its records and stays read-only. Nothing new is copied into it.";
const KEEP_OR_DELETE: &str = "to keep the records, fail the topic over. That starts its retention, so first look at \
    what the dry run says of it. If nobody needs the records, delete the topic in this cluster.";
const RESTORE_OR_DELETE: &str = "to keep the records, restore them under another name if the bucket has them. A \
    failover keeps them only if you lift the topic's retention first. If nobody needs them, delete the copy.";
const NOTHING_ARRIVES: &str =
    "No records, group offsets or ACLs are copied, so a failover would lose all newer ones.";
const PUSH_STOPPED: &str =
    "Kafka receives no newer records of these partitions, so you cannot switch back to it yet.";
const REPEAT_FAILBACK: &str =
    "remove the cause, and run the failback again. Its dry run shows how the push would go on.";
const ONLY_COPY: &str =
    "This cluster may hold the only copy of these records. It keeps them, and copies nothing newer.";
const READ_AGAIN: &str = "After a failover, consumers would read records again.";
const BAD_BATCH: &str = "the source has sent a batch that is damaged or out of order";
const CHECK_SOURCE_LOG: &str = "check the partition's log at the source, or move its leader there to another \
    replica.";
const NEVER_MERGED: &str = "Each cluster has created its own topic, and Kagami never merges two topics. Neither \
    has the records of the other, and neither gets a copy.";
const KEEP_PRODUCTION: &str = "keep the topic in this cluster, because it has the records of production. At the \
    old site, read the records that you still need, and then delete the topic there. After the failback, the old \
    site copies the topic of production. To keep both topics without a copy, name them in mirror.topics.exclude.";
const ADD_LINES: &str = "add each KEY=VALUE above to the properties of each broker, or to [broker] in the standby's \
    file. If its line names a controller, add it to the properties of that controller, or to [controller]. Then \
    restart the nodes one at a time. To accept a difference, name its key in mirror.settings.exclude.";
const RETRIES: &str = "remove the cause named above. The mirror retries by itself.";

/// What fails whenever the source cannot be asked.
pub(crate) const NEED_SOURCE: &[ReasonCode] = {
    use ReasonCode::*;
    &[
        ListingFails,
        ConfigsUnreadable,
        AclsNotCopied,
        PasswordsNotCopied,
        GroupOffsetsOld,
        GroupOffsetsAwaited,
        Preparing,
        CatchingUp,
        Behind,
    ]
};
const NEED_SOURCE_CLUSTER: &[ReasonCode] = {
    use ReasonCode::*;
    &[AclsNotCopied, GroupOffsetsOld, GroupOffsetsAwaited, SyncJoining, SourceAccessHidden]
};
const NEED_COPYING: &[ReasonCode] =
    &[ReasonCode::GroupOffsetsOld, ReasonCode::GroupOffsetsAwaited, ReasonCode::Behind];
const FIRST_SYNCS: &[ReasonCode] = &[ReasonCode::SyncJoining, ReasonCode::GroupOffsetsAwaited];
const FIRST_OFFSETS: &[ReasonCode] = &[ReasonCode::GroupOffsetsAwaited];
const OTHER_OFFSETS: &[ReasonCode] = &[ReasonCode::GroupOffsetsDiffer];
const LAG: &[ReasonCode] = &[ReasonCode::Behind, ReasonCode::CatchingUp];
const LATE_UPLOADS: &[ReasonCode] = &[ReasonCode::UploadBehind, ReasonCode::RestorePointOld];

reason_codes! {
    // Of a partition's state. State records and older nodes have only the words, so these words never change.
    SourceShorter "source_shorter" Fails Current "source log is shorter"
        problem "the source's log is shorter than the copy" so ONLY_COPY
        fix "to keep these records, fail the topic over and move its producers, because both clusters then accept \
            writes. To follow the source again, see the runbook." runbook "partition-failed",
    SourceCut "source_cut" Fails Current "source was cut"
        problem "the source has truncated records that were already copied" so ONLY_COPY
        fix "if production has moved to another cluster, follow it with `kagami mirror change-source`. Otherwise, to \
            keep these records, fail the topic over and move its producers, because both clusters then accept writes. \
            To follow the source again, see the runbook." runbook "partition-failed",
    SourceDiffers "source_differs" Fails Records "source log differs"
        problem "the source log differs from the copy"
        so "After a failover, consumers would read other records than at the source."
        fix "do what the details say, or wait for the new copy. If the partition is FAILED, follow the runbook."
        runbook "partition-failed",
    SourceReplaced "source_replaced" Fails Coverage
        "source topic was deleted: the source made a new one with the same name"
        problem "the source has deleted a topic, and has created a new one with the same name"
        so "The copy keeps the old records and stays read-only. The new topic is not copied."
        fix "restore the old records under another name, or let a consumer read them. Only then delete the copy, and \
            add the topic again." runbook "partition-failed",
    SourceDeleted "source_deleted" Fails Coverage "source topic was deleted"
        problem "the source has deleted a topic" so KEPT_READ_ONLY fix RESTORE_OR_DELETE runbook "partition-failed",
    /// The source tells no topic ids, and its log does not show that it continues the copy.
    ContinuityUnproven "continuity_unproven" Fails Coverage "source topic has no id, and may have been made anew"
        problem "the source may have deleted a topic and created it again" so KEPT_READ_ONLY fix KEEP_OR_DELETE,
    SourceLacksRequest "source_lacks_request" Fails Current "source lacks requests that a mirror needs"
        problem "the source does not support a request that the mirror needs" so NOT_COPYING fix "upgrade the source.",
    OtherSourceCluster "other_source_cluster" Fails Current "source is another cluster"
        explains NEED_SOURCE
        problem "the mirror's address leads to another cluster than its source" so NOTHING_ARRIVES
        fix "correct bootstrap.servers of the mirror, or the DNS name that it uses. If that cluster has taken over \
            from the source, follow it with `kagami mirror change-source`.",
    OwnCluster "own_cluster" Fails Current "source is this cluster"
        explains NEED_SOURCE
        problem "the mirror's address leads to this cluster itself" so NOTHING_ARRIVES
        fix "correct bootstrap.servers of the mirror, or the DNS name that it uses.",
    TopicIdMismatch "topic_id_mismatch" Fails Coverage "source topic has another id"
        problem "a topic has another id at the source than its copy" so KEPT_READ_ONLY fix KEEP_OR_DELETE,
    FewerPartitions "fewer_partitions" Fails Coverage "source topic has fewer partitions"
        problem "a topic has fewer partitions at the source than its copy" so NOT_COPYING fix KEEP_OR_DELETE,
    CorruptBatch "corrupt_batch" Fails Current "corrupt batch"
        problem BAD_BATCH so NOT_COPYING fix CHECK_SOURCE_LOG,
    OldMessageFormat "old_message_format" Fails Current "the source has records in an old message format"
        problem "the source has records in a message format from before Kafka 0.11"
        so "No mirror can copy these records, and the partitions stop at them."
        fix "wait until the source has deleted them. If the topic is not compacted, the copy can begin after them.",
    /// A copy can only go on behind a gap without the records before it, and those exist nowhere else.
    GapBeforeSource "gap_before_source" Fails Current "the source has deleted records before they were copied"
        problem "the source has deleted records before they were copied, and only this cluster has the older ones"
        so "A log cannot have a gap, so these partitions keep their older records and copy nothing. Other topics go \
            on."
        fix "let this cluster save and delete the older records: fail the topic over, and then undo that with \
            --delete-older-records. Leave the clients at the source.",
    /// Batches that are not what was asked for: offsets below or out of order.
    UnexpectedOffset "unexpected_offset" Fails Current "unexpected offset"
        problem BAD_BATCH so NOT_COPYING fix CHECK_SOURCE_LOG,
    BatchEpochAboveSource "batch_epoch_above_source" Fails Current "batch epoch is above the source's"
        problem BAD_BATCH so NOT_COPYING fix CHECK_SOURCE_LOG,
    /// An epoch so far above ours that it can only be damage.
    EpochJump "epoch_jump" Fails Current "epoch jump"
        problem BAD_BATCH so NOT_COPYING fix CHECK_SOURCE_LOG,
    /// The answer to a fetch is too large, or cannot be read.
    AnswerRefused "answer_refused" Fails Current "an answer of the source cannot be used"
        problem "the source has sent an answer that is too large or cannot be read" so NOT_COPYING
        fix "if it is too large, raise mirror.fetch.memory.bytes. Otherwise check the source's broker and any proxy.",
    TieredStorage "tiered_storage" Fails Current "offset moved to tiered storage"
        problem "the source does not serve records that it has moved to tiered storage" so NOT_COPYING
        fix "check the remote storage of the source.",
    /// The local log refused the append.
    LocalStorage "local_storage" Fails Current "local log"
        problem "a broker of this cluster cannot use its log" so NOT_COPYING
        fix "check the broker's disk and its log messages. The mirror retries by itself.",
    ProducerIdRange "producer_id_range" Fails Current "source uses this cluster's producer ids"
        problem "the source uses producer ids of this cluster's own range"
        so "The mirror does not copy their batches, because it could mix up two producers."
        fix "check that the mirror points at the right cluster.",
    /// The controller does not record this source for another reason.
    FirstContact "first_contact" Fails Current "source was not recorded"
        problem "the controller has not recorded the source's cluster id" so "Copying cannot begin until it has."
        fix "check that this cluster has an active controller.",
    Authentication "authentication" Fails Current "authentication failed"
        explains NEED_SOURCE
        problem "the mirror cannot authenticate to the source" so NOTHING_ARRIVES
        fix "correct the credentials or certificates of the mirror, with the flag --mirror-config of \
            `kagami mirror alter`. It retries by itself.",
    ForbiddenAddress "forbidden_address" Fails Current "source address is not allowed"
        explains NEED_SOURCE
        problem "the brokers may not connect to an address of the source" so NOTHING_ARRIVES
        fix "correct the address, or allow it in the configuration of the brokers.",
    /// A secret does not open, or a key or a certificate cannot be read.
    Configuration "configuration" Fails Current "mirror configuration cannot be used"
        explains NEED_SOURCE
        problem "the brokers cannot use the mirror's configuration" so NOTHING_ARRIVES
        fix "correct the key or file that is named above. The mirror retries by itself.",
    NoWritableSide "no_writable_side" Fails Current "the clusters copy each other, and none takes writes"
        problem "both clusters copy these topics from each other" so "Producers can write to neither cluster."
        fix "fail the topics over at the cluster where production should run.",
    /// The leader could not read or write its record in `__mirror_state`.
    Coordinator "coordinator" Fails Failover "mirror coordinator"
        problem "the brokers cannot use the internal topic __mirror_state"
        so "Partitions cannot change their state, so copying can stop and a failover cannot finish."
        fix "bring back the brokers that hold the replicas of this topic.",
    ReadOnlySource "read_only_source" Fails Current "the topic is not writable at the source"
        problem "a topic is not writable at the source" so "Producers cannot write to it there."
        fix "find out where production should run, and make the topic writable only in that cluster.",
    SourceInDrill "source_in_drill" Fails Current "the source is in a drill, or is about to truncate its log"
        so "The source gives this cluster no test records, so these partitions stand still. A failover here would lack \
            all that production has accepted since then."
        fix "end the drill at the source. The copy then goes on by itself.",
    Paused "paused" Fails Current "the mirror is paused"
        explains NEED_COPYING
        so NOTHING_ARRIVES fix "resume the mirror.",
    SyncModeDropped "sync_mode_dropped" Fails Current "a rebuild has turned synchronous mirroring off"
        so "This cluster confirms no records, so producers at a strict source may be blocked. A failover can lose \
            acknowledged records."
        fix "make sure that the lost standby no longer runs, and set mirror.sync.mode again. With the value off, the \
            source stops waiting.",
    Drill "drill" Fails Current "a drill has not ended"
        problem "a drill (a test failover) has not ended"
        so "Its topics are writable in this cluster and are not copied, so a real failover would lack newer records."
        fix "end the drill with an undo, which truncates the test records." runbook "drill",
    SourceSilent "source_silent" Fails Current "the source does not answer"
        explains NEED_SOURCE
        problem "the source is unreachable"
        so "Nothing is copied. A failover would lose whatever the source has accepted since its last answer."
        fix "if the source still runs, restore the network link. If it is lost, fail over." runbook "source-lost",
    SourceTakesNoWrites "source_takes_no_writes" Alerts Cluster
        "production cannot take writes, because the source has lost replicas"
        so "For more than 30 s, these partitions have refused producers with acks=all. Records that they accept with \
            acks=1 cannot be copied, so a failover lacks them. The status tells up to when the copy is complete. No \
            failover starts by itself, so an operator has to decide."
        fix "bring back the brokers of the source, or fail over.",
    SourceUnconfirmed "source_unconfirmed" Alerts Cluster
        "the source does not confirm that the copy is complete"
        so "Records are still copied. But a broker that is cut off from its cluster lacks the newest ones, so more than \
            half of the source's brokers must confirm each leader, and so must replicas that could go on without it. \
            Until they do, the time up to which the copy is complete stands still, also in restore points. A failover does not wait."
        fix "let each broker of this cluster reach all brokers of the source at their advertised addresses. If a \
            broker of the source has lost its controllers, reconnect it or stop it.",
    SourceDenies "source_denies" Fails Current "the source denies the mirror access to a topic"
        so "The source runs, but these topics are not copied. Either no ACL allows the mirror's user to READ them, or \
            an ACL denies it."
        fix "ask the source's administrator to give the mirror's user READ on these topics, and to remove any DENY \
            that covers it.",
    Preparing "preparing" Fails Current "copying has not begun"
        explains FIRST_OFFSETS
        so "A failover now would lack the records of these topics."
        fix "wait. If this lasts, remove the obstacle named above.",
    FailingOver "failing_over" Fails Failover "a failover has not ended"
        problem "a failover has not finished" so "These partitions do not accept writes yet."
        fix "wait. The cluster finishes the failover by itself once their replicas are available.",
    NotKnown "not_known" Fails Cluster "not known"
        problem "part of the state is not known" so "Something may be missing that this check cannot see."
        fix "this is normal for some seconds after a change or a restart. If it lasts, remove the cause named above.",
    CatchingUp "catching_up" Lags Current "the copy has not caught up yet"
        explains FIRST_OFFSETS
        problem "the copy has not caught up with the source yet"
        so "A failover now would lose the records that are still to be copied."
        fix "wait. This is normal for a new topic, and for a moment after a leader has changed.",
    Behind "behind" Lags Current "the copy is more than a minute behind"
        problem "the copy is more than a minute behind the source"
        so "A failover now would lose the records of that time."
        fix "check the network link, throttles and quotas, and look for a long transaction at the source.",
    Stalled "stalled" Fails Current "the copy makes no progress"
        explains LAG
        problem "the source has more records, but none has arrived for 30 seconds"
        so "The copy falls behind, and a failover would lose the newer records."
        fix "check the source's brokers, and its remote storage if it uses tiered storage.",
    AwaitsEviction "awaits_eviction" Lags Current "the copy waits for room on a disk"
        explains LAG
        problem "the mirror has paused partitions, because a replica's disk is at least 85 % full"
        so "The copy falls behind until the broker has uploaded tiered records and removed them from its disk."
        fix "if this lasts for more than a few minutes, check the object store, and what else fills the disk.",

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
    FenceLost "fence_lost" Fails Failover "the fence no longer stands"
        so "Producers can write to the old source again, and their records do not reach this cluster."
        fix "check who has changed the topic's configs at the old source, and stop its producers there.",
    Unconfirmed "unconfirmed" Fails Failover "a leader has not confirmed that it accepts writes",
    LeftOutOfDrill "left_out_of_drill" Warns Coverage "the drill leaves out a topic that the source has deleted",
    NotInherited "not_inherited" Warns Failover "the reverse mirror has not inherited a config",
    TestClientFailed "test_client_failed" Warns Applications "the drill has not passed, because its test client failed",
    TakenOver "taken_over" Fails Failover "the copy has taken over",
    TombstonesExpired "tombstones_expired" Warns Records "deleted keys can come back",
    OldestNotCopied "oldest_not_copied" Warns Coverage "the copy will at first lack the oldest records",
    OnlyAtSource "only_at_source" Warns Coverage "only the source has the topic, so the failback does not take it",
    NewSourceIsOld "new_source_is_old" Fails Current "another cluster has taken over from the new source",
    TopicStays "topic_stays" Warns Coverage "the switchover does not move the topic",
    NewTopic "new_topic" Fails Coverage "the mirror has not created the copy of a new topic yet",

    // Of the round trip with Apache Kafka.
    KafkaRightMissing "kafka_right_missing" Fails Failover "the mirror's user lacks a permission at Kafka"
        fix "grant the permission at Kafka.",
    GroupHasMembers "group_has_members" Fails Applications "a consumer group has members at Kafka"
        so "Kafka does not accept new offsets for a group that has members." fix "stop these consumers at Kafka.",
    ConsumersRun "consumers_run" Fails Applications "consumers still read from this cluster",
    NotPushing "not_pushing" Fails Current "the push to Kafka does not run"
        so PUSH_STOPPED fix "remove the cause named above. If no push has begun, run a failback.",
    PushBehind "push_behind" Lags Current "Kafka is far behind this cluster"
        so "A switchover would have to pause the writes for long."
        fix "wait, and check the network link and the quotas at Kafka.",
    PushMayLag "push_may_lag" Warns Current "the push may not keep up",
    TopicNotPushed "topic_not_pushed" Warns Coverage "the topic is not pushed",
    GroupNotPushed "group_not_pushed" Fails Applications "group offsets are not being copied to Kafka"
        so "After a switchover, these consumers would read records again." fix RETRIES,
    ReadsTail "reads_tail" Warns Applications "a group will read records that only Kafka has",
    CopiesMustFollow "copies_must_follow" Warns Failover "other clusters copy these topics from this cluster",
    StaysHere "stays_here" Warns Applications "this does not go to Kafka",
    NotCarriedOver "not_carried_over" Warns Applications "not carried over to Kafka",
    KafkaHasWriters "kafka_has_writers" Fails Failover "a client writes at Kafka",
    KafkaTransactionOpen "kafka_transaction_open" Fails Failover "a transaction is open at Kafka",
    KafkaHasMorePartitions "kafka_has_more_partitions" Fails Failover "the topic has more partitions at Kafka",
    RecordsTooOld "records_too_old" Fails Failover "Kafka can append such old records twice",
    TransactionDiffers "transaction_differs" Fails Failover "a transaction is committed here and aborted at Kafka",
    CopyIncomplete "copy_incomplete" Fails Failover "only a complete copy can repair a compacted topic",
    PushedRecordsGone "pushed_records_gone" Fails Failover "Kafka no longer serves the pushed records",
    RepairRefused "repair_refused" Fails Failover "a compacted topic cannot be repaired at Kafka",
    WritersRun "writers_run" Fails Failover "a client still writes at Kafka",
    ProbeAccepted "probe_accepted" Fails Failover
        "the source has accepted an invalid test batch, which Apache Kafka always rejects",
    ProbingStopped "probing_stopped" Fails Failover
        "this mirror sends no test batches, because its source has once accepted one",
    /// An operation also waits with this code while nothing is wrong. The status has it only after an error.
    KafkaNotChanged "kafka_not_changed" Fails Failover "waiting for Kafka to confirm the change of a topic config"
        problem "the mirror has not been able to change a topic config at Kafka"
        so "The fence or the push that needs this config is not in force, or is not lifted yet." fix RETRIES,
    WorkMayRepeat "work_may_repeat" Warns Applications "records arrived after the last offset sync"
        so "Applications can process these records again.",
    PushStray "push_stray" Fails Current "another producer has written at Kafka"
        so PUSH_STOPPED fix REPEAT_FAILBACK,
    PushOutOfSequence "push_out_of_sequence" Fails Current "Kafka has pushed records twice or out of order"
        so PUSH_STOPPED fix REPEAT_FAILBACK,
    PushLost "push_lost" Fails Current "Kafka has lost pushed records"
        so PUSH_STOPPED fix REPEAT_FAILBACK,
    PushRecordsGone "push_records_gone" Fails Current "records are gone here before their push has ended"
        so PUSH_STOPPED fix REPEAT_FAILBACK,
    PushTooLate "push_too_late" Fails Current "the push lags by delete.retention.ms"
        so PUSH_STOPPED fix REPEAT_FAILBACK,
    PushRefused "push_refused" Fails Current "Kafka refuses the push"
        so PUSH_STOPPED fix REPEAT_FAILBACK,
    KafkaStaysFenced "kafka_stays_fenced" Warns Failover "Kafka refuses writers until a failback or an undo",

    // Of synchronous mirroring.
    SyncJoining "sync_joining" Lags Current "the synchronous copy is not in sync yet"
        so "A failover can still lose acknowledged records."
        fix "wait until the copy has caught up. If another finding stops the records or the offset sync, fix that \
            first.",
    SyncRefused "sync_refused" Fails Coverage "the source cannot wait for this copy"
        so "A failover can lose acknowledged records." fix "remove the cause named above, or copy asynchronously.",
    SyncUnknown "sync_unknown" Fails Current "it is not known whether the source still waits for this copy"
        so "Producers at the source may be blocked, or a failover can lose acknowledged records."
        fix "check whether the source still runs, and look at its status." runbook "source-lost",
    SyncLeaving "sync_leaving" Fails Coverage "the source has not accepted the end of synchronous mirroring"
        so "Until it has, its producers can wait for this copy."
        fix "restore the network link, or run `kagami mirror unsync` at the source." runbook "copy-lost",
    SyncBlocked "sync_blocked" Fails Cluster "producers wait for a copy that does not confirm"
        runbook "copy-lost",
    SyncLifted "sync_lifted" Fails Coverage "this cluster no longer waits for its synchronous copy"
        runbook "copy-lost",
    Settling "settling" Fails Failover "the failover settles the transactions of the synchronous topics",
    NoSyncTopic "no_sync_topic" Warns Coverage "no topic of the mirror is synchronous"
        so "A failover can lose acknowledged records of every topic." fix "correct mirror.sync.topics.",
    SyncTopicMissing "sync_topic_missing" Fails Coverage
        "mirror.sync.topics names a topic that this cluster does not have"
        so "If the name is mistyped, a failover can lose acknowledged records of the real topic."
        fix "give the corrected list in place of LIST, and leave out --dry-run.",
    TopicIsSynchronous "topic_is_synchronous" Fails Failover "the source waits for the topic",

    // Of automatic failover.
    NotArmed "not_armed" Warns Failover "automatic failover is not armed"
        so "If the source is lost now, this cluster does not take over until an operator fails over."
        runbook "witness",
    WitnessUnreachable "witness_unreachable" Warns Failover "a broker cannot use the witness"
        so "Production goes on. But if the standby or the network link fails too, the source stops serving clients."
        fix "check the bucket, the network link to it, and witness.store.* of these brokers." runbook "witness",
    NoSuccessor "no_successor" Alerts Cluster
        "only the mirror's coordinator could start an automatic failover"
        so "If the outage of the source also takes that broker, this cluster does not take over until an operator \
            fails over."
        fix "give at least one of these brokers the same config as the coordinator, and check that it reaches the \
            witness and the other brokers." runbook "witness",
    StandsBack "stands_back" Fails Cluster "brokers send their clients away, because the standby may have taken over"
        so "They refuse all writes to the synchronous topics, and have closed their bootstrap listeners."
        runbook "witness",
    WitnessNotWon "witness_not_won" Fails Failover "the witness has not granted the failover"
        so "The source may continue alone, so both clusters could accept writes." runbook "witness",

    // Of the status itself. No broker sends these, and the status often words the problem with names.
    ClusterUnreachable "unreachable" Fails Cluster
        "no node of the cluster answers, or authentication or the TLS handshake has failed"
        so "Nothing is known of its nodes, partitions and mirrors."
        fix "check the address, your credentials and the network link, and whether the nodes run.",
    NoQuorum "no_quorum" Fails Cluster "the controller quorum does not answer"
        so "Without an active controller, no partition can elect a leader, and a failover cannot run."
        fix "bring back a majority of the controllers." runbook "quorum-lost",
    NodeDown "node_down" Alerts Cluster "a broker or a controller does not answer"
        so "Other replicas lead its partitions where possible, so the cluster has less redundancy."
        fix "start the node, or restore the network link to it." runbook "node-down",
    UnderReplicated "under_replicated" Alerts Cluster "some replicas are not in sync"
        so "These partitions survive fewer broker failures, and can refuse writes with acks=all."
        fix "wait if a broker has just started. Otherwise check the disks and the network of the followers.",
    UnregisteredBroker "unregistered_broker" Alerts Cluster "a broker is unregistered, but still has replicas"
        so "These replicas cannot catch up, so their partitions survive fewer broker failures."
        fix "move the replicas to other brokers, or start the broker again. If it has a node certificate, first give \
            it one with a new key, because the cluster has barred the old key.",
    PartitionsMoving "partitions_moving" Notes Cluster "partitions are moving to other brokers"
        so "Their new replicas join the ISR when they have copied the records.",
    DiskOffline "disk_offline" Alerts Cluster "a log directory is offline"
        so "The broker serves no replica from it, so their partitions depend on other brokers."
        fix "repair or replace the disk, and restart the broker.",
    DiskFilling "disk_filling" Warns Cluster "a disk is filling up"
        so "When it is full, the broker refuses writes and mirrors stop copying to it."
        fix "add disk space, or shorten the retention of large topics." runbook "disk-full",
    CoordinatorFails "coordinator_fails" Fails Cluster "a broker cannot load a partition of an internal topic"
        so "The groups, transactions or mirrors whose state is stored there do not work."
        fix "read the broker's log, which names the cause." runbook "disk-full",
    LoginsFail "logins_fail" Fails Cluster "clients cannot authenticate at a broker"
        so "The broker refuses new connections on that listener."
        fix "remove the cause named above. The broker's log has the details.",
    CertificateExpires "certificate_expires" Alerts Cluster "a certificate expires within 14 days"
        so "After that time, clients refuse to connect to this node."
        fix "renew the certificate." runbook "certificate-expired",
    NodeFilesNotLoaded "node_files_not_loaded" Warns Cluster "nodes have not loaded their changed files"
        so "These nodes still use the old settings, keys or certificates. Their next start uses the new files, and can \
            fail if a file is faulty."
        fix "test the files with `kagami-broker --config FILE --check`, or with the same flags of `kagami-controller`. \
            Then restart these nodes one at a time. A repaired keystore or truststore needs no restart.",
    /// For a failure that has no code of its own.
    PartitionsFailed "failed" Fails Current "some partitions have stopped copying"
        so "A failover would lack their newer records." runbook "partition-failed",
    GroupOffsetsWait "group_offsets_wait" Warns Applications "the newest group offsets are not copied yet"
        so "After a failover, consumers would read more records again.",
    /// It only warns, because no command ends it. Flink only logs such a refusal.
    CommitsRefused "refused_commits" Warns Cluster
        "this cluster has refused commits of transactions that began before a change of sides"
        so "Each of these transactions may be complete, partly written or missing."
        fix "check the output of these applications. A Flink job may need an earlier checkpoint.",
    /// It only warns, because an application may mix topics on purpose.
    MixedTransactions "mixed_transactions" Warns Cluster
        "transactions of synchronous topics have also used other topics"
        so "A failover can lose that part of a transaction." fix "make these topics synchronous in that mirror.",
    /// A copy that has taken over confirms nothing to a source that returns. Until a write has timed out, that looks
    /// like an ordinary restart, so this only warns.
    SyncUnconfirmed "sync_unconfirmed" Warns Cluster "the synchronous copy has not reported to some leaders yet"
        so "Until it does, no write with acks=all to these partitions is acknowledged."
        fix "this is normal for some seconds after a restart. If it lasts, look at the copy's status. If the copy has \
            taken over, keep the producers there and fail back." runbook "copy-lost",
    SyncHolding "sync_holding" Notes Cluster "each write to some topics waits for a synchronous copy",
    UnsafeConnection "unsafe_connection" Warns Cluster "the connection to the source is not safe",
    NotTiered "not_tiered" Notes Backup "some topics are not tiered"
        so "The bucket has none of their records, so you cannot restore them. The list leaves out compacted topics, \
            which cannot be tiered."
        fix "tier them. To keep a topic out of the bucket and of this note, set remote.storage.enable=false.",
    TopicsMoved "moved" Notes Cluster "topics have moved to another cluster in a switchover"
        so "For a while, their clients are told to move there.",
    UpgradePossible "upgrade_possible" Notes Cluster "all nodes can work at a higher metadata level"
        so "The features of that level stay off until you raise it.",

    // Of the records.
    LogDamaged "log_damaged" Fails Records "a replica has lost records"
        so "Consumers cannot read these records from this replica."
        fix "check the disk or the bucket. The records are copied again if a running replica has them, or the source \
            while the topic is a copy." runbook "not-ready",
    InvariantViolated "invariant_violated" Fails Records "a safety check has stopped a step of a broker"
        so "This is a bug in Kagami. The records are unchanged, but the partition or the sweep may make no progress."
        fix "save the broker's log for a bug report, and restart that broker." runbook "not-ready",
    StartsAboveSource "starts_above_source" Fails Coverage "the source has older records than the copy"
        so "After a failover, consumers could not read these records."
        fix "wait while this cluster copies them, or remove the obstacle named above.",
    ShorterRetention "shorter_retention" Warns Coverage "this cluster keeps records for a shorter time than the source"
        so "After a failover, consumers could not read the older records."
        fix "if they need them, raise the retention in this cluster.",
    StartPoint "start_point" Warns Coverage "the copy begins at its configured start point"
        so "After a failover, consumers could not read the older records.",
    OlderRecordsKept "older_records_kept" Warns Records
        "this cluster keeps older records that the source no longer has"
        so "This may be their only copy, and the retention of this cluster deletes them.",
    DeletedRecordsKept "deleted_records_kept" Warns Records
        "this cluster still has records that a client has deleted at the source"
        so "Consumers can read them in this cluster, also after a failover. A switchover to this cluster refuses."
        fix "delete them in this cluster too. That also deletes all older records, and no other copy of those exists.",
    StaleCompaction "stale_compaction" Fails Records "the copy may hold keys that the source has deleted"
        so "After a failover, these keys would come back."
        fix "wait while this cluster copies the log again, or remove the obstacle named above.",
    NotCompacted "not_compacted" Warns Records "a tiered topic keeps all records, although its policy is compact"
        so "Consumers get each key's latest value, but the log grows, and deleted values stay in the bucket."
        fix "only while the mirror copies this topic: delete the copy, and add the topic to the mirror again. After a \
            failover or a rebuild, keep the topic, because no other cluster may have its records.",
    CleaningFailed "cleaning_failed" Warns Records "a log cannot be compacted"
        so "The log keeps all its records, so it grows, and deleted values stay on the disk."
        fix "if the file is damaged, the broker repairs it after the next scrub. If the batch is malformed or too \
            large, correct its producer, and move the applications to a new topic.",
    NeedsConsent "needs_consent" Fails Current "the next step would delete records, and waits for your consent"
        so "Nothing is deleted, and the step does not run, until you consent."
        fix "look at the loss in a dry run, and consent only if nobody needs these records.",
    SourceNotReady "source_not_ready" Fails Current "the source is itself a copy, and that copy is not ready"
        so "What the source lacks is missing in this cluster too." fix "check the status of the source.",
    WrongDirection "wrong_direction" Fails Failover "this cluster took over last",
    UnknownDirection "unknown_direction" Fails Failover "the clusters cannot tell which of them took over last",
    SourceTakesWrites "source_takes_writes" Fails Clients
        "the old source takes writes, although this cluster has taken over"
        so "These records are not copied to this cluster, so its consumers never see them."
        fix "if production runs in this cluster, move the remaining producers to it. The dry run of a failback shows \
            what becomes of their records.",
    TakenBack "taken_back" Fails Clients "the old source has taken over again"
        so "Production runs in the other cluster. This cluster still accepts writes, but production never sees them."
        fix "keep all clients away from this cluster, and make it a copy again with a failback." runbook "failback",
    LeftAtSource "left_at_source" Warns Current "the old source has records that were not copied"
        so "Consumers of this cluster do not see them."
        fix "if you need these records, read them at the old source before a failback.",
    FailedOverAlone "failed_over_alone" Fails Coverage
        "a topic has failed over alone, and the source has records of it that were not copied"
        so "The mirror no longer copies its records or group offsets. If the source is lost, they are lost too."
        fix "if the topic's clients still use the source, undo its failover. If they have moved to this cluster, \
            read the records that you need at the source, and repeat the topic's failover with --fence-source.",
    OnlyAtOldSource "only_at_old_source" Warns Coverage
        "only the old source has a topic that matches the mirror's patterns"
        so "Clients of this cluster do not see its records, and a failback does not move it."
        fix "if you need the topic, add it to this mirror, and move it with a switchover after the failback. Otherwise \
            delete it at the old source, or name it in mirror.topics.exclude.",
    LeftBehind "left_behind" Fails Coverage "a topic has stayed at the old site, and has no copy"
        so "Production does not have its records, and they are lost if the old site is lost."
        fix "at the production site, add the topic to the mirror that copied the old site, and then move it with a \
            switchover. If production does not need it, delete it at the old site, or name it in \
            mirror.topics.exclude.",
    OtherAtOldSource "other_at_old_source" Warns Coverage "the old source has a different topic with the same name"
        so NEVER_MERGED fix KEEP_PRODUCTION,
    NameClash "name_clash" Fails Coverage "production and the old site have different topics with the same name"
        so NEVER_MERGED fix KEEP_PRODUCTION,
    CannotFence "cannot_fence" Warns Failover "the source may stay writable, because it cannot be fenced"
        so "If it returns after a failover, it accepts records that never reach this cluster."
        fix "ask the source's administrator to grant the missing permission, or to upgrade the source. Nobody can do \
            that once the source is lost.",
    FenceDue "fence_due" Warns Failover "the old source is not fenced yet"
        so "The mirror fences it as soon as it answers and has these topics. Until then it may accept writes.",
    SourceNotFenced "source_not_fenced" Fails Failover "the old source could not be fenced"
        so "Producers can write to the old source, and their records do not reach this cluster."
        fix "remove the cause named above, and keep the clients away from the old source until then.",
    FenceAwaitsOrder "fence_awaits_order" Fails Failover "the order to fence the old source must be repeated"
        so "This cluster was restored, or all its brokers were down. Production may have gone back to the old source \
            meanwhile, so the mirror does not fence it."
        fix "if production still runs in this cluster, repeat the failover with --fence-source. Otherwise undo it.",
    FencedByFailover "fenced_by_failover" Fails Cluster "a failover to another cluster has fenced this cluster"
        so "This cluster refuses all writes to these topics."
        fix "move the clients to the other cluster, and fail back. If production must stay here, undo that failover."
        runbook "failback",

    // Of the role of a site.
    Superseded "superseded" Fails Cluster "another cluster has taken over from this one"
        so "Clients that are connected to this cluster can still write, but production never sees their records."
        fix "move these clients to production, and make this cluster a copy with a failback." runbook "failback",
    RebuiltProduction "rebuilt_production" Fails Cluster "this cluster was rebuilt, and does not act as production yet"
        so "Another site may have taken over after the restore point. So the bootstrap listeners stay closed, and this \
            cluster sends no notice of an earlier failover."
        fix "if the lost cluster has stopped and no other site has taken over, run `kagami mirror unfence --force`. \
            Otherwise keep the clients away from this cluster.",
    TwoProductionSites "two_production_sites" Fails Cluster "two clusters claim production"
        so "Clients can write to both, and the records of one of them will be truncated."
        fix "decide where production runs. At the other cluster, undo its failover or fail back. If that cluster no \
            longer exists, run `kagami mirror unfence --force`.",
    SourceSuperseded "source_superseded" Fails Current "another cluster has taken over from the source"
        so "This copy gets nothing that production writes, so a failover to it would lose all those records."
        fix "change the source of this mirror to that cluster. If the command shows an address, first make sure that \
            it is yours. A cluster that needs credentials needs its name there.",
    FailoverForgotten "failover_forgotten" Fails Failover "the controllers have forgotten a failover to this cluster"
        explains FIRST_SYNCS
        so "They were restored or recovered to an earlier state, so the topics are read-only again. Waiting does not \
            change that."
        fix "repeat the failover, which keeps the records of this cluster. If production should run at the source, as \
            after a drill, then run `kagami mirror add --topic TOPIC --delete-local-records` in this cluster for each \
            topic, first with --dry-run. That deletes the records that only this cluster has. After the last topic, \
            the source is production and this cluster is its standby.",
    ListenerFollowsNothing "listener_follows_nothing" Fails Clients
        "a bootstrap listener names a mirror that this cluster does not have"
        so "That listener would stay closed after a failover or a switchover, so clients could not move here."
        fix "correct the name in mirror.bootstrap.listeners, and restart the brokers. If the name is right, create \
            that mirror.",
    SourceListenerClosed "source_listener_closed" Fails Clients
        "this cluster is a source, but its bootstrap listener is closed"
        so "Clients that list the bootstrap listeners find no cluster."
        fix "if this cluster is production, set mirror.bootstrap.first.cluster.id to its id, and restart the brokers. \
            If it has lost its data, fail over at the copy.",
    ListenerFaulty "listener_faulty" Fails Clients "a bootstrap listener has failed its test connection"
        so "Clients that use this address may not find production, now or after a failover."
        fix "remove the cause named above. Restart the broker only if no other program has the port, because it \
            could not start then.",
    NameNotFound "name_not_found" Alerts Cluster "a host name that a broker advertises no longer exists"
        so "Running nodes go on with the address that they remember. But clients cannot connect to that broker, now or \
            after a failover."
        fix "restore the name in DNS, or change advertised.listeners of that broker.",
    SourceStaysOpen "source_stays_open" Warns Clients "a failover would not close the bootstrap listener of the source"
        so "If the source returned after a failover, new clients could write there."
        fix "remove the cause named above.",
    OldSourceNotTold "old_source_not_told" Warns Clients "the old source does not know of the failover"
        so "Its status does not show that production has moved, and its bootstrap listener can be open."
        fix "grant that permission. Until then, keep the clients away from the old source.",
    PairsMerged "pairs_merged" Fails Failover "two pairs of mirrors are not kept apart"
        so "A failover or a switchover of one pair would also act on the other, or would miss it. A topic in the wrong \
            mirror also lacks its patterns and its synchronous mode."
        fix "take the step that this finding names. Then check the status again, which shows the next step.",
    TopicOffRole "topic_off_role" Warns Clients "a topic is not writable where production runs"
        so "Clients that use a bootstrap listener cannot write to such a topic."
        fix "if that is not intended, move the topic with a switchover, or with an undo of its failover.",
    Detached "detached" Warns Coverage "the mirror is detached from its source"
        so "This cluster is no standby. A failover does not notify or fence the source, and opens no bootstrap \
            listener." fix "none for a staging cluster or a clone. To reverse `failover --detach`, undo that failover.",

    // Of topics and their configs.
    ListingFails "listing_fails" Fails Coverage "the mirror cannot list the topics of the source"
        stands_if_specific true
        so "New topics and partitions are not copied, so a failover would lack them."
        fix "check the network link, and the DESCRIBE permission of the mirror's user at the source.",
    PatternsStopped "patterns_stopped" Fails Coverage "a failover has stopped the patterns of mirror.topics.include"
        so "New topics of the source are not copied."
        fix "remove the patterns, and then set them again. If the source is gone for good, delete the mirror instead.",
    TopicSkipped "topic_skipped" Fails Coverage "a topic matches a pattern of the mirror, but is not copied"
        so "A failover would lack this topic."
        fix "remove the cause named above, and the mirror copies the topic. If this cluster has too few brokers, start \
            the missing broker or add one. Only if another topic has its name here, and production uses the source's \
            topic: read the records that you still need, and then delete the topic in this cluster. If you want no \
            copy, add the name to mirror.topics.exclude.",
    PartitionsMissing "partitions_missing" Fails Coverage
        "the source has partitions that this cluster could not create"
        so "A failover would lack all records of these partitions. With a strict mirror, their producers wait."
        fix "remove the cause named above. If this cluster has too few brokers, start the missing broker or add one. \
            The mirror then creates the partitions and copies their records.",
    TopicNotFound "topic_not_found" Fails Coverage "the source has no topic of this name"
        so "If the name is mistyped, the real topic is not copied."
        fix "correct the name, or let the mirror's user describe the topic at the source.",
    PatternFitsNothing "pattern_fits_nothing" Warns Coverage "a pattern matches no topic"
        so "If it is mistyped, the topics that it was meant for are left out."
        fix "check the list, and that the mirror's user may describe the topics. To correct it, give the whole list in \
            place of LIST, and leave out --dry-run.",
    PatternTooWide "pattern_too_wide" Warns Coverage "a pattern is wider than what the mirror's user may see"
        doubts true
        so "The source hides such topics without an error, so the mirror would neither copy nor report them."
        fix "at the source, grant READ and DESCRIBE_CONFIGS on all names that the pattern matches. Or narrow the \
            pattern.",
    PatternsOverlap "patterns_overlap" Warns Coverage "a topic matches the patterns, but another mirror copies it"
        so "The topic has the other mirror's synchronous mode, and fails over only with that mirror."
        fix "name the topic in mirror.topics.exclude of the mirror that should not have it. To move it to this mirror, \
            then fail over only that topic, and add it here.",
    ConfigsUnreadable "configs_unreadable" Fails Applications "the mirror cannot read the topic configs of the source"
        so "The copy may keep, compact or refuse records differently from the source."
        fix "give the mirror's user DESCRIBE and DESCRIBE_CONFIGS on these topics at the source, and remove any DENY \
            that covers them.",
    ConfigNotCopied "config_not_copied" Fails Applications "a config that deletes or refuses records is not copied"
        so "After a failover, the topic could delete or refuse other records than at the source."
        fix "set a value at the source that both clusters accept, or exclude the key.",
    ConfigDiffers "config_differs" Warns Applications "a topic config differs from the source"
        so "After a failover, the value of this cluster applies."
        fix "if the difference is not intended, set the same value in both clusters.",
    SourceKeepsLess "source_keeps_less" Warns Records
        "the retention or cleanup policy of this cluster keeps more than the source's"
        so "The mirror does not apply that config by itself, so the copy can grow larger than the source."
        fix "set the config only if no consumer needs the older records, because it deletes them.",
    SizeLimitsHistory "size_limits_history" Warns Records "a limit of size can shorten the longer history of a copy"
        so "The copy deletes its oldest records at that size, even if retention.ms would keep them. The source may no \
            longer have these records."
        fix "lift the limit. If you want one, give the topic a retention.bytes that differs from the source's.",
    FewerReplicas "fewer_replicas" Warns Failover "a topic has fewer replicas than at the source"
        so "After a failover, it would survive fewer broker failures." fix "reassign its partitions to more brokers.",
    LessDurable "less_durable" Warns Failover "a copy is less durable than the defaults of this cluster"
        so "After a failover, the loss of a broker could lose acknowledged records of these topics."
        fix "take the step below, and check the status again. The mirror must first stop copying the config. Then the \
            topics can go back to the default, and --topic also takes a regular expression.",
    LimitNarrower "limit_narrower" Fails Applications "this cluster refuses requests that the source accepts"
        so "After a failover, the applications that rely on these limits would fail." fix ADD_LINES,
    SettingDiffers "setting_differs" Warns Applications "settings that clients notice differ from the source"
        so "After a failover, the values of this cluster apply." fix ADD_LINES,
    SettingMayDiffer "setting_may_differ" Notes Applications
        "a default of the source differs, or Kagami does not know one of its settings"
        so "This matters only if an application relies on it." fix ADD_LINES,
    CopyExpires "copy_expires" Warns Coverage "the copy of a deleted topic will be deleted too"
        problem "the source has deleted a topic"
        so "Its copy stays read-only until mirror.deleted.topics.retention.ms has passed, and is then deleted."
        fix RESTORE_OR_DELETE,
    RemovedAtSource "removed_at_source" Warns Applications
        "this cluster has ACLs or group offsets that the source does not have"
        so "They can stay in force after a change of sides. Clients of this cluster may need them."
        fix "keep what a client still needs. Remove an ACL or an offset only after you have checked that nobody uses \
            it.",

    // Of groups and rights.
    GroupOffsetsAwaited "group_offsets_awaited" Lags Applications "the first offset sync has not finished"
        so "After a failover, consumers would begin at their auto.offset.reset."
        fix "remove the obstacle if one is named above, such as a missing permission at the source. Otherwise wait.",
    GroupOffsetsOld "group_offsets_old" Lags Applications "group offsets have not been copied for more than a minute"
        so READ_AGAIN
        fix "remove the obstacle named above, or look at the offset sync with `kagami mirror describe`. At the source, \
            the mirror's user needs DESCRIBE on the groups.",
    GroupOffsetsAhead "group_offsets_ahead" Lags Applications
        "group offsets were copied ahead of the records of lagging partitions"
        so "After a failover, applications could skip work whose results were not copied."
        fix "wait until these partitions have caught up.",
    /// Older brokers tell only the words, so these words never change.
    WaitsForRecords "waits_for_records" Lags Applications "newer offsets wait for the records of",
    GroupHeldBack "group_held_back" Fails Applications "the offsets of some groups are not being copied"
        explains OTHER_OFFSETS
        so "These groups have their own, older offsets in this cluster. After a failover they would read records \
            again."
        fix "stop these consumers in this cluster, or give them their own group ids. If they have stopped already, \
            this ends by itself.",
    GroupOffsetsDiffer "group_offsets_differ" Warns Applications "group offsets can differ from the source"
        so "After a failover, consumers may not continue where they stopped."
        fix "if groups have their own offsets, stop their consumers in this cluster. The mirror's description lists \
            them as left alone, and says which of them to delete. If a setting is named above, change it \
            unless it is intended.",
    GroupDeleted "group_deleted" Notes Applications "the source has deleted groups whose offsets this cluster keeps"
        so "After a failover, such a group would continue at its old offsets, and would not start again."
        fix "if the group is meant to start again, delete it in this cluster too. If nobody uses it any more, its \
            offsets expire by themselves.",
    NoAuthorizer "no_authorizer" Fails Applications "the source has ACLs, but this cluster has no authorizer"
        so "After a failover, every client could read and write every topic."
        fix "turn the authorizer on, or set mirror.acl.include=NONE on the mirror.",
    AclsNotCopied "acls_not_copied" Fails Applications "ACLs of the source are not being copied"
        stands_if_specific true
        so "After a failover, clients could be refused, or keep a permission that the source has revoked."
        fix "remove the cause named above. If the source does not answer, check that it runs, and the network link.",
    SourceClusterHidden "source_cluster_hidden" Fails Applications
        "the mirror's user may not describe the source cluster"
        explains NEED_SOURCE_CLUSTER
        so "No offset sync is complete, no ACLs can be copied, and a synchronous mirror cannot get in sync."
        fix "give that user DESCRIBE on the cluster at the source, and remove any DENY that covers it. The mirror \
            notices it at its next refresh.",
    ResourceOpen "resource_open" Fails Applications "clients may do more in this cluster than at the source"
        so "The mirror skips an ACL that restricts them, so they keep that access after a failover."
        fix "let the mirror copy the ACL, or add one yourself. First check that no client here needs the access.",
    StandbyDenies "standby_denies" Fails Applications "this cluster denies access that the source allows"
        so "After a failover, these clients would be refused."
        fix "remove the DENY in this cluster. If it is intended, name its user in mirror.users.exclude, or narrow \
            mirror.acl.include so that no rule selects it.",
    AclsDiffer "acls_differ" Warns Applications "ACLs differ between the clusters"
        so "After a change of sides, clients can have other permissions than before."
        fix "check that each client has the permissions that it needs in both clusters.",
    PasswordsNotCopied "passwords_not_copied" Fails Applications "SCRAM credentials of the source are not being copied"
        stands_if_specific true
        so "After a failover, clients could be refused, or authenticate with a password that the source has changed."
        fix "remove the cause named above, or take these users out of mirror.users.include.",
    PasswordsDiffer "passwords_differ" Warns Applications "SCRAM credentials can differ from the source"
        so "After a change of sides, these users may need another password than before."
        fix "set the password with `kagami user` in this cluster, and name the user in mirror.users.exclude. If the \
            source is Apache Kafka, you can instead repeat `kagami user import` with --allow-user NAME.",
    NotChecked "not_checked" Warns Cluster "not checked",

    // Of what applications need.
    UsersMissing "users_missing" Fails Applications "this cluster lacks SCRAM users of the source"
        so "After a failover, the applications of these users could not authenticate."
        fix "import the users from Kafka's metadata files, copy them from a Kagami source with mirror.users.include, \
            or create them. Name those that no application needs in mirror.users.exclude.",
    UsersDiffer "users_differ" Warns Applications "some SCRAM users of the source cannot authenticate to this cluster"
        so "This matters only if a client of this cluster needs one of them."
        fix "add them with `kagami user create` or `kagami user import`, or name them in mirror.users.exclude. To \
            import a super user of this cluster, add --allow-user NAME.",
    ClientsLoseAccess "clients_lose_access" Fails Applications "clients would be refused after a change of sides"
        so "These applications could not authenticate, or would lack a permission that they have today."
        fix "give them the same authentication and permissions in both clusters. Name the users that no application \
            needs in mirror.users.exclude.",
    ClientsInDoubt "clients_in_doubt" Warns Applications "clients may be refused after a change of sides"
        so "The check cannot tell whether an application depends on this difference."
        fix "if one does, give it the same authentication and permissions in both clusters. If none does, name the \
            user in mirror.users.exclude. The mirror then stops checking that user, and copying its password."
        doubts true,
    UsedWithoutAcl "used_without_acl" Warns Applications "some clients need no ACL at the source, and need one here"
        doubts true
        so "After a failover, this cluster could refuse them."
        fix "run the command below, which allows them everything on topics, groups and transactional ids. If no \
            application uses a super user, name it in mirror.users.exclude instead. If you prefer narrower ACLs, name \
            the resources that may stay closed in mirror.acl.check.exclude.",
    SourceAllowsEveryone "source_allows_everyone" Warns Applications
        "the source allows everyone to use a resource without an ACL, and this cluster does not"
        doubts true
        so "After a failover, the clients of such topics, groups and transactional ids would be refused."
        fix "first keep the cluster and the mirrors closed, with the `kagami acl add` below if there is one. Then set \
            allow.everyone.if.no.acl.found=true on all nodes. That also opens this cluster's own topics that have no \
            ACL.",
    SourceRulesHidden "source_rules_hidden" Warns Applications "the source hides whom it admits without an ACL"
        doubts true
        so "An application that needs no ACL at the source could be refused after a failover."
        fix "look the value up in the configs of the source's brokers, and give it in place of the placeholder.",
    AclsSkipped "acls_skipped" Notes Applications "the mirror does not copy some ACLs of the source"
        so "After a failover, tools such as a console would lack these permissions."
        fix "add those that a client needs. Only a permission to describe or to create gets a command, because \
            others make administrators. Name the users that need no access here in mirror.users.exclude. A mirror \
            then copies no password of theirs either.",
    ProtocolMissing "protocol_missing" Warns Applications
        "the source has listeners with a security protocol that this cluster does not offer"
        doubts true
        so "After a failover, the clients of these listeners could not connect with their present settings."
        fix "give each broker such a listener. In a standby's file, [listeners] adds those without TLS or without \
            credentials. If no client needs one, add listener.name.NAME to mirror.settings.exclude, with the \
            listener's name in small letters.",
    QuotasDiffer "quotas_differ" Warns Applications "client quotas differ between the clusters"
        so "After a failover, the quotas of this cluster apply."
        fix "correct them with `kagami quota`, or copy the missing ones with mirror.quotas.include. A mirror never \
            copies quotas of IP addresses, and changes none that an operator has set.",
    ClientsRefused "clients_refused" Warns Applications "this cluster has refused clients"
        so "These applications may not work. Anybody who can reach a listener can cause a refusal, so this only warns. \
            The status shows refusals for an hour after a failover, even if their cause is gone."
        fix "if a client is yours, correct its credentials or its permissions, upgrade it, or raise the limit. For a \
            missing permission, the broker's log names the topic or the group.",
    MirrorThrottled "mirror_throttled" Warns Current
        "a consumer quota at the source applies to this synchronous mirror"
        so "Producers at the source wait for this copy. Above that rate, a strict mirror blocks them, and a fallback \
            mirror falls out of sync." fix "at the source, give the mirror's user a quota that it never reaches.",
    MechanismMissing "mechanism_missing" Warns Applications
        "the source offers a SASL mechanism that this cluster does not"
        doubts true
        so "After a failover, clients that use this mechanism could not authenticate."
        fix "add it to sasl.enabled.mechanisms of this cluster, or move these clients to another mechanism.",
    StreamsGroups "streams_groups" Warns Applications "the source has streams groups, which Kagami does not serve"
        doubts true
        so "After a failover, these Kafka Streams applications could not join their groups."
        fix "run them with group.protocol=classic.",
    DelegationTokens "delegation_tokens" Warns Applications
        "the source issues delegation tokens, which Kagami does not accept"
        doubts true
        so "After a failover, clients that use such a token could not authenticate."
        fix "give these clients credentials of their own.",
    OlderRequests "older_requests" Notes Applications
        "the source accepts old request versions that Kagami does not serve"
        so "Clients that speak the protocol of Kafka 0.10 or older would fail after a failover."
        fix "look for these versions in the source's metric RequestsPerSec, and upgrade their clients.",
    SourceAccessHidden "source_access_hidden" Warns Applications "the mirror cannot check all that applications need"
        doubts true
        fix "grant the missing permission at the source. If the source hides broker settings from all users, compare \
            them yourself, and then name them in mirror.settings.exclude.",

    // Of the cluster.
    DiskFull "disk_full" Fails Cluster "a disk is full"
        so "The broker refuses writes to the partitions on this disk, and mirrors cannot copy to them."
        fix "add disk space, or shorten the retention of large topics. With tiered topics, first check the object \
            store." runbook "disk-full",
    NoTransactionCoordinator "no_transaction_coordinator" Fails Applications
        "this cluster cannot create its transaction coordinators"
        so "The mirrored topics contain transactions, and their producers would hang in this cluster."
        fix "add brokers. Or lower transaction.state.log.replication.factor and transaction.state.log.min.isr in the \
            properties files of all brokers, and restart them.",
    NoLeader "no_leader" Fails Records "some partitions have no leader"
        so "Clients can neither read nor write these partitions, and mirrors do not copy them."
        fix "start a broker that holds one of their in-sync replicas." runbook "node-down",
    TooFewReplicas "too_few_replicas" Fails Failover "too few replicas are in sync"
        so "A failover cannot finish, and producers with acks=all could not write after it."
        fix "bring back the brokers named above. If you cannot, fail over with --accept-fewer-replicas."
        runbook "failover-waits",
    LeaderImpaired "leader_impaired" Fails Failover "a leader cannot work, and no in-sync replica can take over"
        so "A failover cannot finish, and producers could not write after it."
        fix "remove the cause named above, or bring back another replica." runbook "failover-waits",
    BrokersRefuse "brokers_refuse" Fails Failover "some brokers refuse another broker"
        so "That broker cannot replicate their partitions or reach their coordinators, so new topics may be copied \
            only in part."
        fix "allow its principal CLUSTER_ACTION on the cluster, which needs no restart. Then add it to super.users of \
            all nodes, and restart them one at a time. For a standby's file, `kagami standby apply` does the rest.",
    QuorumCannotWrite "quorum_cannot_write" Fails Failover "too few controllers have a working disk with free space"
        so "A majority of the controllers must store a failover, so it might not finish."
        fix "add space to these disks, or repair them. Remove none of the controllers' files." runbook "disk-full",
    BrokerImpaired "broker_impaired" Warns Cluster "a broker is impaired"
        so "Other in-sync replicas lead in its place where possible, so the cluster has less redundancy."
        fix "make room on its disk, or restore its network link. The broker then returns by itself.",
    MinIsrLowered "min_isr_lowered" Warns Cluster "topics accept writes with fewer replicas than min.insync.replicas"
        so "An operator has accepted that in a failover. If one more broker fails, acknowledged records can be lost."
        fix "bring back the missing brokers. The configured minimum holds again as soon as they are in sync.",
    BelowMinIsr "below_min_isr" Alerts Cluster "production topics refuse writes, because too few replicas are in sync"
        so "Producers with acks=all cannot write to them. If an internal topic is named, commits fail too."
        fix "bring back the brokers named above. If you cannot, repeat the failover with --accept-fewer-replicas. For \
            a topic outside the mirror, lower its min.insync.replicas instead." runbook "failover-waits",

    // Of tiered logs.
    RemoteUnreachable "remote_unreachable" Fails Records "a broker cannot use the object store"
        explains LATE_UPLOADS
        so "Producers and failovers go on while the disks have room. But consumers may not get the records that only \
            the bucket has, and the disks or the bucket can grow."
        fix "remove the cause named above. `kagami-broker --config FILE --check` tries a broker's settings.",
    Loading "loading" Fails Records "restored compacted topics are still being downloaded"
        so "Clients of a partition wait until its leader has the whole log."
        fix "wait. If a download cannot go on, another finding names the cause.",
    UploadBehind "upload_behind" Warns Backup "uploads to the object store are behind"
        so "These records stay on the brokers' disks, and no restore point has them."
        fix "remove the cause named above. If none is named, check the speed of the store and \
            remote.log.manager.copy.max.bytes.per.second.",
    UploadsOff "uploads_off" Warns Backup "topics have records in the bucket, but no longer upload"
        so "Their newer records stay on the brokers' disks. If those are deleted or lost, you cannot restore them."
        fix "turn the uploads on again. If you have turned them off on purpose, this warning ends when the retention \
            has removed the records in the bucket.",
    NotInBackup "not_in_backup" Warns Backup "a rebuild would return topics empty"
        so "The restore points have the configs of these topics, but none of their records."
        fix "change the setting named above, unless you have left these topics out on purpose.",
    RestorePointOld "restore_point_old" Warns Backup "restore points are overdue"
        so "If newer records are deleted by mistake, you cannot restore them."
        fix "remove the cause named above. The unfenced broker with the lowest id writes the points.",
    RestorePointUnreadable "restore_point_unreadable" Fails Backup "the newest restore point cannot be read"
        so "A restore would have to use an older point, which can lack the newest records."
        fix "stop whatever deletes, changes or denies objects in the bucket. Then wait for the next point, or restart \
            the unfenced broker with the lowest id to get one at once.",
    RestoreWindowTooLong "restore_window_too_long" Warns Backup
        "the restore window needs more points than the cluster can list"
        so "While the list is full, the cluster accepts no new point. You could not restore the records of that time."
        fix "raise remote.log.restore.interval.ms or lower remote.log.restore.window.ms at each broker, and restart \
            it.",
    RecordsForgotten "records_forgotten" Warns Backup "the bucket has records that are missing in their topics"
        so "The metadata or the disks went back to an older state. The bucket may have the only copy of these records, \
            and keeps them for now."
        fix "if a readable point has them, restore them as a new topic before you adopt their owner. To give up the \
            others, adopt the owner with --accept-loss.",
    EarlierBackup "earlier_backup" Warns Backup "the bucket has an earlier backup that this cluster does not continue"
        so "That backup may have the only copy of records that the source has deleted since."
        fix "get these records back as the runbook describes. To give them up, adopt their owner with --accept-loss."
        runbook "backup-lost",
    RecordsWiped "records_wiped" Warns Backup "topics have lost most of their records"
        so "The bucket keeps these records only until the restore point named above expires."
        fix "if that was a mistake, restore the records before then. If it was on purpose, this warning ends with \
            that point." runbook "records-deleted",
    Rebuilding "rebuilding" Fails Cluster "the rebuild from a restore point has not finished"
        so "Consumer groups cannot work yet, and the cluster writes no restore point."
        fix "wait, or remove the cause named above. If you cannot, repeat the rebuild in new directories, with \
            other brokers or from another point.",
    SweepStopped "sweep_stopped" Warns Backup "unused objects are not being deleted from the bucket"
        so "Objects that no log uses stay in the bucket, and cost money." fix "remove the cause named above.",
}
