//! AlterFence (ours): asks a controller for one step of a switchover (ADR 59). At the source it sets, lifts or makes
//! permanent (*seals*) the fence. At the copy it makes, withdraws or uses the *ticket*, which allows one takeover.

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::CommandNote;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

/// The most bytes in the name or the id of the other cluster.
pub const LONGEST_NAME: usize = 1_000;

/// An enum that is one byte on the wire.
macro_rules! coded {
    ($($(#[$meta:meta])* $name:ident { $($(#[$about:meta])* $value:ident = $code:literal,)* })*) => {$(
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $name {
            $($(#[$about])* $value = $code,)*
        }

        impl Field for $name {
            const MIN_BYTES: usize = 1;
            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                match reader.i8()? {
                    $($code => Ok($name::$value),)*
                    other => Err(DecodeError::Malformed(format!("{other} is no {}", stringify!($name)))),
                }
            }
            fn write(&self, writer: &mut Writer<'_>) -> Result<(), EncodeError> {
                (*self as i8).write(writer)
            }
        }
    )*};
}

pub(super) use coded;

coded! {
    FenceAction {
        /// Changes nothing.
        #[default]
        Look = 0,
        /// Sets a fence, or joins the fence that stands.
        Set = 1,
        Close = 2,
        /// From `Closed` back to `Closing`, because a transaction is still open.
        Reopen = 3,
        /// Makes the fence of `version` permanent, and stores `ticket` in that fence.
        Seal = 4,
        /// A permanent fence is lifted only if the request names its `version` and its `ticket`.
        Lift = 5,
        /// At the copy: makes a ticket.
        Expect = 6,
        /// At the copy: ends the copying, if `ticket` still counts.
        TakeOver = 7,
        /// At the copy: no ticket that was made before counts any more.
        Withdraw = 8,
    }

    FenceStage {
        /// Only transactions that have begun may write and end. The fence lifts itself.
        #[default]
        Closing = 0,
        /// Leaders append nothing. The fence lifts itself.
        Closed = 1,
        Permanent = 2,
        /// The topic is a copy now. Brokers send its clients back to their bootstrap address for a while.
        Moved = 3,
        /// At the copy: the source's fence may be permanent. The version of this mark is the ticket.
        Expected = 4,
    }
}

structure! {
    pub struct AlterFenceRequest {
        action: FenceAction,
        /// The mirror at the copy, also in a request to the source.
        mirror_name: StrBytes,
        /// The other cluster.
        peer_cluster_id: StrBytes,
        /// What the operator calls the other cluster.
        peer_name: StrBytes,
        topics: Vec<TopicToFence>,
        version: i64 = -1,
        ticket: i64 = -1,
        /// `Set`: the longest pause. `Seal`: how long clients are sent away, or 0.
        duration_ms: i64,
        command: CommandNote,
    }

    pub struct TopicToFence {
        name: TopicName,
        topic_id: Uuid,
        /// `TakeOver`: the topic's highest leader epoch at the source.
        leader_epoch: i32 = -1,
    }

    pub struct AlterFenceResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        cluster_id: StrBytes,
        /// In the order of the request.
        topics: Vec<TopicStanding>,
    }

    pub struct TopicStanding {
        name: TopicName,
        topic_id: Uuid,
        /// 0: this cluster has no topic with that name and id.
        partitions: i32,
        highest_leader_epoch: i32 = -1,
        /// No mirror keeps a partition read-only. A fence may still stand.
        released: bool,
        /// The id of the cluster from which a mirror copies the topic. Empty before the first contact.
        copied_from: Option<StrBytes>,
        /// After the action.
        fence: Option<DescribedFence>,
    }
    tagged {
        /// The mirror whose drill has the topic.
        0 => drilled_by: Option<StrBytes>,
        /// Also after a failover, and after the deletion of that mirror.
        122 => last_mirror: Option<LastMirror>,
    }

    pub struct LastMirror {
        name: StrBytes,
        source_cluster_id: StrBytes,
        is_detached: bool,
    }

    pub struct DescribedFence {
        stage: FenceStage,
        version: i64 = -1,
        ticket: i64 = -1,
        mirror_name: StrBytes,
        peer_cluster_id: StrBytes,
        peer_name: StrBytes,
        since_ms: i64 = -1,
        until_ms: i64 = -1,
    }

    /// For ListMirrors.
    pub struct ListedFence {
        fence: DescribedFence,
        /// The topics that the client may see.
        topics: Vec<TopicToFence>,
    }
}
