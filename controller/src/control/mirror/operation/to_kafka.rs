//! What the operations that fail back to Apache Kafka share (ADR 72). Kafka cannot mirror, so their steps store
//! *pushes*, in which this cluster's leaders produce to Kafka, and *borrowed* (temporarily changed) configs.

use std::collections::HashSet;

use common::metadata::commands::Effect;
use common::metadata::operations::{MirrorOperation, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::to_kafka;
use kagami_mirror::reason::Refusal;
use protocol::ErrorCode;
use protocol::mirror::operations::StepProposal;

use super::context::{Deciding, asker_of};
use super::switchover;
use crate::control::mirror::history::{self, Accepted};
use crate::control::mirror::state_topic::needed_state_topic;
use crate::control::mirror::to_kafka::borrowed_configs;
use crate::control::mirror::to_kafka::pushes::{changed_push, obstacle};
use crate::control::result::{ControlError, refuse};

fn validate(image: &MetadataImage, operation: &MirrorOperation) -> Result<(), Refusal> {
    switchover::validate_options(operation)?;
    for asked in &operation.topics {
        let Some(topic) = image.topic(asked.name.as_str()).filter(|topic| topic.id.0 == asked.topic_id)
        else {
            let why = format!("there is no topic '{}' here", asked.name.as_str());
            return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, why));
        };
        if let Some(reason) = obstacle(image, operation, topic) {
            return Err(reason.into());
        }
    }
    Ok(())
}

pub(super) fn start(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
) -> Result<Vec<MetadataRecord>, Refusal> {
    switchover::set_default_options(deciding.image, operation);
    validate(deciding.image, operation)?;
    Ok(needed_state_topic(deciding.image, deciding.settings, deciding.random)?)
}

/// The caller stores the operation.
pub(super) fn cancel(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let proposal = to_kafka::cancel(operation, deciding.image)?;
    let mut records = match &proposal.fence {
        Some(request) => switchover::change_fence(deciding.image, operation, request, deciding.wall_ms)?,
        None => Vec::new(),
    };
    records.extend(of_step(deciding, operation, &proposal)?);
    operation.progress = proposal.progress;
    Ok(records)
}

/// What a step does to borrowed configs and to pushes. `operation` is still at the step before.
pub(super) fn of_step(
    deciding: &mut Deciding<'_>,
    operation: &MirrorOperation,
    proposal: &StepProposal,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let image = deciding.image;
    let mut records = borrowed_configs::change(image, &operation.mirror, &proposal.borrow, deciding.wall_ms)?;
    for change in &proposal.pushes {
        records.extend(changed_push(image, deciding.random, operation, change)?);
    }
    if (operation.progress.step, proposal.progress.step) == (Step::Checking, Step::Opening) {
        let change = Accepted {
            mirror: &operation.mirror,
            verb: "push",
            topics: operation.topics.iter().map(|topic| topic.name.as_str()).collect(),
            released: Vec::new(),
            effect: Effect::Plain,
            remark: ", to Apache Kafka",
        };
        records.push(history::accepted(image, &asker_of(operation), deciding.wall_ms, &change));
    }
    Ok(records)
}

/// A running push takes new topics. No operation stands for that, so the image must still allow it.
pub(super) fn take_new_topics(
    deciding: &mut Deciding<'_>,
    proposal: &StepProposal,
    mirror: &str,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let image = deciding.image;
    let joining = to_kafka::joining(image, mirror).filter(|joining| {
        let ids = HashSet::<_>::from_iter(joining.topics.iter().map(|topic| topic.topic_id));
        let names = HashSet::<_>::from_iter(joining.topics.iter().map(|topic| topic.name.as_str()));
        proposal.pushes.iter().all(|change| ids.contains(&change.topic_id))
            && proposal.borrow.iter().all(|change| names.contains(change.topic.as_str()))
    });
    match joining {
        Some(mut joining) => {
            joining.progress.step = Step::Opening;
            of_step(deciding, &joining, proposal)
        }
        None => refuse(ErrorCode::InvalidUpdateVersion, "these topics no longer wait for the push"),
    }
}
