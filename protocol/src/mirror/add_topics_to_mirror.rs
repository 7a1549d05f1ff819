//! AddTopicsToMirror: topics begin to be mirrored, or begin again. The KIP's response has one result for
//! the whole call; one for each topic follows in a tagged field.

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::wire::structure;

/// Whether an Add is a failback, and for which topics it may then truncate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailbackPolicy {
    NoFailback = -1,
    /// The chains of writers must show that the source took over last.
    SourceTookOverLast = 0,
    /// Topics without a chain of writers pass too.
    AlsoUnrecorded = 1,
    /// All topics pass (`--force`).
    Forced = 2,
}

structure! {
    pub struct AddTopicsToMirrorRequest {
        topics: Vec<TopicState>,
    }
    tagged {
        /// Also for partitions that wait uncut: cut to 0 and copy again (`mirror add --recopy`).
        0 => recopy: bool,
        /// Records that were written here, and that the source does not have, may be deleted
        /// (`mirror add --delete-local-records`).
        1 => delete_local_records: bool,
        /// Topics that the mirror copies already count as done, so that an expression may be given again.
        2 => skip_mirrored: bool,
        3 => command: super::CommandNote,
        /// Only records that were written here after the newest failover may be deleted (`failover --undo`).
        4 => undo: bool,
        /// If a leader cannot save the records of its cut, the leader cuts all the same (`--no-salvage`).
        5 => no_salvage: bool,
        /// Records below the source's log start may go, although retention here would keep them
        /// (`--delete-older-records`). Only the broker that takes the request reads this field.
        6 => delete_older_records: bool,
        /// If the request only prepares: the mirror that will get the topics. The client needs ALTER on that mirror.
        7 => prepares_for: StrBytes,
        /// The answer of PlanMirror to which a person has agreed. The flags then allow no more than that plan deletes.
        8 => shown: Option<Vec<super::plan_mirror::PlannedTopic>>,
        /// The code of a [`FailbackPolicy`]. Only the broker that takes the request reads this field.
        40 => failback: i8 = -1,
    }

    pub struct TopicState {
        /// Zero: not known.
        topic_id: Uuid,
        topic_name: TopicName,
        mirror_name: Option<StrBytes>,
    }

    pub struct AddTopicsToMirrorResponse {
        throttle_time_ms: i32,
        topic_id: Uuid,
        error_code: i16,
        error_message: Option<StrBytes>,
    }
    tagged {
        /// In the order of the request.
        0 => topics: Vec<TopicResult>,
    }

    pub struct TopicResult {
        topic_id: Uuid,
        topic_name: TopicName,
        error_code: i16,
        error_message: Option<StrBytes>,
    }
}

impl AddTopicsToMirrorRequest {
    /// An unknown positive code gets the strictest policy.
    pub fn failback_policy(&self) -> FailbackPolicy {
        match self.failback {
            i8::MIN..=-1 => FailbackPolicy::NoFailback,
            1 => FailbackPolicy::AlsoUnrecorded,
            2 => FailbackPolicy::Forced,
            _ => FailbackPolicy::SourceTookOverLast,
        }
    }

    pub fn is_failback(&self) -> bool {
        self.failback_policy() != FailbackPolicy::NoFailback
    }

    /// A switchover has `__mirror_state` created before its fence, so that its last step needs no new topic.
    pub fn only_prepares(&self) -> bool {
        self.topics.is_empty() && !self.command.id.is_nil()
    }
}
