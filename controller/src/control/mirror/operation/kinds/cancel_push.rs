//! Stops a push to Apache Kafka.

use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::to_kafka::{Choice, stop_push};
use kagami_mirror::reason::Refusal;

use super::{Procedure, topics_where};
use crate::control::mirror::history;
use crate::control::mirror::operation::context::{Deciding, asker_of};
use crate::control::mirror::operation::to_kafka;
use crate::control::mirror::permissions::May;

pub struct CancelPush;

impl Procedure for CancelPush {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        let mirror = operation.mirror.clone();
        let choice = Choice::of(image, &mirror);
        operation.topics = topics_where(image, |topic| choice.is_pushed(topic));
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, name) = (deciding.image, operation.mirror.clone());
        let mut records = to_kafka::start(deciding, operation)?;
        let proposal = stop_push(operation, image);
        if !operation.validate_only {
            records.extend(to_kafka::of_step(deciding, operation, &proposal)?);
            let detail = "stops the push";
            let asker = asker_of(operation);
            records.push(history::done(image, &asker, deciding.wall_ms, &name, "cancel", detail));
        }
        operation.progress = proposal.progress;
        Ok(records)
    }

    fn cancel(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        to_kafka::cancel(deciding, operation)
    }
}
