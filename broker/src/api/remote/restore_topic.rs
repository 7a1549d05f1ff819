//! RestoreTopic: the broker reads the point and finds the ends, and the controller creates the topic.

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::{MetadataOffset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::tier::{PartitionTier, RestoredPartition, TierProposal, TopicRestore};
use common::process::concurrent::join_all;
use common::words::rfc3339;
use protocol::ErrorCode;
use protocol::restore::{MissingOffsets, RestoreTopicRequest, RestoreTopicResponse, Span};
use tokio::time::Instant;
use tracing::info;

use super::{Refusal, listed, objects, propose, time_limit};
use crate::api::BrokerContext;
use crate::tier::objects::Objects;
use crate::tier::paths::run_folder;
use crate::tier::points::ends::{Survey, survey};
use crate::tier::points::format::{PointName, is_tiered};
use crate::tier::points::reading::{StoredPoint, describe_listed};

const PARTITIONS_AT_ONCE: usize = 32;
const MOST_NAMED: usize = 1_000;
/// A preview may read batches for so long, to count the open transactions inside objects.
const COUNTING_TIME: Duration = Duration::from_secs(10);

pub(super) async fn handle(
    broker: &BrokerContext,
    request: &RestoreTopicRequest,
) -> Result<RestoreTopicResponse, Refusal> {
    let (image, new_id) = (broker.metadata.image(), TopicId(request.new_topic_id));
    let (topic, new_name) = (request.topic.as_str(), request.new_name.as_str());
    let exists = |name: &str| image.topic(name).is_some_and(|topic| topic.id != new_id);
    let (is_taken, is_deleted) = (exists(new_name), !exists(topic));
    if is_taken {
        let why =
            format!("the topic {new_name} exists. A restore creates a new topic, so choose another name");
        return Err(Refusal::new(ErrorCode::TopicAlreadyExists, why));
    }
    let name = match request.point {
        -1 if is_deleted => newest_with(broker, &image, topic).await?,
        -1 => {
            let why = format!(
                "{topic} still exists, so its newest restore point may lack the deleted records too. Name a point from \
                 before the deletion"
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, why));
        }
        point => listed(&image, point)?,
    };
    let objects = objects(broker)?;
    let point = StoredPoint::open(objects.store(), &name).await?;
    let time_ms = point.summary().await?.written_ms;
    let snapshot = point.snapshot().await?;
    let saved = snapshot.topic(topic).filter(|saved| is_tiered(&snapshot, saved.id));
    let saved = saved.ok_or_else(|| no_records(topic, name.offset, None))?;
    let mut restore = TopicRestore::of(&snapshot, saved, new_name, new_id);
    drop(snapshot);
    restore.replication_factor =
        restore.replication_factor.min(i16::try_from(image.brokers.len()).unwrap_or(i16::MAX));

    let before_ms = (request.before_ms >= 0).then_some(request.before_ms);
    let counting = if request.validate_only { COUNTING_TIME } else { Duration::ZERO };
    let count_until = Instant::now() + counting.min(time_limit(request.timeout_ms) / 2);
    let surveys = survey_all(&objects, &mut restore.partitions, before_ms, count_until).await?;
    if !restore.partitions.iter().any(|it| it.tier.as_ref().is_some_and(PartitionTier::has_ranges)) {
        return Err(no_records(topic, name.offset, before_ms));
    }
    let response = RestoreTopicResponse { time_ms, ..report(&restore, surveys) };
    propose(broker, TierProposal::RestoreTopic { restore, validate_only: request.validate_only }).await?;
    if !request.validate_only {
        info!(topic, new_name, point = name.offset.0, "restored a topic");
    }
    Ok(response)
}

fn no_records(topic: &str, point: MetadataOffset, before_ms: Option<i64>) -> Refusal {
    let limit = before_ms.map(|before_ms| format!(" from before {}", rfc3339(before_ms))).unwrap_or_default();
    let why = format!("the bucket has no records of {topic}{limit} for restore point {point}");
    Refusal::new(ErrorCode::ResourceNotFound, why)
}

async fn newest_with(
    broker: &BrokerContext,
    image: &MetadataImage,
    topic: &str,
) -> Result<PointName, Refusal> {
    let objects = objects(broker)?;
    let points = describe_listed(objects.store(), image, Some(topic)).await?;
    let newest = points.iter().rfind(|point| point.topic.is_some()).ok_or_else(|| {
        let why = format!("no restore point has a tiered topic {topic}");
        Refusal::new(ErrorCode::ResourceNotFound, why)
    })?;
    listed(image, newest.id)
}

async fn survey_all(
    objects: &Objects,
    partitions: &mut [RestoredPartition],
    before_ms: Option<i64>,
    count_until: Instant,
) -> Result<Vec<Survey>, Refusal> {
    let mut surveys = Vec::new();
    for partitions in partitions.chunks_mut(PARTITIONS_AT_ONCE) {
        let asked: Vec<_> =
            partitions.iter_mut().map(|it| survey(objects, it, before_ms, count_until)).collect();
        for found in join_all(asked).await {
            surveys.push(found?);
        }
    }
    Ok(surveys)
}

fn report(restore: &TopicRestore, surveys: Vec<Survey>) -> RestoreTopicResponse {
    let span = |tier: &PartitionTier| Span { start: tier.log_start.0, end: tier.remote_end.0 };
    let partitions = restore.partitions.iter().map(|it| it.tier.as_ref().map(span).unwrap_or_default());
    let mut response = RestoreTopicResponse {
        point: restore.point.0,
        partitions: partitions.collect(),
        ..Default::default()
    };
    let (mut producers, mut is_counted) = (BTreeSet::new(), true);
    for (partition_index, Survey { size_bytes, missing, open }) in (0_i32..).zip(surveys) {
        response.size_bytes = response.size_bytes.saturating_add_unsigned(size_bytes);
        is_counted &= open.is_some();
        producers.extend(open.unwrap_or_default());
        let end = response.partitions[partition_index as usize].end;
        for gap in missing {
            // Nothing else tells that a partition ends early.
            if response.missing.len() >= MOST_NAMED && gap.from.0 < end {
                response.more_missing += 1;
                continue;
            }
            let (offsets, folder) = (Span { start: gap.from.0, end: gap.end.0 }, run_folder(&gap.run).into());
            response.missing.push(MissingOffsets { partition_index, offsets, folder });
        }
    }
    response.open_transactions = if is_counted { producers.len() as i32 } else { -1 };
    response
}
