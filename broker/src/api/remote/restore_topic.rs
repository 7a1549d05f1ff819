//! RestoreTopic: brings a topic back from a restore point, as a new topic. The broker reads the point and finds where
//! each partition ends, and the controller creates the topic.

use std::collections::BTreeSet;
use std::time::Duration;

use common::ids::{MetadataOffset, TopicId};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::tier::{PartitionTier, TierProposal, TopicRestore};
use common::process::fault;
use common::restore::ends_with_older;
use common::security::acl::restored::{OpensWider, Original};
use common::security::acl::{Acl, Policy};
use common::words::{count, rfc3339, some_of, total};
use protocol::ErrorCode;
use protocol::restore::{MissingOffsets, RestoreTopicRequest, RestoreTopicResponse, Span};
use tokio::time::Instant;
use tracing::info;

use super::restore_ends::{older_behind, survey_all, wanted_ends};
use super::restore_orphans::require_all_records;
use super::restore_warnings::of_late_partitions;
use super::{Refusal, find_point, objects, propose, restore_chains, time_limit};
use crate::api::BrokerContext;
use broker_tier::paths::run_folder;
use broker_tier::points::ends::Survey;
use broker_tier::points::format::{PointName, Summary};
use broker_tier::points::older::Search;
use broker_tier::points::reading::StoredPoint;
use broker_tier::points::rebuild::defaults::SavedDefaults;

const MOST_NAMED: usize = 1_000;
const MOST_ANCHORS: usize = 5;
/// A preview may read batches for so long, to count the open transactions inside objects. The restore itself may do
/// so to count older records, for which a preview has half its time.
const COUNTING_TIME: Duration = Duration::from_secs(10);

pub(super) async fn handle(
    broker: &BrokerContext,
    request: &RestoreTopicRequest,
) -> Result<RestoreTopicResponse, Refusal> {
    let halftime = Instant::now() + time_limit(request.timeout_ms) / 2;
    let (image, new_id) = (broker.metadata.image(), TopicId(request.new_topic_id));
    let (topic, new_name) = (request.topic.as_str(), request.new_name.as_str());
    let exists = |name: &str| image.topic(name).is_some_and(|topic| topic.id != new_id);
    let (is_taken, is_deleted) = (exists(new_name), !exists(topic));
    if is_taken {
        let why =
            format!("the topic {new_name} exists. A restore creates a new topic, so choose another name");
        return Err(Refusal::new(ErrorCode::TopicAlreadyExists, why));
    }
    let orphan =
        image.topic(topic).filter(|it| it.mirror.as_ref().is_some_and(|of| it.is_orphan_in(&of.mirror)));
    let find_point::Found { id, name } = match request.point {
        -1 if is_deleted || orphan.is_some() => find_point::newest_with(broker, topic).await?,
        -1 => {
            let why = format!(
                "{topic} still exists, so its newest restore point may lack the deleted records too. Name a point from \
                 before the deletion, or the newest point if nothing was deleted"
            );
            return Err(Refusal::new(ErrorCode::InvalidRequest, why));
        }
        point => find_point::by_id(broker, point).await?,
    };
    let objects = objects(broker)?;
    let point = StoredPoint::open(objects.store(), &name).await?;
    let Summary { written_ms: time_ms, moment, .. } = point.summary().await?;
    let snapshot = point.snapshot().await?;
    let saved = snapshot.topic(topic).filter(|saved| snapshot.is_saved(saved.id));
    let saved = saved.ok_or_else(|| no_records(topic, name.offset, ""))?;
    let mut restore = TopicRestore::of(&snapshot, saved, new_name, new_id);
    restore.configs.extend(SavedDefaults::of(&snapshot).inherited(&restore.configs));
    restore.acls = acls(broker, &snapshot, saved, new_name)?;
    let late = moment.and_then(|moment| of_late_partitions(&moment, saved.id, &restore.partitions));
    let saved_id = saved.id;
    drop(snapshot);
    if let Some(copy) = orphan.filter(|_| request.point == -1) {
        require_all_records(broker, copy, id, (saved_id, &restore.partitions[..])).await?;
    }
    restore.replication_factor = restore
        .replication_factor
        .min(i16::try_from(image.undrained_brokers().count().max(1)).unwrap_or(i16::MAX));

    restore_chains::check(&objects, &restore.partitions, request).await?;
    let in_point = restore.partitions.clone();
    let ends = wanted_ends(&objects, &in_point, request).await?;
    let counting = if request.validate_only { COUNTING_TIME } else { Duration::ZERO };
    let count_until = halftime.min(Instant::now() + counting);
    let surveys = survey_all(&objects, &mut restore.partitions, &ends, count_until).await?;
    let mut older = Vec::new();
    if request.before_ms >= 0 {
        let until =
            if request.validate_only { halftime } else { halftime.min(Instant::now() + COUNTING_TIME) };
        let search = Search { before_ms: request.before_ms, until };
        older = older_behind(&objects, &in_point, &restore.partitions, search).await;
    }
    let response = RestoreTopicResponse {
        point: id,
        time_ms,
        older: Some(older),
        acls: Some(restore.acls.iter().map(|acl| acl.to_string().into()).collect()),
        warnings: late.into_iter().map(Into::into).collect(),
        ..report(&restore, surveys)
    };
    if !restore.partitions.iter().any(|it| it.saved().is_some_and(PartitionTier::has_ranges)) {
        return Err(would_be_empty(request, &response, name.offset));
    }
    create(broker, &name, restore, request.validate_only).await?;
    if !request.validate_only {
        info!(topic, new_name, point = name.offset.0, "restored a topic");
    }
    Ok(response)
}

/// The anchor can leave the list before the controller decides. After a downtime, all listed points are about to.
async fn create(
    broker: &BrokerContext,
    point: &PointName,
    mut restore: TopicRestore,
    validate_only: bool,
) -> Result<(), Refusal> {
    let mut tries = 0;
    loop {
        restore.point = find_point::anchor(broker, point, &restore.partitions).await?;
        fault::point("tier.restore.anchored", &restore.name).await;
        let result =
            propose(broker, TierProposal::RestoreTopic { restore: restore.clone(), validate_only }).await;
        tries += 1;
        let has_lost_anchor =
            result.as_ref().is_err_and(|refusal| refusal.code == ErrorCode::ResourceNotFound)
                && broker.metadata.image().tiers.point(restore.point).is_none();
        if !has_lost_anchor || tries == MOST_ANCHORS {
            return result;
        }
    }
}

/// The broker decides, because its own policy guards the records, and that of a controller may differ.
fn acls(
    broker: &BrokerContext,
    snapshot: &MetadataImage,
    saved: &TopicImage,
    new_name: &str,
) -> Result<Vec<Acl>, Refusal> {
    let (image, topic) = (broker.metadata.image(), &*saved.name);
    // The ACLs outlast a time without an authorizer.
    let policy = broker.config.current().security.acl.policy.clone();
    let policy = policy.unwrap_or(Policy { allow_if_no_acl: true, ..Policy::default() });
    let is_replaced = topic != new_name && image.topic(topic).is_some_and(|present| present.id != saved.id);
    let original = Original { name: topic, acls_at_point: &snapshot.acls, is_replaced };
    original.acls_for(new_name, &image.acls, &policy).map_err(|OpensWider(wider)| {
        let why = format!(
            "{new_name} would be more open than {topic}, because these ACLs apply to the new name: {}. Choose another \
             name, or remove these ACLs. You can grant further permissions after the restore",
            some_of(wider)
        );
        Refusal::new(ErrorCode::PolicyViolation, why)
    })
}

fn would_be_empty(
    request: &RestoreTopicRequest,
    preview: &RestoreTopicResponse,
    point: MetadataOffset,
) -> Refusal {
    let (topic, older) = (request.topic.as_str(), preview.older.as_deref().unwrap_or_default());
    if let Some(missing) = preview.missing.first() {
        let why = format!(
            "{topic} would come back empty, because the bucket has lost objects in {}. If a leader has uploaded these \
             records again, a later restore point has them",
            missing.folder.as_str()
        );
        return Refusal::new(ErrorCode::ResourceNotFound, why);
    }
    if older.is_empty() {
        let limit = match request.before_ms {
            _ if !request.end_offsets.is_empty() => " below these end offsets".to_owned(),
            0.. => format!(" from before {}", rfc3339(request.before_ms)),
            _ => String::new(),
        };
        return no_records(topic, point, &limit);
    }
    let behind = match ends_with_older(request, preview) {
        Some(ends) => format!(
            "At least {} would stay behind these ends. To restore them, give the end offsets {ends}",
            count(total(older.iter().map(|it| it.records)), "older record")
        ),
        None => {
            "Not all records behind these ends were read, and some may be older. Give end offsets".to_owned()
        }
    };
    let why = format!("each partition of {topic} would end before its first record. {behind}");
    Refusal::new(ErrorCode::PolicyViolation, why)
}

fn no_records(topic: &str, point: MetadataOffset, limit: &str) -> Refusal {
    let why = format!("the bucket has no records of {topic}{limit} for restore point {point}");
    Refusal::new(ErrorCode::ResourceNotFound, why)
}

fn report(restore: &TopicRestore, surveys: Vec<Survey>) -> RestoreTopicResponse {
    let span = |tier: &PartitionTier| Span { start: tier.log_start.0, end: tier.remote_end.0 };
    let partitions = restore.partitions.iter().map(|it| it.saved().map(span).unwrap_or_default());
    let mut response = RestoreTopicResponse { partitions: partitions.collect(), ..Default::default() };
    let (mut producers, mut is_counted) = (BTreeSet::new(), true);
    for chain in restore.partitions.iter().filter_map(|it| it.chain.as_ref()) {
        response.size_bytes = response.size_bytes.saturating_add_unsigned(chain.size_bytes());
        response.loads = true;
        // Only the leader that loads all batches finds the open transactions.
        is_counted = false;
    }
    for (partition_index, Survey { size_bytes, missing, open, unchecked_offsets }) in (0_i32..).zip(surveys) {
        response.size_bytes = response.size_bytes.saturating_add_unsigned(size_bytes);
        response.unchecked_offsets = response.unchecked_offsets.saturating_add(unchecked_offsets);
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
