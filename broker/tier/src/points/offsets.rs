//! PURE: where the saved offsets of groups belong in a topic that exists now. A group may repeat records, and must skip
//! none. So an offset stays within the records that the topic shares with the point.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::*;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::CutKind;
use common::metadata::tier::{Chain, RemoteRange};
use common::metadata::{History, MetadataImage};
use protocol::restore::RestoredGroup;

use super::format::{GroupKind, SavedGroup, SavedOffset};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// Its mirror sets the offsets.
    ReadOnly,
    /// It holds none of the point's records.
    Unrelated,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Target {
    id: TopicIdPartition,
    lowest: Offset,
    highest: Offset,
}

#[derive(Debug, Default)]
pub struct Targets {
    /// By the partitions of the point.
    partitions: BTreeMap<TopicIdPartition, Target>,
    /// By the topics of the point: where each partition starts now, also one that was added since.
    starts: BTreeMap<TopicId, Vec<(TopicIdPartition, Offset)>>,
    /// Partitions of the point whose groups keep their present offsets.
    skipped: BTreeSet<TopicIdPartition>,
}

/// A cut closes a run. So two logs that take an offset from one run have the same records up to that offset.
fn shared_end(saved: &[RemoteRange], present: &[RemoteRange]) -> Option<Offset> {
    let overlap = |old: &RemoteRange, new: &RemoteRange| {
        let end = old.end.min(new.end);
        (old.run == new.run && old.from.max(new.from) < end).then_some(end)
    };
    present.iter().rev().find_map(|new| saved.iter().rev().find_map(|old| overlap(old, new)))
}

/// A compacted log shares no run with its earlier chains, so its origin must show that it has the chain's records.
fn shared_with_chain(
    (snapshot, old): (&MetadataImage, TopicIdPartition),
    chain: &Chain,
    (image, id): (&MetadataImage, TopicIdPartition),
) -> Option<Offset> {
    let is_same_log = id == old
        && image.topic_by_id(id.topic_id)?.created_at <= snapshot.offset
        && image.history(snapshot.offset, snapshot.term) == History::Shared;
    let (end, since) = if is_same_log {
        (chain.end(), snapshot.offset)
    } else {
        let origin = image.tiers.chains.get(&id)?.restored_from.as_slice();
        (shared_end(&chain.tier.ranges, origin)?, image.topic_by_id(id.topic_id)?.created_at)
    };
    [Some(end), chain.cut_to, lowest_cut_after(image.partition(id)?, since)].into_iter().flatten().min()
}

/// The coordinators may have answered before these cuts.
pub(super) fn lowest_cut_after(partition: &PartitionImage, since: MetadataOffset) -> Option<Offset> {
    let later = partition.mirror.cuts.iter().filter(|cut| cut.id.0 > since.0);
    // After an unclean election the new leader keeps its whole log.
    later.map(|cut| cut.log_end.filter(|_| cut.kind == CutKind::Loss).unwrap_or(cut.offset)).min()
}

impl Targets {
    /// Lets `topic` of `image` take the offsets that the point has for `saved` of `snapshot`.
    pub fn add(
        &mut self,
        (snapshot, saved): (&MetadataImage, &TopicImage),
        groups_read_at: MetadataOffset,
        (image, topic): (&MetadataImage, &TopicImage),
    ) -> Result<(), Unfit> {
        let (mut targets, mut skipped, mut is_related) = (Vec::new(), Vec::new(), false);
        for (index, partition) in (0..).zip(&saved.partitions).take(topic.partitions.len()) {
            if !topic.is_writable(index) {
                return Err(Unfit::ReadOnly);
            }
            let (old, id) = (TopicIdPartition::new(saved.id, index), TopicIdPartition::new(topic.id, index));
            let lowest = match image.saved(id) {
                Some(tier) => tier.log_start,
                // Only its replicas know where this log starts.
                None if id == old => {
                    skipped.push(old);
                    continue;
                }
                None => Offset::ZERO,
            };
            let shared = match snapshot.chain(old) {
                Some(chain) => shared_with_chain((snapshot, old), chain, (image, id)),
                None => snapshot
                    .tier(old)
                    .zip(image.tier(id))
                    .and_then(|(old, new)| shared_end(&old.ranges, &new.ranges)),
            };
            is_related |= shared.is_some();
            // A topic id can come back, so the offsets may be those of an earlier topic.
            let end = shared.filter(|_| saved.created_at <= groups_read_at).unwrap_or(lowest);
            let end = lowest_cut_after(partition, groups_read_at).map_or(end, |cut| cut.min(end));
            targets.push((old, Target { id, lowest, highest: end.max(lowest) }));
        }
        if !is_related {
            return Err(Unfit::Unrelated);
        }
        self.partitions.extend(targets);
        self.skipped.extend(skipped);
        let mut starts = Vec::new();
        for index in (0..).take(topic.partitions.len()).filter(|index| topic.is_writable(*index)) {
            let id = TopicIdPartition::new(topic.id, index);
            // If a log without a tier starts later, the consumer resets, as it would have without an offset.
            starts.push((id, image.saved(id).map_or(Offset::ZERO, |tier| tier.log_start)));
        }
        self.starts.insert(saved.id, starts);
        Ok(())
    }

    /// The partitions without an upload for which this group has a saved offset.
    pub fn skipped(&self, group: &SavedGroup) -> Vec<TopicIdPartition> {
        group.offsets.iter().map(|saved| saved.id).filter(|id| self.skipped.contains(id)).collect()
    }

    /// The offsets to commit, and their report. `None`: the group has no offset for these topics.
    pub fn place(&self, group: &SavedGroup) -> Option<(SavedGroup, RestoredGroup)> {
        if group.kind == GroupKind::Deleted {
            return None;
        }
        let mut report = RestoredGroup { id: group.id.clone().into(), ..Default::default() };
        let mut offsets = Vec::new();
        for saved in &group.offsets {
            let Some(target) = self.partitions.get(&saved.id) else { continue };
            let offset = saved.offset.clamp(target.lowest, target.highest);
            report.partitions += 1;
            report.lowered += i32::from(offset < saved.offset);
            report.raised += i32::from(offset > saved.offset);
            offsets.push(SavedOffset { id: target.id, offset, metadata: saved.metadata.clone() });
        }
        // The group had read nothing in the other partitions of its topics, so a present offset would skip records.
        let known: BTreeSet<TopicIdPartition> = group.offsets.iter().map(|saved| saved.id).collect();
        let topics: BTreeSet<TopicId> = known.iter().map(|id| id.topic_id).collect();
        for topic_id in topics {
            for &(id, offset) in self.starts.get(&topic_id).into_iter().flatten() {
                if !known.contains(&TopicIdPartition::new(topic_id, id.partition)) {
                    report.partitions += 1;
                    offsets.push(SavedOffset { id, offset, metadata: String::new() });
                }
            }
        }
        // A commit names each topic once.
        offsets.sort_by_key(|saved| saved.id);
        (report.partitions > 0)
            .then(|| (SavedGroup { id: group.id.clone(), kind: group.kind, offsets }, report))
    }
}
