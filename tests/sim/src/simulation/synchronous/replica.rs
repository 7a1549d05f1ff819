//! A broker around the real `ReplicaState`: metadata, clients and followers. The main simulation has the faults of
//! replication inside a cluster, so here a follower's fetch is one step.

use broker_replica::state::{
    Assignment, FollowerFetch, Hold, HoldStage, ReplicaEffect, ReplicaEvent, ReplicaSettings, ReplicaState,
    Role,
};
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::fences::FenceStage;
use common::metadata::record::{CutKind, LeaderRecoveryState};

use super::log::{Kind, Record, end, shared};
use super::producers::is_writable;
use super::shards::TRANSACTION_SHARDS;
use super::world::{Message, Node, Replica, World, partitions};
use super::{Mutation, Situation};

const LAG_TIME_MAX_MS: i64 = 600;

impl World {
    pub fn tick(&mut self, node: Node) {
        if !self.is_cut_off(node) && self.now_ms >= self.broker(node).deaf_until_ms && self.random.chance(700)
        {
            let (learned, count) = (self.broker(node).learned, self.sites[node.site].history.len());
            let next = learned + 1 + self.random.below(count - learned);
            self.learn(node, next.min(count - 1));
        }
        let image = self.image(node);
        for id in partitions(&image) {
            match self.replica(node, id).map(|replica| replica.state.role()) {
                Some(Role::Leader(_)) => self.lead(node, id, &image),
                Some(&Role::Follower { leader: Some(broker) }) => {
                    self.follow(node, id, Node { broker, ..node })
                }
                _ => {}
            }
        }
        if self.now_ms >= self.broker(node).stalls_until_ms {
            (0..TRANSACTION_SHARDS).for_each(|index| self.finish(node, index));
        }
        self.keep_journal(node);
        self.coordinate(node);
    }

    pub fn event(&mut self, node: Node, id: TopicIdPartition, event: ReplicaEvent) {
        let Some(replica) = self.replica_mut(node, id) else { return };
        let effects = replica.state.apply(event);
        if !replica.state.is_leader() {
            return;
        }
        for effect in effects {
            if let ReplicaEffect::HighWatermarkMoved(to) = effect {
                self.note_shown(node, id, to.0 as usize);
            } else if let ReplicaEffect::Violated(violation) = effect {
                self.violate("rules.md#checked-in-production", format!("{id}: {violation}"));
            }
        }
    }

    fn fresh_state(&self, node: Node, log_end: Offset, high_watermark: Offset) -> ReplicaState {
        let settings = ReplicaSettings {
            min_insync_replicas: self.plan.brokers as usize - 1,
            lag_time_max_ms: LAG_TIME_MAX_MS,
        };
        ReplicaState::new(node.broker, settings, Offset::ZERO, log_end, high_watermark)
    }

    /// The logs stay, and the checkpoint of the high watermark is a little old.
    pub fn restart(&mut self, node: Node) {
        for id in partitions(&self.image(node)) {
            let Some(replica) = self.replica(node, id) else { continue };
            let checkpoint = Offset((replica.state.high_watermark().0 - 3).max(0));
            let state = self.fresh_state(node, end(&replica.log), checkpoint);
            if let Some(replica) = self.replica_mut(node, id) {
                (replica.state, replica.fetcher) = (state, None);
            }
        }
        let broker = self.broker_mut(node);
        (broker.coordinator, broker.finishers, broker.round, broker.told) = Default::default();
        self.learn(node, self.sites[node.site].history.len() - 1);
    }

    /// Cuts, then the hold, then the role, as in the product's `replica::apply`.
    pub fn learn(&mut self, node: Node, learned: usize) {
        if learned == self.broker(node).learned {
            return;
        }
        let before = CutId(self.image(node).offset.0);
        self.broker_mut(node).learned = learned;
        let (image, now_ms) = (self.image(node), self.now_ms);
        for id in partitions(&image) {
            let Some(partition) = image.partition(id) else { continue };
            let state = self.fresh_state(node, Offset::ZERO, Offset::ZERO);
            let replicas = &mut self.broker_mut(node).replicas;
            let replica = replicas.entry(id).or_insert(Replica {
                state,
                log: Vec::new(),
                fetcher: None,
                stream: Default::default(),
                has_ended_under: None,
            });
            let cuts =
                partition.mirror.cuts.iter().filter(|cut| cut.id > before && cut.kind != CutKind::Loss);
            if let Some(offset) = cuts.map(|cut| cut.offset).min() {
                replica.log.truncate(offset.0 as usize);
                replica.state.apply(ReplicaEvent::Suspended);
                replica.state.apply(ReplicaEvent::Truncated { log_end_offset: end(&replica.log) });
            }
            let registration = &partition.registration;
            let assignment = Assignment {
                replicas: registration.replicas.clone(),
                isr: registration.isr.clone(),
                leader: registration.leader,
                leader_epoch: registration.leader_epoch,
                partition_epoch: registration.partition_epoch,
                recovering: registration.leader_recovery_state == LeaderRecoveryState::Recovering,
            };
            let old_hold = replica.state.hold().cloned();
            let hold = Hold::of(&image, id)
                .filter(|hold| hold.stage != HoldStage::BeforeCut || !self.is(Mutation::HoldEndsBeforeCut));
            let is_new_hold = old_hold.zip(hold.as_ref()).is_some_and(|(old, new)| old.id != new.id);
            let mut events =
                [ReplicaEvent::HoldChanged { hold, now_ms }, ReplicaEvent::Assigned { assignment, now_ms }];
            if self.is(Mutation::LeaderLearnsHoldLate) {
                events.reverse();
            }
            for event in events {
                self.event(node, id, event);
            }
            if is_new_hold && self.is(Mutation::ConfirmationOutlivesHold) {
                self.confirm_again(node, id);
            }
            self.review_fetcher(node, id, &image);
            if self.takes_writes(node, id) {
                self.write_owed_markers(node, id, &image);
            }
        }
    }

    fn lead(&mut self, node: Node, id: TopicIdPartition, image: &MetadataImage) {
        let now_ms = self.now_ms;
        self.event(node, id, ReplicaEvent::LagCheck { now_ms, active: Vec::new() });
        let (Some(replica), Some(topic)) = (self.replica(node, id), image.topic_by_id(id.topic_id)) else {
            return;
        };
        let (state, is_heard) = (&replica.state, !self.is_cut_off(node));
        if !state.is_serving() {
            let offset = state.high_watermark();
            return self.propose_cut(node, id, CutKind::Loss, offset);
        }
        let lift = state.hold_to_lift(now_ms).map(|hold| hold.id).filter(|_| is_heard);
        let proposal = state.leader().and_then(|leader| leader.pending_isr());
        if let Some(isr) = proposal.map(|it| it.new_isr.iter().map(|member| member.broker_id).collect()) {
            self.propose_isr(node, id, isr);
        }
        if let Some(hold_id) = lift {
            self.send(Message::Lift { to: node.site, hold_id });
        }
        if topic.is_writable(id.partition) {
            self.produce(node, id);
        } else {
            self.lead_copy(node, id, image);
        }
        self.confirm(node, id, image);
    }

    fn produce(&mut self, node: Node, id: TopicIdPartition) {
        if !self.random.chance(self.plan.writes) || self.fence_at(node, id).is_some() {
            return;
        }
        if self.replica(node, id).is_some_and(|replica| replica.state.refuses_produces(self.now_ms)) {
            return self.reached(Situation::StrictBlocks, true);
        }
        self.append(node, id, Kind::Plain);
    }

    /// Of transactions and their markers, which pass a closing fence.
    pub fn takes_writes(&self, node: Node, id: TopicIdPartition) -> bool {
        self.replica(node, id).is_some_and(|replica| replica.state.is_serving())
            && is_writable(&self.image(node), id)
            && self.fence_at(node, id).is_none_or(|stage| stage == FenceStage::Closing)
    }

    pub fn append(&mut self, node: Node, id: TopicIdPartition, kind: Kind) -> Option<(usize, Record)> {
        let (value, now_ms) = (self.number(), self.now_ms);
        let Replica { state, log, .. } = self.replica_mut(node, id)?;
        let appended = (log.len(), Record { value, site: node.site, epoch: state.leader_epoch(), kind });
        log.push(appended.1);
        let log_end_offset = end(log);
        self.event(node, id, ReplicaEvent::Appended { log_end_offset, now_ms });
        Some(appended)
    }

    fn follow(&mut self, node: Node, id: TopicIdPartition, leader: Node) {
        if self.is_cut_off(node) || self.is_cut_off(leader) {
            return;
        }
        let most = 1 + self.random.below(12);
        let (Some(own), Some(theirs)) = (self.replica(node, id), self.replica(leader, id)) else { return };
        let leader_epoch = own.state.leader_epoch();
        if theirs.state.check_leader(Some(leader_epoch)).is_err() {
            return;
        }
        let kept = shared(&own.log, &theirs.log);
        let records = Vec::from_iter(theirs.log[kept..].iter().take(most).copied());
        let (is_cut, fetch_offset) = (kept < own.log.len(), Offset(kept as i64));
        let (isr, leader_high_watermark) = (theirs.state.isr(), theirs.state.high_watermark());
        if self.is(Mutation::JoinsAtHighWatermark)
            && theirs.state.hold().is_some()
            && !isr.contains(&node.broker)
            && fetch_offset >= leader_high_watermark
        {
            let isr = [isr, &[node.broker]].concat();
            self.propose_isr(leader, id, isr);
            self.learn(leader, self.sites[node.site].history.len() - 1);
            return;
        }
        let fetch = FollowerFetch {
            broker_id: node.broker,
            broker_epoch: BrokerEpoch(-1),
            leader_epoch,
            fetch_offset,
            log_start_offset: Offset::ZERO,
            eligible: true,
            now_ms: self.now_ms,
        };
        self.event(leader, id, ReplicaEvent::FollowerFetched(fetch));
        let Some(own) = self.replica_mut(node, id) else { return };
        own.log.truncate(kept);
        if is_cut {
            own.state.apply(ReplicaEvent::Truncated { log_end_offset: fetch_offset });
        }
        own.log.extend(records);
        own.state.apply(ReplicaEvent::Replicated { log_end_offset: end(&own.log), leader_high_watermark });
    }
}
