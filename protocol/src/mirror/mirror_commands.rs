//! ControlMirror (ours): an operator pauses or resumes a mirror, or a broker has the controller record a step or a
//! fact. DescribeMirrorHistory (ours) lists past commands. Also what other messages say of commands, pauses and drills.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::wire::structure;

/// The values of `ControlMirrorRequest::action`.
pub mod action {
    pub const PAUSE: i8 = 0;
    pub const RESUME: i8 = 1;
    /// Tells the history how a command has ended.
    pub const REPORT_END: i8 = 2;
    /// Answers as DeleteMirror would, and changes nothing.
    pub const CHECK_DELETE: i8 = 3;
    /// Refuses if no drill can begin, and tells the drill that runs. A broker could tell an older state.
    pub const CHECK_DRILL: i8 = 4;
    /// Tells the history of a failover that has found its topics writable already.
    pub const CONFIRM_FAILOVER: i8 = 5;
    /// Only from a broker itself: what the end of an overdue pause would delete. `result` names a topic, and `missing`
    /// the loss. If both are empty, the pause ends.
    pub const REPORT_LOSS: i8 = 6;
    /// Only from a broker itself: the next step of an operation that the broker drives.
    pub const TAKE_STEP: i8 = 7;
    /// Only from a broker itself: changes the record of the configs that the mirror has borrowed at Apache Kafka.
    pub const BORROW: i8 = 8;
    /// Only from a broker itself: a client deletes group offsets in topics that have failed over.
    pub const NOTE_DELETIONS: i8 = 80;
    /// Only from a broker itself: what the source of the mirror has said of its role.
    pub const NOTE_ROLE: i8 = 89;
    /// Only from a broker itself: a bootstrap listener needs its first record, or shows that the site is running.
    pub const NOTE_LISTENER: i8 = 90;
    /// Only from a broker itself: what has become of the fence that a failover has ordered.
    pub const NOTE_FENCE: i8 = 96;
}

structure! {
    /// What a client says about the command to which a request belongs.
    pub struct CommandNote {
        /// The same for all requests of a command, and for its REPORT_END. Zero: no id.
        id: Uuid,
        verb: StrBytes,
        from_console: bool,
        /// RemoveTopicsFromMirror: above 0, the failover begins a drill of this length. The drill gets `id`.
        drill_ms: i64,
        /// AddTopicsToMirror: the request is refused unless this drill still runs. Zero: no condition.
        ends_drill: Uuid,
    }
    tagged {
        /// The number of the newest entry that the client saw in the history, or 0 if there was none. The controller
        /// refuses the request if an opposing command has a later entry. -1: no condition.
        0 => history_seen: i64 = -1,
    }

    pub struct ControlMirrorRequest {
        mirror_name: StrBytes,
        action: i8,
        validate_only: bool,
        command: CommandNote,
        /// PAUSE: how long, or -1 for no end. REPORT_END: how long the command took.
        duration_ms: i64 = -1,
        /// This field and the next two belong to REPORT_END.
        result: StrBytes,
        missing: StrBytes,
        report: StrBytes,
    }
    tagged {
        /// RESUME. Null: the end of the pause may delete nothing.
        0 => consent: Option<ResumeConsent>,
        /// TAKE_STEP.
        1 => proposal: Option<super::operations::StepProposal>,
        /// BORROW.
        60 => borrow: Vec<super::borrowed::BorrowChange>,
        /// NOTE_DELETIONS.
        80 => deleted_offsets: Vec<DeletedOffsets>,
        /// NOTE_ROLE.
        89 => heard: Option<super::roles::HeardRole>,
        /// NOTE_LISTENER.
        90 => listener: Option<super::roles::ListenerFacts>,
        /// NOTE_FENCE, which also uses `borrow`.
        96 => fence: Option<super::source_fence::SourceFenceReport>,
    }

    pub struct DeletedOffsets {
        topic_id: Uuid,
        group: StrBytes,
    }

    pub struct ResumeConsent {
        /// The copy may take the log start and the configs of its source, although they delete records.
        delete_older_records: bool,
        /// As in AddTopicsToMirror.
        shown: Option<Vec<super::plan_mirror::PlannedTopic>>,
    }

    pub struct ControlMirrorResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// False: nothing was left to do.
        changed: bool,
        /// The answer to PAUSE.
        pause: Option<Pause>,
        /// The answer to CHECK_DRILL.
        drill: Option<Drill>,
    }
    tagged {
        /// A refused PAUSE: the reason code, if the state of the mirror is the cause.
        87 => reason_code: Option<StrBytes>,
    }

    pub struct Pause {
        since_ms: i64,
        /// -1: until an operator resumes the mirror.
        until_ms: i64 = -1,
    }

    pub struct Drill {
        id: Uuid,
        since_ms: i64,
        /// The planned end. No node acts at this time.
        until_ms: i64,
        topics: Vec<Uuid>,
    }

    pub struct DescribeMirrorHistoryRequest {
        /// Null: all mirrors, also deleted mirrors.
        mirror_name: Option<StrBytes>,
    }
    tagged {
        /// The answer has `newest_number` in place of `entries`.
        0 => number_only: bool,
        /// The entries have `failover_report`.
        90 => include_reports: bool,
        /// The answer waits so long for the reports of failovers that have ended.
        91 => max_wait_ms: i32,
    }

    pub struct DescribeMirrorHistoryResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// Oldest first.
        entries: Vec<HistoryEntry>,
    }
    tagged {
        /// For `CommandNote::history_seen`. -1: not told.
        0 => newest_number: i64 = -1,
        /// The metadata level lets each new failover leave a report.
        90 => keeps_reports: bool,
        /// The controller's time, from which a reader takes the age of an entry. -1: not told.
        91 => now_ms: i64 = -1,
    }

    pub struct HistoryEntry {
        number: i64,
        command_id: Uuid,
        at_ms: i64,
        principal: StrBytes,
        address: StrBytes,
        from_console: bool,
        mirror_name: StrBytes,
        verb: StrBytes,
        detail: StrBytes,
        /// The first topics of the command, as far as the client may see them.
        topics: Vec<StrBytes>,
        result: StrBytes,
        took_ms: i64 = -1,
        missing: StrBytes,
        report: StrBytes,
    }
    tagged {
        /// All topics that this command was the last of its mirror to make writable, as far as they exist and the
        /// client may see them. Null: the entry does not tell.
        0 => released: Option<Vec<StrBytes>>,
        /// The cluster for which a fence was set or lifted. Empty in all other entries.
        1 => peer_cluster_id: StrBytes,
        /// The entry is the undo with which a drill has ended itself.
        2 => ends_drill: bool,
        /// The entry is a failover whose report is still to come.
        90 => awaits_report: bool,
        /// As far as the client may see it.
        91 => failover_report: Option<super::failover_report::FailoverReport>,
    }
}

impl ControlMirrorRequest {
    /// Whether this is a resume whose loss the cluster must count first.
    pub fn needs_count(&self) -> bool {
        let accepts_any =
            self.consent.as_ref().is_some_and(|it| it.delete_older_records && it.shown.is_none());
        self.action == action::RESUME && !accepts_any
    }
}
