//! Finds the restore point that a request means, by its id or as the newest with the topic. For a point that is not
//! listed, it also finds a listed one that keeps the sweep from deleting the needed objects (ADR 117).

use std::collections::BTreeSet;

use common::ids::MetadataOffset;
use common::metadata::MetadataImage;
use common::metadata::tier::{RemoteRange, RestoredPartition, TierProposal};
use common::words::some_of;
use protocol::ErrorCode;
use tokio::time::timeout;

use super::adopt_owner::running;
use super::{METADATA_PATIENCE, Refusal, objects, propose};
use crate::api::BrokerContext;
use broker_tier::points::Needed;
use broker_tier::points::anchor::{Anchor, Swept, candidates};
use broker_tier::points::catalog::{Catalog, derived_id, is_listed};
use broker_tier::points::folders::{catalog, release_of, silences};
use broker_tier::points::format::PointName;
use broker_tier::points::reading::{self, describe_catalog, describe_listed};
use broker_tier::store::Store;

pub(super) struct Found {
    /// As the operator gives it.
    pub id: i64,
    pub name: PointName,
}

pub(super) async fn by_id(broker: &BrokerContext, id: i64) -> Result<Found, Refusal> {
    let image = broker.metadata.image();
    if let Some(listed) = image.tiers.point(MetadataOffset(id)) {
        return Ok(Found { id, name: listed.into() });
    }
    let catalog = match broker.replicas.tiering().objects.as_deref() {
        Some(objects) => catalog(objects.store(), &image).await?,
        None => Default::default(),
    };
    match &catalog.with_id(id)[..] {
        [name] => Ok(Found { id, name: (*name).clone() }),
        [] => {
            let why = format!("the cluster has no restore point {id}. It may have left the restore window");
            Err(Refusal::new(ErrorCode::ResourceNotFound, why))
        }
        several => {
            let ids = some_of(several.iter().map(|name| derived_id(name)));
            let why =
                format!("several histories of the cluster have a restore point {id}. Choose one of {ids}");
            Err(Refusal::new(ErrorCode::InvalidRequest, why))
        }
    }
}

/// A listed point comes first, because the others may be those of a rehearsal.
pub(super) async fn newest_with(broker: &BrokerContext, topic: &str) -> Result<Found, Refusal> {
    let (objects, image) = (objects(broker)?, broker.metadata.image());
    let mut points = describe_listed(objects.store(), &image, Some(topic)).await?;
    if points.iter().all(|point| point.topic.is_none()) {
        let catalog = catalog(objects.store(), &image).await?;
        points = describe_catalog(objects.store(), &catalog, Some(topic), Some(&image)).await?;
    }
    let newest = points.iter().rfind(|point| point.topic.is_some()).ok_or_else(|| {
        let why = format!("no restore point has a tiered topic {topic}");
        Refusal::new(ErrorCode::ResourceNotFound, why)
    })?;
    by_id(broker, newest.id).await
}

/// The point that the controller must still list when it creates these partitions.
pub(super) async fn anchor(
    broker: &BrokerContext,
    point: &PointName,
    partitions: &[RestoredPartition],
) -> Result<MetadataOffset, Refusal> {
    if is_listed(&broker.metadata.image(), point) {
        return Ok(point.offset);
    }
    let objects = objects(broker)?;
    let store = objects.store();
    let catalog = catalog(store, &broker.metadata.image()).await?;
    // This brings the metadata up to date. Metadata from before the first upload also gets an owner, and then points.
    propose(broker, TierProposal::DrawOwner).await?;
    let mut images = broker.metadata.watch();
    let _ = timeout(METADATA_PATIENCE, images.wait_for(|image| !image.tiers.points.is_empty())).await;
    let image = broker.metadata.image();
    if image.tiers.points.is_empty() {
        let why = "the cluster must first write a restore point of its own. Repeat the command. If that does not help, \
                   `kagami status` names the cause";
        return Err(Refusal::new(ErrorCode::RequestTimedOut, why));
    }
    let ranges = Vec::from_iter(partitions.iter().filter_map(|it| it.saved()).flat_map(|tier| &tier.ranges));
    check_strangers(broker, store, &image, &catalog, &ranges).await?;
    let mut swept = Swept::default();
    let is_stopped = catalog.foreign(&image).next().is_some();
    if let Some(present) = image.tiers.owner.as_ref().filter(|_| !is_stopped) {
        swept.own = Some(present.clone());
        for owner in catalog.0.keys() {
            let release = release_of(store, &catalog, owner).await?.filter(|it| it.adopter == present.id);
            swept.adopted.extend(release.map(|release| (owner.clone(), release.at)));
        }
    }
    for name in candidates(&image, &swept, point) {
        let (last_run, mut needed) = (reading::lists(store, &name).await?.last_run, Needed::default());
        needed.add(reading::needs(store, &name).await?);
        let anchor = Anchor { offset: name.offset, last_run, needed };
        if ranges.iter().all(|range| anchor.spares(&swept, range)) {
            return Ok(anchor.offset);
        }
    }
    let why = "this restore point has left the restore window, so the sweep is deleting its objects";
    Err(Refusal::new(ErrorCode::ResourceNotFound, why))
}

/// An owner that the metadata does not know may be a rehearsal, which sweeps its own folder as long as it runs.
async fn check_strangers(
    broker: &BrokerContext,
    store: &Store,
    image: &MetadataImage,
    catalog: &Catalog,
    ranges: &[&RemoteRange],
) -> Result<(), Refusal> {
    let Some(present) = &image.tiers.owner else { return Ok(()) };
    let mut strangers = BTreeSet::from_iter(ranges.iter().map(|range| range.run.owner.id));
    strangers
        .retain(|id| *id != present.id && image.tiers.earlier_owners.iter().all(|it| it.owner.id != *id));
    if strangers.is_empty() {
        return Ok(());
    }
    let interval_ms = broker.config.current().tiering.restore_interval_ms;
    let mut silences = silences(store, catalog, present, interval_ms).await?;
    silences.retain(|silence| strangers.contains(&silence.owner));
    running(&silences).map_or(Ok(()), |why| Err(Refusal::new(ErrorCode::PolicyViolation, why)))
}
