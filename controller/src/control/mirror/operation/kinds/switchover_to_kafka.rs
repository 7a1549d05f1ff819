//! Moves production back to Apache Kafka when a push has caught up, and makes the topics copies again.

use std::collections::HashSet;

use common::ids::TopicId;
use common::metadata::operations::{MirrorOperation, OperationTopic, State, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::kinds;
use kagami_mirror::operation::loss::Losses;
use kagami_mirror::operation::to_kafka::{Choice, is_sealed};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::ErrorCode;
use protocol::mirror::operations::StepProposal;
use uuid::Uuid;

use super::{Procedure, topics_where};
use crate::control::mirror::lookup::{copied, known};
use crate::control::mirror::operation::context::{Deciding, asker_of};
use crate::control::mirror::operation::{salvage_waiver, to_kafka};
use crate::control::mirror::permissions::May;
use crate::control::mirror::topics::cut_limits::cut_limits;
use crate::control::mirror::topics::membership::{AddPermissions, TopicState, add_topics};
use crate::control::mirror::topics::pause_and_drill::after_addition;
use crate::control::mirror::topics::start_points;
use crate::control::result::{ControlError, refuse};
use crate::control::tier::configs::keep_for_new_copy;
use crate::control::topic_epochs::removal;

pub struct SwitchoverToKafka;

impl Procedure for SwitchoverToKafka {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        let mirror = operation.mirror.clone();
        let choice = Choice::of(image, &mirror);
        operation.topics = topics_where(image, |topic| choice.switches_over(topic));
        salvage_waiver::prefer_waiting(image, operation);
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, name) = (deciding.image, operation.mirror.clone());
        if salvage_waiver::is_meant(image, operation) {
            return salvage_waiver::consent(deciding, operation);
        }
        let records = to_kafka::start(deciding, operation)?;
        let sealed = |topic: &OperationTopic| is_sealed(image, &name, TopicId(topic.topic_id));
        if operation.topics.is_empty() {
            if copied(image, &name).next().is_none() {
                return Err(Reason::new(ReasonCode::NotPushing, "run a failback to start it").into());
            }
            // This repeats a switchover that has ended.
            operation.progress.state = State::Done;
        } else if operation.topics.iter().any(sealed) {
            // Kafka takes the writes of these topics already, so they come first.
            operation.topics.retain(sealed);
            operation.progress.step = Step::Sealed;
        }
        Ok(records)
    }

    fn step(
        &self,
        deciding: &Deciding<'_>,
        before: &MirrorOperation,
        operation: &mut MirrorOperation,
        proposal: &mut StepProposal,
    ) -> Result<Vec<MetadataRecord>, ControlError> {
        note_pause(deciding.image, before, operation, deciding.wall_ms);
        if proposal.apply { copy_again(deciding, operation, &proposal.replaced) } else { Ok(Vec::new()) }
    }

    fn cancel(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        to_kafka::cancel(deciding, operation)
    }
}

/// The seal ends the pause that the fence has begun. Both times are of the controller's clock.
fn note_pause(
    image: &MetadataImage,
    before: &MirrorOperation,
    operation: &mut MirrorOperation,
    wall_ms: i64,
) {
    let seals = before.progress.step != Step::Sealed && operation.progress.step == Step::Sealed;
    let fence = operation.topics.iter().find_map(|topic| image.fences.get(&TopicId(topic.topic_id)));
    if let Some((fence, preview)) = fence.filter(|_| seals).zip(operation.progress.preview.as_mut()) {
        preview.pause_ms = wall_ms.saturating_sub(fence.since_ms).max(-1);
    }
}

/// The last change of a switchover. The leaders cut no more than `progress.loss`, which the driver has compared with
/// Kafka. The leaders of the `replaced` topics have saved their logs.
fn copy_again(
    deciding: &Deciding<'_>,
    operation: &MirrorOperation,
    replaced: &[Uuid],
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (image, mirror) = (deciding.image, &known(deciding.image, &operation.mirror)?.name);
    let replaced = HashSet::<_>::from_iter(replaced);
    let (mut topics, mut kept, mut deletions) = (Vec::new(), Vec::new(), Vec::new());
    for asked in &operation.topics {
        let topic_id = TopicId(asked.topic_id);
        let Some(topic) = image.topic_by_id(topic_id).filter(|_| is_sealed(image, mirror, topic_id)) else {
            return refuse(ErrorCode::InvalidUpdateVersion, "a topic is gone, or its fence was lifted");
        };
        let state = TopicState { topic_id, name: topic.name.to_string(), mirror: Some(mirror.to_string()) };
        if replaced.contains(&asked.topic_id) {
            deletions.extend(removal(topic));
            deletions.extend(keep_for_new_copy(image, &topic.name));
            let (topic, mirror) = (topic.name.clone(), Some(mirror.clone()));
            deletions.push(MetadataRecord::PendingMirrorTopic { topic, mirror });
        } else {
            kept.push(state.clone());
        }
        topics.push(state);
    }
    let no_salvage = operation.consent.no_salvage;
    let mut added = add_topics(
        image,
        &kept,
        AddPermissions { delete_local_records: true, no_salvage, ..AddPermissions::NONE },
    );
    let errors = added.response.iter().filter_map(|result| result.as_ref().err());
    if let Some(error) = errors.min_by_key(|error| error.code == ErrorCode::OperationNotAttempted) {
        return Err(error.clone());
    }
    let planned = Losses::of_list(operation.progress.loss.as_deref().unwrap_or_default());
    added.records.extend(cut_limits(image, &kept, kinds(operation), Some(&planned)));
    added.records.extend(deletions);
    added.records.extend(start_points::copy_whole(image, mirror, |id| replaced.contains(&id.0)));
    let mut asker = asker_of(operation);
    asker.note.verb = "switchover".into();
    Ok(after_addition(image, &asker, deciding.wall_ms, (&topics, true), added)?.records)
}
