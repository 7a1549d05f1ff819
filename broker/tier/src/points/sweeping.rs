//! The sweeps of a broker. Each reads the kept points, and then lists and deletes a page at a time. In a large bucket it
//! stops when its requests are used up, and the next one goes on from there (ADR 140).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_log::invariant::{Violation, check, decides_wrongly};
use broker_metadata::MetadataCache;
use common::ids::{Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::{Owner, Run};
use thiserror::Error;

use super::audit::{self, Cleared, TermChange, if_readable};
use super::catalog::Catalog;
use super::folders::{catalog, owner_object, release_of, runs_of};
use super::format::PointName;
use super::keeping::Keeping;
use super::reading::{self, ReadError, next_page};
use super::release::MISSED_POINTS;
use super::sweep::{Needed, Sweep, is_foreign, needs_of};
use super::sweep_position::SweepPosition;
use super::unlisted::Unlisted;
use crate::objects::Objects;
use crate::packs::repacking::Repacking;
use crate::paths::{PROBES, Place, owner_folder, place_of, points_folder};
use crate::store::{Page, Store, StoreError};

/// The limit of one sweep, beside its deletions and its reads of points.
pub const MOST_REQUESTS: u64 = 15_000;
/// A restart repeats at most so many pages.
const PAGES_BETWEEN_SAVES: u64 = 100;
/// The safety check of a deletion goes through all ranges, so the keys of several pages share it.
const KEYS_IN_DELETION: usize = 1_000;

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
         a fresh backup, and adopt the earlier owner. \"Give the cluster a new owner\" in docs/cluster/tiering.md \
         has the steps"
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

/// What one sweep leaves to the next.
pub struct Sweeper {
    most_requests: u64,
    position: SweepPosition,
    /// By the earlier point of each change of the term.
    cleared: BTreeMap<PointName, Cleared>,
}

impl Sweeper {
    pub fn new(most_requests: u64) -> Sweeper {
        Sweeper { most_requests, position: SweepPosition::default(), cleared: BTreeMap::new() }
    }

    /// Tells whether the work is over: no point needs an object, and no object of a log is left, also in the adopted
    /// folders. `deleted` counts even if the sweep fails. `gaps` gets offsets whose objects the listing has lacked.
    pub async fn sweep(
        &mut self,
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
        let Some(pages) = self.spare_forgotten(objects, &now, &catalog, owner, &mut sweep).await? else {
            return Ok(false);
        };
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
        sweep.needed.add(now.tiers.held_ranges());
        if decides_wrongly("wrong.sweep", owner.id) {
            sweep.needed = Needed::default();
        }
        let adoptions =
            image.tiers.earlier_owners.iter().filter(|earlier| earlier.adopted_ms.is_some()).count();
        let has_all_folders = adoptions + 1 == folders.len();
        let mut walk = Walk::new(store, metadata, (&sweep, &catalog), deleted, Unlisted::of(&now, &folders));
        // A daemon writes no packs, so all members of an adopted backup are due for objects of their own.
        walk.repack(objects, &folders[1..], (i64::MAX, true)).await?;
        let (began, stopped) = self.list_part(&mut walk, owner, &mut folders, pages).await?;
        gaps.extend(walk.unlisted.gaps(began.as_deref(), stopped.as_deref()));
        let is_whole = began.is_none() && stopped.is_none();
        Ok(is_whole && !walk.has_logs && sweep.needed.is_empty() && has_all_folders)
    }

    /// For `kagami backup run`, which is the only writer of its folders, and decides itself which points stay.
    pub async fn sweep_backup(
        &mut self,
        objects: &Objects,
        metadata: &MetadataCache,
        keeping: &Keeping,
        (now_ms, compresses): (i64, bool),
        deleted: &mut Deleted,
    ) -> Result<(), SweepError> {
        let (store, image) = (objects.store(), metadata.image());
        let Some(owner) = &image.tiers.owner else { return Ok(()) };
        store.delete(&[format!("{PROBES}sweep")]).await?;
        let catalog = catalog(store, &image).await?;
        let (sweep, mut folders) = keeping.plan(store, &image, &catalog).await?;
        let mut walk = Walk::new(store, metadata, (&sweep, &catalog), deleted, Unlisted::of(&image, &[]));
        self.list_part(&mut walk, owner, &mut folders, self.most_requests).await?;
        match walk.repack(objects, &folders, (now_ms, compresses)).await {
            // The store is known to take no writes, and the packs wait until it has room.
            Err(SweepError::Store(_)) if keeping.given_up.is_some() => Ok(()),
            outcome => outcome,
        }
    }

    /// Returns the keys behind which it has begun and stopped. `None` is the start or the end of all folders.
    async fn list_part(
        &mut self,
        walk: &mut Walk<'_>,
        owner: &Owner,
        folders: &mut [Owner],
        most_pages: u64,
    ) -> Result<(Option<String>, Option<String>), SweepError> {
        folders.sort_by_cached_key(owner_folder);
        let (began, stopped) = self.list_pages(walk, owner, folders, most_pages).await?;
        if began.is_some() || stopped.is_some() {
            // Points are large, so they do not wait for their turn.
            walk.sweep_whole(folders, points_folder).await?;
        }
        Ok((began, stopped))
    }

    async fn list_pages(
        &mut self,
        walk: &mut Walk<'_>,
        owner: &Owner,
        folders: &[Owner],
        most_pages: u64,
    ) -> Result<(Option<String>, Option<String>), SweepError> {
        let (store, mut pages) = (walk.store, 0_u64);
        let began = self.position.load(store, owner, folders).await?;
        for folder in folders {
            let prefix = owner_folder(folder);
            let mut listing = store.list(&prefix);
            match &began {
                Some(key) if key.starts_with(&prefix) => {
                    if let Some(Place::Log(run, name)) = place_of(folder, key) {
                        walk.unlisted.note_object(&run, &(Offset::ZERO..name.end));
                    }
                    listing = listing.after(key);
                }
                Some(key) if prefix < *key => continue,
                _ => {}
            }
            while let Some(page) = next_page(&mut listing).await? {
                let last = page.objects.last().map(|entry| entry.key.clone());
                walk.sweep_page(folder, page).await?;
                pages += 1;
                let Some(last) = last.filter(|_| !listing.is_over()) else { continue };
                if pages >= most_pages || pages.is_multiple_of(PAGES_BETWEEN_SAVES) {
                    walk.delete().await?;
                    self.position.save(store, owner, last.clone()).await;
                }
                if pages >= most_pages {
                    return Ok((began, Some(last)));
                }
            }
        }
        walk.delete().await?;
        self.position.clear(store, owner).await?;
        Ok((began, None))
    }

    /// Spares the uploads that disks may have forgotten at a change of the term, and the two points that prove it.
    /// Returns the requests that are left, which are at least a third. `None`: nothing may be deleted yet.
    async fn spare_forgotten(
        &mut self,
        objects: &Objects,
        now: &MetadataImage,
        catalog: &Catalog,
        owner: &Owner,
        sweep: &mut Sweep,
    ) -> Result<Option<u64>, StoreError> {
        let store = objects.store();
        let mut changes = audit::term_changes(store, catalog, owner).await?;
        changes.retain(|change| sweep.has_passed(change.before.offset.next()));
        self.cleared.retain(|before, _| changes.iter().any(|change| change.before == *before));
        if changes.is_empty() {
            return Ok(Some(self.most_requests));
        }
        for change in &changes {
            if may_hide_original(store, now, change).await? {
                return Ok(None);
            }
        }
        let runs = runs_of(store, owner).await?;
        let share = self.most_requests / 3 * 2;
        let mut left = share;
        // Forgotten records are checked again by each sweep, and must not use up the requests for later changes.
        for change in changes.into_iter().rev() {
            let cleared = self.cleared.entry(change.before.clone()).or_default();
            let spared = audit::to_spare(objects, now, &runs, &change, cleared, &mut left).await?;
            if spared.is_empty() {
                continue;
            }
            sweep.needed.add(spared);
            for point in [change.before, change.after] {
                if let Some(base) = if_readable(reading::base(store, &point).await)?.flatten() {
                    sweep.keep(base);
                }
                sweep.keep(point);
            }
        }
        Ok(Some(self.most_requests - share + left))
    }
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
    for base in reading::all_needs(store, &kept, &mut sweep.needed).await? {
        sweep.keep(base);
    }
    Ok(Some(sweep))
}

#[derive(Default)]
struct Unneeded {
    keys: Vec<String>,
    bytes: u64,
    of_logs: BTreeMap<Run, Vec<Range<Offset>>>,
}

/// The listings of one sweep.
struct Walk<'a> {
    store: &'a Store,
    metadata: &'a MetadataCache,
    sweep: &'a Sweep,
    catalog: &'a Catalog,
    deleted: &'a mut Deleted,
    unneeded: Unneeded,
    unlisted: Unlisted,
    /// An object of a log has stayed.
    has_logs: bool,
}

impl<'a> Walk<'a> {
    fn new(
        store: &'a Store,
        metadata: &'a MetadataCache,
        (sweep, catalog): (&'a Sweep, &'a Catalog),
        deleted: &'a mut Deleted,
        unlisted: Unlisted,
    ) -> Walk<'a> {
        Walk {
            store,
            metadata,
            sweep,
            catalog,
            deleted,
            unneeded: Unneeded::default(),
            unlisted,
            has_logs: false,
        }
    }

    async fn repack(
        &mut self,
        objects: &Objects,
        folders: &[Owner],
        (now_ms, compresses): (i64, bool),
    ) -> Result<(), SweepError> {
        let (sweep, points) = (self.sweep, self.catalog.0.values().flatten());
        let kept =
            points.filter(|(name, _)| !sweep.deletes(&name.owner, &Place::Point(name.offset, name.term)));
        let oldest_point_ms = kept.map(|(_, stored_ms)| *stored_ms).min().unwrap_or(i64::MIN);
        for owner in folders {
            let (deletes, image) = (|place: &Place| sweep.deletes(owner, place), self.metadata.image());
            let repacking =
                Repacking { owner, deletes: &deletes, image: &image, now_ms, oldest_point_ms, compresses };
            Box::pin(repacking.run(&objects.packs, self.deleted)).await?;
        }
        Ok(())
    }

    async fn sweep_whole(&mut self, folders: &[Owner], part: fn(&Owner) -> String) -> Result<(), SweepError> {
        for folder in folders {
            let mut listing = self.store.list(&part(folder));
            while let Some(page) = next_page(&mut listing).await? {
                self.sweep_page(folder, page).await?;
            }
        }
        self.delete().await
    }

    /// Leaves the keys that this version does not write.
    async fn sweep_page(&mut self, folder: &Owner, page: Page) -> Result<(), SweepError> {
        let judged: BTreeSet<_> = self.catalog.of(folder).map(|name| (name.offset, name.term)).collect();
        let Unneeded { keys, bytes, of_logs } = &mut self.unneeded;
        for entry in page.objects {
            match place_of(folder, &entry.key) {
                // A point that the first listing lacked may be of another history.
                Some(Place::Point(offset, term)) if !judged.contains(&(offset, term)) => {}
                Some(place) if self.sweep.deletes(folder, &place) => {
                    *bytes = bytes.saturating_add(entry.size_bytes);
                    keys.push(entry.key);
                    if let Place::Log(run, name) = place {
                        of_logs.entry(run).or_default().push(name.offsets());
                    }
                }
                Some(Place::Log(run, name)) => {
                    self.has_logs = true;
                    if name.fits_size(entry.size_bytes) {
                        self.unlisted.note_object(&run, &name.offsets());
                    }
                }
                _ => {}
            }
        }
        if keys.len() >= KEYS_IN_DELETION { self.delete().await } else { Ok(()) }
    }

    async fn delete(&mut self) -> Result<(), SweepError> {
        let Unneeded { keys, bytes, of_logs } = std::mem::take(&mut self.unneeded);
        check::sweep(&of_logs, self.metadata.image().all_saved().flat_map(|(_, tier)| &tier.ranges))?;
        self.store.delete(&keys).await?;
        self.deleted.objects += keys.len() as u64;
        self.deleted.bytes = self.deleted.bytes.saturating_add(bytes);
        Ok(())
    }
}
