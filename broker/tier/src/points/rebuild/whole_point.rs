//! Finds the newest point whose objects are all in the bucket. If a bucket is copied while its cluster runs, the copy
//! has points that are newer than its objects of the logs.

use std::time::Duration;

use common::ids::{TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use tokio::time::{Instant, timeout_at};

use super::losses::{Losses, leave_out_lost};
use super::{FoundPoint, read_whole};
use crate::points::account::Account;
use crate::points::format::PointName;
use crate::store::Store;

/// The search only gives advice, and must not hold up a rebuild for long.
const PATIENCE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub struct WholePoint {
    pub id: i64,
    pub time_ms: i64,
}

/// `losses` are those of `found`. An object is missing in all points from its upload on, so the search goes back in
/// growing steps, and then halves the last step.
pub async fn before(store: &Store, found: &FoundPoint, losses: &Losses) -> Option<WholePoint> {
    before_of_topics(store, found, losses, &|_| true).await
}

/// As `before`, if only the chosen topics must be whole.
pub async fn before_of_topics(
    store: &Store,
    found: &FoundPoint,
    losses: &Losses,
    is_chosen: &(dyn Fn(TopicId) -> bool + Sync),
) -> Option<WholePoint> {
    let (until, mut best) = (Instant::now() + PATIENCE, None);
    let account = Account::of(&found.snapshot);
    // The points before `next` lack objects, and the one at `end` is whole, if there is one.
    let (mut next, mut end) = (0_usize, found.older.len());
    while next < end {
        let at = if best.is_some() { next.midpoint(end) } else { (2 * next).min(end - 1) };
        let (id, name) = &found.older[at];
        match timeout_at(until, Box::pin(time_if_whole(store, name, (losses, &account), is_chosen))).await {
            Ok(Some(time_ms)) => (best, end) = (Some(WholePoint { id: *id, time_ms }), at),
            Ok(None) => next = at + 1,
            Err(_) => break,
        }
    }
    best
}

/// Looks first at the partitions that are known to lack objects, which settles most points with a few requests.
async fn time_if_whole(
    store: &Store,
    name: &PointName,
    (suspects, account): (&Losses, &Account),
    is_chosen: &(dyn Fn(TopicId) -> bool + Sync),
) -> Option<i64> {
    let (summary, snapshot, _) = read_whole(store, name).await.ok()?;
    for mut part in
        [only(&snapshot, |id| suspects.contains_key(&id)), only(&snapshot, |id| is_chosen(id.topic_id))]
    {
        // A listing does not show the damage that the backup has found by reading.
        let is_damaged = part.all_saved().any(|(_, log)| !account.damage_in(&log.ranges).is_empty());
        if is_damaged || !leave_out_lost(store, &mut part, |_, _| {}).await.ok()?.losses.is_empty() {
            return None;
        }
    }
    Some(summary.written_ms)
}

/// The snapshot with the logs of the chosen partitions alone.
pub fn only(snapshot: &MetadataImage, is_chosen: impl Fn(TopicIdPartition) -> bool) -> MetadataImage {
    let mut part = snapshot.clone();
    for (id, _) in snapshot.all_saved().filter(|(id, _)| !is_chosen(*id)) {
        part.tiers.partitions.remove(&id);
        part.tiers.chains.remove(&id);
    }
    part
}
