//! Plans the sweep of `kagami backup run` (ADR 176). A daemon waits for a window, and for an operator, before it deletes
//! what a clone or an earlier owner may need. A backup has a claim instead, so it sweeps all its folders at once.

use std::collections::BTreeMap;

use common::ids::MetadataOffset;
use common::metadata::MetadataImage;
use common::metadata::tier::{Owner, RemoteRange, Run};

use super::audit::if_readable;
use super::catalog::{Catalog, is_shared};
use super::format::PointName;
use super::reading::{self, ReadError};
use super::sweep::{Reach, Sweep, needs_of};
use super::sweeping::SweepError;
use crate::store::{Store, StoreError};

/// What the process has decided, on points that it has read.
pub struct Keeping {
    /// The older points go.
    pub oldest: MetadataOffset,
    /// The newest readable point. Its held topics stay, also if the metadata has released them since.
    pub newest: Option<(PointName, Vec<RemoteRange>)>,
    pub window_ms: i64,
    /// The store takes no writes. So what the operator has given up goes at once, although points still name it.
    pub given_up: Option<Vec<Run>>,
}

impl Keeping {
    /// A point after the one that we have continued shows that its owner ran on, perhaps as a rebuilt cluster. Both
    /// times are by the store's clock.
    fn may_run(&self, image: &MetadataImage, catalog: &Catalog, owner: &Owner) -> bool {
        let newest_ms = catalog.0.values().flatten().map(|(_, stored_ms)| *stored_ms).max().unwrap_or(0);
        catalog.0.get(owner).into_iter().flatten().any(|(name, stored_ms)| {
            !is_shared(image, name) && newest_ms.saturating_sub(*stored_ms) <= self.window_ms
        })
    }

    /// `image` is older than `catalog`. Also returns the folders to list.
    pub(super) async fn plan(
        &self,
        store: &Store,
        image: &MetadataImage,
        catalog: &Catalog,
    ) -> Result<(Sweep, Vec<Owner>), SweepError> {
        if let Some((name, _)) = self.newest.as_ref().filter(|(name, _)| !catalog.has(name)) {
            return Err(SweepError::ListingIncomplete(name.key()));
        }
        let earlier = image.tiers.earlier_owners.iter().map(|earlier| &earlier.owner);
        let earlier =
            earlier.filter(|owner| catalog.0.contains_key(owner) && !self.may_run(image, catalog, owner));
        let is_kept = |name: &&PointName| name.offset >= self.oldest;
        let mut reaches = BTreeMap::new();
        for owner in earlier.chain(&image.tiers.owner) {
            let is_present = Some(owner) == image.tiers.owner.as_ref();
            // A run that was opened after the newest point may be in a point that is being written.
            let last_run = match catalog.of(owner).rfind(is_kept) {
                _ if is_present && self.given_up.is_some() => image.tiers.last_run,
                Some(newest) => if_readable(reading::lists(store, newest).await)?.and_then(|it| it.last_run),
                None => Reach::ALL.last_run.filter(|_| !is_present),
            };
            reaches.insert(owner.clone(), Reach { last_point: self.oldest, last_run });
        }
        let folders = Vec::from_iter(reaches.keys().cloned());
        let mut kept =
            Vec::from_iter(catalog.0.values().flatten().map(|(name, _)| name).filter(is_kept).cloned());
        let mut sweep = Sweep::within(reaches, &kept);
        let bases = loop {
            match reading::all_needs(store, &kept, &mut sweep.needed).await {
                // No restore can use such a point, so it needs nothing.
                Err(ReadError::Unreadable { .. }) => kept = readable(store, &kept).await?,
                other => break other?,
            }
        };
        bases.into_iter().for_each(|base| sweep.keep(base));
        self.given_up.iter().flatten().for_each(|run| sweep.needed.forget(run));
        sweep.needed.add(needs_of(image));
        sweep.needed.add(image.tiers.held_ranges());
        let held = self.newest.iter().flat_map(|(_, held)| held);
        let is_given_up = |run: &Run| self.given_up.as_ref().is_some_and(|runs| runs.contains(run));
        sweep.needed.add(held.filter(|range| !is_given_up(&range.run)).cloned().collect());
        Ok((sweep, folders))
    }
}

/// At least one of the points is not readable, so a shorter list comes back, or an error.
async fn readable(store: &Store, points: &[PointName]) -> Result<Vec<PointName>, SweepError> {
    let mut readable = Vec::new();
    for name in points {
        readable.extend(if_readable(reading::needs(store, name).await)?.map(|_| name.clone()));
    }
    match readable.len() < points.len() {
        true => Ok(readable),
        false => {
            Err(StoreError::Unexpected("it has given out a restore point only now and then".to_owned())
                .into())
        }
    }
}
