//! Compares the logs of a point with the bucket. One lost object must not stop the rebuild of all other partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use common::ids::{LeaderEpoch, Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::{Chain, PartitionTier, RestoredPartition};
use common::process::concurrent::join_all;
use tokio::time::Instant;

use crate::tier::chains;
use crate::tier::objects::{ObjectError, Objects, Rates};
use crate::tier::points::ends::{WantedEnd, survey};
use crate::tier::store::Store;

const PARTITIONS_AT_ONCE: usize = 64;
/// Of the damaged places at the end of one log.
const MOST_PASSED: usize = 100;

/// The offsets that the point names, and that will not come back.
pub type Losses = BTreeMap<TopicIdPartition, Vec<Range<Offset>>>;

enum Usable {
    /// With the gaps below its end.
    Tier(Option<PartitionTier>, Vec<Range<Offset>>),
    WholeChain,
    BrokenChain,
}

/// Ends each log of the snapshot where a replica can begin. `progress` gets the checked partitions, and all.
pub async fn leave_out_lost(
    store: &Store,
    snapshot: &mut MetadataImage,
    mut progress: impl FnMut(usize, usize),
) -> Result<Losses, ObjectError> {
    let objects = Objects::new(store.clone(), || Rates { copy: i64::MAX, fetch: i64::MAX });
    let (point, mut losses, mut checked) = (snapshot.clone(), Losses::new(), 0);
    let logs = Vec::from_iter(point.all_saved().filter(|(_, log)| log.has_ranges()));
    for some in logs.chunks(PARTITIONS_AT_ONCE) {
        let asked = Vec::from_iter(some.iter().map(|(id, log)| usable(&objects, log, point.chain(*id))));
        for (&(id, log), found) in some.iter().zip(join_all(asked).await) {
            let mut lost = Vec::new();
            match found? {
                Usable::Tier(tier, gaps) => {
                    snapshot.tiers.partitions.extend(tier.map(|tier| (id, Arc::new(tier))));
                    lost = gaps;
                }
                Usable::WholeChain => {}
                // A part of a chain could lack a tombstone, or the only value of a key.
                Usable::BrokenChain => {
                    snapshot.tiers.chains.remove(&id);
                }
            }
            let end = snapshot.saved(id).map_or(log.log_start, |kept| kept.remote_end.max(log.log_start));
            lost.retain(|gap| gap.start < end);
            lost.extend((end < log.remote_end).then_some(end..log.remote_end));
            losses.extend((!lost.is_empty()).then_some((id, lost)));
        }
        checked += some.len();
        progress(checked, logs.len());
    }
    Ok(losses)
}

async fn usable(
    objects: &Objects,
    log: &PartitionTier,
    chain: Option<&Chain>,
) -> Result<Usable, ObjectError> {
    let Some(chain) = chain else { return usable_tier(objects, log).await };
    let missing = chains::missing(objects, chain).await.map_err(ObjectError::NotNow)?;
    Ok(if missing.is_empty() { Usable::WholeChain } else { Usable::BrokenChain })
}

async fn usable_tier(objects: &Objects, log: &PartitionTier) -> Result<Usable, ObjectError> {
    let (mut end, mut passed) = (log.remote_end, 0);
    loop {
        let mut partition =
            RestoredPartition { leader_epoch: LeaderEpoch::UNKNOWN, tier: Some(log.clone()), chain: None };
        match survey(objects, &mut partition, WantedEnd::At(end), Instant::now()).await {
            Ok(found) => {
                let gaps = found.missing.iter().map(|gap| gap.from..gap.end);
                return Ok(Usable::Tier(partition.tier, gaps.collect()));
            }
            Err(ObjectError::Damaged { offsets, .. }) if passed < MOST_PASSED => {
                (end, passed) = (offsets.start.min(end), passed + 1);
            }
            Err(error) => return Err(error),
        }
    }
}
