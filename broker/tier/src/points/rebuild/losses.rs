//! Compares the logs of a point with the bucket. One lost object must not stop the rebuild of all other partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use common::ids::{LeaderEpoch, Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::{Chain, ChainState, PartitionTier, RestoredPartition};
use common::process::concurrent::join_all;
use tokio::time::{Instant, sleep};

use crate::chains;
use crate::objects::{ObjectError, Objects, Rates};
use crate::points::ends::{Survey, WantedEnd, pages_each, survey};
use crate::store::Store;

const PARTITIONS_AT_ONCE: usize = 64;
/// A log may end before at most so many damaged places.
const MOST_PASSED: usize = 100;
/// The limit applies to each log. Among thousands of requests, some fail.
const MOST_RETRIES: usize = 2;

/// The offsets that the point names, and that will not come back.
pub type Losses = BTreeMap<TopicIdPartition, Vec<Range<Offset>>>;

pub struct Checked {
    pub losses: Losses,
    /// The bucket may have lost these too. Only the new leaders look for them.
    pub unchecked_offsets: i64,
}

enum Usable {
    Tier(Option<PartitionTier>, Survey),
    WholeChain,
    BrokenChain,
}

/// Ends each log of the snapshot where a replica can begin. `progress` gets the checked partitions, and all.
pub async fn leave_out_lost(
    store: &Store,
    snapshot: &mut MetadataImage,
    progress: impl FnMut(usize, usize),
) -> Result<Checked, ObjectError> {
    let objects = Objects::new(store.clone(), || Rates { copy: i64::MAX, fetch: i64::MAX });
    let _look = objects.look_at(snapshot).await.map_err(ObjectError::NotNow)?;
    leave_out_lost_in(&objects, snapshot, progress).await
}

/// For a caller that asks further questions with the same look.
pub async fn leave_out_lost_in(
    objects: &Objects,
    snapshot: &mut MetadataImage,
    mut progress: impl FnMut(usize, usize),
) -> Result<Checked, ObjectError> {
    let (point, mut losses, mut checked) = (snapshot.clone(), Losses::new(), 0);
    let logs = Vec::from_iter(point.all_saved().filter(|(_, log)| log.has_ranges()));
    let (pages, mut unchecked_offsets) = (pages_each(logs.len()), 0_i64);
    let (chained, all_chains): (Vec<_>, Vec<_>) =
        logs.iter().filter_map(|(id, _)| Some((*id, point.chain(*id)?))).unzip();
    for (index, _) in chains::find_damage(objects, &all_chains, chains::READING_TIME).await {
        leave_out_chain(snapshot, chained[index]);
    }
    for some in logs.chunks(PARTITIONS_AT_ONCE) {
        let asked =
            Vec::from_iter(some.iter().map(|(id, log)| usable(objects, log, point.chain(*id), pages)));
        for (&(id, log), found) in some.iter().zip(join_all(asked).await) {
            let mut lost = Vec::<Range<Offset>>::new();
            match found? {
                Usable::Tier(tier, survey) => {
                    snapshot.tiers.partitions.extend(tier.map(|tier| (id, Arc::new(tier))));
                    lost.extend(survey.missing.iter().map(|gap| gap.from..gap.end));
                    unchecked_offsets = unchecked_offsets.saturating_add(survey.unchecked_offsets);
                }
                Usable::WholeChain => {}
                // A part of a chain could lack a tombstone, or the only value of a key.
                Usable::BrokenChain => leave_out_chain(snapshot, id),
            }
            let end = snapshot.saved(id).map_or(log.log_start, |kept| kept.remote_end.max(log.log_start));
            lost.retain(|gap| gap.start < end);
            lost.extend((end < log.remote_end).then_some(end..log.remote_end));
            losses.extend((!lost.is_empty()).then_some((id, lost)));
        }
        checked += some.len();
        progress(checked, logs.len());
    }
    Ok(Checked { losses, unchecked_offsets })
}

fn leave_out_chain(snapshot: &mut MetadataImage, id: TopicIdPartition) {
    if let Some(state) = snapshot.chain(id).map(ChainState::without) {
        snapshot.tiers.chains.insert(id, Arc::new(state));
    }
}

async fn usable(
    objects: &Objects,
    log: &PartitionTier,
    chain: Option<&Chain>,
    pages: usize,
) -> Result<Usable, ObjectError> {
    let (mut pauses, mut retries) = (objects.store().pauses(), 0);
    loop {
        let found = match chain {
            Some(chain) => usable_chain(objects, chain).await,
            None => usable_tier(objects, log, pages).await,
        };
        match found {
            Err(ObjectError::NotNow(error)) if error.is_passing() && retries < MOST_RETRIES => retries += 1,
            other => return other,
        }
        sleep(pauses.after_failure()).await;
    }
}

async fn usable_chain(objects: &Objects, chain: &Chain) -> Result<Usable, ObjectError> {
    let missing = chains::missing(objects, chain).await.map_err(ObjectError::NotNow)?;
    Ok(if missing.is_empty() { Usable::WholeChain } else { Usable::BrokenChain })
}

async fn usable_tier(objects: &Objects, log: &PartitionTier, pages: usize) -> Result<Usable, ObjectError> {
    let (mut end, mut passed) = (log.remote_end, 0);
    loop {
        let mut partition =
            RestoredPartition { leader_epoch: LeaderEpoch::UNKNOWN, tier: Some(log.clone()), chain: None };
        match survey(objects, &mut partition, WantedEnd::At(end), Instant::now(), pages).await {
            Ok(found) => return Ok(Usable::Tier(partition.tier, found)),
            Err(ObjectError::Damaged { offsets, .. }) if passed < MOST_PASSED => {
                (end, passed) = (offsets.start.min(end), passed + 1);
            }
            Err(error) => return Err(error),
        }
    }
}
