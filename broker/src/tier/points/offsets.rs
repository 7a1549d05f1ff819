//! PURE: where the saved offsets of groups belong in a topic that exists now. A group may repeat records, and must skip
//! none. So an offset stays within the records that the topic shares with the point.

use std::collections::BTreeMap;

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::CutKind;
use common::metadata::tier::{PartitionTier, RemoteRange};
use protocol::restore::RestoredGroup;

use super::format::{SavedGroup, SavedOffset};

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

/// By the partitions of the point.
#[derive(Debug, Default)]
pub struct Targets(BTreeMap<TopicIdPartition, Target>);

/// A cut closes a run. So two logs that take an offset from one run have the same records up to that offset.
fn shared_end(saved: &PartitionTier, present: &PartitionTier) -> Option<Offset> {
    let overlap = |old: &RemoteRange, new: &RemoteRange| {
        let end = old.end.min(new.end);
        (old.run == new.run && old.from.max(new.from) < end).then_some(end)
    };
    present.ranges.iter().rev().find_map(|new| saved.ranges.iter().rev().find_map(|old| overlap(old, new)))
}

/// The coordinators may have answered before these cuts.
fn lowest_cut_after(partition: &PartitionImage, since: MetadataOffset) -> Option<Offset> {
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
        let (mut targets, mut is_related) = (Vec::new(), false);
        for (index, partition) in (0..).zip(&saved.partitions).take(topic.partitions.len()) {
            if !topic.is_writable(index) {
                return Err(Unfit::ReadOnly);
            }
            let (old, id) = (TopicIdPartition::new(saved.id, index), TopicIdPartition::new(topic.id, index));
            let lowest = match image.tier(id) {
                Some(tier) => tier.log_start,
                // Only its replicas know where this log starts.
                None if id == old => continue,
                None => Offset::ZERO,
            };
            let shared = snapshot.tier(old).zip(image.tier(id)).and_then(|(old, new)| shared_end(old, new));
            is_related |= shared.is_some();
            // A topic id can come back, so the offsets may be those of an earlier topic.
            let end = shared.filter(|_| saved.created_at <= groups_read_at).unwrap_or(lowest);
            let end = lowest_cut_after(partition, groups_read_at).map_or(end, |cut| cut.min(end));
            targets.push((old, Target { id, lowest, highest: end.max(lowest) }));
        }
        if !is_related {
            return Err(Unfit::Unrelated);
        }
        self.0.extend(targets);
        Ok(())
    }

    /// The offsets to commit, and their report. `None`: the group has no offset for these topics.
    pub fn place(&self, group: &SavedGroup) -> Option<(SavedGroup, RestoredGroup)> {
        let mut report = RestoredGroup { id: group.id.clone().into(), ..Default::default() };
        let mut offsets = Vec::new();
        for saved in &group.offsets {
            let Some(target) = self.0.get(&saved.id) else { continue };
            let offset = saved.offset.clamp(target.lowest, target.highest);
            report.partitions += 1;
            report.lowered += i32::from(offset < saved.offset);
            report.raised += i32::from(offset > saved.offset);
            offsets.push(SavedOffset { id: target.id, offset, metadata: saved.metadata.clone() });
        }
        (report.partitions > 0).then(|| (SavedGroup { id: group.id.clone(), offsets }, report))
    }
}
