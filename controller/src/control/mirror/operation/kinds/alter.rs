//! Changes a mirror's configs, after the driver has checked what the change would delete.

use common::metadata::MetadataRecord;
use common::metadata::operations::MirrorOperation;
use kagami_mirror::reason::Refusal;

use super::Procedure;
use crate::control::mirror::operation::changes;
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::permissions::May;

pub struct Alter;

impl Procedure for Alter {
    fn apply(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &MirrorOperation,
        may: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        Ok(changes::alter(deciding, operation, may)?)
    }
}
