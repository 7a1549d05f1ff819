//! A mirror's topic patterns, as it sends them to its source, so that a switchover or a synchronous mirror also covers
//! topics that have no copy yet (ADR 91).

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::operations::OperationTopic;
use crate::wire::structure;

structure! {
    /// The values of `mirror.topics.include` and `mirror.topics.exclude`.
    pub struct TopicFilter {
        include: StrBytes,
        exclude: StrBytes,
    }

    /// An operation takes the topics that fit these patterns, and not only those with which it began.
    pub struct Coverage {
        patterns: TopicFilter,
        /// Those topics of the operation that the patterns have brought.
        late: Vec<OperationTopic>,
        /// At the copy: the client that has started the operation lacks a permission on these topics.
        refused: Vec<Uuid>,
    }

    /// The new topics for which a strict source waits.
    pub struct SyncPatterns {
        patterns: TopicFilter,
        /// The value of `mirror.sync.topics`.
        sync_topics: StrBytes,
    }
}
