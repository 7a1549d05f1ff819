//! Synchronous mirroring (ours, ADR 74). With AlterSyncHold a copy asks its source to acknowledge writes only once they
//! are copied (a *hold*), or an operator ends that wait (a *lift*). With ConfirmCopies the copy's brokers tell the
//! source's leaders how far they have copied. Also what the status and a failover report of this.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::CommandNote;
use super::alter_fence::coded;
use super::arming::{DescribedArming, DescribedWatch};
use super::commits::SettledTransactions;
use super::operations::named;
use super::patterns::SyncPatterns;
use super::reason::DescribedReason;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

/// In a Fetch or a ListOffsets, with an empty value: a copy reads all that the ISR has, also in open transactions.
/// The guard of the decoders allows no number above 256 at the end of a request.
pub const READS_REPLICATED_TAG: i32 = 200;

named! {
    SyncMode {
        #[default]
        Off = 0 "off",
        Strict = 1 "strict",
        Fallback = 2 "fallback",
    }
    SyncState {
        #[default]
        Off = 0 "off",
        Joining = 1 "joining",
        InSync = 2 "in_sync",
        Unknown = 3 "unknown",
        Leaving = 4 "leaving",
    }
    AutomaticFailover {
        #[default]
        Off = 0 "off",
        Observe = 1 "observe",
        On = 2 "on",
    }
    HoldState {
        #[default]
        Holding = 0 "holding",
        Blocked = 1 "blocked",
        Lifted = 2 "lifted",
    }
}

coded! {
    HoldAction {
        /// Changes nothing.
        #[default]
        Look = 0,
        /// The copy asks for `hold`.
        Request = 1,
        /// An operator lets the source go on alone.
        Lift = 2,
        /// As `Lift`, and the hold gives up its topics.
        Delete = 3,
    }

    Confirmation {
        /// The leader has no hold of this mirror, or a newer hold than the copy knows.
        #[default]
        NotCounted = 0,
        Counted = 1,
        /// The copy has all that the leader had when it began to hold.
        CaughtUp = 2,
    }

    /// Why a broker of the source cannot read the anchor of the witness.
    AnchorTrouble {
        /// The broker has read the anchor, or has not tried yet.
        #[default]
        None = 0,
        /// The broker has no `witness.store.url`.
        NoStore = 1,
        /// The store does not answer, or refuses the broker.
        Unreachable = 2,
        /// The store answers, but lacks the anchor. It is another store, or it was emptied.
        NoAnchor = 3,
        /// For this broker, the store ignores `If-None-Match`.
        CreatesTwice = 4,
    }

    /// What a hold does about the topics that fit the mirror's patterns.
    PatternState {
        /// The source is below metadata level 4, or this is not its controller's answer to a `Look`.
        #[default]
        NotTold = 0,
        /// The hold has no patterns.
        Missing = 1,
        /// A fitting topic is outside the hold, or a new one might be.
        Partial = 2,
        /// The hold has each fitting topic, and will take each new one.
        Covered = 3,
    }
}

structure! {
    pub struct AlterSyncHoldRequest {
        action: HoldAction,
        /// An operator may leave it empty if only one cluster has a mirror of that name.
        copy_cluster_id: StrBytes,
        /// The mirror at the copy.
        mirror_name: StrBytes,
        hold: Option<WantedHold>,
        validate_only: bool,
        command: CommandNote,
    }
    tagged {
        /// Only 1 means yes.
        89 => despite_failover: i8 = -1,
        /// Lift although the witness gives no result, because the standby cannot fail over by itself (ADR 149).
        149 => standby_is_disarmed: bool,
    }

    pub struct WantedHold {
        id: i64 = -1,
        mode: SyncMode,
        timeout_ms: i32,
        /// The newest lift that the copy knows. -1: none.
        lift_seen: i64 = -1,
        topics: Vec<Uuid>,
        /// The copy has taken these topics over. They stay in the hold if they are in it, and never join it.
        failed_over: Vec<Uuid>,
    }
    tagged {
        0 => patterns: Option<SyncPatterns>,
        /// The copy adds no topic now. So `patterns` stay in the hold if it has any, and never join it.
        1 => are_patterns_stopped: bool,
        /// New topics that the patterns have put into the hold, and that the copy will not take.
        2 => declined: Vec<Uuid>,
        /// Those of `failed_over` that the copy has deleted since.
        3 => deleted: Vec<Uuid>,
        /// Null: the mirror has never had a witness.
        4 => witness: Option<WitnessTerm>,
    }

    /// The witness's part of a request or of a hold (ADR 149).
    pub struct WitnessTerm {
        term: Uuid,
        mode: AutomaticFailover,
        folder: Uuid,
        timeout_ms: i32,
        /// In a request: the sync period that the source was last known to hold. Zero: none.
        replaces: Uuid,
        /// In a hold: the source was restored, and has accepted no request since.
        is_restored: bool,
    }

    pub struct AlterSyncHoldResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        cluster_id: StrBytes,
        /// After the action, also after a refused `Request`. Null: there is none, or a right is missing.
        hold: Option<DescribedHold>,
    }

    pub struct DescribedHold {
        copy_cluster_id: StrBytes,
        mirror_name: StrBytes,
        id: i64 = -1,
        mode: SyncMode,
        timeout_ms: i32,
        /// -1: the hold is not lifted.
        lift: i64 = -1,
        is_lifted_by_force: bool,
        /// Those that the client may see.
        topics: Vec<DescribedHeldTopic>,
        hidden_topics: i32,
        /// Of the partitions that the broker leads which answers. -1: a controller answers.
        blocked_partitions: i32 = -1,
        /// Topics outside the hold that recent transactions of the broker have used together with held topics.
        mixed_topics: Vec<StrBytes>,
    }
    tagged {
        /// The partitions that the broker leads, and for which the copy has confirmed nothing to this leader.
        0 => unconfirmed_partitions: i32,
        1 => pattern_state: PatternState,
        /// The topics of `blocked_partitions` that the client may see. An older broker names none.
        2 => blocked_topics: Vec<StrBytes>,
        /// Null: the request had none, or the source is below metadata level 5.
        3 => witness: Option<WitnessTerm>,
        /// The source has won the sync period before the lift.
        4 => is_lift_granted: bool,
        /// Since the copy's last ConfirmCopies to this broker. `i64::MAX`: none came. -1: a controller or an older broker.
        5 => copy_silent_ms: i64 = -1,
        /// For `include_served`: each held topic of which this broker leads a partition.
        6 => served: Vec<ServedTopic>,
        /// Null: automatic failover is off, or a controller answers.
        10 => watch: Option<DescribedWatch>,
    }

    pub struct ServedTopic {
        /// Empty: the client may not see it.
        name: StrBytes,
        /// Since the copy last showed that it could confirm a record, for the partition that has waited longest.
        ms_ago: i64,
    }

    /// The partitions of a topic whose next record the copy could confirm.
    pub struct RollOfTopic {
        topic_id: Uuid,
        partitions: Vec<i32>,
    }

    pub struct DescribedHeldTopic {
        name: StrBytes,
        topic_id: Uuid,
        /// At the hold's record. Later partitions are held from their beginning.
        partitions_at_start: i32,
        partitions: i32,
    }
    tagged {
        /// The patterns have put it into the hold, and no request has named it yet.
        0 => is_new: bool,
    }

    pub struct ConfirmCopiesRequest {
        copy_cluster_id: StrBytes,
        mirror_name: StrBytes,
        /// The newest request that the copy's broker knew before it read the offsets.
        request_id: i64 = -1,
        partitions: Vec<CopiedPartition>,
    }
    tagged {
        0 => question: Option<StandbyQuestion>,
        /// The sender answers `wants_roll` with a `roll` in a later request.
        1 => gives_roll: bool,
        2 => roll: Vec<RollOfTopic>,
    }

    /// With a witness, each broker of the standby asks each broker of the source whether it is alive (ADR 149).
    pub struct StandbyQuestion {
        /// For so long, no broker of the source has answered the asking broker.
        unanswered_ms: i64,
        /// The broker reads the anchor of this folder before it answers. Such a question is no contact. Nil: no trial.
        trial_folder: Uuid,
    }

    pub struct SourceAnswer {
        cluster_id: StrBytes,
        /// The folder of the trial, or else of the hold, if this broker has read its anchor. Otherwise nil.
        anchored_folder: Uuid,
        trouble: AnchorTrouble,
    }

    pub struct CopiedPartition {
        topic_id: Uuid,
        partition_index: i32,
        /// The source's epoch under which the copy has checked its log.
        leader_epoch: i32 = -1,
        /// Of the copy.
        high_watermark: i64 = -1,
    }

    pub struct ConfirmCopiesResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// In the order of the request.
        partitions: Vec<ConfirmedPartition>,
    }
    tagged {
        /// Null: there was no question, a permission is missing, or the broker is older than this field.
        0 => answer: Option<SourceAnswer>,
        /// Somebody is asking whether writes would be acknowledged.
        1 => wants_roll: bool,
    }

    pub struct ConfirmedPartition {
        error_code: i16,
        /// The hold that the leader has applied. -1: none of this mirror.
        hold_id: i64 = -1,
        confirmation: Confirmation,
    }

    /// One node's part of `sync` in the status of a mirror.
    pub struct DescribedSync {
        mode: SyncMode,
        /// By the metadata alone, so never `Unknown`.
        state: SyncState,
        request_id: i64 = -1,
        /// The synchronous topics that the client may see.
        topics: Vec<StrBytes>,
        /// Null: a failover would move no synchronous topic, and none has done so.
        failover: Option<FailoverClaim>,
        /// What this broker's leaders or its coordinator wait for, or cannot hear.
        reason: Option<DescribedReason>,
        /// Only for `include_sync_progress`.
        progress: Vec<TopicProgress>,
    }
    tagged {
        0 => arming: Option<DescribedArming>,
    }

    /// The partitions of one synchronous topic that a broker of the copy leads.
    pub struct TopicProgress {
        topic_id: Uuid,
        /// Those that are near enough to the source for the source to begin to wait.
        close_behind: Vec<i32>,
        /// Those whose leader at the source has answered `CaughtUp` under `request_id`.
        caught_up: Vec<i32>,
    }
    tagged {
        /// Those of `caught_up` that have never had a record. An older broker names none.
        0 => empty: Vec<i32>,
    }

    /// What a broker of the standby would know as the mirror's next coordinator (ADR 149, W14).
    pub struct DescribedHandover {
        term: Uuid,
        is_armed: bool,
        /// Since the source's last answer before the coordinator made the handover.
        answered_ms_ago: i64,
    }

    pub struct FailoverClaim {
        /// False: not proven.
        nothing_lost: bool,
        /// The topics that `nothing_lost` speaks of.
        sync_topics: Vec<StrBytes>,
        /// Null: not known. Before the settling only the mirror's coordinator can tell.
        transactions: Option<SettledTransactions>,
    }
    tagged {
        /// `nothing_lost` also holds for the fitting topics that this cluster has never seen.
        0 => covers_patterns: bool,
        /// The failover has not begun, and `nothing_lost` holds only if it wins at the witness.
        1 => needs_witness: bool,
    }
}

impl AlterSyncHoldRequest {
    /// Whether an operator lets the source continue alone although the copy has taken over.
    pub fn despite_failover(&self) -> bool {
        self.despite_failover == 1
    }
}
