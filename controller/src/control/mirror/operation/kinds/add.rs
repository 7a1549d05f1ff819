//! Adds topics to a mirror, which makes them read-only copies.

use common::config::mirror::topics::INCLUDE;
use common::metadata::operations::MirrorOperation;
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::Refusal;

use super::{Procedure, can_be_added, start_checks, topics_where};
use crate::control::mirror::history;
use crate::control::mirror::operation::changes::{alter, make_copies};
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::permissions::{May, rights_of};
use crate::control::result::ControlError;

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
        let mut records = make_copies(deciding, operation)?;
        records.extend(pattern_for_all(deciding, operation)?);
        history::renumber(deciding.image, &mut records);
        Ok(records)
    }
}

/// "All topics" includes those that the source gets later, as `--topic '.*'` does. The mirror's own patterns stay.
fn pattern_for_all(
    deciding: &Deciding<'_>,
    add: &MirrorOperation,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let configs = deciding.image.config(ConfigResourceType::Mirror, &add.mirror);
    if !add.is_all || configs.is_some_and(|configs| configs.contains_key(INCLUDE)) {
        return Ok(Vec::new());
    }
    let configs = [(INCLUDE.to_owned(), Some(".*".to_owned()))].into();
    let may = rights_of(deciding.image, deciding.settings, &add.principal, &add.address);
    alter(deciding, &MirrorOperation { configs, ..add.clone() }, &may)
}
