//! A switchover at the copy. It takes over when it has all records of the fenced source.

use common::metadata::image::TopicImage;
use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::Refusal;
use protocol::mirror::operations::StepProposal;

use super::{Procedure, topics_where};
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::operation::joining_topics;
use crate::control::mirror::operation::switchover::{self, can_take_over};
use crate::control::mirror::permissions::May;

pub struct SwitchoverCopy;

impl Procedure for SwitchoverCopy {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| can_take_over(image, &operation.mirror, topic));
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, name) = (deciding.image, operation.mirror.clone());
        let is_copy = |topic: &TopicImage| can_take_over(image, &name, topic);
        let records = switchover::start(deciding, operation, "a copy in this mirror", is_copy)?;
        operation.progress.coverage = joining_topics::coverage(image, operation);
        Ok(records)
    }

    fn reject_step(
        &self,
        deciding: &Deciding<'_>,
        current: &MirrorOperation,
        proposal: &StepProposal,
    ) -> Option<MirrorOperation> {
        joining_topics::with_refusals(deciding.image, deciding.settings, current, proposal)
    }

    fn cancel(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        switchover::cancel(deciding.image, operation, deciding.wall_ms)
    }

    /// Otherwise the topics that stay copies would keep their ticket, and the source could not lift its fence.
    fn give_way(&self, deciding: &mut Deciding<'_>, operation: &mut MirrorOperation) -> Vec<MetadataRecord> {
        self.cancel(deciding, operation).unwrap_or_default()
    }
}
