//! The internal topics. Their leaders are in the metadata. The coordinators' simulation has the
//! faults of their replication, so here a write is one step.

use std::collections::BTreeMap;

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::record::{LeaderRecoveryState, PartitionChange};
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::names::{OFFSETS_TOPIC, TRANSACTION_TOPIC};
use kagami_mirror::synchronous::journal::Journal;
use uuid::Uuid;

use super::Situation;
use super::groups::Groups;
use super::producers::Status;
use super::world::{Node, World};

/// So two transactions of one group can have coordinators that see the hold differently.
pub const TRANSACTION_SHARDS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shard {
    Transactions(usize),
    Groups,
    Journal,
}

impl Shard {
    pub const ALL: [Shard; 4] =
        [Shard::Transactions(0), Shard::Transactions(1), Shard::Groups, Shard::Journal];

    pub fn name(self) -> &'static str {
        match self {
            Shard::Transactions(_) => TRANSACTION_TOPIC,
            Shard::Groups => OFFSETS_TOPIC,
            Shard::Journal => MIRROR_STATE_TOPIC,
        }
    }

    pub fn id(self) -> TopicIdPartition {
        let (topic, partition) = match self {
            Shard::Transactions(index) => (0x10, index as i32),
            Shard::Groups => (0x11, 0),
            Shard::Journal => (0x12, 0),
        };
        TopicIdPartition::new(TopicId(Uuid::from_u128(topic)), partition)
    }

    pub fn leader(self, image: &MetadataImage) -> Option<(BrokerId, LeaderEpoch)> {
        let registration = &image.partition(self.id())?.registration;
        Some((registration.leader?, registration.leader_epoch))
    }
}

/// The state under each leader epoch. A deposed leader still reads that of its own epoch.
#[derive(Default)]
pub struct States<T>(BTreeMap<LeaderEpoch, T>);

impl<T: Clone + Default> States<T> {
    fn begin(&mut self, epoch: LeaderEpoch) {
        if !self.0.contains_key(&epoch) {
            self.0.insert(epoch, self.0.values().next_back().cloned().unwrap_or_default());
        }
    }

    pub fn at(&self, epoch: LeaderEpoch) -> &T {
        &self.0[&epoch]
    }

    pub fn at_mut(&mut self, epoch: LeaderEpoch) -> &mut T {
        self.0.entry(epoch).or_default()
    }

    pub fn newest(&self) -> &T {
        self.0.values().next_back().expect("a site is founded with its internal topics")
    }

    fn newest_mut(&mut self) -> &mut T {
        self.0.values_mut().next_back().expect("a site is founded with its internal topics")
    }
}

#[derive(Default)]
pub struct Shards {
    /// By producer. A transaction that is complete has no entry.
    pub transactions: [States<BTreeMap<i64, Status>>; TRANSACTION_SHARDS],
    pub groups: States<Groups>,
    pub journal: States<Journal>,
    /// Leaders of the journal that an unclean election has deposed. They commit alone, and in vain.
    forks: Vec<LeaderEpoch>,
}

impl Shards {
    pub fn unfinished(&self) -> impl Iterator<Item = &Status> {
        self.transactions.iter().flat_map(|states| states.newest().values())
    }

    pub fn follow(&mut self, image: &MetadataImage) {
        for shard in Shard::ALL {
            let Some((_, epoch)) = shard.leader(image) else { continue };
            match shard {
                Shard::Transactions(index) => self.transactions[index].begin(epoch),
                Shard::Groups => self.groups.begin(epoch),
                Shard::Journal => self.journal.begin(epoch),
            }
        }
    }
}

impl World {
    /// The epoch under which the broker takes itself for the leader.
    pub fn leads(&self, node: Node, shard: Shard) -> Option<LeaderEpoch> {
        let (leader, epoch) = shard.leader(&self.sites[node.site].history[self.broker(node).learned])?;
        (leader == node.broker).then_some(epoch)
    }

    /// The epoch under which a write of the broker is committed.
    pub fn writes(&self, node: Node, shard: Shard) -> Option<LeaderEpoch> {
        let epoch = self.leads(node, shard)?;
        let is_current = shard.leader(&self.committed(node.site)) == Some((node.broker, epoch));
        let is_fork = shard == Shard::Journal && self.sites[node.site].shards.forks.contains(&epoch);
        (is_fork || (is_current && !self.is_cut_off(node))).then_some(epoch)
    }

    /// The broker that a client finds.
    pub fn coordinator(&self, site: usize, shard: Shard) -> Option<(Node, LeaderEpoch)> {
        let node = Node { site, broker: shard.leader(&self.committed(site))?.0 };
        Some((node, self.writes(node, shard)?))
    }

    /// The broker that `node` finds, if that takes itself for the leader too.
    pub fn coordinator_for(&self, node: Node, shard: Shard) -> Option<(Node, LeaderEpoch)> {
        let leader = Node { broker: shard.leader(&self.image(node))?.0, ..node };
        Some((leader, self.leads(leader, shard).filter(|_| self.reaches(node, leader))?))
    }

    pub fn move_shard(&mut self, site: usize, shard: Shard) {
        let leader = Some(Some(self.any_node(site).broker));
        self.change(site, shard.id(), PartitionChange { leader, ..Default::default() });
    }

    /// An unclean election takes the newest writes. The old leader may go on for a while.
    pub fn lose_shard(&mut self, site: usize, shard: Shard) {
        let Some((old, epoch)) = shard.leader(&self.committed(site)) else { return };
        let is_proven = !self.committed(site).synchronous.in_sync.is_empty();
        self.reached(Situation::JournalIsLostUnderProof, is_proven && shard == Shard::Journal);
        self.deafen(Node { site, broker: old });
        self.excuse_switchover();
        let leader = Some(Some(BrokerId((old.0 + 1) % self.plan.brokers)));
        for (leader, state) in
            [(leader, LeaderRecoveryState::Recovering), (None, LeaderRecoveryState::Recovered)]
        {
            let change = PartitionChange { leader, leader_recovery_state: Some(state), ..Default::default() };
            self.change(site, shard.id(), change);
        }
        let shards = &mut self.sites[site].shards;
        match shard {
            Shard::Transactions(index) => {
                shards.transactions[index].newest_mut().values_mut().for_each(|status| status.commits = None);
                self.excuse_unfinished(site);
            }
            Shard::Groups => {
                shards.groups.newest_mut().lose_newest();
                self.excuse_all(site);
            }
            Shard::Journal => {
                *shards.journal.newest_mut() = Journal::default();
                shards.forks.push(epoch);
            }
        }
    }
}
