//! What RestoreTopic checks of a compacted topic. Its partitions come back whole or not at all, because a part of a
//! compacted log can lack a key's only value, or the tombstone of a deleted key.

use common::metadata::tier::RestoredPartition;
use common::process::concurrent::join_all;
use protocol::ErrorCode;
use protocol::restore::RestoreTopicRequest;

use super::{Refusal, time_limit};
use broker_tier::chains::{READING_TIME, find_damage, missing};
use broker_tier::objects::Objects;
use broker_tier::paths::run_folder;

const PARTITIONS_AT_ONCE: usize = 32;

pub(super) async fn check(
    objects: &Objects,
    partitions: &[RestoredPartition],
    request: &RestoreTopicRequest,
) -> Result<(), Refusal> {
    let topic = request.topic.as_str();
    let chains = Vec::from_iter(partitions.iter().filter_map(|partition| partition.chain.as_ref()));
    if !chains.is_empty() && (request.before_ms >= 0 || !request.end_offsets.is_empty()) {
        let why = format!(
            "{topic} is compacted, so it cannot end at an earlier time or offset: compaction may have removed the \
             values of that time. Restore an earlier point instead"
        );
        return Err(Refusal::new(ErrorCode::InvalidRequest, why));
    }
    for chains in chains.chunks(PARTITIONS_AT_ONCE) {
        let asked = Vec::from_iter(chains.iter().map(|chain| missing(objects, chain)));
        for found in join_all(asked).await {
            if let Some(lost) = found?.first() {
                let why = format!(
                    "the bucket has lost objects of {topic} in {}. The topic is compacted, so deleted keys could \
                     return without them. Put the objects back, or restore another point",
                    run_folder(&lost.run)
                );
                return Err(Refusal::new(ErrorCode::ResourceNotFound, why));
            }
        }
    }
    let time = READING_TIME.min(time_limit(request.timeout_ms) / 4);
    if let Some((_, damage)) = find_damage(objects, &chains, time).await.pop() {
        let why = format!(
            "{damage}. {topic} is compacted, so it comes back only as a whole. Put the object back, or restore a point \
             from before its upload, or from after the leader has uploaded the log again"
        );
        return Err(Refusal::new(ErrorCode::InvalidRecord, why));
    }
    Ok(())
}
