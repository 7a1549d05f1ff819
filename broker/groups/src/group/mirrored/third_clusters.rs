//! PURE: a mirror of another cluster gets no offset that a test has committed here (rules.md#drill-at-a-source).

use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::drill_writes::{OffsetWriter, are_records_withheld, is_left_by_test};
use protocol::ErrorCode;
use protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;

use crate::group::shard::{Committed, GroupShard};

fn writer(committed: &Committed) -> OffsetWriter {
    match committed.mirrored().client_use {
        _ if committed.is_copied => OffsetWriter::Mirror,
        Some(used) => OffsetWriter::Client(Some(used.began)),
        // Such a record has no tagged fields. As in `stored_use`, its client counts as a reader of the copy.
        None => OffsetWriter::Client(committed.expires_ms().map(|_| i64::MAX)),
    }
}

impl GroupShard {
    /// In a drill an error, because a missing offset would tell that mirror that the group has dropped it.
    pub(in crate::group) fn withhold_tests(
        &self,
        image: &MetadataImage,
        answer: &mut OffsetFetchResponseGroup,
    ) {
        let group = self.group(&answer.group_id);
        for told in &mut answer.topics {
            let Some(topic) = image.topic_by_id(TopicId(told.topic_id)).filter(|it| it.mirror.is_some())
            else {
                continue;
            };
            let offsets = group.and_then(|group| group.topics.get(&topic.name));
            told.partitions.retain_mut(|told| {
                if are_records_withheld(image, topic, told.partition_index) {
                    (told.committed_offset, told.error_code) = (-1, ErrorCode::OffsetNotAvailable.code());
                    return true;
                }
                let committed = offsets.and_then(|offsets| offsets.get(told.partition_index));
                !committed.is_some_and(|committed| is_left_by_test(topic, writer(&committed)))
            });
        }
    }
}
