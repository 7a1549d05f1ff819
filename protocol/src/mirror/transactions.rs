//! The parts of DescribeMirrors that name transactions which hold up group offsets, whose commit was refused, or which
//! a failover may have *torn*: committed in some partitions, and missing in others.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::wire::structure;

structure! {
    /// A transaction whose COMMIT lies below `offset` is whole in the mirror's topics.
    pub struct Horizon {
        topic_id: Uuid,
        partition_index: i32,
        offset: i64,
        /// All other transactions begin at or above this offset.
        stable_offset: i64,
    }

    pub struct CopiedCommit {
        producer_id: i64,
        producer_epoch: i16,
        first_offset: i64,
        /// Of the marker.
        last_offset: i64,
    }

    /// A transaction that is open at the source, and holds the group offsets back.
    pub struct AwaitedTransaction {
        topic: StrBytes,
        partition_index: i32,
        first_offset: i64,
        /// -1: the source does not tell.
        producer_id: i64 = -1,
        /// Null: the source does not tell, or the client may not see the id.
        transactional_id: Option<StrBytes>,
    }

    pub struct RefusedCommits {
        named: Vec<NamedCommit>,
        /// Those beyond the limit of the list, and those that the client may not see.
        more: i32,
    }

    pub struct NamedCommit {
        transactional_id: StrBytes,
        producer_id: i64,
        producer_epoch: i16,
        at_ms: i64,
    }
}
