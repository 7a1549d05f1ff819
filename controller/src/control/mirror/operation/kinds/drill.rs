//! A test failover, which an undo ends.

use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};

use super::{Procedure, topics_where};
use crate::control::mirror::operation::changes::{accepted, remove, topic_states};
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::permissions::May;

pub struct Drill;

impl Procedure for Drill {
    /// No undo could make a topic a copy again if the source has deleted it.
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| {
            topic.is_copy_in(&operation.mirror) && !topic.is_orphan_in(&operation.mirror)
        });
    }

    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, mirror, topics) = (deciding.image, &*operation.mirror, topic_states(operation));
        let is_orphan = |name: &str| image.topic(name).is_some_and(|topic| topic.is_orphan_in(mirror));
        if let Some(orphan) = topics.iter().find(|asked| is_orphan(&asked.name)) {
            let why = "no undo could end a drill of this topic. Leave the topic out";
            return Err(Reason::new(ReasonCode::SourceDeleted, why).of_topic(orphan.name.as_str()).into());
        }
        accepted(&topics, remove(deciding, operation, &topics, false)?)
    }
}
