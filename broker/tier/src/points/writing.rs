//! Makes the bytes of a new restore point. To stay small, it can refer to an earlier point, its *base* (ADR 139).
//!
//! The writer reads the base from the bucket each time. So it keeps no state, and never builds on a damaged base.

use bytes::Bytes;
use common::metadata::tier::RemoteRange;
use common::metadata::{MetadataImage, snapshot};
use common::process::concurrent::spawn_blocking;

use super::compression::compress;
use super::format::{COMPRESSED_VERSION, Lists, Needs, PointError, PointName, Summary, assemble};
use super::reading::{Base, StoredPoint};
use crate::store::Store;

/// Fewer ranges cost about a megabyte at most, and that is not worth depending on another object.
const FEWEST_SHARED_NEEDS: usize = 100_000;
/// A damaged base takes the points of this time with it, and deleted records stay so much longer in the bucket.
const BASE_LIFETIME_MS: u64 = 3_600_000;

/// The parts of one PUT, without the footer.
pub async fn encode(
    store: &Store,
    name: PointName,
    snapshot: MetadataImage,
    needs: Vec<RemoteRange>,
    summary: Summary,
    groups: Vec<Bytes>,
) -> Result<Vec<Bytes>, PointError> {
    let wants_base = needs.len() >= FEWEST_SHARED_NEEDS;
    let base = if wants_base { find_base(store, &name, &snapshot).await } else { None };
    let encoding = spawn_blocking(move || {
        let (summary, lists, snapshot) =
            (summary.encode(), Lists::of(&snapshot).encode(), snapshot::write(&snapshot));
        let one_part = |section: Vec<u8>| vec![Bytes::from(section)];
        let (needs, dictionary) = needs_and_dictionary(needs, base);
        let sections = [
            compress(&summary, &[])?,
            compress(&lists, &[])?,
            compress(&needs, &[])?,
            compress(&snapshot, &dictionary)?,
            compress(&groups.concat(), &[])?,
        ];
        assemble(&name, COMPRESSED_VERSION, sections.map(one_part))
    });
    encoding.await.unwrap_or(Err(PointError::NotCompressed("the task has ended early")))
}

/// The previous point, or its base. So each sweep since the base has spared all that the base needs.
async fn find_base(store: &Store, name: &PointName, snapshot: &MetadataImage) -> Option<Base> {
    let previous =
        snapshot.tiers.points.back().filter(|it| it.owner == name.owner && it.term == name.term)?;
    let point = StoredPoint::open(store, &PointName::from(previous)).await.ok()?;
    let base = point.base_or_self().await.ok()??;
    let age_ms = previous.listed_ms.abs_diff(snapshot.tiers.point(base.offset)?.listed_ms);
    (age_ms < BASE_LIFETIME_MS).then_some(base)
}

/// The section of the needs, and the dictionary of the snapshot.
fn needs_and_dictionary(mut ranges: Vec<RemoteRange>, base: Option<Base>) -> (Bytes, Bytes) {
    let Some((mut shared, base)) = base.and_then(|base| Some((Needs::parse(&base.needs).ok()?.ranges, base)))
    else {
        let section = Bytes::from(Needs { base: None, ranges }.encode());
        return (section.clone(), section);
    };
    shared.sort_unstable_by_key(|range| range.run.number);
    ranges.retain(|range| {
        let first = shared.partition_point(|it| it.run.number < range.run.number);
        let mut of_number = shared[first..].iter().take_while(|it| it.run.number == range.run.number);
        !of_number.any(|it| it.run == range.run && it.from <= range.from && range.end <= it.end)
    });
    (Needs { base: Some(base.offset), ranges }.encode().into(), base.needs)
}
