//! Adds topics to a mirror, which makes them read-only copies.

use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::Refusal;

use super::{Procedure, can_be_added, start_checks, topics_where};
use crate::control::mirror::operation::changes::make_copies;
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::permissions::May;

pub struct Add;

impl Procedure for Add {
    /// The driver narrows this list when it has compared the topics with the source.
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| can_be_added(topic, &operation.mirror));
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        may: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let changes = if operation.is_all { Vec::new() } else { self.apply(deciding, operation, may)? };
        start_checks(deciding, operation, changes)
    }

    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        make_copies(deciding, operation)
    }
}
