//! Compares the logs of a point with the bucket. One lost object must not stop the rebuild of all other partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use common::ids::{LeaderEpoch, Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::tier::{PartitionTier, RestoredPartition};
use common::process::concurrent::join_all;
use tokio::time::Instant;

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
    ChainBelow(Offset),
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
        let asked =
            Vec::from_iter(some.iter().map(|(id, log)| usable(&objects, log, point.chain(*id).is_some())));
        for (&(id, log), found) in some.iter().zip(join_all(asked).await) {
            let mut lost = Vec::new();
            match found? {
                Usable::Tier(tier, gaps) => {
                    snapshot.tiers.partitions.extend(tier.map(|tier| (id, Arc::new(tier))));
                    lost = gaps;
                }
                // Records behind a gap could bring back a key whose tombstone is lost.
                Usable::ChainBelow(end) => {
                    if end < log.remote_end && !snapshot.tiers.end_chain_at(id, end) {
                        snapshot.tiers.chains.remove(&id);
                    }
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

async fn usable(objects: &Objects, log: &PartitionTier, is_chain: bool) -> Result<Usable, ObjectError> {
    if !is_chain {
        return usable_tier(objects, log).await;
    }
    for range in &log.ranges {
        let gaps = objects.gaps(&range.run, range.from..range.end).await.map_err(ObjectError::NotNow)?;
        if let Some(gap) = gaps.first() {
            return Ok(Usable::ChainBelow(gap.start));
        }
    }
    Ok(Usable::ChainBelow(log.remote_end))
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
