//! Checks whether an owner's folder holds forgotten records, before an adoption or a sweep could delete them (ADR 117).
//! It reads the points that name candidates (*claims*), and keeps those that exist and that no present log has.

use std::collections::BTreeSet;
use std::ops::Range;

use common::ids::Offset;
use common::metadata::MetadataImage;
use common::metadata::tier::{Owner, RemoteRange, Run};
use common::process::concurrent::join_all;
use protocol::restore::{ForgottenOffsets, Span};

use super::catalog::{Catalog, is_shared};
use super::folders::{release_of, runs_of};
use super::forgotten::{Claim, Claims, distinct};
use super::format::PointName;
use super::reading::{self, AT_ONCE, ReadError, StoredPoint, next_page};
use super::sweep::outside;
use crate::chains::CHAIN_EPOCH;
use crate::objects::{ObjectError, Objects};
use crate::paths::{Place, key_before, place_of, run_folder};
use crate::store::{Call, Store, StoreError};

/// So many partitions are compared with a run whose partition is not known.
const MOST_GUESSES: usize = 64;

#[derive(Debug, Default)]
pub struct Audit {
    pub forgotten: Vec<Claim>,
    /// Points of a forgotten history that may name further records.
    pub unreadable: Vec<PointName>,
}

impl Audit {
    pub fn is_clean(&self) -> bool {
        self.forgotten.is_empty() && self.unreadable.is_empty()
    }

    pub fn described(&self, catalog: &Catalog, now: &MetadataImage) -> Vec<ForgottenOffsets> {
        let ids = catalog.derived_ids(Some(now));
        let described = self.forgotten.iter().map(|Claim { range, home, point }| ForgottenOffsets {
            topic: home.as_ref().map(|home| home.topic.to_string().into()),
            partition_index: home.as_ref().map_or(-1, |home| home.id.partition),
            offsets: Span { start: range.from.0, end: range.end.0 },
            point: point.as_ref().map_or(-1, |name| ids.get(name).copied().unwrap_or(name.offset.0)),
            folder: run_folder(&range.run).into(),
        });
        described.collect()
    }
}

/// Two successive points of one history under different terms.
#[derive(Clone, Debug)]
pub struct TermChange {
    pub before: PointName,
    pub after: PointName,
}

/// `None`: the point is lost or damaged.
pub(super) fn if_readable<T>(read: Result<T, ReadError>) -> Result<Option<T>, StoreError> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(ReadError::Unreadable { .. }) => Ok(None),
        Err(ReadError::Store(error)) => Err(error),
    }
}

pub(super) async fn snapshot(store: &Store, name: &PointName) -> Result<Option<MetadataImage>, StoreError> {
    let Some(point) = if_readable(StoredPoint::open(store, name).await)? else { return Ok(None) };
    if_readable(point.snapshot().await)
}

/// Those whose earlier point the bucket still has.
pub async fn term_changes(
    store: &Store,
    catalog: &Catalog,
    folder: &Owner,
) -> Result<Vec<TermChange>, StoreError> {
    let (mut terms, mut changes) = (BTreeSet::new(), Vec::new());
    for after in catalog.of(folder) {
        if terms.insert(after.term)
            && terms.len() > 1
            && let Some(mut lists) = if_readable(reading::lists(store, after).await)?
            && let Some(before) = lists.points.pop()
            && before.owner == *folder
            && before.term != after.term
            && catalog.has(&before)
        {
            changes.push(TermChange { before, after: after.clone() });
        }
    }
    Ok(changes)
}

/// Whether an owner from which this cluster descends has checked the folder. A restore that let the check pass is
/// known only if a later point has it.
async fn was_judged(
    store: &Store,
    now: &MetadataImage,
    catalog: &Catalog,
    folder: &Owner,
) -> Result<bool, StoreError> {
    let adopter = release_of(store, catalog, folder).await?.map(|release| release.adopter);
    let mut known = now.tiers.earlier_owners.iter().map(|earlier| &earlier.owner).chain(&now.tiers.owner);
    let Some(adopter) = known.find(|owner| Some(owner.id) == adopter) else { return Ok(false) };
    if catalog.of(folder).next().is_none() {
        return Ok(true);
    }
    let Some(newest) = catalog.of(adopter).next_back() else { return Ok(false) };
    Ok(if_readable(reading::lists(store, newest).await)?.is_some_and(|lists| lists.adopted.contains(folder)))
}

/// The uploads around these changes of the present owner's term that the metadata has never committed, or has forgotten.
pub async fn of_term_changes(
    objects: &Objects,
    now: &MetadataImage,
    owner: &Owner,
    changes: &[TermChange],
) -> Result<Audit, StoreError> {
    if changes.is_empty() {
        return Ok(Audit::default());
    }
    let runs = runs_of(objects.store(), owner).await?;
    let mut claims = Claims::new(now, owner, &runs);
    add_term_changes(objects.store(), &mut claims, changes).await?;
    Ok(Audit { forgotten: confirmed(objects, now, claims.finish()).await?, unreadable: Vec::new() })
}

/// The claims of one change of the term that have proved to hold no forgotten record.
pub(super) type Cleared = BTreeSet<(Run, Offset, Offset)>;

/// As `of_term_changes`, for a sweep. What it cannot check within `requests` counts as forgotten for now. `runs` are
/// those of the owner's folder.
pub(super) async fn to_spare(
    objects: &Objects,
    now: &MetadataImage,
    runs: &[Run],
    change: &TermChange,
    cleared: &mut Cleared,
    requests: &mut u64,
) -> Result<Vec<RemoteRange>, StoreError> {
    let mut claims = Claims::new(now, &change.before.owner, runs);
    add_term_changes(objects.store(), &mut claims, std::slice::from_ref(change)).await?;
    let key = |claim: &Claim| (claim.range.run.clone(), claim.range.from, claim.range.end);
    let (mut claims, mut spared) = (claims.finish(), Vec::new());
    claims.retain(|claim| !cleared.contains(&key(claim)));
    // The broker's other reads count too, which only postpones some checks.
    let counters = objects.store().counters();
    let made = || counters.requests(Call::List) + counters.requests(Call::Get);
    for claims in claims.chunks(AT_ONCE) {
        if *requests == 0 {
            spared.extend(claims.iter().map(|claim| claim.range.clone()));
            continue;
        }
        let before = made();
        let asked: Vec<_> = claims.iter().map(|claim| confirm(objects, now, claim)).collect();
        for (claim, parts) in claims.iter().zip(join_all(asked).await) {
            let parts = parts?;
            cleared.extend(parts.is_empty().then(|| key(claim)));
            spared.extend(parts.into_iter().map(|part| part.range));
        }
        *requests = requests.saturating_sub(made() - before);
    }
    Ok(spared)
}

/// What a sweep of this folder would delete, although a history that the cluster has forgotten still had it.
pub async fn of_folder(
    objects: &Objects,
    now: &MetadataImage,
    catalog: &Catalog,
    folder: &Owner,
) -> Result<Audit, StoreError> {
    let (store, is_own) = (objects.store(), now.tiers.owner.as_ref() == Some(folder));
    let was_judged = was_judged(store, now, catalog, folder).await?;
    let mut runs = BTreeSet::new();
    if !was_judged {
        runs.extend(objects.packs.list(folder).await?.runs().cloned());
        runs.extend(runs_of(store, folder).await?);
    }
    let runs = Vec::from_iter(runs);
    let (mut claims, mut unreadable) = (Claims::new(now, folder, &runs), Vec::new());
    for owner in catalog.0.keys() {
        let mut rest: Vec<&PointName> = match owner {
            owner if now.tiers.owner.as_ref() == Some(owner) => catalog.foreign(now).collect(),
            owner if is_own || (was_judged && owner == folder) => continue,
            owner => catalog.of(owner).collect(),
        };
        while let Some(name) = rest.pop() {
            match snapshot(store, name).await? {
                Some(tip) => {
                    rest.retain(|older| !is_shared(&tip, older));
                    claims.add_tip(name, &tip);
                }
                None if owner == folder && !is_shared(now, name) => unreadable.push(name.clone()),
                None => {}
            }
        }
    }
    if !was_judged {
        let changes = term_changes(store, catalog, folder).await?;
        add_term_changes(store, &mut claims, &changes).await?;
    }
    Ok(Audit { forgotten: confirmed(objects, now, claims.finish()).await?, unreadable })
}

async fn add_term_changes(
    store: &Store,
    claims: &mut Claims<'_>,
    changes: &[TermChange],
) -> Result<(), StoreError> {
    for TermChange { before, after } in changes {
        if let Some((before, after)) = snapshot(store, before).await?.zip(snapshot(store, after).await?) {
            claims.add_term_change(&before, &after);
        }
    }
    Ok(())
}

async fn confirmed(
    objects: &Objects,
    now: &MetadataImage,
    claims: Vec<Claim>,
) -> Result<Vec<Claim>, StoreError> {
    let mut confirmed = Vec::new();
    for claims in claims.chunks(AT_ONCE) {
        let asked: Vec<_> = claims.iter().map(|claim| confirm(objects, now, claim)).collect();
        for parts in join_all(asked).await {
            confirmed.extend(parts?);
        }
    }
    Ok(distinct(confirmed))
}

/// The parts of a claim that exist, and that no log has in another run.
async fn confirm(objects: &Objects, now: &MetadataImage, claim: &Claim) -> Result<Vec<Claim>, StoreError> {
    // Two chains of one log differ wherever a cleaner has been, so only the last batch is compared.
    let last = claim.range.end.plus(-1);
    let home = claim.home.as_ref().filter(|home| !home.has_older_records(now));
    let in_chain = home.and_then(|home| now.chain(home.id)?.tier.range_at(last));
    if let Some(own) = in_chain
        && has_equal_batch(objects, [&claim.range.run, &own.run], last).await?
    {
        return Ok(Vec::new());
    }
    // A point's word counts even if a listing does not show the objects.
    let stretches = match claim.point {
        Some(_) => Vec::from_iter(Some(claim.offsets())),
        None => {
            [packed(objects, &claim.range).await?, uploaded(objects.store(), &claim.range).await?].concat()
        }
    };
    let mut confirmed = Vec::new();
    for offsets in stretches {
        for part in claim.within(offsets).undeleted(now) {
            let mut from = part.range.from;
            for ranges in logs_to_compare(now, &part) {
                from = from.max(equal_end(objects, &part.range, ranges).await?);
            }
            confirmed.extend((from < part.range.end).then(|| part.within(from..part.range.end)));
        }
    }
    Ok(confirmed)
}

/// The offsets of the range that lie in packs.
async fn packed(objects: &Objects, range: &RemoteRange) -> Result<Vec<Range<Offset>>, StoreError> {
    let view = objects.packs.list(&range.run.owner).await?;
    let names = view.members_of(&range.run).map(|it| it.object.name).filter(|name| name.epoch != CHAIN_EPOCH);
    let gaps = outside(range.from..range.end, names.map(|name| name.offsets()));
    Ok(outside(range.from..range.end, gaps.into_iter()))
}

/// The offsets of the objects that begin in the range. Neighbours are joined.
async fn uploaded(store: &Store, range: &RemoteRange) -> Result<Vec<Range<Offset>>, StoreError> {
    let mut listing = store.list(&run_folder(&range.run)).after(&key_before(&range.run, range.from));
    let mut stretches = Vec::<Range<Offset>>::new();
    while let Some(page) = next_page(&mut listing).await? {
        for entry in page.objects {
            let Some(Place::Log(_, name)) = place_of(&range.run.owner, &entry.key) else { continue };
            let end = name.end.min(range.end);
            match stretches.last_mut() {
                _ if name.first >= range.end || name.epoch == CHAIN_EPOCH => return Ok(stretches),
                Some(last) if name.first <= last.end => last.end = last.end.max(end),
                _ => stretches.push(name.first..end),
            }
        }
    }
    Ok(stretches)
}

/// After a failed first upload, the next run of that partition begins at the same offset.
fn logs_to_compare<'a>(now: &'a MetadataImage, claim: &Claim) -> Vec<&'a [RemoteRange]> {
    if let Some(home) = &claim.home {
        return Vec::from_iter(now.tier(home.id).map(|tier| tier.ranges.as_slice()));
    }
    let from = claim.range.from;
    let tiers = now.tiers.partitions.values();
    let fitting = tiers.filter(|tier| tier.range_at(from).is_some_and(|range| range.from == from));
    fitting.take(MOST_GUESSES).map(|tier| tier.ranges.as_slice()).collect()
}

/// Up to where the log has the batches of the range. One equal batch proves all earlier ones (ADR 14).
async fn equal_end(
    objects: &Objects,
    range: &RemoteRange,
    log: &[RemoteRange],
) -> Result<Offset, StoreError> {
    let end = log.last().map_or(range.from, |last| last.end.min(range.end));
    let (mut equal, mut different) = (range.from, end);
    // Most ranges are equal or different as a whole, so the two ends come first.
    let mut first_tries = [range.from, end.plus(-1)].into_iter();
    while equal < different {
        let middle = equal.plus((different.0 - equal.0) / 2);
        let at = first_tries.next().unwrap_or(middle).max(equal);
        let other = log.iter().find(|other| (other.from..other.end).contains(&at));
        let is_equal = match other {
            Some(other) => has_equal_batch(objects, [&range.run, &other.run], at).await?,
            None => false,
        };
        if is_equal { equal = at.plus(1) } else { different = at }
    }
    Ok(equal)
}

async fn has_equal_batch(objects: &Objects, runs: [&Run; 2], at: Offset) -> Result<bool, StoreError> {
    let mut marks = Vec::new();
    for run in runs {
        match objects.batch_in(&RemoteRange { run: run.clone(), from: at, end: at.plus(1) }).await {
            Ok(Some(mark)) => marks.push(mark),
            Err(ObjectError::NotNow(error)) => return Err(error),
            Ok(None) | Err(_) => return Ok(false),
        }
    }
    Ok(marks[0] == marks[1])
}
