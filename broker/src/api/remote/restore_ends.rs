//! Finds where each partition of a restored topic ends: as in the point, or at the time or offset that the operator
//! gave. Timestamps can be out of order, so it also reports the older records that such an end leaves out.

use std::collections::BTreeSet;

use common::ids::Offset;
use common::metadata::tier::{PartitionTier, RestoredPartition};
use common::process::concurrent::join_all;
use protocol::ErrorCode;
use protocol::restore::{EndOffset, OlderRecords, RestoreTopicRequest, Span};
use tokio::time::Instant;

use super::Refusal;
use broker_tier::objects::Objects;
use broker_tier::points::ends::{Survey, WantedEnd, pages_each, split_batch, survey};
use broker_tier::points::older::{Older, Search};

const PARTITIONS_AT_ONCE: usize = 32;

fn invalid(why: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidRequest, why)
}

/// One for each partition. An end offset counts exactly, or is refused.
pub(super) async fn wanted_ends(
    objects: &Objects,
    partitions: &[RestoredPartition],
    request: &RestoreTopicRequest,
) -> Result<Vec<WantedEnd>, Refusal> {
    let usual =
        if request.before_ms >= 0 { WantedEnd::BeforeMs(request.before_ms) } else { WantedEnd::AsInPoint };
    let (mut ends, mut seen) = (vec![usual; partitions.len()], BTreeSet::new());
    let (mut given, without_upload) = (Vec::new(), PartitionTier::empty(Offset::ZERO));
    for &EndOffset { partition_index, end } in &request.end_offsets {
        let index = usize::try_from(partition_index).ok().filter(|index| *index < partitions.len());
        let topic = request.topic.as_str();
        let index = index
            .ok_or_else(|| invalid(format!("the point has no partition {partition_index} of {topic}")))?;
        if !seen.insert(index) {
            return Err(invalid(format!("partition {index} has two end offsets. Give only one")));
        }
        let tier = partitions[index].tier.as_ref().unwrap_or(&without_upload);
        let (lowest, highest) = (tier.log_start.0, tier.remote_end.0);
        if !(lowest..=highest).contains(&end) {
            return Err(invalid(format!(
                "partition {index} cannot end at offset {end}. In this point, its end can lie from {lowest} to {highest}"
            )));
        }
        ends[index] = WantedEnd::At(Offset(end));
        given.push((index, tier, Offset(end)));
    }
    for given in given.chunks(PARTITIONS_AT_ONCE) {
        let asked = Vec::from_iter(given.iter().map(|(_, tier, end)| split_batch(objects, tier, *end)));
        for ((index, _, end), batch) in given.iter().zip(join_all(asked).await) {
            if let Some(batch) = batch? {
                return Err(invalid(format!(
                    "partition {index} cannot end at offset {end}, because a restore does not split a batch. Give {} \
                     or {}",
                    batch.start, batch.end
                )));
            }
        }
    }
    Ok(ends)
}

pub(super) async fn survey_all(
    objects: &Objects,
    partitions: &mut [RestoredPartition],
    ends: &[WantedEnd],
    count_until: Instant,
) -> Result<Vec<Survey>, Refusal> {
    let (mut surveys, pages) = (Vec::new(), pages_each(partitions.len()));
    for (partitions, ends) in partitions.chunks_mut(PARTITIONS_AT_ONCE).zip(ends.chunks(PARTITIONS_AT_ONCE)) {
        let asked =
            partitions.iter_mut().zip(ends).map(|(it, end)| survey(objects, it, *end, count_until, pages));
        let asked = Vec::from_iter(asked);
        for found in join_all(asked).await {
            surveys.push(found?);
        }
    }
    Ok(surveys)
}

/// `saved` are the partitions as the point has them.
pub(super) async fn older_behind(
    objects: &Objects,
    saved: &[RestoredPartition],
    restored: &[RestoredPartition],
    search: Search,
) -> Vec<OlderRecords> {
    let shortened = (0..).zip(saved.iter().zip(restored)).filter_map(|(index, (saved, restored))| {
        let (tier, end) = (saved.tier.as_ref()?, restored.tier.as_ref()?.remote_end);
        (end < tier.remote_end).then_some((index, tier, end))
    });
    let (shortened, mut all) = (Vec::from_iter(shortened), Vec::new());
    for some in shortened.chunks(PARTITIONS_AT_ONCE) {
        let asked = Vec::from_iter(some.iter().map(|(_, tier, end)| search.behind(objects, tier, *end)));
        let found = join_all(asked).await;
        all.extend(some.iter().zip(found).map(|((index, ..), older)| described(*index, &older)));
    }
    all.retain(|older| older.end >= 0 || older.unread_offsets > 0);
    all
}

fn described(partition_index: i32, older: &Older) -> OlderRecords {
    OlderRecords {
        partition_index,
        records: older.records,
        offsets: older.stretches.iter().map(|it| Span { start: it.start.0, end: it.end.0 }).collect(),
        end: older.end.map_or(-1, |end| end.0),
        unread_offsets: older.unread_offsets,
    }
}
