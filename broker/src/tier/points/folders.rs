//! The owners of a bucket as their folders show them, also those that the metadata does not know.

use bytes::Bytes;
use common::metadata::MetadataImage;
use common::metadata::tier::Owner;
use protocol::restore::{DescribeRestorePointsResponse, DescribedOwner, UnnamedObjects};
use tokio::time::Instant;
use uuid::Uuid;

use super::format::PointName;
use super::reading::{describe, next_page};
use super::sweep::{Needed, needs_of};
use crate::tier::paths::{PROBES, Place, logs_folder, owner_of, place_of, points_folder};
use crate::tier::store::{Store, StoreError};

async fn folders_in(store: &Store, folder: &str) -> Result<Vec<String>, StoreError> {
    let (mut listing, mut folders) = (store.list(folder).shallow(), Vec::new());
    while let Some(page) = next_page(&mut listing).await? {
        folders.extend(page.folders);
    }
    Ok(folders)
}

pub async fn owners_of(store: &Store, cluster_id: &str) -> Result<Vec<Owner>, StoreError> {
    let folders = folders_in(store, &format!("{cluster_id}/")).await?;
    Ok(folders.iter().filter_map(|folder| owner_of(folder)).collect())
}

/// Oldest first, each with its time by the store's clock.
async fn points_of(store: &Store, owner: &Owner) -> Result<Vec<(PointName, i64)>, StoreError> {
    let (mut listing, mut points) = (store.list(&points_folder(owner)), Vec::new());
    while let Some(page) = next_page(&mut listing).await? {
        for entry in page.objects {
            if let Some(Place::Point(offset, term)) = place_of(owner, &entry.key) {
                points.push((PointName { owner: owner.clone(), offset, term }, entry.modified_ms));
            }
        }
    }
    Ok(points)
}

/// All points of all clusters, whether a cluster lists them or not.
pub async fn describe_bucket(
    store: &Store,
    topic: Option<&str>,
) -> Result<DescribeRestorePointsResponse, StoreError> {
    let mut told = DescribeRestorePointsResponse::default();
    for cluster in folders_in(store, "").await? {
        for owner in owners_of(store, cluster.trim_end_matches('/')).await? {
            let points = points_of(store, &owner).await?;
            told.points.extend(describe(store, &points, topic, None).await?);
            let cluster_id = owner.cluster_id.to_string().into();
            told.owners.push(DescribedOwner { cluster_id, id: owner.id.0, ..Default::default() });
        }
    }
    Ok(told)
}

/// The store tells its time only as that of an object.
async fn now_ms(store: &Store) -> Result<i64, StoreError> {
    let key = format!("{PROBES}{}", Uuid::new_v4());
    store
        .put(&key, vec![Bytes::from_static(b"Kagami has read the store's clock. You can delete this.\n")])
        .await?;
    let (mut listing, mut found) = (store.list(PROBES).after(&key[..key.len() - 1]), None);
    while found.is_none()
        && let Some(page) = next_page(&mut listing).await?
    {
        found = page.objects.iter().find(|entry| entry.key == key).map(|entry| entry.modified_ms);
    }
    store.delete(&[key]).await?;
    found.ok_or_else(|| {
        StoreError::Unexpected("its listing lacks an object that it has just stored".to_owned())
    })
}

/// Of the newest point of these owners, by the store's clock alone. `None`: they have no point.
pub async fn newest_point_age_ms(store: &Store, owners: &[Owner]) -> Result<Option<i64>, StoreError> {
    let (now_ms, mut newest_ms) = (now_ms(store).await?, None);
    for owner in owners {
        let points = points_of(store, owner).await?;
        newest_ms = points.iter().map(|(_, modified_ms)| *modified_ms).max().max(newest_ms);
    }
    Ok(newest_ms.map(|newest_ms| now_ms.saturating_sub(newest_ms)))
}

/// Lists no further page after `until`.
pub async fn unnamed_objects(
    store: &Store,
    image: &MetadataImage,
    owner: &Owner,
    until: Instant,
) -> Result<UnnamedObjects, StoreError> {
    let (mut needed, mut unnamed) = (Needed::default(), UnnamedObjects::default());
    needed.add(needs_of(image));
    let mut listing = store.list(&logs_folder(owner));
    while let Some(page) = next_page(&mut listing).await? {
        for entry in page.objects {
            if let Some(Place::Log(run, name)) = place_of(owner, &entry.key)
                && !needed.touches(&run, name.offsets())
            {
                unnamed.objects += 1;
                unnamed.size_bytes = unnamed.size_bytes.saturating_add_unsigned(entry.size_bytes);
            }
        }
        if Instant::now() >= until {
            break;
        }
    }
    Ok(UnnamedObjects { is_complete: listing.is_over(), ..unnamed })
}
