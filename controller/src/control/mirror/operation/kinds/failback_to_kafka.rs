//! Starts a push, which copies the records since a failover back to Apache Kafka.

use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::to_kafka::Choice;
use kagami_mirror::reason::Refusal;

use super::{Procedure, topics_where};
use crate::control::mirror::lookup::copied;
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::operation::switchover::invalid;
use crate::control::mirror::operation::to_kafka;
use crate::control::mirror::permissions::May;

pub struct FailbackToKafka;

impl Procedure for FailbackToKafka {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        let mirror = operation.mirror.clone();
        let choice = Choice::of(image, &mirror);
        operation.topics = topics_where(image, |topic| choice.fails_back(topic));
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let records = to_kafka::start(deciding, operation)?;
        if operation.topics.is_empty() {
            let why = match copied(deciding.image, &operation.mirror).next() {
                Some(_) => "Kagami still copies from Kafka, so there is nothing to fail back",
                None => "no topic of this source has been failed over to this cluster. Name the topics",
            };
            return Err(invalid(why.to_owned()));
        }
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
