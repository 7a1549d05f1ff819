//! PURE: the fields that an offset in a copy stores beside Kafka's, so that a new coordinator still knows whether the
//! mirror or a client wrote it, and since when clients use the group (ADR 79).

use broker_coordinator::CoordinatorRecord;
use common::metadata::MetadataImage;
use protocol::ErrorCode;
use protocol::consumer_offsets::{ClientUse, OffsetValue};
use protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::mirror::copied_offsets::LogStart;

use super::admission::is_marked;
use super::stamps::copied_stamp;
use crate::group::offsets::tombstone;
use crate::group::shard::{Group, GroupShard};

/// Gives a value without Kafka's fields. `use_began`: of the present use of the group.
pub(in crate::group) fn stored_fields(
    image: &MetadataImage,
    use_began: Option<i64>,
    topic: &OffsetCommitRequestTopic,
    partition: &OffsetCommitRequestPartition,
) -> Result<OffsetValue, ErrorCode> {
    if is_marked(topic) {
        let log_start =
            LogStart::find(&partition.unknown_tagged_fields).map_err(|_| ErrorCode::InvalidRequest)?;
        let log_start = log_start.map_or(0, |log_start| log_start.0);
        let copied_stamp = copied_stamp(topic, partition)?;
        return Ok(OffsetValue { is_copied: true, log_start, copied_stamp, ..OffsetValue::default() });
    }
    let association = association_of_copy(image, &topic.name);
    let client_use = association.zip(use_began).map(|(association, began)| ClientUse { association, began });
    Ok(OffsetValue { client_use, ..OffsetValue::default() })
}

fn association_of_copy(image: &MetadataImage, topic: &str) -> Option<i64> {
    image.topic(topic)?.mirror.as_ref().filter(|of| !of.removed).map(|of| of.association.0)
}

impl GroupShard {
    /// The offset keeps its value and its age. `None`: it is a client's, or its record says this already.
    pub(in crate::group) fn gone_at_source(
        &self,
        group: &str,
        topic: &str,
        partition: i32,
    ) -> Option<CoordinatorRecord> {
        let committed = self.group(group)?.topics.get(topic)?.get(partition)?;
        if !committed.is_copied || committed.mirrored().is_gone_at_source {
            return None;
        }
        let value = OffsetValue { is_gone_at_source: true, ..committed.value() }.encode(None).ok()?;
        Some(CoordinatorRecord { value: Some(value), ..tombstone(group, topic, partition)? })
    }
}

impl Group {
    /// When the use began, if a client wrote the newest of the group's offsets in copies. `None`: the mirror wrote that
    /// offset, or it is older than the copy.
    pub(super) fn stored_use(&self, image: &MetadataImage) -> Option<i64> {
        let copies = self
            .topics
            .iter()
            .filter_map(|(topic, offsets)| Some((association_of_copy(image, topic)?, offsets)));
        let offsets =
            copies.flat_map(|(association, offsets)| offsets.iter().map(move |(_, one)| (association, one)));
        let (association, newest) = offsets.max_by_key(|(_, committed)| committed.record.offset)?;
        match newest.mirrored().client_use {
            Some(used) => (used.association == association).then_some(used.began),
            // Only a client asks for a retention of its own, and that version of the record has no tagged fields.
            None => newest.expires_ms().map(|_| association),
        }
    }
}
