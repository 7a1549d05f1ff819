//! The start and the cancel of the operations that lead home to Apache Kafka, and the records of their steps (ADR 72).

use std::collections::HashSet;
use std::sync::Arc;

use common::ids::TopicId;
use common::metadata::commands::Effect;
use common::metadata::deleted_here::CARRY_OVER_LEVEL;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use common::metadata::pushes::{PushStage, PushStart, TopicPush};
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror::loss::Losses;
use common::mirror::operation::kinds;
use common::mirror::operation::switchover::{DEFAULT_PAUSE_MS, peer_name};
use common::mirror::operation::to_kafka::{self, Choice, is_sealed};
use common::mirror::reason::{Reason, ReasonCode, Refusal};
use protocol::ErrorCode;
use protocol::mirror::operations::{PushChange, StepProposal};
use uuid::Uuid;

use super::{Deciding, asker_of, switchover};
use crate::control::mirror::before_add::needed_state_topic;
use crate::control::mirror::cut_limits::cut_limits;
use crate::control::mirror::history::{self, Accepted};
use crate::control::mirror::mode::{after_addition, copied, known};
use crate::control::mirror::topics::{AddPermissions, INTERNAL_TOPICS, TopicState, add_topics};
use crate::control::mirror::{borrowed, every_partition_writable, start_points};
use crate::control::result::{ControlError, refuse};
use crate::control::topic::Randomness;
use crate::control::topic_epochs::removal;

/// Kafka counts its producer ids from 0, and never comes so far (ADR 7).
const LOWEST_PRODUCER_ID: i64 = 1 << 48;

fn invalid(why: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, why)
}

fn obstacle(image: &MetadataImage, operation: &MirrorOperation, topic: &TopicImage) -> Option<Reason> {
    let push = image.pushes.get(&topic.id);
    let (is_own, is_running) =
        (push.is_some_and(|push| push.mirror == operation.mirror), image.running_push(topic.id).is_some());
    let (code, why) = match operation.kind {
        _ if INTERNAL_TOPICS.contains(&&*topic.name) => (ReasonCode::Refused, "is internal"),
        _ if is_running && !is_own => (ReasonCode::OperationConflict, "is pushed by another mirror"),
        Kind::CancelPush => return None,
        _ if image.drilled_by(topic).is_some() => (ReasonCode::Drill, "holds the records of a drill"),
        _ if !every_partition_writable(topic) => {
            (ReasonCode::Refused, "is a read-only copy in Kagami, so there is nothing to fail back")
        }
        // Pads would make up for all holes since the push began, and no preview has counted them.
        Kind::FailbackToKafka
            if is_own && !operation.options.no_padding && push.is_some_and(|push| !push.padding) =>
        {
            (ReasonCode::Refused, "has been pushed without pads, so it needs --no-padding again")
        }
        Kind::SwitchoverToKafka if is_own && is_sealed(image, &operation.mirror, topic.id) => return None,
        _ if image.fences.contains_key(&topic.id) => (
            ReasonCode::OperationConflict,
            "is fenced by a switchover. Run that switchover again, or unfence",
        ),
        _ => return None,
    };
    Some(Reason::new(code, format!("topic '{}' {why}", topic.name)).of_topic(topic.name.clone()))
}

fn validate(image: &MetadataImage, operation: &MirrorOperation) -> Result<(), Refusal> {
    switchover::validate_options(operation)?;
    if operation.consent.carry_deletions_and_acls && image.metadata_level() < CARRY_OVER_LEVEL {
        let why = format!(
            "carrying over deletions and ACLs needs metadata level {CARRY_OVER_LEVEL}. When all nodes run the new \
             version, run `kagami quorum upgrade`"
        );
        return Err(Refusal::new(ErrorCode::UnsupportedVersion, why));
    }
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

pub(super) fn begin(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let (image, name) = (deciding.image, operation.mirror.clone());
    let configs = image.config(ConfigResourceType::Mirror, &name);
    let addresses = configs.and_then(|configs| configs.get("bootstrap.servers"));
    if let Some(addresses) = addresses.filter(|_| operation.options.peer_name.is_empty()) {
        operation.options.peer_name = peer_name(addresses);
    }
    if operation.options.duration_ms == 0 {
        operation.options.duration_ms = DEFAULT_PAUSE_MS;
    }
    validate(image, operation)?;
    let mut records = needed_state_topic(image, deciding.settings, deciding.random)?;
    let sealed = |id: Uuid| is_sealed(image, &name, TopicId(id));
    match operation.kind {
        Kind::FailbackToKafka if operation.topics.is_empty() => {
            let why = match copied(image, &name).next() {
                Some(_) => "Kagami still copies from Kafka, so there is nothing to fail back",
                None => "no topic of this source has been failed over to this cluster. Name the topics",
            };
            return Err(invalid(why.to_owned()));
        }
        // A repetition of a switchover that has ended.
        Kind::SwitchoverToKafka if operation.topics.is_empty() && copied(image, &name).next().is_some() => {
            operation.progress.state = State::Done;
        }
        Kind::SwitchoverToKafka if operation.topics.is_empty() => {
            return Err(Reason::new(ReasonCode::NotPushing, "run a failback to start it").into());
        }
        // Kafka takes the writes of these topics already, so they come first.
        Kind::SwitchoverToKafka if operation.topics.iter().any(|topic| sealed(topic.topic_id)) => {
            operation.topics.retain(|topic| sealed(topic.topic_id));
            operation.progress.step = Step::Sealed;
        }
        Kind::CancelPush => {
            let proposal = to_kafka::stop_push(operation, image);
            if !operation.validate_only {
                records.extend(of_step(deciding, operation, &proposal)?);
                let detail = "stops the push";
                let asker = asker_of(operation);
                records.extend(history::done(image, &asker, deciding.wall_ms, &name, "cancel", detail));
            }
            operation.progress = proposal.progress;
        }
        _ => {}
    }
    Ok(records)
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
    let mut records = borrowed::change(image, &operation.mirror, &proposal.borrow, deciding.wall_ms)?;
    for change in &proposal.pushes {
        records.extend(changed(image, deciding.random, operation, change)?);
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
        records.extend(history::accepted(image, &asker_of(operation), deciding.wall_ms, &change));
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

fn changed(
    image: &MetadataImage,
    random: &mut dyn Randomness,
    operation: &MirrorOperation,
    change: &PushChange,
) -> Result<Option<MetadataRecord>, ControlError> {
    let (topic_id, now) = (TopicId(change.topic_id), image.offset.next().0);
    let old = image.pushes.get(&topic_id).filter(|old| old.mirror == operation.mirror);
    let push = match (&change.starts, image.topic_by_id(topic_id)) {
        (Some(starts), Some(topic)) => {
            if let Some(reason) = obstacle(image, operation, topic) {
                return refuse(ErrorCode::InvalidRequest, reason.detail);
            }
            let numbered = |start: &PushStart| PushStart {
                id: if start.id < 0 { now } else { start.id },
                ..start.clone()
            };
            TopicPush {
                mirror: operation.mirror.clone(),
                id: old.map_or(now, |old| old.id),
                producer_id: old.map_or_else(|| fresh_producer_id(random), |old| old.producer_id),
                kafka_topic_id: change.kafka_topic_id,
                padding: !operation.options.no_padding,
                force: operation.options.force != 0 || old.is_some_and(|old| old.is_running() && old.force),
                takes_new_topics: operation.is_all
                    || old.is_some_and(|old| old.is_running() && old.takes_new_topics),
                stage: PushStage::Pushing,
                starts: starts.iter().map(numbered).collect(),
            }
        }
        _ => match old {
            Some(old) => TopicPush { stage: change.stage, ..TopicPush::clone(old) },
            None => return Ok(None),
        },
    };
    let is_news = old.is_none_or(|old| **old != push);
    Ok(is_news.then(|| MetadataRecord::TopicPush { topic_id, push: Some(Arc::new(push)) }))
}

fn fresh_producer_id(random: &mut dyn Randomness) -> i64 {
    // Each half has some fixed bits, at other places.
    let (high, low) = random.topic_id().0.as_u64_pair();
    LOWEST_PRODUCER_ID + ((high ^ low) >> 2) as i64
}

/// The last change of a switchover. The leaders cut no more than `progress.loss`, which the driver has compared with
/// Kafka. The leaders of the `replaced` topics have saved their logs.
pub(super) fn copy_again(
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
            deletions.extend(removal(image, topic));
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

/// The topics of a request that names none.
pub(super) fn is_meant(choice: &Choice<'_>, kind: Kind, topic: &TopicImage) -> bool {
    match kind {
        Kind::FailbackToKafka => choice.fails_back(topic),
        Kind::SwitchoverToKafka => choice.switches_over(topic),
        _ => choice.is_pushed(topic),
    }
}
