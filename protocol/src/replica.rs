//! DescribeBatches (ours): asks a leader for the offsets and checksums of its batches, so that a replica can find where
//! its log differs before it truncates or copies. A Fetch would wrongly say that the follower has all earlier records.

use uuid::Uuid;

use crate::wire::structure;

structure! {
    pub struct DescribeBatchesRequest {
        topics: Vec<TopicToDescribe>,
    }

    pub struct TopicToDescribe {
        topic_id: Uuid,
        partitions: Vec<PartitionToDescribe>,
    }

    pub struct PartitionToDescribe {
        partition_index: i32,
        /// Answered only by who leads under exactly this epoch.
        current_leader_epoch: i32,
        /// From the batch that holds this offset, or the next one.
        from_offset: i64,
        most_batches: i32,
    }

    pub struct DescribeBatchesResponse {
        throttle_time_ms: i32,
        error_code: i16,
        topics: Vec<DescribedTopic>,
    }

    pub struct DescribedTopic {
        topic_id: Uuid,
        partitions: Vec<DescribedPartition>,
    }

    pub struct DescribedPartition {
        partition_index: i32,
        error_code: i16,
        log_start_offset: i64 = -1,
        log_end_offset: i64 = -1,
        /// Below it a cleaner may have dropped records.
        compacted_end_offset: i64 = -1,
        /// None: there is no batch between the asked offset and the log end.
        batches: Vec<DescribedBatch>,
    }

    pub struct DescribedBatch {
        base_offset: i64,
        last_offset: i64,
        leader_epoch: i32,
        /// The four bytes of the CRC-32C.
        crc: i32,
    }
}
