//! DescribeDrain (ours): in a switchover, asks a broker where its logs end, which fence it has applied, and whether
//! transactions are open. The answers of both clusters show when writes have stopped and the copy has every record.

use kafka_protocol::messages::TopicName;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::alter_fence::TopicStanding;
use super::operations::{Kind, OperationTopic, Progress};
use crate::wire::structure;

structure! {
    pub struct DescribeDrainRequest {
        mirror_name: StrBytes,
        topics: Vec<TopicName>,
        /// If this broker copies the mirror's group offsets, the next round begins without a pause.
        hurry_group_offsets: bool,
    }
    tagged {
        /// The same for the mirror's ACLs.
        0 => hurry_acls: bool,
        /// The other cluster of a switchover asks, with the login of its mirror. Such a request hurries nothing.
        30 => switchover: Option<SwitchoverQuestion>,
    }

    pub struct SwitchoverQuestion {
        id: Uuid,
        /// Of the operation at the cluster that answers.
        kind: Kind,
        topics: Vec<OperationTopic>,
    }

    /// All fields are of one metadata offset. Both lists lack the topics that the client may not read.
    pub struct SwitchoverView {
        cluster_id: StrBytes,
        metadata_offset: i64 = -1,
        /// In the order of the question.
        topics: Vec<TopicStanding>,
        /// Null: this cluster has no such operation.
        progress: Option<Progress>,
        mirror_name: StrBytes,
        /// The topics of the operation.
        moved: Vec<Uuid>,
    }
    tagged {
        /// False: the broker is too old to tell `last_mirror` of the topics.
        122 => names_last_mirrors: bool,
    }

    pub struct DescribeDrainResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        /// This broker coordinates a transaction that has a partition of the topics, or cannot tell yet.
        has_transactions: bool,
        partitions: Vec<PartitionEnd>,
        /// Only the broker that copies the mirror's group offsets tells this.
        group_offsets: Option<super::describe_mirrors::GroupOffsets>,
    }
    tagged {
        /// Only after `hurry_acls`, and only the broker that coordinates the mirror tells this.
        0 => acls: Option<super::describe_mirrors::AclReport>,
        30 => switchover: Option<SwitchoverView>,
        /// One for each partition of `__transaction_state`, so that the asker notices a coordinator that is missing.
        31 => transaction_coordinators: Vec<KnownCoordinator>,
    }

    /// As the broker that answers knows it.
    #[derive(Copy, Eq, PartialOrd, Ord)]
    pub struct KnownCoordinator {
        leader_epoch: i32,
        is_this_broker: bool,
    }

    pub struct PartitionEnd {
        topic_id: Uuid,
        partition_index: i32,
        leader_epoch: i32 = -1,
        /// The leader has read the offsets after it had acted on this fence.
        fence_version: i64 = -1,
        /// A mirror has made its PREPARING cut, so the log holds only records of the source.
        is_prepared: bool,
        log_end_offset: i64 = -1,
        high_watermark: i64 = -1,
        last_stable_offset: i64 = -1,
        /// -1: the log is empty.
        last_batch_epoch: i32 = -1,
        /// Where the copy was released.
        release_offset: i64 = -1,
    }
}
