//! PURE: which records and group offsets a drill has written, so that mirrors of third clusters get none (ADR 92).

use super::image::{MetadataImage, TopicImage};
use super::loss_kinds::LossKinds;

/// Whether the log may hold records that a cut will take: in a drill, and from its undo until the PREPARING cut. The
/// cuts at both ends of that time raise the leader epoch, so no fetch outlasts the answer that has allowed it.
pub fn are_records_withheld(image: &MetadataImage, topic: &TopicImage, partition: i32) -> bool {
    let Some(of) = topic.mirror.as_deref() else { return false };
    if of.removed {
        return image.drilled_by(topic).is_some();
    }
    let partition = usize::try_from(partition).ok().and_then(|index| topic.partitions.get(index));
    LossKinds::of_association(of).allows_a_cut()
        && partition.is_some_and(|it| it.mirror.preparing_cut.is_none())
}

/// Who has stored a group's offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetWriter {
    Mirror,
    /// With the metadata offset at which it began to use the group. `None`: the topic was writable at the commit.
    Client(Option<i64>),
}

/// An undo lowers the offsets of a test, and keeps them. The consumers of a test often outlive the undo.
pub fn is_left_by_test(topic: &TopicImage, writer: OffsetWriter) -> bool {
    let undo = topic.mirror.as_ref().filter(|of| of.undo && !of.removed);
    match (undo, writer) {
        (Some(undo), OffsetWriter::Client(began)) => began < Some(undo.association.0),
        _ => false,
    }
}
