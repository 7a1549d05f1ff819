//! The fields for `failover --fence-source` (ADR 90). With AlterSiteRole the new production site asks its old source to
//! refuse writes, so that only one site accepts them. With ControlMirror it has the result recorded.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::alter_fence::coded;
use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

coded! {
    SourceKind {
        /// The source has not answered since the failover.
        #[default]
        Unknown = 0,
        Kagami = 1,
        Kafka = 2,
    }
}

structure! {
    pub struct SourceFenceRequest {
        /// All topics that shall be fenced. The asker's fences on other topics are lifted. Null: nothing changes.
        topics: Option<Vec<TopicToStop>>,
    }

    pub struct TopicToStop {
        topic_id: Uuid,
        /// The receiver's newest epoch in the topic's chain of writers, as the asker knows it. -1: not known.
        known_epoch: i64 = -1,
    }

    /// The numbers count topics after the change.
    pub struct SourceFenceAnswer {
        /// With the fences of any switchover. While this number stays, the asker need not name its topics again.
        all_fences: i32,
        /// Fenced for the asker.
        fenced: i32,
        /// Still writable, because the asker lacks a permission.
        denied: i32,
        /// Still writable, because the receiver has a newer claim.
        outranked: i32,
        /// A switchover holds them for now.
        held_by_switchover: i32,
        /// Still fenced, although the asker has not named them.
        unlifted: i32,
        /// A failback has made them copies of the asker.
        failed_back: Vec<Uuid>,
    }

    /// From a broker itself.
    pub struct SourceFenceReport {
        broker_epoch: i64 = -1,
        /// Of the order that the broker has worked on. -1: the broker only shows that the site was not down.
        version: i64 = -1,
        source: SourceKind,
        /// Why a topic is not fenced. Empty: nothing is in the way.
        trouble: StrBytes,
        /// Of a Kagami source.
        answer: Option<SourceFenceAnswer>,
    }
}
