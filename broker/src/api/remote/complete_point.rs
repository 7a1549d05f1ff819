//! Finds the newest complete restore point, with which the status of a backup begins.
//!
//! The metadata does not tell whether a point is complete, so this reads the summaries in the bucket. That also works
//! after a restart at which the source is lost, when no new point is complete.

use std::time::Duration;

use common::ids::MetadataOffset;
use common::metadata::MetadataImage;
use common::process::concurrent::join_all;
use kagami_mirror::status::backup::is_judged_as_backup;
use protocol::mirror::tier::DescribedBackup;
use tokio::time::sleep;
use tracing::debug;

use crate::api::BrokerContext;
use broker_tier::moment::Moment;
use broker_tier::points::format::PointName;
use broker_tier::points::reading::{ReadError, summary};
use broker_tier::store::{Store, StoreError};

const POINTS_AT_ONCE: usize = 16;
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// What the search has found so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompletePoint {
    #[default]
    NotKnown,
    Absent,
    /// With the time of its moment.
    Found(MetadataOffset, i64),
}

fn newest(image: &MetadataImage) -> Option<MetadataOffset> {
    image.tiers.points.back().map(|point| point.offset)
}

pub(super) async fn keep_searching(broker: &BrokerContext) {
    let (mut images, mut searched, mut known) = (broker.metadata.watch(), None, CompletePoint::Absent);
    loop {
        let has_work = |image: &MetadataImage| {
            newest(image) != searched && image.mirrors.keys().any(|name| is_judged_as_backup(image, name))
        };
        // The cache lives as long as the broker.
        let _ = images.wait_for(|image| has_work(image)).await;
        let image = broker.metadata.image();
        let unread = image.tiers.points.iter().rev().take_while(|point| Some(point.offset) > searched);
        let (names, reached) = (Vec::from_iter(unread.map(PointName::from)), newest(&image));
        drop(image);
        let Some(objects) = &broker.replicas.tiering().objects else { return std::future::pending().await };
        match first_complete(objects.store(), &names).await {
            Ok(found) => {
                (searched, known) = (reached, found.unwrap_or(known));
                broker.points.note(|job| job.facts.complete_point = known);
            }
            Err(error) => {
                debug!(%error, "cannot look for the newest complete restore point");
                sleep(PAUSE_AFTER_FAILURE).await;
            }
        }
    }
}

async fn first_complete(store: &Store, names: &[PointName]) -> Result<Option<CompletePoint>, StoreError> {
    for some in names.chunks(POINTS_AT_ONCE) {
        let reads = Vec::from_iter(some.iter().map(|name| summary(store, name)));
        for (name, read) in some.iter().zip(join_all(reads).await) {
            match read {
                Ok(point)
                    if point.silent.is_empty() && point.moment.as_ref().is_some_and(Moment::is_complete) =>
                {
                    return Ok(Some(CompletePoint::Found(name.offset, point.written_ms)));
                }
                Ok(_) | Err(ReadError::Unreadable { .. }) => {}
                Err(ReadError::Store(error)) => return Err(error),
            }
        }
    }
    Ok(None)
}

/// `None`: the mirror is not judged as a backup.
pub fn described(
    broker: &BrokerContext,
    image: &MetadataImage,
    mirror: &str,
    sees_cluster: bool,
) -> Option<Box<DescribedBackup>> {
    let mut told = is_judged_as_backup(image, mirror).then(Box::<DescribedBackup>::default)?;
    if sees_cluster {
        told.store_url = image.tiers.store.as_ref().map(|store| store.url.to_string().into());
        told.complete_point_ms = match broker.points.facts().map(|facts| facts.complete_point) {
            Some(CompletePoint::Found(id, time_ms)) if image.tiers.point(id).is_some() => time_ms,
            Some(CompletePoint::Found(..) | CompletePoint::Absent) => 0,
            _ if image.tiers.points.is_empty() => 0,
            Some(CompletePoint::NotKnown) | None => -1,
        };
    }
    Some(told)
}
