//! A command asks about thousands of short runs, and a page of a listing has room for many of them.
//!
//! A *look* lists them together. It answers only for offsets that were committed before it, where a listing stays true.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;

use common::config::mirror::purpose;
use common::ids::Offset;
use common::metadata::MetadataImage;
use common::metadata::record::ConfigResourceType;
use common::metadata::tier::{Owner, Run};
use common::process::concurrent::join_all;

use super::{Packs, View};
use crate::objects::object_of;
use crate::paths::{key_before, logs_folder, run_folder};
use crate::serving::RemoteObject;
use crate::store::{Store, StoreError};

/// So many listings run at once, and each wastes a part of its last page.
const STRIPES: usize = 8;
const FEWEST_RUNS_IN_STRIPE: usize = 128;
/// All stripes together then hold about a million objects.
const MOST_PAGES: usize = 128;
/// A stripe gives up when it has needed so many pages more than half of its listed runs.
const WASTED_PAGES: usize = 3;
const WHOLE_PACKS_BYTES: u64 = 64 << 20;

#[derive(Default)]
pub struct Look {
    packs: BTreeMap<Owner, View>,
    /// Up to where the look knows each run, and the objects in its folder if they were listed.
    runs: BTreeMap<Run, (Offset, Option<Vec<RemoteObject>>)>,
}

impl Look {
    pub(crate) async fn at(packs: &Packs, point: &MetadataImage) -> Result<Look, StoreError> {
        let mut look = Look::default();
        let ranges = Vec::from_iter(point.all_saved().flat_map(|(_, log)| &log.ranges));
        for range in ranges {
            let (end, _) = look.runs.entry(range.run.clone()).or_insert((range.end, None));
            *end = range.end.max(*end);
            if !look.packs.contains_key(&range.run.owner) {
                look.packs.insert(range.run.owner.clone(), packs.list(&range.run.owner).await?);
            }
        }
        // The runs of other clusters are long, and have a budget of their own (ADR 140).
        let configs = |name: &str| point.config(ConfigResourceType::Mirror, name);
        if !packs.has_seen()
            && !point.mirrors.keys().any(|name| configs(name).is_some_and(|it| purpose::is_backup(it)))
        {
            return Ok(look);
        }
        packs.room_bytes.store(WHOLE_PACKS_BYTES, SeqCst);
        let mut runs = Vec::from_iter(look.runs.keys().cloned());
        runs.sort_by_cached_key(run_folder);
        let length = runs.len().div_ceil(STRIPES).max(FEWEST_RUNS_IN_STRIPE);
        let stripes = runs.chunk_by(|a, b| a.owner == b.owner).flat_map(|of_owner| of_owner.chunks(length));
        let listings = Vec::from_iter(stripes.map(|stripe| list(&packs.store, stripe)));
        for (run, objects) in join_all(listings).await.into_iter().flatten() {
            look.runs.entry(run.clone()).and_modify(|(_, listed)| *listed = Some(objects));
        }
        Ok(look)
    }

    /// `None`: the run may have got objects below this end since.
    pub(crate) fn of(&self, run: &Run, end: Offset) -> Option<(&View, Option<&[RemoteObject]>)> {
        let (_, objects) = self.runs.get(run).filter(|(known_end, _)| end <= *known_end)?;
        Some((self.packs.get(&run.owner)?, objects.as_deref()))
    }
}

/// The runs have one owner, and are in the order of their folders. It leaves out the long ones, and all after an error.
async fn list<'a>(store: &Store, mut runs: &'a [Run]) -> Vec<(&'a Run, Vec<RemoteObject>)> {
    let begin = |run: &Run| store.list(&logs_folder(&run.owner)).after(&key_before(run, Offset::ZERO));
    let (mut listed, mut objects, mut listing) = (Vec::new(), Vec::new(), None);
    for pages in 0..MOST_PAGES {
        let Some(first) = runs.first().filter(|_| pages <= WASTED_PAGES + listed.len() / 2) else { break };
        let running = listing.get_or_insert_with(|| begin(first));
        let Ok(Some(page)) = running.next_page().await else { break };
        if !page.objects.is_sorted_by(|a, b| a.key < b.key) {
            break;
        }
        let (before, mut folder) = (listed.len(), run_folder(first));
        for entry in &page.objects {
            while entry.key > folder
                && !entry.key.starts_with(&folder)
                && let Some(run) = runs.split_off_first()
            {
                listed.push((run, std::mem::take(&mut objects)));
                folder = runs.first().map(run_folder).unwrap_or_default();
            }
            objects.extend(object_of(&folder, entry));
        }
        if running.is_over() {
            listed.extend(runs.iter().map(|run| (run, std::mem::take(&mut objects))));
            break;
        }
        // The whole page belongs to one long run, or to runs that nobody wants.
        if listed.len() == before && !page.objects.is_empty() {
            runs = &runs[usize::from(!objects.is_empty())..];
            (listing, objects) = (None, Vec::new());
        }
    }
    listed
}
