//! GatherCommits, FetchCommits and ListOpenTransactions (ours). A source's transaction coordinator gathers the ranges
//! and group offsets of a commit, and a synchronous copy fetches them before the markers are written. A failover then
//! lists the open transactions at the copy, and commits those that the source had committed (ADR 75).

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::wire::structure;

structure! {
    /// Where the source's `__consumer_offsets` has the record of a group offset. A later record has a higher stamp.
    #[derive(Copy, Eq, Hash, PartialOrd, Ord)]
    pub struct OffsetStamp {
        /// A metadata offset. A topic that is made anew counts its epochs anew.
        topic_created_at: i64,
        leader_epoch: i32,
        offset: i64,
    }

    /// The records of one transaction in one partition. Other producers may have records between them.
    pub struct CommitPart {
        topic_id: Uuid,
        partition_index: i32,
        first_offset: i64,
        last_offset: i64,
    }

    pub struct CommitOffset {
        group_id: StrBytes,
        topic_id: Uuid,
        partition_index: i32,
        offset: i64,
        metadata: StrBytes,
        stamp: OffsetStamp,
    }

    /// From a transaction coordinator of the source to a replica there.
    pub struct GatherCommitsRequest {
        commits: Vec<CommitToGather>,
    }

    pub struct CommitToGather {
        producer_id: i64,
        /// As in the marker.
        producer_epoch: i16,
        coordinator_epoch: i32,
        copy_cluster_id: StrBytes,
        mirror_name: StrBytes,
        /// This field and the next tell how the sender sees the hold. A leader that sees it otherwise refuses.
        hold_id: i64,
        /// -1: the hold is not lifted.
        lift: i64 = -1,
        /// Of the hold's topics, and of `__consumer_offsets`.
        partitions: Vec<PartitionToGather>,
    }

    /// A deposed leader may lack records of the transaction. So the sender asks each member of the ISR.
    pub struct PartitionToGather {
        topic_id: Uuid,
        partition_index: i32,
        /// A broker that knows another epoch refuses. A follower adds nothing to the answer.
        partition_epoch: i32 = -1,
    }

    pub struct GatherCommitsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// In the order of the request.
        commits: Vec<GatheredCommit>,
    }

    pub struct GatheredCommit {
        /// With an error the lists say nothing, and the coordinator asks again.
        error_code: i16,
        /// The copy has confirmed their records.
        parts: Vec<CommitPart>,
        /// In the hold's topics.
        offsets: Vec<CommitOffset>,
        /// Other topics in which the transaction has offsets.
        mixed_topics: Vec<StrBytes>,
    }

    /// From the mirror's coordinator at the copy to each broker of the source.
    pub struct FetchCommitsRequest {
        copy_cluster_id: StrBytes,
        mirror_name: StrBytes,
        /// The newest request in an image in which the sender coordinated the mirror when it stored `stored`.
        request_id: i64 = -1,
        /// Commits of earlier answers that the journal now has.
        stored: Vec<Uuid>,
        /// How long the broker may wait for a commit, or for a change of `ended_partitions`.
        max_wait_ms: i32,
    }

    pub struct FetchCommitsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// The hold that the broker has applied. -1: none of this mirror.
        hold_id: i64 = -1,
        /// They come again until a request names them as stored.
        commits: Vec<DecidedCommit>,
        /// Of `__transaction_state`. 0: there is no such topic.
        transaction_partitions: i32 = -1,
        /// Those that the broker leads, and in which each commit from before `hold_id` is complete.
        ended_partitions: Vec<i32>,
    }

    pub struct DecidedCommit {
        /// New each time that a coordinator has gathered.
        id: Uuid,
        producer_id: i64,
        /// The hold's topics that the transaction has added.
        written_topics: Vec<Uuid>,
        parts: Vec<CommitPart>,
        offsets: Vec<CommitOffset>,
        /// Topics outside the hold in which the transaction has records or offsets.
        mixed_topics: Vec<StrBytes>,
    }

    /// From the mirror's coordinator at the copy to a leader there.
    pub struct ListOpenTransactionsRequest {
        topics: Vec<Uuid>,
    }

    pub struct ListOpenTransactionsResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// Those that the broker leads and serves.
        partitions: Vec<PartitionTransactions>,
    }

    pub struct PartitionTransactions {
        topic_id: Uuid,
        partition_index: i32,
        leader_epoch: i32 = -1,
        last_stable_offset: i64 = -1,
        /// Those that have no marker up to the log end.
        open: Vec<TransactionRange>,
    }

    #[derive(Copy, Eq, PartialOrd, Ord)]
    pub struct TransactionRange {
        producer_id: i64,
        first_offset: i64,
        last_offset: i64,
    }

    /// What a failover does with the transactions that are open in synchronous topics.
    pub struct SettledTransactions {
        /// This field and the next count transactions, not partitions. -1: not known.
        committed: i32 = -1,
        aborted: i32 = -1,
        /// Topics that are not synchronous, and that transactions of synchronous topics have used. Null: not known.
        mixed_topics: Option<Vec<StrBytes>>,
        /// These groups keep their own offsets, although the journal has newer ones.
        groups_in_use: Vec<StrBytes>,
    }
}

impl TransactionRange {
    /// The last batch names a transaction. Retention can take the first batch from one replica and not from another.
    pub fn is_same_transaction(&self, other: &TransactionRange) -> bool {
        (self.producer_id, self.last_offset) == (other.producer_id, other.last_offset)
    }
}
