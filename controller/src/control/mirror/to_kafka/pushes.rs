//! The records of a push, which copies a topic's new records back to Apache Kafka (ADR 72).

use std::sync::Arc;

use common::ids::TopicId;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation};
use common::metadata::pushes::{PushStage, PushStart, TopicPush};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::to_kafka::is_sealed;
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::ErrorCode;
use protocol::mirror::operations::PushChange;

use crate::control::mirror::lookup::{INTERNAL_TOPICS, every_partition_writable};
use crate::control::result::{ControlError, refuse};
use crate::control::topic::Randomness;

/// Kafka counts its producer ids from 0, and never comes so far (ADR 7).
const LOWEST_PRODUCER_ID: i64 = 1 << 48;

pub fn obstacle(image: &MetadataImage, operation: &MirrorOperation, topic: &TopicImage) -> Option<Reason> {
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

pub fn changed_push(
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
