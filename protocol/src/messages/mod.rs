//! Kafka's messages. Those whose newest version `kafka-protocol` doesn't know yet, or to which we add a
//! version, are ours and stand in front of its own: same names, same fields, same setters.

pub use kafka_protocol::messages::*;

pub mod add_raft_voter_request;
pub mod api_versions_request;
pub mod create_topics_request;
pub mod delete_groups_response;
pub mod describe_log_dirs_response;
pub mod describe_share_group_offsets_response;
pub(crate) mod offsets_by_topic_id;
pub mod share_delivery;
pub mod share_group_state;
mod txn_offset_commit;
pub mod write_txn_markers_request;

pub use add_raft_voter_request::AddRaftVoterRequest;
pub use api_versions_request::ApiVersionsRequest;
pub use create_topics_request::CreateTopicsRequest;
pub use delete_groups_response::DeleteGroupsResponse;
pub use describe_log_dirs_response::DescribeLogDirsResponse;
pub use describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
pub use share_delivery::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
pub use share_group_state::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse, ReadShareGroupStateRequest, ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, WriteShareGroupStateRequest,
    WriteShareGroupStateResponse,
};
pub use txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
pub use write_txn_markers_request::WriteTxnMarkersRequest;
