//! RestoreGroups: the broker reads the point, and has each coordinator commit the offsets of its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use common::ids::{BrokerId, MetadataOffset, TopicId};
use common::metadata::MetadataImage;
use common::process::concurrent::join_all;
use common::restore::has_members;
use common::service::Call;
use protocol::ErrorCode;
use protocol::restore::{
    AssistRestoreRequest, RestoreGroupsRequest, RestoreGroupsResponse, RestoredGroup, SkippedPartitions,
};
use tracing::{info, warn};

use super::assist_restore::ask;
use super::{Refusal, find_point, objects};
use crate::api::BrokerContext;
use crate::api::admin::coordinator_topics::CoordinatorTopic;
use broker_tier::points::format::{PointError, SavedGroup, Section, Summary};
use broker_tier::points::offsets::{Targets, Unfit};
use broker_tier::points::reading::StoredPoint;

const MOST_NAMED: usize = 10_000;
/// The limits of one request to a coordinator.
const BATCH_GROUPS: usize = 1_000;
const BATCH_BYTES: usize = 1 << 20;
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Batch {
    commit: Vec<u8>,
    reports: Vec<RestoredGroup>,
}

#[derive(Default)]
struct Plan {
    /// `None`: these groups have no coordinator now.
    batches: BTreeMap<Option<BrokerId>, Vec<Batch>>,
    /// The topics for which the point has offsets.
    topics: BTreeSet<TopicId>,
    /// The partitions whose saved offsets are not committed.
    without_upload: BTreeMap<TopicId, BTreeSet<i32>>,
}

pub(super) async fn handle(
    call: &Call,
    broker: &BrokerContext,
    request: &RestoreGroupsRequest,
) -> Result<RestoreGroupsResponse, Refusal> {
    if request.topic.is_none() && request.new_name.is_some() {
        return Err(Refusal::new(ErrorCode::InvalidRequest, "a new name needs the topic that it stands for"));
    }
    let name = find_point::by_id(broker, request.point).await?.name;
    let objects = objects(broker)?;
    let point = StoredPoint::open(objects.store(), &name).await?;
    let summary = point.summary().await?;
    let snapshot = point.snapshot().await?;
    let groups = point.section(Section::Groups).await?;
    // Restored metadata can be older than the first group. Any client's search for a coordinator does the same.
    if !groups.is_empty() {
        CoordinatorTopic::Offsets.create_if_missing(call, broker).await;
    }
    let image = broker.metadata.image();
    let (targets, unfit) = targets(request, &summary, &snapshot, &image)?;
    let Plan { batches, topics, without_upload } =
        plan(broker, &image, &targets, &groups).map_err(|error| point.unreadable(error))?;
    drop((snapshot, groups));

    let mut asked = Vec::new();
    for (coordinator, batches) in batches {
        asked.push(commit_at(broker, coordinator, batches, image.offset, request.validate_only));
    }
    let answers = join_all(asked).await;
    let mut groups = Vec::from_iter(answers.into_iter().flatten());
    groups.sort_by(|a, b| (a.error_code == 0, a.id.as_str()).cmp(&(b.error_code == 0, b.id.as_str())));
    let restored = groups.iter().filter(|group| group.error_code == 0).count();
    let skipped = groups.iter().filter(|group| has_members(group)).count();
    let failed = groups.len() - restored - skipped;
    groups.truncate(MOST_NAMED);
    if !request.validate_only {
        info!(point = request.point, restored, skipped, failed, "restored the offsets of groups");
    }
    let skipped_topics = summary.topics.iter().filter(|it| unfit.contains(&it.id) && topics.contains(&it.id));
    let skipped_partitions = summary.topics.iter().filter_map(|topic| {
        let partitions = without_upload.get(&topic.id)?.iter().copied().collect();
        Some(SkippedPartitions { topic: topic.name.clone().into(), partitions })
    });
    Ok(RestoreGroupsResponse {
        time_ms: summary.written_ms,
        restored_groups: restored as i32,
        skipped_groups: skipped as i32,
        failed_groups: failed as i32,
        groups,
        skipped_topics: skipped_topics.map(|topic| topic.name.clone().into()).collect(),
        skipped_partitions: skipped_partitions.collect(),
        silent_coordinators: summary.silent_coordinators(),
        ..Default::default()
    })
}

/// Also gives the topics of the point that can take no offsets. For a named topic, that is a refusal.
fn targets(
    request: &RestoreGroupsRequest,
    summary: &Summary,
    snapshot: &MetadataImage,
    image: &MetadataImage,
) -> Result<(Targets, BTreeSet<TopicId>), Refusal> {
    let (point, named) = (request.point, request.topic.as_deref());
    let (mut targets, mut unfit) = (Targets::default(), BTreeSet::new());
    if let Some(topic) = named.filter(|name| summary.topics.iter().all(|topic| topic.name != *name)) {
        let why = format!("restore point {point} has no tiered topic {topic}");
        return Err(Refusal::new(ErrorCode::ResourceNotFound, why));
    }
    let chosen = summary.topics.iter().filter(|topic| named.is_none_or(|name| topic.name == name));
    for saved in chosen.filter_map(|topic| snapshot.topic_by_id(topic.id)) {
        let name = request.new_name.as_deref().unwrap_or(&*saved.name);
        let added = image
            .topic(name)
            .map(|topic| targets.add((snapshot, &**saved), summary.groups_read_at, (image, &**topic)));
        let (code, why) = match added {
            Some(Ok(())) => continue,
            None => (ErrorCode::UnknownTopicOrPartition, format!("the topic {name} does not exist")),
            Some(Err(Unfit::ReadOnly)) => (
                ErrorCode::PolicyViolation,
                format!("{name} is a read-only copy, and its mirror sets the offsets"),
            ),
            Some(Err(Unfit::Unrelated)) => (
                ErrorCode::PolicyViolation,
                format!("{name} holds none of the records that restore point {point} has of {}", saved.name),
            ),
        };
        if named.is_some() {
            return Err(Refusal::new(code, why));
        }
        unfit.insert(saved.id);
    }
    Ok((targets, unfit))
}

fn plan(
    broker: &BrokerContext,
    image: &MetadataImage,
    targets: &Targets,
    mut groups: &[u8],
) -> Result<Plan, PointError> {
    let mut plan = Plan::default();
    while !groups.is_empty() {
        let saved = SavedGroup::take(&mut groups)?;
        plan.topics.extend(saved.offsets.iter().map(|offset| offset.id.topic_id));
        for id in targets.skipped(&saved) {
            plan.without_upload.entry(id.topic_id).or_default().insert(id.partition);
        }
        let Some((group, report)) = targets.place(&saved) else { continue };
        let batches = plan.batches.entry(broker.groups.coordinator_of(image, &group.id)).or_default();
        let has_room =
            |batch: &mut Batch| batch.reports.len() < BATCH_GROUPS && batch.commit.len() < BATCH_BYTES;
        let mut batch = batches.pop_if(has_room).unwrap_or_default();
        group.put(&mut batch.commit);
        batch.reports.push(report);
        batches.push(batch);
    }
    Ok(plan)
}

async fn commit_at(
    broker: &BrokerContext,
    mut coordinator: Option<BrokerId>,
    batches: Vec<Batch>,
    metadata_offset: MetadataOffset,
    validate_only: bool,
) -> Vec<RestoredGroup> {
    let mut all = Vec::new();
    for Batch { commit, reports } in batches {
        let mut results = Vec::new();
        if let Some(id) = coordinator {
            let (metadata_offset, commit) = (metadata_offset.0, Bytes::from(commit));
            let request =
                AssistRestoreRequest { metadata_offset, commit, validate_only, ..Default::default() };
            match ask(broker, id, request, COORDINATOR_PATIENCE).await {
                Ok(answer) => results = answer.results,
                Err(why) => {
                    warn!(broker = id.0, "a coordinator has not restored its groups: {why}");
                    coordinator = None;
                }
            }
        }
        results.resize(reports.len(), ErrorCode::CoordinatorNotAvailable.code());
        all.extend(
            reports
                .into_iter()
                .zip(results)
                .map(|(report, error_code)| RestoredGroup { error_code, ..report }),
        );
    }
    all
}
