//! TxnOffsetCommit: in version 6 topics have ids instead of names (KIP-1319).
//!
//! Topics and partitions have the same fields as in OffsetCommit. They have the same types here, so that one piece of
//! code stores both kinds of commits. The codecs below count the versions of TxnOffsetCommit.

use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::protocol::StrBytes;

use crate::error::{DecodeError, EncodeError};
use crate::wire::{Field, Reader, Writer, structure};

structure! {
    pub struct TxnOffsetCommitRequest {
        transactional_id: StrBytes,
        group_id: GroupId,
        producer_id: i64,
        producer_epoch: i16,
        generation_id_or_member_epoch: i32 [since 3] = -1,
        member_id: StrBytes [since 3],
        group_instance_id: Option<StrBytes> [since 3],
        topics: Vec<OffsetCommitRequestTopic>,
    }

    pub struct TxnOffsetCommitResponse {
        throttle_time_ms: i32,
        topics: Vec<OffsetCommitResponseTopic>,
    }
}

/// Each type with its fewest bytes, and its fields in wire order with the versions that have them.
macro_rules! codecs {
    ($($name:ident, $min_bytes:literal { $($field:ident: $versions:expr),* })*) => {$(
        impl Field for $name {
            const MIN_BYTES: usize = $min_bytes;

            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                let mut read = Self::default();
                $(if ($versions).contains(&reader.version) {
                    read.$field = Field::read(reader)?;
                })*
                reader.skip_tags()?;
                Ok(read)
            }

            fn write(&self, writer: &mut Writer<'_>) -> Result<(), EncodeError> {
                $(if ($versions).contains(&writer.version) {
                    Field::write(&self.$field, writer)?;
                })*
                writer.no_tags();
                Ok(())
            }
        }
    )*};
}

codecs! {
    OffsetCommitRequestTopic, 3 { name: 0..=5, topic_id: 6.., partitions: 0.. }
    OffsetCommitRequestPartition, 14 {
        partition_index: 0.., committed_offset: 0.., committed_leader_epoch: 2.., committed_metadata: 0..
    }
    OffsetCommitResponseTopic, 3 { name: 0..=5, topic_id: 6.., partitions: 0.. }
    OffsetCommitResponsePartition, 6 { partition_index: 0.., error_code: 0.. }
}
