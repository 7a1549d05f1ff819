//! ShareFetch and ShareAcknowledge: 2 renews locks (KIP-1222) and limits the records of an answer (KIP-1206).
//!
//! Kafka's schemas name the same structure differently in each message. Here the messages share it.

use bytes::Bytes;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::wire::structure;

structure! {
    pub struct ShareFetchRequest {
        group_id: Option<StrBytes>,
        member_id: Option<StrBytes>,
        /// 0 opens the session, -1 closes it.
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        /// 0: whole batches. 1: never more than `max_records`.
        share_acquire_mode: i8 [since 2],
        is_renew_ack: bool [since 2],
        topics: Vec<AskedTopic>,
        forgotten_topics_data: Vec<ForgottenTopic>,
    }

    pub struct ShareAcknowledgeRequest {
        group_id: Option<StrBytes>,
        member_id: Option<StrBytes>,
        share_session_epoch: i32,
        is_renew_ack: bool [since 2],
        topics: Vec<AskedTopic>,
    }

    pub struct AskedTopic {
        topic_id: Uuid,
        partitions: Vec<AskedPartition>,
    }

    pub struct AskedPartition {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }

    pub struct AcknowledgementBatch {
        first_offset: i64,
        last_offset: i64,
        /// One type for all offsets, or one for each: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
        acknowledge_types: Vec<i8>,
    }

    pub struct ForgottenTopic {
        topic_id: Uuid,
        partitions: Vec<i32>,
    }

    pub struct ShareFetchResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<FetchedTopic>,
        node_endpoints: Vec<NodeEndpoint>,
    }

    pub struct FetchedTopic {
        topic_id: Uuid,
        partitions: Vec<FetchedPartition>,
    }

    pub struct FetchedPartition {
        partition_index: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acknowledge_error_code: i16,
        acknowledge_error_message: Option<StrBytes>,
        current_leader: LeaderIdAndEpoch,
        records: Bytes,
        acquired_records: Vec<AcquiredRecords>,
    }

    pub struct AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }

    pub struct ShareAcknowledgeResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acquisition_lock_timeout_ms: i32 [since 2],
        responses: Vec<AcknowledgedTopic>,
        node_endpoints: Vec<NodeEndpoint>,
    }

    pub struct AcknowledgedTopic {
        topic_id: Uuid,
        partitions: Vec<AcknowledgedPartition>,
    }

    pub struct AcknowledgedPartition {
        partition_index: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        current_leader: LeaderIdAndEpoch,
    }

    pub struct LeaderIdAndEpoch {
        leader_id: i32,
        leader_epoch: i32,
    }

    pub struct NodeEndpoint {
        node_id: BrokerId,
        host: StrBytes,
        port: i32,
        rack: Option<StrBytes>,
    }
}
