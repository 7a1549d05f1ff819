//! Takes back a failover or ends a drill: the topics become copies of the same source again.

use std::collections::HashSet;

use common::ids::TopicId;
use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::loss::{LossKind, Losses};
use kagami_mirror::operation::{kinds, shown};
use kagami_mirror::reason::Refusal;

use super::{Procedure, topics_where};
use crate::control::mirror::operation::changes::{Addition, accepted, add, topic_states};
use crate::control::mirror::operation::context::{Deciding, asker_of};
use crate::control::mirror::permissions::May;

pub struct Undo;

impl Procedure for Undo {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| {
            topic.mirror.as_ref().is_some_and(|of| of.mirror == operation.mirror)
        });
        let Some(drill) = image.mirrors.get(&operation.mirror).and_then(|known| known.mode.drill.as_ref())
        else {
            return;
        };
        // Other topics than those of the drill may have had a real failover.
        let drilled = HashSet::<_>::from_iter(&drill.topics);
        operation.topics.retain(|topic| drilled.contains(&TopicId(topic.topic_id)));
        if operation.note.ends_drill.is_nil() {
            operation.note.ends_drill = drill.id;
        }
    }

    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (mut kinds, mut shown) = (kinds(operation), shown(operation));
        // The leaders know an undo by this kind. Without consent, its limit is no record.
        if !kinds.has(LossKind::SinceFailover) {
            (kinds, shown) = (kinds.with(LossKind::SinceFailover, true), Some(Losses::default()));
        }
        let topics = topic_states(operation);
        let addition = Addition { topics: &topics, kinds, shown, skip_mirrored: true };
        accepted(&topics, add(deciding, &asker_of(operation), addition)?)
    }
}
