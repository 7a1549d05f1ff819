//! StartMirrorOperation, DescribeMirrorOperations and CancelMirrorOperation (ours): a client starts, watches or cancels
//! an *operation*, such as a failback, which the cluster stores and finishes even if the client goes away (ADR 58).
//! Also the steps that the mirror's coordinator, the *driver*, proposes to the controller.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::alter_fence::coded;
use super::borrowed::BorrowChange;
use super::create_mirror::MirrorConfig;
use super::plan_mirror::StricterConfig;
use super::reason::DescribedReason;
use super::{AlterFenceRequest, CommandNote};
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

/// As `coded`. Each value also has a word, for JSON and for people.
macro_rules! named {
    ($($name:ident { $($(#[$about:meta])* $value:ident = $code:literal $word:literal,)* })*) => {$(
        coded! { $name { $($(#[$about])* $value = $code,)* } }

        impl $name {
            pub const ALL: &[$name] = &[$($name::$value,)*];

            pub fn name(self) -> &'static str {
                match self {
                    $($name::$value => $word,)*
                }
            }
        }
    )*};
}

pub(super) use named;

named! {
    Kind {
        #[default]
        Add = 0 "add",
        Failover = 1 "failover",
        /// Is done when its topics take writes. An `Undo` ends the drill itself.
        Drill = 2 "drill",
        Undo = 3 "undo",
        Failback = 4 "failback",
        Resume = 5 "resume",
        Alter = 6 "alter",
        SwitchoverSource = 7 "switchover_source",
        SwitchoverCopy = 8 "switchover_copy",
        Unfence = 9 "unfence",
        // In the other kinds the source of the mirror is Apache Kafka.
        SwitchoverFromKafka = 10 "switchover_from_kafka",
        /// Is done when all partitions push. The push goes on.
        FailbackToKafka = 11 "failback_to_kafka",
        SwitchoverToKafka = 12 "switchover_to_kafka",
        CancelPush = 13 "cancel_push",
        /// All copies of the mirror follow another cluster that has the same topics (ADR 92).
        ChangeSource = 14 "change_source",
    }
    Step {
        /// Nothing has changed yet.
        #[default]
        Checking = 0 "checking",
        /// The leaders make the topics writable.
        Releasing = 1 "releasing",
        /// The topics are read-only, and their leaders cut them.
        Preparing = 2 "preparing",
        // The other steps belong to a switchover.
        Ready = 3 "ready",
        Fenced = 4 "fenced",
        Confirmed = 5 "confirmed",
        Sealed = 6 "sealed",
        Cancelling = 8 "cancelling",
        /// A failback makes Kafka fit for the push: topics, partitions and configs.
        Opening = 9 "opening",
        /// The leaders begin to push.
        Starting = 10 "starting",
    }
    State {
        #[default]
        Running = 0 "running",
        Done = 1 "done",
        Failed = 2 "failed",
        Cancelled = 3 "cancelled",
    }
    PushStage {
        #[default]
        Pushing = 0 "pushing",
        /// A switchover waits, so the leaders store each window at once.
        Draining = 1 "draining",
        /// The leaders send nothing. They keep their windows and maps, from which a failback goes on.
        Stopped = 2 "stopped",
    }
    Repair {
        #[default]
        Nothing = 0 "nothing",
        /// The keys of Kafka's tail, and of transactions that reach into it.
        TailKeys = 1 "tail_keys",
        /// Each key whose newest record differs between both logs.
        AllKeys = 2 "all_keys",
    }
    ChangeKind {
        #[default]
        CreateTopic = 0 "create_topic",
        AddPartitions = 1 "add_partitions",
        SetConfig = 2 "set_config",
        RestoreConfig = 3 "restore_config",
        Records = 4 "records",
        Pads = 5 "pads",
        Repairs = 6 "repairs",
        Tombstones = 7 "tombstones",
        GroupOffsets = 8 "group_offsets",
        // The other kinds stand only in `KafkaPreview::carried`.
        DeleteRecords = 9 "delete_records",
        /// The group, or some of its offsets.
        DeleteGroup = 10 "delete_group",
        AddAcl = 11 "add_acl",
        RemoveAcl = 12 "remove_acl",
    }
}

coded! {
    /// What a failover does about the fence of its source, unless it asks for that fence (ADR 182).
    FenceRule {
        #[default]
        Nothing = 0,
        UnlessLeadersAnswer = 1,
        /// It withdraws a fence that the source does not have yet.
        Withdraw = 2,
    }
}

impl OperationOptions {
    /// The operator's choice. `None` is the default.
    pub fn choose_fence(&mut self, choice: Option<bool>) {
        (self.fence_source, self.fence_rule) = match choice {
            Some(true) => (true, FenceRule::Nothing),
            Some(false) => (false, FenceRule::Withdraw),
            None => (false, FenceRule::UnlessLeadersAnswer),
        };
    }
}

impl Kind {
    /// In a sentence, after "the".
    pub fn noun(self) -> &'static str {
        if self == Kind::ChangeSource { "change of source" } else { self.name() }
    }
}

structure! {
    pub struct StartMirrorOperationRequest {
        /// The same id means the same operation. Zero: the controller chooses.
        id: Uuid,
        mirror_name: StrBytes,
        kind: Kind,
        /// Null: all.
        topics: Option<Vec<OperationTopic>>,
        /// The operation ends after its checks, and changes no mirror and no topic.
        validate_only: bool,
        consent: OperationConsent,
        options: OperationOptions,
        /// `Alter`. A key without a value goes back to its default.
        configs: Vec<MirrorConfig>,
        /// Its `id` and its `drill_ms` do not count.
        command: CommandNote,
    }

    pub struct OperationTopic {
        name: StrBytes,
        /// Zero: not known.
        topic_id: Uuid,
    }

    /// Without a flag, the operation deletes nothing.
    pub struct OperationConsent {
        /// In an `Undo`: only the records that were written after the failover.
        delete_local_records: bool,
        recopy: bool,
        delete_older_records: bool,
        no_salvage: bool,
        /// The `loss` of a dry run. The flags then allow no more than that.
        up_to: Option<Vec<PartitionLoss>>,
    }
    tagged {
        /// `SwitchoverToKafka`: Kafka also gets the deletions, the shorter retentions and the ACLs of this cluster. Any
        /// switchover: the revocations are applied even if they are most of the ACLs.
        80 => carry_deletions_and_acls: bool,
        /// `Failover`: where too few replicas are in sync, the topics go on with those that are (ADR 96).
        96 => fewer_replicas: bool,
        /// `Failover`: it goes on even if the witness does not grant it (ADR 149).
        149 => two_writers: bool,
        /// A switchover: it applies no deletion and no revocation (ADR 184).
        184 => leave_deletions_and_acls: bool,
    }

    pub struct OperationOptions {
        /// Go on although the direction is in doubt. 0: no. 1: only for topics without writer epochs. 2: always.
        force: i8,
        /// The check does not wait for a silent source, or for a leader.
        fail_fast: bool,
        /// `Drill`: its planned length. A switchover: its longest pause. 0: the default.
        duration_ms: i64,
        /// This field and the next two belong to a switchover.
        move_clients: bool,
        accept_differences: bool,
        peer_name: StrBytes,
        /// `FailbackToKafka`: no pad fills a hole, so offsets fall at Kafka.
        no_padding: bool,
        /// `Failover`: synchronous topics are released without the journal, and all open transactions are aborted.
        no_settle: bool,
    }
    tagged {
        /// `ChangeSource`: the new source.
        92 => source_cluster_id: StrBytes,
        /// `Failover`: the old source is fenced as soon as it answers (ADR 90).
        96 => fence_source: bool,
        /// `Failover`: it claims nothing (ADR 123). Older controllers ignore this, so check the metadata level first.
        123 => detach: bool,
        /// `Failover` without `fence_source`. It is not stored.
        182 => fence_rule: FenceRule,
    }

    pub struct PartitionLoss {
        topic: StrBytes,
        topic_id: Uuid,
        partition: i32,
        /// Null: the end of the log stays.
        cut: Option<LostRange>,
        /// -1: not known.
        older_records: i64,
        stricter_configs: Vec<StricterConfig>,
    }

    /// -1: not known.
    pub struct LostRange {
        from: i64 = -1,
        end: i64 = -1,
        last_epoch: i32 = -1,
    }

    pub struct Progress {
        state: State,
        /// After the end: the last step.
        step: Step,
        /// What a running operation waits for, or why an operation has failed or was cancelled.
        reason: Option<DescribedReason>,
        /// Of a failed operation.
        error_code: i16,
        /// The partitions that lose records. Null: nobody has counted.
        loss: Option<Vec<PartitionLoss>>,
        /// This field and the next belong to a switchover.
        fence_version: i64 = -1,
        ticket: i64 = -1,
        /// Of an operation with Apache Kafka. Null: the check has not come so far.
        preview: Option<KafkaPreview>,
        /// Of a failover that moves synchronous topics. Before the end it tells what the end would.
        sync: Option<super::synchronous::FailoverClaim>,
    }
    tagged {
        /// What the check has counted and found. Null: nothing was counted, or the metadata level is below 4.
        85 => plan: Option<super::preview::PreviewSummary>,
        /// `Failback` and `SwitchoverSource`. Null: the driver has not read the first mirror yet.
        86 => inheritance: Option<Inheritance>,
        /// Of a switchover. The source reads it from the copy.
        89 => role_change: super::roles::RoleChange,
        /// A switchover or a failback of a whole mirror that has patterns. Only the other half is told this.
        91 => coverage: Option<super::patterns::Coverage>,
    }

    /// What a reverse mirror gets from the mirror of the other direction, when the operation makes its change.
    pub struct Inheritance {
        configs: Vec<MirrorConfig>,
        /// For the keys that it does not get.
        warnings: Vec<DescribedReason>,
    }

    pub struct KafkaPreview {
        topics: Vec<PreviewedTopic>,
        /// Each thing that the operation writes or changes at Kafka.
        changes: Vec<KafkaChange>,
        /// What an operator must know besides. Those that fail are the obstacles: all of them, not only the first.
        notes: Vec<PreviewNote>,
        /// Of a switchover, once the other side takes the writes. -1: not known.
        pause_ms: i64 = -1,
    }
    tagged {
        /// More `changes`. They stand apart, because older programs cannot read their kinds.
        80 => carried: Vec<KafkaChange>,
    }

    /// The counts are sums over the partitions. -1: not known.
    pub struct PreviewedTopic {
        name: StrBytes,
        partitions: i32,
        /// Offsets here that Kafka lacks.
        to_push: i64,
        /// Offsets of Kafka's tail.
        kept_there: i64,
        /// With the tombstones.
        repairs: i64,
        pads: i64,
        /// By partition: Kafka's offset minus the offset here.
        shifts: Vec<i64>,
        /// `SwitchoverToKafka`: the topic here is saved, deleted and copied whole.
        is_copied_whole: bool,
    }

    pub struct KafkaChange {
        kind: ChangeKind,
        /// The topic, the group, or the resource of an ACL.
        name: StrBytes,
        /// Words that follow the name.
        text: StrBytes,
    }

    pub struct PreviewNote {
        reason: DescribedReason,
        /// Only a client that may describe this group is told the note.
        group: Option<StrBytes>,
    }

    /// Where the push of one partition begins, as a failback has checked it.
    pub struct PushStart {
        /// The metadata offset at which the controller has recorded this start. A higher id begins the push anew.
        id: i64,
        /// Both logs are equal below it. A repeated failback keeps it, unless Kafka has lost records below it.
        shared_offset: i64,
        /// The first offset here to push.
        first_offset: i64,
        /// Kafka's records from here to `kafka_end` are its tail.
        tail_from: i64,
        /// Kafka's log end before the repairs.
        kafka_end: i64,
        /// The producer epoch of the repairs. Windows begin with the next.
        producer_epoch: i16,
        repair: Repair,
    }

    pub struct PushChange {
        topic_id: Uuid,
        stage: PushStage,
        /// By partition. Null: the starts stay. The controller gives each start with the id -1 a new id.
        starts: Option<Vec<PushStart>>,
        /// With `starts`: the id of the topic at Kafka.
        kafka_topic_id: Uuid,
    }

    pub struct DescribedOperation {
        id: Uuid,
        mirror_name: StrBytes,
        kind: Kind,
        validate_only: bool,
        /// As far as the client may see them.
        topics: Vec<OperationTopic>,
        principal: StrBytes,
        started_ms: i64,
        ended_ms: i64 = -1,
        /// Rises with each change of the operation.
        revision: i64,
        progress: Progress,
    }
    tagged {
        /// `Failover`: the old source is fenced, or will be when it answers.
        182 => fences_source: bool,
    }

    /// After an error, no operation was stored and nothing has changed.
    pub struct StartMirrorOperationResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// Tells more than `error_code`, if the state of the mirror is the cause.
        reason_code: Option<StrBytes>,
        refused_topic: Option<StrBytes>,
        operation: Option<DescribedOperation>,
    }

    pub struct DescribeMirrorOperationsRequest {
        /// Zero: all operations.
        id: Uuid,
        /// Null: of all mirrors.
        mirror_name: Option<StrBytes>,
        /// With `id`: the answer waits so long for the end, or for a revision above `seen_revision`.
        max_wait_ms: i32,
        seen_revision: i64 = i64::MAX,
    }
    tagged {
        /// A list has operations of that kind only for a client that can read them.
        92 => knows_change_of_source: bool,
    }

    pub struct DescribeMirrorOperationsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        operations: Vec<DescribedOperation>,
    }

    pub struct CancelMirrorOperationRequest {
        id: Uuid,
        /// Null: of any mirror.
        mirror_name: Option<StrBytes>,
    }

    pub struct CancelMirrorOperationResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        reason_code: Option<StrBytes>,
        operation: Option<DescribedOperation>,
    }

    /// From the driver, in ControlMirror. The controller commits all of it, or nothing.
    pub struct StepProposal {
        /// Zero: a running push takes new topics. Then only `borrow` and `pushes` count.
        id: Uuid,
        /// The revision of the step that this proposal follows.
        follows: i64,
        progress: Progress,
        /// Null: the topics stay.
        topics: Option<Vec<OperationTopic>>,
        /// The checks have passed, so the controller makes the change for which the operation stands.
        apply: bool,
        fence: Option<AlterFenceRequest>,
        borrow: Vec<BorrowChange>,
        pushes: Vec<PushChange>,
        /// With `apply`, in a `SwitchoverToKafka`: these topics are deleted, and are copied whole.
        replaced: Vec<Uuid>,
    }
}
