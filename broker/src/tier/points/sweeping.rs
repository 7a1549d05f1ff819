//! One sweep. It reads the kept points, and then lists and deletes a page at a time.

use common::ids::OwnerId;
use common::metadata::tier::Owner;
use common::process::concurrent::join_all;
use thiserror::Error;

use super::format::PointName;
use super::reading::{self, AT_ONCE, ReadError, next_page};
use super::sweep::{Sweep, is_foreign};
use crate::metadata::MetadataCache;
use crate::tier::owner_object::OwnerObject;
use crate::tier::paths::{PROBES, Place, owner_folder, owner_key, place_of, points_folder};
use crate::tier::store::{Store, StoreError};

#[derive(Debug, Error)]
pub enum SweepError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "{0}. The sweep deletes nothing that this point may need, until the point has left the restore window"
    )]
    Point(ReadError),
    #[error(
        "the restore point {0} has another metadata history. Either a clone of this cluster uses the bucket, or this \
         cluster's disks were put back to an older state. Stop the clone. Then restore this cluster's controllers from \
         a fresh backup, and adopt the earlier owner. \"Give the cluster a new owner\" in docs/run/restore.md has the \
         steps"
    )]
    OtherHistory(String),
    #[error(
        "the object `owner` of the adopted owner {0} does not name this cluster. If no other cluster has adopted that \
         owner, repeat `kagami remote adopt`"
    )]
    AdoptionLost(OwnerId),
}

impl From<ReadError> for SweepError {
    fn from(error: ReadError) -> SweepError {
        match error {
            ReadError::Store(error) => SweepError::Store(error),
            other => SweepError::Point(other),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    pub objects: u64,
    pub bytes: u64,
}

/// The caller has checked the object `owner`. Tells whether the work is over: no point needs an object, and no object of
/// a log is left, also in the adopted folders. `deleted` counts even if the sweep fails.
pub async fn sweep(
    store: &Store,
    metadata: &MetadataCache,
    owner: &Owner,
    deleted: &mut Deleted,
) -> Result<bool, SweepError> {
    // No object has this key. A missing permission shows now, and not days later when the first object is due.
    store.delete(&[format!("{PROBES}sweep")]).await?;
    check_history(store, metadata, owner).await?;
    let image = metadata.image();
    let Some(newest) = image.tiers.points.back().map(PointName::from) else { return Ok(false) };
    let Some(sweep) = plan(store, owner, newest).await? else { return Ok(false) };
    let mut has_logs = sweep_folder(store, &sweep, owner, deleted).await?;
    let mut lost = None;
    for adopted in sweep.adopted() {
        if adopter_of(store, adopted).await? == Some(owner.id) {
            has_logs |= sweep_folder(store, &sweep, adopted, deleted).await?;
        } else {
            lost = Some(SweepError::AdoptionLost(adopted.id));
        }
    }
    let adoptions = image.tiers.earlier_owners.iter().filter(|earlier| earlier.adopted_ms.is_some()).count();
    lost.map_or(Ok(!has_logs && sweep.needed.is_empty() && adoptions == sweep.adopted().len()), Err)
}

async fn check_history(store: &Store, metadata: &MetadataCache, owner: &Owner) -> Result<(), SweepError> {
    let mut listing = store.list(&points_folder(owner));
    while let Some(page) = next_page(&mut listing).await? {
        // After the listing, because this broker writes points meanwhile.
        let image = metadata.image();
        for entry in page.objects {
            if let Some(Place::Point(offset, term)) = place_of(owner, &entry.key)
                && is_foreign(&image, offset, term)
            {
                return Err(SweepError::OtherHistory(entry.key));
            }
        }
    }
    Ok(())
}

async fn plan(store: &Store, owner: &Owner, newest: PointName) -> Result<Option<Sweep>, ReadError> {
    let mut kept = reading::lists(store, &newest).await?.points;
    kept.push(newest);
    let of_oldest = reading::lists(store, &kept[0]).await?;
    let Some(mut sweep) = Sweep::new(owner, &kept, of_oldest) else { return Ok(None) };
    for names in kept.chunks(AT_ONCE) {
        let reads: Vec<_> = names.iter().map(|name| reading::needs(store, name)).collect();
        for needs in join_all(reads).await {
            sweep.needed.add(needs?);
        }
    }
    Ok(Some(sweep))
}

async fn adopter_of(store: &Store, owner: &Owner) -> Result<Option<OwnerId>, StoreError> {
    let bytes = match store.get(&owner_key(owner), OwnerObject::MOST_BYTES).await {
        Err(StoreError::Missing(_)) => return Ok(None),
        other => other?,
    };
    Ok(OwnerObject::decode(&bytes).ok().filter(|object| object.owner == *owner).and_then(|it| it.adopter))
}

/// Leaves the keys that this version does not write. Tells whether an object of a log stays.
async fn sweep_folder(
    store: &Store,
    sweep: &Sweep,
    folder: &Owner,
    deleted: &mut Deleted,
) -> Result<bool, StoreError> {
    let (mut listing, mut has_logs) = (store.list(&owner_folder(folder)), false);
    while let Some(page) = next_page(&mut listing).await? {
        let (mut keys, mut bytes) = (Vec::new(), 0_u64);
        for entry in page.objects {
            match place_of(folder, &entry.key) {
                Some(place) if sweep.deletes(folder, &place) => {
                    bytes = bytes.saturating_add(entry.size_bytes);
                    keys.push(entry.key);
                }
                Some(Place::Log(..)) => has_logs = true,
                _ => {}
            }
        }
        store.delete(&keys).await?;
        deleted.objects += keys.len() as u64;
        deleted.bytes = deleted.bytes.saturating_add(bytes);
    }
    Ok(has_logs)
}
