//! In a rebuilt cluster, each broker commits the point's offsets for the groups that it coordinates (ADR 133).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::tier::TierProposal;
use common::names::OFFSETS_TOPIC;
use common::pauses::Pauses;
use common::process::concurrent::join_all;
use common::words::{count, some_of};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::ErrorCode;
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::{Refusal, objects, propose};
use crate::api::BrokerContext;
use broker_coordinator::locator::partition_for;
use broker_tier::points::format::{GroupKind, PointName, SavedGroup, Section};
use broker_tier::points::reading::StoredPoint;
use broker_tier::points::rebuild::groups::SavedAt;

/// Their records share the batches of the coordinators' logs.
const GROUPS_AT_ONCE: usize = 128;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

type SavedGroups = (Arc<SavedAt>, Bytes);

pub async fn run(broker: Arc<BrokerContext>, shutdown: CancellationToken) {
    shutdown.run_until_cancelled(Box::pin(keep_committing(&broker))).await;
}

/// What the rebuild waits for.
pub fn finding(broker: &BrokerContext, image: &MetadataImage) -> Option<Reason> {
    let awaited = image.awaited_by_rebuild();
    let detail = if !awaited.is_empty() {
        format!("no partition has replicas until these brokers run: {}", some_of(awaited))
    } else if let Some(pending) = image.pending_groups() {
        let trouble = broker.points.rebuild_trouble.lock().clone();
        format!(
            "the saved group offsets are not committed yet in {} of {OFFSETS_TOPIC}{}",
            count(pending.partitions.len(), "partition"),
            trouble.map(|why| format!(": {why}")).unwrap_or_default()
        )
    } else {
        String::new()
    };
    image.is_rebuilding().then(|| Reason::new(ReasonCode::Rebuilding, detail))
}

/// If an operator has created the topic again with fewer partitions, any broker may report the missing ones.
fn due_at(image: &MetadataImage, broker: BrokerId) -> Vec<i32> {
    let Some((pending, topic)) = image.pending_groups().zip(image.topic(OFFSETS_TOPIC)) else {
        return Vec::new();
    };
    let is_due = |index: &i32| {
        topic.partitions.get(*index as usize).is_none_or(|it| it.registration.leader == Some(broker))
    };
    pending.partitions.iter().copied().filter(is_due).collect()
}

async fn keep_committing(broker: &BrokerContext) {
    let (mut images, me) = (broker.metadata.watch(), broker.replicas.broker_id());
    while images.wait_for(|image| !due_at(image, me).is_empty()).await.is_ok() {
        let (mut saved, mut pauses) = (None, Pauses::between(FIRST_PAUSE, LONGEST_PAUSE));
        while let Err(Refusal { why, .. }) = commit_due(broker, &mut saved).await {
            if broker.points.rebuild_trouble.lock().replace(why.clone()).as_ref() != Some(&why) {
                info!("the group offsets of the restore point are not committed yet: {why}");
            }
            pauses.wait().await;
        }
        *broker.points.rebuild_trouble.lock() = None;
    }
}

async fn read(broker: &BrokerContext, name: &PointName) -> Result<SavedGroups, Refusal> {
    let objects = objects(broker)?;
    let point = StoredPoint::open(objects.store(), name).await?;
    let groups_read_at = point.summary().await?.groups_read_at;
    let saved_at = SavedAt { snapshot: point.snapshot().await?, groups_read_at };
    Ok((Arc::new(saved_at), point.section(Section::Groups).await?))
}

/// `saved` keeps the point for the next try.
async fn commit_due(broker: &BrokerContext, saved: &mut Option<SavedGroups>) -> Result<(), Refusal> {
    let image = broker.metadata.image();
    let Some((pending, topic)) = image.pending_groups().zip(image.topic(OFFSETS_TOPIC)) else {
        return Ok(());
    };
    let partitions = due_at(&image, broker.replicas.broker_id());
    let known = match saved.take() {
        Some(known) => known,
        None => read(broker, &PointName::from(&pending.point)).await?,
    };
    let (point, bytes) = saved.insert(known).clone();
    let (mut rest, mut committed) = (&bytes[..], 0);
    while !rest.is_empty() {
        let mut groups = Vec::new();
        while !rest.is_empty() && groups.len() < GROUPS_AT_ONCE {
            let group =
                SavedGroup::take(&mut rest).map_err(|error| Refusal::new(ErrorCode::InvalidRecord, error))?;
            let partition = partition_for(&group.id, topic.partitions.len() as i32);
            let is_due = group.kind == GroupKind::Consumer && partitions.contains(&partition);
            groups.extend(is_due.then_some((partition, group)));
        }
        let asked = Vec::from_iter(
            groups.iter().map(|(partition, group)| broker.groups.rebuild(*partition, group, &point)),
        );
        if let Some(code) = join_all(asked).await.into_iter().find_map(Result::err) {
            return Err(Refusal::new(code, format!("a coordinator answers {}", code.name())));
        }
        committed += groups.len();
    }
    info!(groups = committed, "committed the group offsets of the restore point");
    propose(broker, TierProposal::GroupsRebuilt { partitions }).await
}
