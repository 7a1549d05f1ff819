//! Ends the pause of a mirror.

use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::Refusal;

use super::{Procedure, pending_topics, topics_where};
use crate::control::mirror::operation::context::{Deciding, asker_of};
use crate::control::mirror::permissions::May;
use crate::control::mirror::topics::pause_and_drill::resume;

pub struct Resume;

impl Procedure for Resume {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| topic.is_copy_in(&operation.mirror));
        operation.topics.extend(pending_topics(image, &operation.mirror));
    }

    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        Ok(resume(deciding.image, &asker_of(operation), deciding.wall_ms, &operation.mirror)?)
    }
}
