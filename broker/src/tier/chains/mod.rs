//! The backups of compacted logs (rules.md#tier-chains, ADR 137). They consist of the tier's runs and objects.

pub mod rules;
pub mod turns;
pub mod verdict;

use common::ids::LeaderEpoch;
use common::metadata::tier::{Chain, RemoteRange};

use super::objects::Objects;
use super::store::StoreError;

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
