//! The messages with which operators and nodes run a *mirror*, which copies topics from a *source* cluster. The APIs of
//! KIP-1279 have one file each, with fields in the order of the KIP's schemas, all at version 0 and flexible. What we
//! add to them stands in tagged fields, so that the untagged bytes are the KIP's. "Ours" marks an API that the KIP
//! lacks.
//!
//! A *cut* is a truncation, a *release* makes a copy writable, and a *fence* makes a topic refuse writes. An
//! *association* is one period of a topic in a mirror. A *push* produces records back to Apache Kafka after a failover.
//! The *readiness check* tells an operator whether a failover would work. A missing number is -1, and times are
//! milliseconds since the epoch.

pub mod add_topics_to_mirror;
pub mod alter_fence;
pub mod arming;
pub mod borrowed;
pub mod check_mirror_source;
pub mod cluster_report;
pub mod commits;
pub mod copied_offsets;
pub mod create_mirror;
pub mod credentials;
pub mod cut_detail;
pub mod delete_mirror;
pub mod describe_drain;
pub mod describe_drill;
pub mod describe_mirrors;
pub mod evidence;
pub mod failover_report;
pub mod fingerprint;
pub mod last_mirrored_offsets;
pub mod list_mirrors;
pub mod list_source_topics;
pub mod mirror_commands;
pub mod operations;
pub mod patterns;
pub mod plan_mirror;
pub mod preview;
pub mod push_plan;
pub mod push_state;
pub mod read_mirror_states;
pub mod reason;
pub mod remove_topics_from_mirror;
pub mod roles;
pub mod source_fence;
pub mod synchronous;
pub mod tier;
pub mod transactions;
pub mod verify_mirror;
pub mod write_mirror_states;

pub use add_topics_to_mirror::{AddTopicsToMirrorRequest, AddTopicsToMirrorResponse};
pub use alter_fence::{AlterFenceRequest, AlterFenceResponse};
pub use check_mirror_source::{CheckMirrorSourceRequest, CheckMirrorSourceResponse};
pub use commits::{
    FetchCommitsRequest, FetchCommitsResponse, GatherCommitsRequest, GatherCommitsResponse,
    ListOpenTransactionsRequest, ListOpenTransactionsResponse,
};
pub use copied_offsets::CopiedOffsets;
pub use create_mirror::{CreateMirrorRequest, CreateMirrorResponse};
pub use credentials::{
    ExportScramCredentialsRequest, ExportScramCredentialsResponse, ImportScramCredentialsRequest,
    ImportScramCredentialsResponse,
};
pub use delete_mirror::{DeleteMirrorRequest, DeleteMirrorResponse};
pub use describe_drain::{DescribeDrainRequest, DescribeDrainResponse};
pub use describe_drill::{DescribeDrillRequest, DescribeDrillResponse};
pub use describe_mirrors::{DescribeMirrorsRequest, DescribeMirrorsResponse};
pub use last_mirrored_offsets::{LastMirroredOffsetsRequest, LastMirroredOffsetsResponse};
pub use list_mirrors::{ListMirrorsRequest, ListMirrorsResponse};
pub use list_source_topics::{ListSourceTopicsRequest, ListSourceTopicsResponse};
pub use mirror_commands::{
    CommandNote, ControlMirrorRequest, ControlMirrorResponse, DescribeMirrorHistoryRequest,
    DescribeMirrorHistoryResponse,
};
pub use operations::{
    CancelMirrorOperationRequest, CancelMirrorOperationResponse, DescribeMirrorOperationsRequest,
    DescribeMirrorOperationsResponse, StartMirrorOperationRequest, StartMirrorOperationResponse,
};
pub use plan_mirror::{PlanMirrorRequest, PlanMirrorResponse};
pub use preview::{PreviewMirrorOperationRequest, PreviewMirrorOperationResponse};
pub use read_mirror_states::{ReadMirrorStatesRequest, ReadMirrorStatesResponse};
pub use remove_topics_from_mirror::{RemoveTopicsFromMirrorRequest, RemoveTopicsFromMirrorResponse};
pub use roles::{AlterSiteRoleRequest, AlterSiteRoleResponse};
pub use synchronous::{
    AlterSyncHoldRequest, AlterSyncHoldResponse, ConfirmCopiesRequest, ConfirmCopiesResponse,
};
pub use verify_mirror::{VerifyMirrorRequest, VerifyMirrorResponse};
pub use write_mirror_states::{WriteMirrorStatesRequest, WriteMirrorStatesResponse};

#[cfg(test)]
mod golden;
