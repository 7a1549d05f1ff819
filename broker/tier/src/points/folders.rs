//! Lists the owners and restore points that a bucket holds, also those that the metadata does not know. It also reads
//! whether a folder is adopted, and for how long its owner has written no point.

use std::collections::BTreeSet;

use bytes::Bytes;
use common::ids::{MetadataOffset, OwnerId};
use common::metadata::MetadataImage;
use common::metadata::tier::{Owner, Run};
use common::process::storage::check_cluster_id;
use protocol::restore::{DescribeRestorePointsResponse, DescribedOwner, UnnamedObjects};
use tokio::time::Instant;
use uuid::Uuid;

use super::audit::if_readable;
use super::catalog::Catalog;
use super::format::PointName;
use super::reading::{self, describe_catalog, next_page};
use super::release::{Release, assumed_interval_ms, quiet_time_ms};
use super::sweep::{Needed, needs_of};
use crate::owner_object::OwnerObject;
use crate::paths::{
    PROBES, Place, adoption_key, logs_folder, owner_key, owner_of, place_of, points_folder, run_of,
};
use crate::store::{Store, StoreError};

async fn folders_in(store: &Store, folder: &str) -> Result<Vec<String>, StoreError> {
    let (mut listing, mut folders) = (store.list(folder).shallow(), Vec::new());
    while let Some(page) = next_page(&mut listing).await? {
        folders.extend(page.folders);
    }
    Ok(folders)
}

/// A store may have other people's folders too, which this user may not read.
pub(crate) async fn cluster_ids(store: &Store) -> Result<Vec<String>, StoreError> {
    let folders = folders_in(store, "").await?;
    let names = folders.iter().map(|folder| folder.trim_end_matches('/'));
    Ok(names.filter(|name| check_cluster_id(name).is_ok()).map(str::to_owned).collect())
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

pub(super) async fn runs_of(store: &Store, owner: &Owner) -> Result<Vec<Run>, StoreError> {
    let folders = folders_in(store, &logs_folder(owner)).await?;
    Ok(folders.iter().filter_map(|folder| run_of(owner, folder)).collect())
}

async fn catalog_of(store: &Store, owners: Vec<Owner>) -> Result<Catalog, StoreError> {
    let mut catalog = Catalog::default();
    for owner in BTreeSet::from_iter(owners) {
        let points = points_of(store, &owner).await?;
        catalog.0.insert(owner, points);
    }
    Ok(catalog)
}

/// The points of this cluster id. It also asks for the owners that only the metadata knows, and no listing shows.
pub async fn catalog(store: &Store, image: &MetadataImage) -> Result<Catalog, StoreError> {
    let Some(cluster_id) = image.cluster_id.as_deref() else { return Ok(Catalog::default()) };
    let mut owners = owners_of(store, cluster_id).await?;
    let known = image.tiers.earlier_owners.iter().map(|earlier| &earlier.owner).chain(&image.tiers.owner);
    owners.extend(known.filter(|owner| *owner.cluster_id == *cluster_id).cloned());
    catalog_of(store, owners).await
}

/// The points of all cluster ids, without the owners that have no point.
pub async fn whole_catalog(store: &Store) -> Result<Catalog, StoreError> {
    store.check_key().await?;
    let mut owners = Vec::new();
    for cluster in cluster_ids(store).await? {
        owners.extend(owners_of(store, &cluster).await?);
    }
    let mut catalog = catalog_of(store, owners).await?;
    catalog.0.retain(|_, points| !points.is_empty());
    Ok(catalog)
}

/// All points of all clusters, whether a cluster lists them or not.
pub async fn describe_bucket(
    store: &Store,
    topic: Option<&str>,
) -> Result<DescribeRestorePointsResponse, StoreError> {
    store.check_key().await?;
    let mut response = DescribeRestorePointsResponse::default();
    for cluster in cluster_ids(store).await? {
        let catalog = catalog_of(store, owners_of(store, &cluster).await?).await?;
        response.points.extend(describe_catalog(store, &catalog, topic, None).await?);
        for owner in catalog.0.keys() {
            let cluster_id = owner.cluster_id.to_string().into();
            response.owners.push(DescribedOwner { cluster_id, id: owner.id.0, ..Default::default() });
        }
    }
    Ok(response)
}

async fn if_present(store: &Store, key: &str, most_bytes: usize) -> Result<Option<Bytes>, StoreError> {
    match store.get(key, most_bytes).await {
        Err(StoreError::Missing(_)) => Ok(None),
        // Each caller takes bytes that it cannot decode for a damaged object.
        Err(StoreError::Damaged { .. }) => Ok(Some(Bytes::new())),
        other => other.map(Some),
    }
}

/// `None`: it is lost or damaged.
pub async fn owner_object(store: &Store, owner: &Owner) -> Result<Option<OwnerObject>, StoreError> {
    let bytes = if_present(store, &owner_key(owner), OwnerObject::MOST_BYTES).await?;
    Ok(bytes.and_then(|bytes| OwnerObject::decode(&bytes).ok()).filter(|object| object.owner == *owner))
}

/// Whether or not it still holds.
pub async fn stored_release(store: &Store, owner: &Owner) -> Result<Option<Release>, StoreError> {
    let bytes = if_present(store, &adoption_key(owner), Release::MOST_BYTES).await?;
    Ok(bytes.and_then(|bytes| Release::decode(&bytes)))
}

/// `None`: no sweep may delete in this folder.
pub async fn release_of(
    store: &Store,
    catalog: &Catalog,
    owner: &Owner,
) -> Result<Option<Release>, StoreError> {
    let adopter = owner_object(store, owner).await?.and_then(|object| object.adopter);
    let Some(adopter) = adopter else { return Ok(None) };
    Ok(match stored_release(store, owner).await? {
        Some(release) => Some(release).filter(|it| it.adopter == adopter && it.holds(catalog)),
        // Version 0.4.0 has adopted the folder without a check. Once it has swept the points, none is possible.
        None if catalog.of(owner).next().is_none() => {
            Some(Release::new(adopter, MetadataOffset::ZERO, catalog))
        }
        None => None,
    })
}

/// By the store's clock. `None`: the listing lacks the object.
pub async fn written_ms(store: &Store, key: &str) -> Result<Option<i64>, StoreError> {
    let folder = key.trim_end_matches(|letter| letter != '/');
    let mut listing = store.list(folder).after(&key[..key.len() - 1]);
    while let Some(page) = next_page(&mut listing).await? {
        if let Some(entry) = page.objects.iter().find(|entry| entry.key == key) {
            return Ok(Some(entry.modified_ms));
        }
    }
    Ok(None)
}

/// The store tells its time only as that of an object.
async fn now_ms(store: &Store) -> Result<i64, StoreError> {
    let key = format!("{PROBES}{}", Uuid::new_v4());
    store
        .put(&key, vec![Bytes::from_static(b"Kagami has read the store's clock. You can delete this.\n")])
        .await?;
    let found = written_ms(store, &key).await?;
    store.delete(&[key]).await?;
    found.ok_or_else(|| {
        StoreError::Unexpected("its listing lacks an object that it has just stored".to_owned())
    })
}

/// For how long another owner has written no point, by the store's clock alone.
#[derive(Clone, Copy, Debug)]
pub struct Silence {
    pub owner: OwnerId,
    pub age_ms: i64,
    /// So long it must last before an adoption.
    pub needed_ms: i64,
}

/// Looks at each other owner that has a point. `interval_ms` is this broker's.
pub async fn silences(
    store: &Store,
    catalog: &Catalog,
    present: &Owner,
    interval_ms: u64,
) -> Result<Vec<Silence>, StoreError> {
    let (now_ms, mut silences) = (now_ms(store).await?, Vec::new());
    for (owner, points) in &catalog.0 {
        let newest = points.iter().max_by_key(|(_, modified_ms)| *modified_ms);
        let Some((name, modified_ms)) = newest.filter(|_| owner != present) else { continue };
        let declared_ms = if_readable(reading::interval_ms(store, name).await)?;
        let mut times_ms = Vec::from_iter(points.iter().map(|(_, modified_ms)| *modified_ms));
        times_ms.sort_unstable();
        let needed_ms = quiet_time_ms(declared_ms.unwrap_or(assumed_interval_ms(&times_ms, interval_ms)));
        silences.push(Silence { owner: owner.id, age_ms: now_ms.saturating_sub(*modified_ms), needed_ms });
    }
    Ok(silences)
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

/// Whether the metadata and the bucket agree that the present owner has adopted this folder.
pub async fn is_adopted(
    store: &Store,
    image: &MetadataImage,
    catalog: &Catalog,
    owner: &Owner,
) -> Result<bool, StoreError> {
    let adopter = image.tiers.adopted_ms(owner).and(image.tiers.owner.as_ref());
    let Some(adopter) = adopter else { return Ok(false) };
    Ok(release_of(store, catalog, owner).await?.is_some_and(|release| release.adopter == adopter.id))
}
