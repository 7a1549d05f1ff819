//! After a switchover, the old source's leaders save the records that they truncate in a salvage file, and wait if they
//! cannot. Repeating the switchover with `no_salvage` does only one thing: it lets them truncate without that file.

use common::ids::TopicId;
use common::metadata::image::TopicImage;
use common::metadata::operations::{MirrorOperation, OperationTopic, State};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::awaits_cut_of;
use kagami_mirror::operation::loss::{LossKind, LossKinds};
use kagami_mirror::reason::Refusal;

use super::changes::{Addition, add, topic_states};
use super::context::{Deciding, asker_of};

fn waits(image: &MetadataImage, operation: &MirrorOperation, topic: &TopicImage) -> bool {
    topic.is_copy_in(&operation.mirror) && awaits_cut_of(operation.kind, image, topic)
}

/// These topics have no copy until their cut, so they come first if the request names no topics.
pub(super) fn prefer_waiting(image: &MetadataImage, operation: &mut MirrorOperation) {
    if !operation.consent.no_salvage {
        return;
    }
    let all = image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id));
    let waiting = all.filter(|topic| waits(image, operation, topic));
    let waiting =
        waiting.map(|topic| OperationTopic { name: topic.name.to_string().into(), topic_id: topic.id.0 });
    let waiting = Vec::from_iter(waiting);
    if !waiting.is_empty() {
        operation.topics = waiting;
    }
}

pub(super) fn is_meant(image: &MetadataImage, operation: &MirrorOperation) -> bool {
    let topics = || operation.topics.iter().map(|asked| image.topic_by_id(TopicId(asked.topic_id)));
    operation.consent.no_salvage
        && topics().all(|topic| topic.is_some_and(|topic| topic.is_copy_in(&operation.mirror)))
        && topics().flatten().any(|topic| waits(image, operation, topic))
}

/// The earlier operation goes on, and ends with the last cut.
pub(super) fn consent(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let topics = topic_states(operation);
    let kinds = LossKinds::only(LossKind::Unsaved);
    let addition = Addition { topics: &topics, kinds, shown: None, skip_mirrored: true };
    let added = add(deciding, &asker_of(operation), addition)?;
    for result in added.response {
        result?;
    }
    operation.progress.state = State::Done;
    Ok(if operation.validate_only { Vec::new() } else { added.records })
}
