//! The mirror's coordinator at the copy, around the real `Journal` and `settling::plan`. It keeps nothing between two
//! steps of a settling, so any leader of the shard goes on with it.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_replica::cut::{newest_stop, owed_markers};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::synchronous::InSync;
use controller::control::mirror::synchronous::settle;
use kagami_mirror::synchronous::journal::{Arrived, Change, GroupOffset, Journal};
use kagami_mirror::synchronous::settling::{Plan, Settlement, are_stopped, plan, unsettled};
use protocol::mirror::commits::{DecidedCommit, PartitionTransactions, TransactionRange};

use super::finisher::Finisher;
use super::groups::{Entry, GROUPS, INPUT};
use super::log::{Kind, Record, last_stable_offset, open_transactions, producers};
use super::shards::Shard;
use super::world::{MIRROR, Message, Node, World, other, partitions};
use super::{Mutation, Situation};

/// The journal's clock is so much faster, so that a run sees entries grow old.
const CLOCK: i64 = 100;

/// The answer to ListOpenTransactions. Under each second epoch, retention has left the leader only the last
/// batch of each open transaction.
pub fn told(
    id: TopicIdPartition,
    epoch: LeaderEpoch,
    log: &[Record],
    stable: Offset,
) -> PartitionTransactions {
    let mut open = open_transactions(log);
    if epoch.0 % 2 == 1 {
        open.iter_mut().for_each(|range| range.first_offset = range.last_offset);
    }
    PartitionTransactions {
        topic_id: id.topic_id.0,
        partition_index: id.partition,
        leader_epoch: epoch.0,
        last_stable_offset: stable.0,
        open,
    }
}

impl World {
    pub fn keep_journal(&mut self, node: Node) {
        let Some(epoch) = self.leads(node, Shard::Journal) else { return };
        for from in self.nodes(other(node.site)) {
            let commits =
                Vec::from_iter(self.broker(from).finishers.iter().flat_map(Finisher::offers).cloned());
            if !commits.is_empty() && self.random.chance(self.plan.pace.offers) {
                self.send(Message::Offered { from, to: node, commits });
            }
        }
        if self.plan.has_groups {
            self.copy_offsets(node);
        }
        if self.random.chance(self.plan.pace.sweeps) {
            self.sweep(node);
        }
        self.settle(node, epoch);
    }

    pub fn offers_arrived(&mut self, from: Node, node: Node, commits: &[DecidedCommit]) -> Option<()> {
        let (mut image, committed) = (self.image(node), self.committed(node.site));
        let named = if self.is(Mutation::JournalNamesNewRequest) { &committed } else { &image };
        let request_id = named.synchronous.requests.get(MIRROR)?.id;
        let epoch = self.writes(node, Shard::Journal);
        if self.is(Mutation::StoredBeforeCommit)
            && epoch.is_none()
            && self.leads(node, Shard::Journal).is_some()
        {
            let stored = commits.iter().map(|commit| commit.id).collect();
            self.send(Message::Stored { to: from, request_id, stored });
        }
        if self.is(Mutation::StoresAfterFailover) {
            let copies = |image: &&Arc<MetadataImage>| {
                image.topic_by_id(INPUT.topic_id).is_some_and(|topic| topic.is_copy_in(MIRROR))
            };
            image = self.sites[node.site].history[..=self.broker(node).learned].iter().rfind(copies)?.clone();
        }
        let (forgets, now_ms, mut stored) =
            (self.is(Mutation::LateCommitReplaces), self.now_ms * CLOCK, Vec::new());
        let journal = self.sites[node.site].shards.journal.at_mut(epoch?);
        for commit in commits {
            let known = if forgets { &Journal::default() } else { &*journal };
            let Some(changes) = known.store(&image, MIRROR, commit, now_ms) else { continue };
            changes.into_iter().for_each(|change| journal.apply(change));
            stored.push(commit.id);
        }
        let is_mixed = journal.mixed_topics().next().is_some();
        self.reached(Situation::MixedCommitIsStored, is_mixed);
        self.send(Message::Stored { to: from, request_id, stored });
        Some(())
    }

    /// Each broker that takes itself for a leader answers.
    fn ask_leaders(&self, node: Node) -> Vec<PartitionTransactions> {
        let mut answers = Vec::new();
        for leader in self.nodes(node.site).into_iter().filter(|leader| self.reaches(node, *leader)) {
            for (id, replica) in self.broker(leader).replicas.iter().filter(|(_, it)| it.state.is_serving()) {
                let mut stable = replica.state.high_watermark();
                if !self.is(Mutation::SweepsAtHighWatermark) {
                    stable = last_stable_offset(&replica.log, stable);
                }
                answers.push(told(*id, replica.state.leader_epoch(), &replica.log, stable));
            }
        }
        answers
    }

    /// It uses the answers of the sweep before, so these are late.
    fn sweep(&mut self, node: Node) -> Option<()> {
        let (epoch, image) = (self.writes(node, Shard::Journal)?, self.image(node));
        if self.sites[node.site].shards.journal.at(epoch).is_empty() {
            return None;
        }
        let (answers, mut arrived) = (self.ask_leaders(node), Arrived::default());
        for told in std::mem::replace(&mut self.broker_mut(node).told, answers) {
            let id = TopicIdPartition::new(TopicId(told.topic_id), told.partition_index);
            let known = image.partition(id).map(|partition| partition.registration.leader_epoch);
            if known == Some(LeaderEpoch(told.leader_epoch)) || self.is(Mutation::SweepTrustsDeposedLeader) {
                let stable = arrived.last_stable_offsets.entry(id).or_insert(Offset::ZERO);
                *stable = Offset(told.last_stable_offset).max(*stable);
            }
        }
        let association = image.topic_by_id(INPUT.topic_id)?.mirror.as_ref()?.association;
        if let Some((_, epoch)) = self.coordinator_for(node, Shard::Groups) {
            for (group, entry) in &self.sites[node.site].shards.groups.at(epoch).offsets {
                let copied = entry.source_stamp(association).map(|stamp| (stamp, entry.offset));
                arrived.offsets.extend(copied.map(|copied| ((Arc::from(*group), INPUT), copied)));
            }
        }
        let retention_ms = if self.is(Mutation::SweepsUncopiedOffset) { 0 } else { i64::MAX };
        let journal = self.sites[node.site].shards.journal.at(epoch);
        let is_copied = image.topic_by_id(INPUT.topic_id)?.is_copy_in(MIRROR);
        for change in journal.sweep(&image, &arrived, self.now_ms * CLOCK, retention_ms) {
            self.reached(Situation::PartIsSwept, is_copied && matches!(change, Change::Part { .. }));
            self.reached(Situation::OffsetIsSwept, is_copied && matches!(change, Change::Offset { .. }));
            self.sites[node.site].shards.journal.at_mut(epoch).apply(change);
        }
        Some(())
    }

    /// Also for the dry runs of the oracle.
    pub fn planned(
        &self,
        image: &MetadataImage,
        topics: &[&TopicImage],
        journal: &Journal,
        answers: &[PartitionTransactions],
    ) -> Option<Plan> {
        let mut image = image.clone();
        if self.is(Mutation::OffsetsWithoutProof) {
            let topics = image.synchronous.requests.get(MIRROR)?.topics.clone();
            image
                .synchronous
                .in_sync
                .insert(MIRROR.into(), Arc::new(InSync { topics, ..Default::default() }));
        }
        let mut plan = plan(&image, MIRROR, topics, journal, answers);
        for told in answers.iter().filter(|_| self.is(Mutation::AnyEntryCommits)) {
            let id = TopicIdPartition::new(TopicId(told.topic_id), told.partition_index);
            let Some(topic) = plan.settlement.topics.get_mut(&id.topic_id) else { continue };
            let known = Vec::from_iter(journal.commits_in(id, topic.association).map(|it| it.producer_id));
            let open = told.open.iter().filter(|open| known.contains(&open.producer_id));
            topic.commits.insert(id.partition, open.copied().collect());
        }
        for told in answers.iter().filter(|_| self.is(Mutation::FirstOffsetMustMatch)) {
            let id = TopicIdPartition::new(TopicId(told.topic_id), told.partition_index);
            let Some(topic) = plan.settlement.topics.get_mut(&id.topic_id) else { continue };
            let known = Vec::from_iter(journal.commits_in(id, topic.association));
            if let Some(commits) = topic.commits.get_mut(&id.partition) {
                commits.retain(|commit| known.contains(commit) && told.open.contains(commit));
            }
        }
        Some(plan)
    }

    /// The rule of the group's coordinator.
    pub fn replaces(&self, own: Option<&Entry>, offset: &GroupOffset) -> bool {
        own.and_then(|own| own.source_stamp(offset.association)) <= Some(offset.stamp)
            || self.is(Mutation::OffsetsIgnoreStamps)
    }

    fn settle(&mut self, node: Node, epoch: LeaderEpoch) -> Option<()> {
        let image = self.image(node);
        let topics = unsettled(&image, MIRROR);
        if topics.is_empty() || !are_stopped(&topics) || self.is_cut_off(node) {
            return None;
        }
        let journal = self.sites[node.site].shards.journal.at(epoch);
        let plan = self.planned(&image, &topics, journal, &self.ask_leaders(node))?;
        // The product's settler waits some seconds for a silent leader.
        if plan.silent.is_some() && !self.random.chance(200) {
            return None;
        }
        let first = plan.first_step(&image).filter(|_| !self.is(Mutation::OffsetsBeforeCommits));
        self.disturb_settling(node.site);
        for (group, offsets) in plan.offsets.iter().filter(|_| first.is_none()) {
            let group = GROUPS.into_iter().find(|name| **name == **group)?;
            offsets.iter().try_for_each(|(_, offset)| self.write_settled(node, group, offset))?;
        }
        self.send(Message::Settle { to: node.site, settlement: first.unwrap_or(plan.settlement) });
        Some(())
    }

    fn write_settled(&mut self, node: Node, group: &'static str, offset: &GroupOffset) -> Option<()> {
        let (coordinator, _) = self
            .coordinator_for(node, Shard::Groups)
            .filter(|_| self.random.chance(self.plan.pace.settles))?;
        let (epoch, image) = (self.writes(coordinator, Shard::Groups)?, self.image(coordinator));
        let topic = image.topic_by_id(INPUT.topic_id).filter(|topic| image.awaits_settling(topic))?;
        topic.mirror.as_ref().filter(|of| of.association == offset.association)?;
        let own = self.sites[node.site].shards.groups.at(epoch).offsets.get(group).copied();
        if self.replaces(own.as_ref(), offset) {
            self.reached(Situation::SettlingMovesGroup, own.is_none_or(|own| own.offset != offset.offset));
            let entry = self.entry(epoch, offset.offset, Some((offset.association, offset.stamp)));
            self.sites[node.site].shards.groups.at_mut(epoch).set(group, entry);
            self.check_transactions(node.site);
        }
        Some(())
    }

    pub fn settlement_arrived(&mut self, site: usize, settlement: &Settlement) {
        self.commit(site, settle(&self.committed(site), MIRROR, settlement));
    }

    /// `--no-settle`.
    pub fn skip_settling(&mut self, site: usize) {
        let image = self.committed(site);
        let topics = unsettled(&image, MIRROR);
        self.reached(Situation::SettlingIsSkipped, !topics.is_empty());
        self.settlement_arrived(site, &Settlement::skipped(&topics));
    }

    /// The leader of a writable partition ends what a failover has left open.
    pub fn write_owed_markers(
        &mut self,
        node: Node,
        id: TopicIdPartition,
        image: &MetadataImage,
    ) -> Option<()> {
        let (cuts, replica) = (&image.partition(id)?.mirror.cuts, self.replica_mut(node, id)?);
        let (stop, epoch) = (newest_stop(cuts)?, replica.state.leader_epoch());
        if replica.has_ended_under.replace(epoch) == Some(epoch) {
            return None;
        }
        let settled =
            image.settlements.topics.get(&id.topic_id).filter(|it| Some(it.association) == stop.association);
        let commits =
            settled.and_then(|settled| settled.commits.get(&id.partition)).map_or(&[][..], Vec::as_slice);
        let epoch_at = |offset: Offset| replica.log.get(offset.0 as usize).map(|record| record.epoch);
        for marker in owed_markers(cuts, &producers(&replica.log, Offset::ZERO), commits, epoch_at) {
            let (commits, coordinator_epoch) = (marker.end.committed, marker.end.coordinator_epoch);
            let (producer, epoch) = (marker.producer.id.0, marker.producer.epoch.0);
            self.reached(if commits { Situation::SettlingCommits } else { Situation::SettlingAborts }, true);
            self.append(node, id, Kind::Marker { producer, epoch, coordinator_epoch, commits });
        }
        Some(())
    }
}

/// The transactions that get a COMMIT in each partition: those that the image has, and else those of the plan.
pub fn commits(image: &MetadataImage, plan: &Plan) -> BTreeMap<TopicIdPartition, Vec<TransactionRange>> {
    let of_partition = |id: TopicIdPartition| {
        let decided = image.decided(image.topic_by_id(id.topic_id)?).map(Arc::as_ref);
        Some((id, decided.or(plan.settlement.topics.get(&id.topic_id))?.commits.get(&id.partition)?.clone()))
    };
    partitions(image).into_iter().filter_map(of_partition).collect()
}
