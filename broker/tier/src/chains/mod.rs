//! The backups of compacted logs (ADR 137).
//!
//! A compacted log cannot be tiered: an object could keep a value whose tombstone the cleaner has removed from the
//! disk. So the log stays whole on the disks, and the bucket gets a *chain*: one upload of the whole log, and then the
//! later batches. A chain consists of the tier's runs and objects, but no consumer reads it.
//!
//! `rules` decides whether a leader continues its chain or begins a new one, and `turns` limits the uploads. `verdict`
//! judges the test reads, and `counting` counts tombstones. The leader's task is in `replica::tiered::chain`.
//!
//! The invariant: a chain has the last committed value of each key (rules.md#tier-chains).

pub mod counting;
pub mod keys;
pub mod rules;
pub mod turns;
pub mod verdict;

use std::time::Duration;

use common::ids::LeaderEpoch;
use common::metadata::tier::{Chain, RemoteRange};
use common::process::concurrent::join_all;
use tokio::time::{Instant, timeout_at};

use super::objects::Objects;
use super::reader::history::{History, Unread};
use super::store::StoreError;

/// A preview must not download large chains, which the leaders then download again.
pub const READING_TIME: Duration = Duration::from_secs(3);
const READ_AT_ONCE: usize = 16;

/// Stands for the uploader's epoch in the objects of a chain. New chains replace old ones, so a listing must be able to
/// tell their unused objects from records that the cluster has forgotten.
pub const CHAIN_EPOCH: LeaderEpoch = LeaderEpoch(i32::MAX);

/// The offsets for which a new listing shows no object. Any of them could hold a tombstone, so such a chain is useless.
pub async fn missing(objects: &Objects, chain: &Chain) -> Result<Vec<RemoteRange>, StoreError> {
    let mut missing = Vec::new();
    for RemoteRange { run, from, end } in &chain.tier.ranges {
        let gaps = objects.gaps(run, *from..*end).await?;
        missing.extend(gaps.into_iter().map(|gap| RemoteRange {
            run: run.clone(),
            from: gap.start,
            end: gap.end,
        }));
    }
    Ok(missing)
}

/// Reads the smallest chains first, for so long. Returns the index of each one that it has found damaged, and why.
pub async fn find_damage(objects: &Objects, chains: &[&Chain], time: Duration) -> Vec<(usize, String)> {
    let (until, mut order, mut found) = (Instant::now() + time, Vec::from_iter(0..chains.len()), Vec::new());
    order.sort_by_key(|index| chains[*index].size_bytes());
    for indexes in order.chunks(READ_AT_ONCE) {
        let reads = Vec::from_iter(indexes.iter().map(|index| damage_of(objects, chains[*index], until)));
        let results = join_all(reads).await;
        found.extend(indexes.iter().zip(results).filter_map(|(index, why)| Some((*index, why?))));
    }
    found
}

async fn damage_of(objects: &Objects, chain: &Chain, until: Instant) -> Option<String> {
    let (history, mut next) = (History { objects, tier: &chain.tier }, chain.tier.log_start);
    while next < chain.end() && Instant::now() < until {
        match timeout_at(until, history.batches_from(next)).await.ok()? {
            Ok((_, end)) => next = end,
            Err(Unread::Damaged { reason, .. }) => return Some(reason),
            // The leader waits for the store, and the status says why.
            Err(Unread::NotNow(_) | Unread::Refused { .. }) => return None,
        }
    }
    None
}
