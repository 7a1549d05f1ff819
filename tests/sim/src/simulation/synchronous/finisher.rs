//! A transaction coordinator of the source after Prepare: it gathers the commit, offers it to the copy, and writes the
//! markers. It decides by its own image, and so does each broker that it asks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker_replica::state::{Hold, HoldStage};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::synchronous::{Lift, SyncHold, SyncMode};
use kagami_tests::client::text;
use protocol::mirror::commits::{CommitOffset, CommitPart, DecidedCommit};
use uuid::Uuid;

use super::control::hold_at;
use super::groups::INPUT;
use super::log::{Kind, is_fenced, open_transactions};
use super::producers::{Status, Transaction, is_writable, shard_of};
use super::shards::Shard;
use super::world::{Message, Node, TOPICS, World};
use super::{Mutation, Situation};

/// How a broker sees the hold.
type View = (i64, Option<Lift>);

enum Phase {
    Begins,
    Gathers {
        image: Arc<MetadataImage>,
        unasked: Vec<Node>,
        commit: DecidedCommit,
    },
    Offers {
        view: View,
        commit: DecidedCommit,
        since_ms: i64,
        is_stored: bool,
    },
    /// Each partition with the leader, the epoch and the offset of a marker that waits for its answer.
    Marks {
        left: BTreeMap<TopicIdPartition, Option<(Node, LeaderEpoch, usize)>>,
        is_refused: bool,
    },
}

/// What a broker has in memory under one epoch of `__transaction_state`.
#[derive(Default)]
pub struct Finisher {
    epoch: Option<LeaderEpoch>,
    phases: BTreeMap<usize, Phase>,
    /// The id of the hold, and the commits that were prepared when the broker first saw that id.
    older: Option<(i64, Vec<usize>)>,
}

impl Finisher {
    pub fn offers(&self) -> impl Iterator<Item = &DecidedCommit> {
        self.phases.values().filter_map(|phase| match phase {
            Phase::Offers { commit, is_stored: false, .. } => Some(commit),
            _ => None,
        })
    }

    /// The id of the hold, if each older commit is complete.
    pub fn older_commits_ended(&self) -> Option<i64> {
        self.older.as_ref().filter(|(_, open)| open.is_empty()).map(|(id, _)| *id)
    }
}

fn view(image: &MetadataImage) -> Option<View> {
    hold_at(image).map(|hold| (hold.id, hold.lift))
}

fn held(image: &MetadataImage, transaction: &Transaction) -> Vec<TopicIdPartition> {
    transaction.partitions.iter().copied().filter(|id| Hold::of(image, *id).is_some()).collect()
}

impl World {
    pub fn finish(&mut self, node: Node, index: usize) {
        let epoch = self.leads(node, Shard::Transactions(index));
        let mut finisher = std::mem::take(&mut self.broker_mut(node).finishers[index]);
        let Some(epoch) = epoch else { return };
        if finisher.epoch != Some(epoch) {
            finisher = Finisher { epoch: Some(epoch), ..Default::default() };
        }
        let image = self.image(node);
        let statuses = self.sites[node.site].shards.transactions[index].at(epoch).values();
        let prepared = Vec::from_iter(statuses.copied().filter(|status| status.commits.is_some()));
        let hold_id = hold_at(&image).map(|hold| hold.id);
        if finisher.older.as_ref().map(|(id, _)| *id) != hold_id {
            let commits =
                prepared.iter().filter(|status| status.commits == Some(true)).map(|it| it.transaction);
            let older = commits.filter(|place| !held(&image, &self.transactions[*place]).is_empty());
            finisher.older = hold_id.map(|id| (id, older.collect()));
        }
        for Status { transaction: place, commits } in prepared {
            let commits = commits == Some(true);
            let phase = match finisher.phases.remove(&place).unwrap_or(Phase::Begins) {
                Phase::Marks { left, is_refused } => self.mark(node, epoch, place, commits, left, is_refused),
                _ if !commits => Some(self.marks(place, false)),
                phase => Some(self.decide(node, epoch, place, phase)),
            };
            match (phase, &mut finisher.older) {
                (Some(phase), _) => drop(finisher.phases.insert(place, phase)),
                (None, Some((_, older))) => older.retain(|older| *older != place),
                (None, None) => {}
            }
        }
        self.broker_mut(node).finishers[index] = finisher;
    }

    fn marks(&self, place: usize, is_refused: bool) -> Phase {
        let transaction = &self.transactions[place];
        let groups = transaction.group.map(|_| Shard::Groups.id());
        let left = transaction.partitions.iter().copied().chain(groups).map(|id| (id, None)).collect();
        Phase::Marks { left, is_refused }
    }

    /// One step of a commit before its markers.
    fn decide(&mut self, node: Node, epoch: LeaderEpoch, place: usize, phase: Phase) -> Phase {
        let image = self.image(node);
        let held = held(&image, &self.transactions[place]);
        if !self.transactions[place].partitions.iter().all(|id| is_writable(&image, *id)) {
            return self.marks(place, true);
        }
        let Some(hold) = hold_at(&image).filter(|_| !held.is_empty()) else {
            // After `unsync --delete` nobody asks the groups. Brokers with old images can store their next commit.
            let is_deleted =
                hold_at(&image).is_some_and(|hold| hold.lift.is_some() && hold.topics.is_empty());
            let transaction = &mut self.transactions[place];
            transaction.is_excused |= is_deleted && self.sites[node.site].is_lagging();
            transaction.is_acknowledged = true;
            transaction.held.get_or_insert_default();
            return self.marks(place, false);
        };
        self.transactions[place].is_acknowledged |= self.is(Mutation::CommitSucceedsAtPrepare);
        match phase {
            _ if hold.lift.is_some() && self.is(Mutation::LiftSkipsGroups) => {}
            Phase::Gathers { image: asked, mut unasked, mut commit } if view(&asked) == view(&image) => {
                while let Some(to) = unasked.last().copied().filter(|_| self.random.chance(800)) {
                    if self.gather(node, to, epoch, place, &asked, &mut commit).is_none() {
                        return Phase::Begins;
                    }
                    unasked.pop();
                }
                if !unasked.is_empty() {
                    return Phase::Gathers { image: asked, unasked, commit };
                }
                self.reached(Situation::CommitUnderLift, hold.lift.is_some());
                if hold.lift.is_none() {
                    let is_stored = self.is(Mutation::MarkersBeforeStore);
                    return Phase::Offers { view: (hold.id, None), commit, since_ms: self.now_ms, is_stored };
                }
            }
            Phase::Offers { view: offered, since_ms, is_stored, .. } if Some(offered) == view(&image) => {
                if !is_stored {
                    let is_overdue = self.now_ms - since_ms > i64::from(hold.timeout_ms);
                    if is_overdue && hold.mode == SyncMode::Fallback && !self.is_cut_off(node) {
                        self.send(Message::Lift { to: node.site, hold_id: hold.id });
                    }
                    return phase;
                }
            }
            _ => {
                let commit = self.new_commit(place, hold, &held);
                return Phase::Gathers { image, unasked: self.nodes(node.site), commit };
            }
        }
        self.transactions[place].held.get_or_insert_with(|| held.iter().map(|id| id.topic_id).collect());
        self.marks(place, false)
    }

    fn new_commit(&mut self, place: usize, hold: &SyncHold, held: &[TopicIdPartition]) -> DecidedCommit {
        let id = Uuid::from_u128(self.number().into());
        let transaction = &self.transactions[place];
        let is_mixed = |topic_id: &TopicId| {
            !hold.topics.contains_key(topic_id)
                && transaction.partitions.iter().any(|id| id.topic_id == *topic_id)
        };
        DecidedCommit {
            id,
            producer_id: transaction.producer,
            written_topics: Vec::from_iter(BTreeSet::from_iter(held.iter().map(|id| id.topic_id.0))),
            mixed_topics: TOPICS.iter().filter(|(_, id)| is_mixed(id)).map(|(name, _)| text(name)).collect(),
            ..Default::default()
        }
    }

    /// GatherCommits at one broker, for the partitions whose ISR has that broker in the image `asked`. `None`: refused.
    fn gather(
        &mut self,
        from: Node,
        to: Node,
        epoch: LeaderEpoch,
        place: usize,
        asked: &MetadataImage,
        commit: &mut DecidedCommit,
    ) -> Option<()> {
        let (image, hold) = (self.image(to), hold_at(asked)?);
        let mut ids = if hold.lift.is_none() { held(asked, &self.transactions[place]) } else { Vec::new() };
        ids.extend(self.transactions[place].group.map(|_| Shard::Groups.id()));
        for id in ids {
            let registration = &asked.partition(id)?.registration;
            let leads = registration.leader == Some(to.broker);
            if !leads
                && (!registration.isr.contains(&to.broker) || self.is(Mutation::GatherTrustsDeposedLeader))
            {
                continue;
            }
            let partition_epoch = image.partition(id)?.registration.partition_epoch;
            if !self.reaches(from, to) || partition_epoch != registration.partition_epoch {
                return None;
            }
            if leads && view(&image) != view(asked) && !self.is(Mutation::GatherIgnoresView) {
                return None;
            }
            if leads && id == Shard::Groups.id() {
                self.gather_offsets(to, epoch, hold, commit)?;
            } else if leads {
                self.gather_part(to, id, epoch, commit)?;
                self.excuse_if_forked(to, id, place);
            }
        }
        Some(())
    }

    fn passes_fence(&mut self, is_fenced: bool) -> Option<()> {
        self.reached(Situation::DeposedFinisherIsFenced, is_fenced);
        (!is_fenced || self.is(Mutation::GatherIsNotFenced)).then_some(())
    }

    fn gather_part(
        &mut self,
        leader: Node,
        id: TopicIdPartition,
        epoch: LeaderEpoch,
        commit: &mut DecidedCommit,
    ) -> Option<()> {
        self.passes_fence(is_fenced(&self.replica(leader, id)?.log, commit.producer_id, epoch))?;
        let replica = self.replica(leader, id).filter(|replica| replica.state.is_serving())?;
        let state = &replica.state;
        state.hold().filter(|hold| hold.stage != HoldStage::BeforeCut && state.has_enough_in_sync())?;
        state.leader().filter(|leader| leader.pending_isr().is_none())?;
        if let Some(open) =
            open_transactions(&replica.log).into_iter().find(|it| it.producer_id == commit.producer_id)
        {
            let (first_offset, last_offset) = (open.first_offset, open.last_offset);
            if state.confirmed_offset() <= Some(Offset(last_offset))
                && !self.is(Mutation::GatherTakesUnconfirmed)
            {
                return None;
            }
            let (topic_id, partition_index) = (id.topic_id.0, id.partition);
            commit.parts.push(CommitPart { topic_id, partition_index, first_offset, last_offset });
        }
        Some(())
    }

    fn gather_offsets(
        &mut self,
        leader: Node,
        epoch: LeaderEpoch,
        hold: &SyncHold,
        commit: &mut DecidedCommit,
    ) -> Option<()> {
        let groups = self.sites[leader.site].shards.groups.at(self.leads(leader, Shard::Groups)?);
        let (fence, pending) =
            (groups.fences.get(&commit.producer_id), groups.pending.get(&commit.producer_id));
        let pending = pending.filter(|_| hold.topics.contains_key(&INPUT.topic_id));
        commit.offsets.extend(pending.map(|(group, entry)| CommitOffset {
            group_id: text(group),
            topic_id: INPUT.topic_id.0,
            partition_index: INPUT.partition,
            offset: entry.offset,
            stamp: entry.stamp,
            ..Default::default()
        }));
        self.passes_fence(fence > Some(&epoch))
    }

    pub fn stored_arrived(&mut self, node: Node, request_id: i64, stored: &[Uuid]) {
        let takes_any = self.is(Mutation::OldRequestStores);
        for phase in self.broker_mut(node).finishers.iter_mut().flat_map(|it| it.phases.values_mut()) {
            if let Phase::Offers { view: (hold_id, _), commit, is_stored, .. } = phase {
                *is_stored |= stored.contains(&commit.id) && (request_id >= *hold_id || takes_any);
            }
        }
    }

    /// `None`: the transaction is complete.
    fn mark(
        &mut self,
        node: Node,
        epoch: LeaderEpoch,
        place: usize,
        commits: bool,
        left: BTreeMap<TopicIdPartition, Option<(Node, LeaderEpoch, usize)>>,
        mut is_refused: bool,
    ) -> Option<Phase> {
        let (image, mut still) = (self.image(node), BTreeMap::new());
        for (id, sent) in left {
            if !self.random.chance(self.plan.pace.markers) {
                still.insert(id, sent);
            } else if id == Shard::Groups.id() {
                still.extend(self.mark_group(node, epoch, place, commits).is_none().then_some((id, None)));
            } else if !is_writable(&image, id) {
                is_refused = true;
            } else if let Some((leader, under, offset)) = sent {
                let state = self.replica(leader, id).map(|replica| &replica.state);
                let waits = commits && !self.is(Mutation::CommitMarkerAtReplicatedMark);
                let mark = state
                    .filter(|state| state.check_leader(Some(under)).is_ok())
                    .map(|state| if waits { state.high_watermark() } else { state.replicated_mark() });
                if mark.is_none_or(|mark| mark.0 <= offset as i64) {
                    still.insert(id, mark.and(sent));
                }
            } else {
                still.insert(id, self.mark_partition(node, epoch, place, commits, id));
            }
        }
        let index = shard_of(self.transactions[place].producer);
        if !still.is_empty() || self.writes(node, Shard::Transactions(index)).is_none() {
            return Some(Phase::Marks { left: still, is_refused });
        }
        self.reached(Situation::FailbackRefusesCommit, commits && is_refused);
        let succeeds = commits && (!is_refused || self.is(Mutation::CommitSucceedsAfterFailback));
        self.transactions[place].is_acknowledged |= succeeds;
        self.sites[node.site].shards.transactions[index]
            .at_mut(epoch)
            .remove(&self.transactions[place].producer);
        None
    }

    fn mark_partition(
        &mut self,
        node: Node,
        epoch: LeaderEpoch,
        place: usize,
        commits: bool,
        id: TopicIdPartition,
    ) -> Option<(Node, LeaderEpoch, usize)> {
        let leader = Node { broker: self.image(node).partition(id)?.registration.leader?, ..node };
        let Transaction { producer, marker_epoch, .. } = self.transactions[place];
        let is_fenced = is_fenced(&self.replica(leader, id)?.log, producer, epoch);
        if is_fenced || !self.reaches(node, leader) || !self.takes_writes(leader, id) {
            return None;
        }
        self.excuse_if_forked(leader, id, place);
        let marker = Kind::Marker { producer, epoch: marker_epoch, coordinator_epoch: epoch.0, commits };
        self.append(leader, id, marker).map(|(offset, record)| (leader, record.epoch, offset))
    }

    fn mark_group(&mut self, node: Node, epoch: LeaderEpoch, place: usize, commits: bool) -> Option<()> {
        let own = self.writes(self.coordinator_for(node, Shard::Groups)?.0, Shard::Groups)?;
        let (producer, groups) =
            (self.transactions[place].producer, self.sites[node.site].shards.groups.at_mut(own));
        if groups.fences.get(&producer) > Some(&epoch) {
            return None;
        }
        groups.fences.insert(producer, epoch);
        if let Some((group, entry)) = groups.pending.remove(&producer).filter(|_| commits) {
            groups.set(group, entry);
        }
        Some(())
    }
}
