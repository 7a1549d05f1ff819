//! What is fuzzed.

mod access;
mod acls;
mod batch_samples;
mod checkpoint;
mod copied_offsets;
mod fetch_tags;
mod group_records;
mod http_headers;
mod index;
mod kafka_metadata;
mod kafka_tail;
mod log;
mod log_files;
mod login;
mod message_samples;
mod metadata;
mod metadata_samples;
mod mirror_state;
mod node_name;
mod object_store;
mod offset_hints;
mod own;
mod properties;
mod quorum_store;
mod record_batch;
mod request;
mod response;
mod restore_point;
mod share_records;
mod standby_file;
mod tier_proposal;
mod tls_store;
mod transaction_state;
mod verify_bookmark;
mod window_bound;

use super::Target;
pub use own::OWN_TESTS;

pub struct TargetEntry {
    pub name: &'static str,
    pub make: fn() -> Box<dyn Target>,
}

/// The slow ones first, so that they do not run alone at the end.
pub const TARGETS: &[TargetEntry] = &[
    TargetEntry { name: "log", make: || Box::new(log::Logs::new()) },
    TargetEntry { name: "properties", make: || Box::new(properties::PropertyFiles) },
    TargetEntry { name: "window-bound", make: || Box::new(window_bound::WindowBounds) },
    TargetEntry { name: "standby-file", make: || Box::new(standby_file::StandbyFiles) },
    TargetEntry { name: "record-batch", make: || Box::new(record_batch::RecordBatches::new()) },
    TargetEntry { name: "index", make: || Box::new(index::Indexes::new()) },
    TargetEntry { name: "checkpoint", make: || Box::new(checkpoint::Checkpoints::new()) },
    TargetEntry { name: "metadata", make: || Box::new(metadata::Metadata::new()) },
    TargetEntry { name: "request", make: || Box::new(request::Requests::new()) },
    TargetEntry { name: "login", make: || Box::new(login::Logins::new()) },
    TargetEntry { name: "response", make: || Box::new(response::Responses) },
    TargetEntry { name: "mirror-state", make: || Box::new(mirror_state::MirrorStates) },
    TargetEntry { name: "transaction-state", make: || Box::new(transaction_state::TransactionStates) },
    TargetEntry { name: "share-records", make: || Box::new(share_records::ShareRecords) },
    TargetEntry { name: "group-records", make: || Box::new(group_records::GroupRecords) },
    TargetEntry { name: "offset-hints", make: || Box::new(offset_hints::OffsetHints) },
    TargetEntry { name: "kafka-metadata", make: || Box::new(kafka_metadata::KafkaMetadata::default()) },
    TargetEntry { name: "kafka-tail", make: || Box::new(kafka_tail::KafkaTails) },
    TargetEntry { name: "tier-proposal", make: || Box::new(tier_proposal::TierProposals::new()) },
    TargetEntry { name: "tls-store", make: || Box::new(tls_store::TlsStores) },
    TargetEntry { name: "node-name", make: || Box::new(node_name::NodeNames) },
    TargetEntry { name: "http-headers", make: || Box::new(http_headers::HttpHeaders) },
    TargetEntry { name: "verify-bookmark", make: || Box::new(verify_bookmark::VerifyBookmarks) },
    TargetEntry { name: "access", make: || Box::new(access::SourceListings::default()) },
    TargetEntry { name: "acls", make: || Box::new(acls::PeerAcls) },
    TargetEntry { name: "object-block", make: || Box::new(object_store::CompressedBlocks) },
    TargetEntry { name: "object-pack", make: || Box::new(object_store::PackIndexes) },
    TargetEntry { name: "object-trailer", make: || Box::new(object_store::Trailers) },
    TargetEntry { name: "object-texts", make: || Box::new(object_store::Texts) },
    TargetEntry { name: "encrypted-object", make: || Box::new(object_store::EncryptedObjects::default()) },
    TargetEntry { name: "restore-point", make: || Box::new(restore_point::RestorePoints) },
    TargetEntry { name: "quorum-store", make: || Box::new(quorum_store::QuorumStore::new()) },
];
