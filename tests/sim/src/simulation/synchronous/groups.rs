//! Group offsets with their stamps, and the rounds that copy them. Each group reads the same partition. An offset is
//! the number of the transaction that has committed it, so it tells whose input the group has passed.

use std::collections::BTreeMap;

use common::ids::*;
use common::metadata::MetadataImage;
use kagami_mirror::synchronous::step::is_joining;
use protocol::mirror::commits::OffsetStamp;

use super::log::{Record, last_stable_offset};
use super::shards::Shard;
use super::world::{MIRROR, Node, TOPICS, World, other, partitions};

/// An application writes the first topic, or both.
pub const GROUPS: [&str; 2] = ["one", "both"];
pub const INPUT: TopicIdPartition = TopicIdPartition { topic_id: TOPICS[0].1, partition: 0 };
const LONGEST_ROUND_MS: i64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub offset: i64,
    /// Of its record at this site.
    pub stamp: OffsetStamp,
    /// The stamp at the source.
    pub copied: Option<(Association, OffsetStamp)>,
    /// For the oracle.
    pub written_at: u64,
}

impl Entry {
    pub fn source_stamp(&self, association: Association) -> Option<OffsetStamp> {
        self.copied.filter(|(own, _)| *own == association).map(|(_, stamp)| stamp)
    }
}

#[derive(Clone, Default)]
pub struct Groups {
    pub offsets: BTreeMap<&'static str, Entry>,
    earlier: BTreeMap<&'static str, Entry>,
    /// By producer.
    pub pending: BTreeMap<i64, (&'static str, Entry)>,
    /// The coordinator epoch of each producer's newest marker.
    pub fences: BTreeMap<i64, LeaderEpoch>,
}

impl Groups {
    pub fn set(&mut self, group: &'static str, entry: Entry) {
        self.earlier.extend(self.offsets.insert(group, entry).map(|earlier| (group, earlier)));
    }

    pub fn is_pending(&self, group: &str) -> bool {
        self.pending.values().any(|(pending, _)| *pending == group)
    }

    pub fn lose_newest(&mut self) {
        self.offsets = self.earlier.clone();
        self.pending.clear();
    }
}

pub struct Round {
    began_ms: i64,
    association: Association,
    offsets: BTreeMap<&'static str, Entry>,
    /// The last record of each partition of the source.
    ends: Vec<(TopicIdPartition, usize, Record)>,
}

fn association_of_input(image: &MetadataImage) -> Option<Association> {
    let topic = image.topic_by_id(INPUT.topic_id).filter(|topic| topic.is_copy_in(MIRROR))?;
    topic.mirror.as_ref().map(|of| of.association)
}

impl World {
    pub fn entry(
        &mut self,
        epoch: LeaderEpoch,
        offset: i64,
        copied: Option<(Association, OffsetStamp)>,
    ) -> Entry {
        let written_at = self.number();
        let stamp = OffsetStamp { topic_created_at: 0, leader_epoch: epoch.0, offset: written_at as i64 };
        Entry { offset, stamp, copied, written_at }
    }

    /// A reset to the beginning, or a plain commit of the offset that the group has.
    pub fn commit_plainly(&mut self, site: usize) -> Option<()> {
        let (group, (_, epoch)) = (self.random.pick(&GROUPS)?, self.coordinator(site, Shard::Groups)?);
        let groups = self.sites[site].shards.groups.at(epoch);
        let offset = groups.offsets.get(group).filter(|_| !groups.is_pending(group))?.offset;
        self.committed(site).topic_by_id(INPUT.topic_id).filter(|topic| topic.is_writable(0))?;
        let offset = if self.random.chance(500) { 0 } else { offset };
        let entry = self.entry(epoch, offset, None);
        self.sites[site].shards.groups.at_mut(epoch).set(group, entry);
        Some(())
    }

    /// As in ADR 25: the offsets, then the ends of the source, then the wait for these ends.
    pub fn copy_offsets(&mut self, node: Node) {
        let now_ms = self.now_ms;
        match self.broker_mut(node).round.take().filter(|round| now_ms < round.began_ms + LONGEST_ROUND_MS) {
            Some(round) if self.end_round(node, &round).is_some() => {
                let began_ms = &mut self.sites[node.site].round_began_ms;
                *began_ms = (*began_ms).max(Some(round.began_ms));
            }
            Some(round) => self.broker_mut(node).round = Some(round),
            None => self.broker_mut(node).round = self.begin_round(node),
        }
    }

    fn begin_round(&mut self, node: Node) -> Option<Round> {
        let (image, source) = (self.image(node), other(node.site));
        let is_awaited = is_joining(&image, MIRROR) || self.switchover_awaits_round();
        if !self.is_line_up() || !(is_awaited || self.random.chance(self.plan.pace.rounds)) {
            return None;
        }
        let (association, mut ends) = (association_of_input(&image)?, Vec::new());
        for id in partitions(&self.committed(source)) {
            if image.topic_by_id(id.topic_id).is_some() {
                let log = &self.leader(source, id)?.log;
                ends.extend(log.last().map(|last| (id, log.len() - 1, *last)));
            }
        }
        let offsets = self.sites[source].shards.groups.newest().offsets.clone();
        Some(Round { began_ms: self.now_ms, association, offsets, ends })
    }

    fn end_round(&mut self, node: Node, round: &Round) -> Option<()> {
        let image = self.committed(node.site);
        for (id, offset, record) in &round.ends {
            image.partition(*id)?.mirror.preparing_cut.as_ref()?;
            let leader = self.leader(node.site, *id).filter(|it| it.log.get(*offset) == Some(record))?;
            if last_stable_offset(&leader.log, leader.state.high_watermark()).0 <= *offset as i64 {
                return None;
            }
        }
        let (coordinator, _) = self.coordinator_for(node, Shard::Groups)?;
        let epoch = self.writes(coordinator, Shard::Groups)?;
        association_of_input(&self.image(coordinator)).filter(|own| *own == round.association)?;
        for (group, there) in &round.offsets {
            let entry = self.entry(epoch, there.offset, Some((round.association, there.stamp)));
            let groups = self.sites[node.site].shards.groups.at_mut(epoch);
            if groups.offsets.get(group).is_none_or(|own| own.copied != entry.copied) {
                groups.set(group, entry);
            }
        }
        Some(())
    }
}
