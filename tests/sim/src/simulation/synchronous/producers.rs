//! Transactional applications, up to their EndTxn. A producer begins a transaction when its last one is complete, and
//! takes a group only while no other transaction has offsets in it, as a consumer does with KIP-447.

use std::collections::BTreeSet;

use common::ids::*;
use common::metadata::MetadataImage;
use protocol::mirror::commits::OffsetStamp;

use super::groups::GROUPS;
use super::log::{Kind, Record};
use super::shards::{Shard, TRANSACTION_SHARDS};
use super::world::{Node, TOPICS, World, partitions};

pub const PRODUCERS: usize = 3;
const TIMEOUT_MS: i64 = 2_500;

/// What `__transaction_state` has.
#[derive(Clone, Copy)]
pub struct Status {
    /// Its place in `World::transactions`.
    pub transaction: usize,
    /// `Some`: prepared.
    pub commits: Option<bool>,
}

#[derive(Debug)]
pub struct Transaction {
    pub number: u64,
    pub site: usize,
    pub producer: i64,
    epoch: i16,
    /// Transaction version 2 raises the epoch.
    pub marker_epoch: i16,
    pub group: Option<&'static str>,
    pub partitions: BTreeSet<TopicIdPartition>,
    unwritten: Vec<TopicIdPartition>,
    pub records: Vec<(TopicIdPartition, usize, Record)>,
    pub stamp: Option<OffsetStamp>,
    began_ms: i64,
    /// It asks for the commit although its last records are not acknowledged yet.
    is_hasty: bool,
    /// The rest is for the oracle.
    pub is_decided: bool,
    pub is_acknowledged: bool,
    pub is_excused: bool,
    /// Its topics in the hold, when its markers began to leave.
    pub held: Option<BTreeSet<TopicId>>,
}

pub fn shard_of(producer: i64) -> usize {
    producer as usize % TRANSACTION_SHARDS
}

pub fn is_writable(image: &MetadataImage, id: TopicIdPartition) -> bool {
    image.partition(id).is_some()
        && image.topic_by_id(id.topic_id).is_some_and(|topic| topic.is_writable(id.partition))
}

impl World {
    pub fn run_producers(&mut self, site: usize) {
        for producer in (0..self.plan.producers).map(|index| (site * PRODUCERS + index) as i64) {
            let index = shard_of(producer);
            let Some((coordinator, epoch)) = self.coordinator(site, Shard::Transactions(index)) else {
                continue;
            };
            let status = match self.sites[site].shards.transactions[index].at(epoch).get(&producer).copied() {
                None => {
                    self.begin(coordinator, producer).map(|transaction| Status { transaction, commits: None })
                }
                Some(Status { transaction, commits: None }) => {
                    let commits = self.go_on(transaction);
                    self.transactions[transaction].is_decided |= commits == Some(true);
                    Some(Status { transaction, commits })
                }
                prepared => prepared,
            };
            self.sites[site].shards.transactions[index]
                .at_mut(epoch)
                .extend(status.map(|status| (producer, status)));
        }
        if self.plan.has_groups && self.random.chance(3) {
            self.commit_plainly(site);
        }
    }

    fn begin(&mut self, coordinator: Node, producer: i64) -> Option<usize> {
        if !self.random.chance(self.plan.pace.begins) {
            return None;
        }
        let (site, image) = (coordinator.site, self.committed(coordinator.site));
        let (all, known) = (partitions(&image), self.image(coordinator));
        if !known.fences.is_empty()
            || !all.iter().all(|id| is_writable(&image, *id) && is_writable(&known, *id))
        {
            return None;
        }
        let shards = &self.sites[site].shards;
        let is_taken = |group: &str| {
            let mut open = shards.unfinished().filter(|status| status.commits.is_none());
            shards.groups.newest().is_pending(group)
                || open.any(|status| self.transactions[status.transaction].group == Some(group))
        };
        let group = self.random.pick(&GROUPS).filter(|group| self.plan.has_groups && !is_taken(group));
        let topics = if group == Some(GROUPS[0]) { &TOPICS[..1] } else { &TOPICS[..] };
        let mut unwritten = Vec::new();
        for (_, topic_id) in topics {
            let of_topic = Vec::from_iter(all.iter().copied().filter(|id| id.topic_id == *topic_id));
            unwritten.extend((0..self.random.between(1, 2)).filter_map(|_| self.random.pick(&of_topic)));
        }
        let is_version_2 = (producer + self.plan.first_version) % 2 == 0;
        let last = self.transactions.iter().rfind(|earlier| earlier.producer == producer);
        let epoch = last.map_or(0, |last| last.marker_epoch);
        let transaction = Transaction {
            number: self.number(),
            site,
            producer,
            epoch,
            marker_epoch: epoch + i16::from(is_version_2),
            group,
            partitions: BTreeSet::from_iter(unwritten.iter().copied()),
            unwritten,
            records: Vec::new(),
            stamp: None,
            began_ms: self.now_ms,
            is_hasty: self.random.chance(150),
            is_decided: false,
            is_acknowledged: false,
            is_excused: false,
            held: None,
        };
        self.transactions.push(transaction);
        Some(self.transactions.len() - 1)
    }

    /// Gives the decision, when the producer has come so far.
    fn go_on(&mut self, place: usize) -> Option<bool> {
        let &Transaction { site, producer, epoch, group, number, began_ms, is_decided, .. } =
            &self.transactions[place];
        // An unclean election can take the decision back.
        if is_decided || self.now_ms > began_ms + TIMEOUT_MS {
            return Some(false);
        }
        if let Some(&id) = self.transactions[place].unwritten.last() {
            let mut leaders = self.nodes(site);
            leaders.retain(|node| self.takes_writes(*node, id));
            let leader = self.random.pick(&leaders)?;
            if self.replica(leader, id)?.state.refuses_produces(self.now_ms) {
                return None;
            }
            let (offset, record) = self.append(leader, id, Kind::Transactional { producer, epoch })?;
            self.transactions[place].unwritten.pop();
            self.transactions[place].records.push((id, offset, record));
            return None;
        }
        if let Some(group) = group.filter(|_| self.transactions[place].stamp.is_none()) {
            let (_, epoch) = self.coordinator(site, Shard::Groups)?;
            let entry = self.entry(epoch, number as i64, None);
            self.sites[site].shards.groups.at_mut(epoch).pending.insert(producer, (group, entry));
            self.transactions[place].stamp = Some(entry.stamp);
        }
        let transaction = &self.transactions[place];
        for (id, offset, record) in &transaction.records {
            let leader = self.leader(site, *id)?;
            if leader.log.get(*offset) != Some(record) {
                return Some(false);
            }
            let state = &leader.state;
            let mark = if transaction.is_hasty { state.replicated_mark() } else { state.high_watermark() };
            if mark.0 <= *offset as i64 {
                return None;
            }
        }
        self.random.chance(self.plan.pace.ends).then(|| !self.random.chance(100))
    }
}
