//! One sweep. It reads the kept points, and then lists and deletes a page at a time.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::Owner;
use common::process::concurrent::join_all;
use thiserror::Error;

use super::audit::{self, TermChange, if_readable};
use super::catalog::Catalog;
use super::folders::{catalog, owner_object, release_of};
use super::format::PointName;
use super::reading::{self, AT_ONCE, ReadError, next_page};
use super::release::MISSED_POINTS;
use super::sweep::{Needed, Sweep, is_foreign, needs_of};
use super::unlisted::Unlisted;
use crate::invariant::{Violation, check, decides_wrongly};
use crate::metadata::MetadataCache;
use crate::tier::objects::Objects;
use crate::tier::paths::{PROBES, Place, owner_folder, place_of};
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
        "the store's listing lacks the restore point {0}, which it can read. So a listing proves nothing"
    )]
    ListingIncomplete(String),
    #[error("the object `owner` is lost, or names an owner that has adopted this cluster's folder")]
    NotOwner,
    #[error(transparent)]
    Violation(#[from] Violation),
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

/// Tells whether the work is over: no point needs an object, and no object of a log is left, also in the adopted
/// folders. `deleted` counts even if the sweep fails. `gaps` gets offsets whose objects the listing has lacked.
pub async fn sweep(
    objects: &Objects,
    metadata: &MetadataCache,
    owner: &Owner,
    deleted: &mut Deleted,
    gaps: &mut Vec<(TopicIdPartition, Offset)>,
) -> Result<bool, SweepError> {
    let (store, image) = (objects.store(), metadata.image());
    // No object has this key. A missing permission shows now, and not days later when the first object is due.
    store.delete(&[format!("{PROBES}sweep")]).await?;
    let catalog = catalog(store, &image).await?;
    // After the listing, because this broker writes points meanwhile.
    let now = metadata.image();
    if let Some(foreign) = catalog.of(owner).find(|name| is_foreign(&now, name.offset, name.term)) {
        return Err(SweepError::OtherHistory(foreign.key()));
    }
    let Some(newest) = image.tiers.points.back().map(PointName::from) else { return Ok(false) };
    let Some(mut sweep) = plan(store, owner, newest).await? else { return Ok(false) };
    if let Some(newest) = catalog.lacks_newest_listed(&image) {
        return Err(SweepError::ListingIncomplete(newest.key()));
    }
    if !spare_forgotten(objects, &now, &catalog, owner, &mut sweep).await? {
        return Ok(false);
    }
    let mut folders = vec![owner.clone()];
    for adopted in sweep.adopted() {
        let release = release_of(store, &catalog, adopted).await?;
        if release.is_some_and(|release| release.adopter == owner.id && sweep.has_passed(release.at)) {
            folders.push(adopted.clone());
        }
    }
    // The broker's last look at this object can be older than a short window.
    if owner_object(store, owner).await?.is_none_or(|object| object.adopter.is_some()) {
        return Err(SweepError::NotOwner);
    }
    sweep.needed.add(needs_of(&metadata.image()));
    if decides_wrongly("wrong.sweep", owner.id) {
        sweep.needed = Needed::default();
    }
    let (mut has_logs, mut unlisted) = (false, Unlisted::of(&now, &folders));
    for folder in &folders {
        has_logs |= sweep_folder(store, metadata, &sweep, folder, &catalog, deleted, &mut unlisted).await?;
    }
    gaps.extend(unlisted.gaps());
    let adoptions = image.tiers.earlier_owners.iter().filter(|earlier| earlier.adopted_ms.is_some()).count();
    Ok(!has_logs && sweep.needed.is_empty() && adoptions + 1 == folders.len())
}

/// Spares the uploads that disks may have forgotten at a change of the term, and the two points that prove it. False:
/// nothing may be deleted yet.
async fn spare_forgotten(
    objects: &Objects,
    now: &MetadataImage,
    catalog: &Catalog,
    owner: &Owner,
    sweep: &mut Sweep,
) -> Result<bool, StoreError> {
    let store = objects.store();
    for change in audit::term_changes(store, catalog, owner).await? {
        if !sweep.has_passed(change.before.offset.next()) {
            continue;
        }
        if may_hide_original(store, now, &change).await? {
            return Ok(false);
        }
        let found = audit::of_term_changes(objects, now, owner, std::slice::from_ref(&change)).await?;
        if !found.is_clean() {
            sweep.needed.add(found.forgotten.into_iter().map(|claim| claim.range).collect());
            sweep.keep(change.before);
            sweep.keep(change.after);
        }
    }
    Ok(true)
}

/// A clone begins with a new term, and only the original's next point gives it away. The clone's window can be shorter
/// than the original's interval. Both times are by the controllers' clock.
async fn may_hide_original(
    store: &Store,
    now: &MetadataImage,
    change: &TermChange,
) -> Result<bool, StoreError> {
    let interval_ms = if_readable(reading::interval_ms(store, &change.before).await)?.unwrap_or(0);
    let listed_ms = |image: &MetadataImage| image.tiers.points.back().map(|point| point.listed_ms);
    let then_ms = audit::snapshot(store, &change.after).await?.and_then(|after| listed_ms(&after));
    let passed_ms = then_ms.zip(listed_ms(now)).map(|(then_ms, now_ms)| then_ms.abs_diff(now_ms));
    Ok(passed_ms.is_some_and(|passed_ms| passed_ms < interval_ms.saturating_mul(MISSED_POINTS.into())))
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

/// Leaves the keys that this version does not write. Tells whether an object of a log stays.
async fn sweep_folder(
    store: &Store,
    metadata: &MetadataCache,
    sweep: &Sweep,
    folder: &Owner,
    catalog: &Catalog,
    deleted: &mut Deleted,
    unlisted: &mut Unlisted,
) -> Result<bool, SweepError> {
    let judged: BTreeSet<_> = catalog.of(folder).map(|name| (name.offset, name.term)).collect();
    let (mut listing, mut has_logs) = (store.list(&owner_folder(folder)), false);
    while let Some(page) = next_page(&mut listing).await? {
        let (mut keys, mut bytes) = (Vec::new(), 0_u64);
        let mut of_logs: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for entry in page.objects {
            match place_of(folder, &entry.key) {
                // A point that the first listing lacked may be of another history.
                Some(Place::Point(offset, term)) if !judged.contains(&(offset, term)) => {}
                Some(place) if sweep.deletes(folder, &place) => {
                    bytes = bytes.saturating_add(entry.size_bytes);
                    keys.push(entry.key);
                    if let Place::Log(run, name) = place {
                        of_logs.entry(run).or_default().push(name.offsets());
                    }
                }
                Some(Place::Log(run, name)) => {
                    has_logs = true;
                    unlisted.note_object(&run, &name.offsets());
                }
                _ => {}
            }
        }
        check::sweep(&of_logs, metadata.image().all_saved().flat_map(|(_, tier)| &tier.ranges))?;
        store.delete(&keys).await?;
        deleted.objects += keys.len() as u64;
        deleted.bytes = deleted.bytes.saturating_add(bytes);
    }
    Ok(has_logs)
}
