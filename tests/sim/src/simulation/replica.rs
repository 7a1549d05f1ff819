//! One replica on a broker: the product's state machine, a modelled log beside it, and those who wait.
//! What the product's `replica::partition` does under its lock happens here within one event.

use broker_log::AppendOrigin;
use broker_replica::IsrProposalItem;
use broker_replica::comparison::Comparison;
use broker_replica::cut;
use broker_replica::state::*;
use common::ids::*;
use common::metadata::record::CutKind;
use controller::control::mirror::propose::Proposal;
use controller::control::mirror::topics::cut::CutRequest;

use super::event::{Event, FollowerRequest, Node, Produce, ProduceError};
use super::mutation::Mutation;
use super::network::Path;
use super::node::id_of;
use super::quorum::directory_of;
use super::world::World;

pub struct Replica {
    pub state: ReplicaState,
    /// The directory failed, or the log must not be led.
    pub offline: bool,
    /// An unreleased mirror: the epoch cache follows the batches.
    pub mirroring: bool,
    /// The offset of the newest cut of a mirror.
    pub mirror_cut: Offset,
    pub writable: bool,
    pub waiters: Vec<Waiter>,
    /// Followers' fetches that wait for something new.
    pub parked: Vec<FollowerRequest>,
    pub following: Option<Following>,
    /// The id of a LOSS that the replica has missed: it compares before it fetches.
    pub compares_for: Option<CutId>,
    pub comparison: Option<Comparison>,
    /// The leader's log end in the first answer of the comparison.
    pub compared_end: Option<Offset>,
}

/// A produce with acks=all that waits for the high watermark.
#[derive(Clone, Copy, Debug)]
pub struct Waiter {
    pub offset: i64,
    pub produce: Produce,
}

#[derive(Clone, Copy, Debug)]
pub struct Following {
    pub leader: Option<BrokerId>,
    pub under: LeaderEpoch,
    /// Of the fetch under way.
    pub number: u64,
    pub told_high_watermark: i64,
    /// The last answer was one to append, so the next fetch names no batch.
    pub is_accepted: bool,
}

impl Replica {
    pub fn new(state: ReplicaState) -> Replica {
        Replica {
            state,
            offline: false,
            mirroring: false,
            mirror_cut: Offset::ZERO,
            writable: true,
            waiters: Vec::new(),
            parked: Vec::new(),
            following: None,
            compares_for: None,
            comparison: None,
            compared_end: None,
        }
    }
}

impl World {
    pub fn replica(&self, node: Node, partition: usize) -> Option<&Replica> {
        self.broker(node).replicas.get(partition)?.as_ref()
    }

    pub fn replica_mut(&mut self, node: Node, partition: usize) -> Option<&mut Replica> {
        self.broker_mut(node).replicas.get_mut(partition)?.as_mut()
    }

    /// Hands an event to the state and runs what it says; following is the caller's.
    pub fn replica_event(&mut self, node: Node, partition: usize, event: ReplicaEvent) -> Vec<ReplicaEffect> {
        let event = self.mutated_event(node, partition, event);
        let Some(replica) = self.replica_mut(node, partition) else { return Vec::new() };
        let effects = replica.state.apply(event);
        for effect in &effects {
            self.run_replica_effect(node, partition, effect);
        }
        effects
    }

    fn run_replica_effect(&mut self, node: Node, partition: usize, effect: &ReplicaEffect) {
        match effect {
            ReplicaEffect::Lead { leader_epoch, .. } => {
                self.trace(|| format!("{node}/{partition} leads under {leader_epoch}"));
                if self.replica(node, partition).is_some_and(|replica| !replica.mirroring) {
                    self.start_epoch(node, partition, *leader_epoch);
                }
                self.fail_parked(node, partition);
            }
            ReplicaEffect::LeadershipLost => {
                self.fail_waiters(node, partition, i64::MIN, ProduceError::Retriable);
                self.fail_parked(node, partition);
            }
            ReplicaEffect::HighWatermarkMoved(to) => self.high_watermark_moved(node, partition, *to),
            ReplicaEffect::WaitersCut { log_end_offset } => {
                self.fail_waiters(node, partition, log_end_offset.0, ProduceError::Retriable);
                self.fail_parked(node, partition);
            }
            ReplicaEffect::ProposeIsr(proposal) => self.propose_isr(node, partition, proposal),
            ReplicaEffect::ProposeLossCut { leader_epoch, offset } => {
                self.propose_loss_cut(node, partition, *leader_epoch, *offset);
            }
            ReplicaEffect::Violated(violation) => self.require_invariant(node, partition, Err(*violation)),
            ReplicaEffect::Follow { .. }
            | ReplicaEffect::IsrChanged { .. }
            | ReplicaEffect::ReplicatedMarkMoved(_)
            | ReplicaEffect::WaitedForCopy { .. }
            | ReplicaEffect::Ignored(_) => {}
        }
    }

    fn start_epoch(&mut self, node: Node, partition: usize, leader_epoch: LeaderEpoch) {
        let Some(disk) = &mut self.broker_mut(node).disks[partition] else { return };
        if !disk.log.start_epoch(leader_epoch) {
            let latest = disk.log.latest_epoch();
            self.violate("rules.md#byte-identical: the leader epoch is at least every batch epoch", || {
                format!("{node}/{partition} leads under {leader_epoch}, its log has {latest:?}")
            });
        }
    }

    fn high_watermark_moved(&mut self, node: Node, partition: usize, to: Offset) {
        let epoch = self.replica(node, partition).map(|replica| replica.state.leader_epoch());
        let leads = self.replica(node, partition).is_some_and(|replica| replica.state.is_leader());
        if let Some(epoch) = epoch.filter(|_| leads) {
            self.committed(node, partition, epoch, to.0);
        }
        let Some(replica) = self.replica_mut(node, partition) else { return };
        let enough = replica.state.has_enough_in_sync();
        let mut reached = Vec::new();
        replica.waiters.retain(|waiter| {
            let waits = waiter.offset > to.0;
            if !waits {
                reached.push(*waiter);
            }
            waits
        });
        for waiter in reached {
            let result = if enough { Ok(waiter.offset) } else { Err(ProduceError::Retriable) };
            self.answer_produce(node, waiter.produce, result);
        }
    }

    fn propose_isr(&mut self, node: Node, partition: usize, proposal: &IsrProposal) {
        let own = |id: BrokerId| {
            let image = self.broker(node).applied.as_ref()?;
            image.brokers.get(&id).filter(|_| id == node.id()).map(|broker| broker.broker_epoch)
        };
        let members = proposal.new_isr.iter().map(|member| {
            let epoch = member.broker_epoch.or_else(|| own(member.broker_id));
            (member.broker_id, epoch.unwrap_or(BrokerEpoch(-1)))
        });
        let item = IsrProposalItem {
            id: id_of(partition),
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            new_isr: members.collect(),
        };
        self.trace(|| format!("{node}/{partition} proposes ISR {:?}", item.new_isr));
        if let Some(batch) = self.broker(node).isr_queue.push(item) {
            self.send_proposals(node, batch);
        }
    }

    fn propose_loss_cut(&mut self, node: Node, partition: usize, leader_epoch: LeaderEpoch, offset: Offset) {
        let Some(disk) = &self.broker(node).disks[partition] else { return };
        let log_end = Offset(disk.log.end());
        let request = CutRequest {
            id: id_of(partition),
            leader_epoch,
            kind: CutKind::Loss,
            association: None,
            offset: offset.min(log_end),
            highest_batch_epoch: disk.log.latest_epoch().unwrap_or(LeaderEpoch::UNKNOWN),
            directory: directory_of(node),
            only_release: false,
            source_cut_id: None,
            log_end: Some(log_end),
            mark: None,
        };
        self.propose(node, partition, None, Proposal::Cut(request));
    }

    /// rules.md#copied-transactions-end.
    pub fn abort_copied_transactions(&mut self, node: Node, partition: usize) {
        let broker = self.broker(node);
        let image = broker.applied.as_ref().and_then(|image| image.partition(id_of(partition)));
        let (Some(image), Some(disk)) = (image, &broker.disks[partition]) else { return };
        if self.is(Mutation::CopiedTransactionsStayOpen) {
            return;
        }
        let mut cuts = image.mirror.cuts.clone();
        if self.is(Mutation::OwnTransactionsAreAborted) {
            for cut in &mut cuts {
                (cut.offset, cut.leader_epoch) = (Offset(i64::MAX), LeaderEpoch(i32::MAX));
            }
        }
        let stopped_at =
            image.mirror.cuts.iter().rfind(|cut| cut.kind == CutKind::Stopping).map(|cut| cut.id);
        for marker in
            cut::owed_markers(&cuts, &disk.log.producers, &[], |offset| disk.log.epochs.epoch_at(offset))
        {
            let id = marker.producer.id.0;
            let produce = self.produce_without_client(partition, Some(id));
            if self.append_produce(node, produce).is_err() {
                return;
            }
            self.trace(|| format!("{node}/{partition} aborts the copied transaction of {id}"));
            if self.began_here_after(node, partition, id, stopped_at) {
                self.violate("rules.md#copied-transactions-end: later transactions are left alone", || {
                    format!("{node}/{partition} aborts the transaction of {id}")
                });
            }
        }
    }

    /// Whether a client of this cluster has begun the producer's last transaction in this log since the cut.
    pub fn began_here_after(&self, node: Node, partition: usize, producer: i64, cut: Option<CutId>) -> bool {
        let batches =
            self.broker(node).disks[partition].iter().flat_map(|disk| disk.log.batches.iter().rev());
        let own = batches.filter(|batch| batch.producer.is_some_and(|part| part.id == producer));
        let first =
            own.skip_while(|batch| batch.marker.is_some()).take_while(|batch| batch.marker.is_none()).last();
        let written = &self.truth(node.cluster, partition).written;
        let known = first.and_then(|batch| written.get(&(batch.value, batch.epoch)));
        known.is_some_and(|metadata| Some(CutId(metadata.0)) > cut)
    }

    /// Before any role: whether clients may write, and whether the epoch cache follows the batches.
    pub fn set_mirror_facts(&mut self, node: Node, partition: usize, writable: bool) {
        let Some(replica) = self.replica_mut(node, partition) else { return };
        let was_writable = std::mem::replace(&mut replica.writable, writable);
        let was_mirroring = std::mem::replace(&mut replica.mirroring, !writable);
        let leads = replica.state.is_leader().then(|| replica.state.leader_epoch());
        if was_writable && !writable && !self.is(Mutation::WaitingProducesStay) {
            self.fail_waiters(node, partition, i64::MIN, ProduceError::ReadOnly);
        }
        if was_mirroring
            && writable
            && let Some(epoch) = leads
        {
            self.start_epoch(node, partition, epoch);
        }
        if !was_mirroring
            && !writable
            && let Some(disk) = &mut self.broker_mut(node).disks[partition]
        {
            disk.log.forget_empty_epochs();
        }
    }

    pub fn fail_waiters(&mut self, node: Node, partition: usize, above: i64, error: ProduceError) {
        let Some(replica) = self.replica_mut(node, partition) else { return };
        if replica.waiters.is_empty() {
            return;
        }
        let (failed, kept) = replica.waiters.drain(..).partition(|waiter| waiter.offset > above);
        replica.waiters = kept;
        let failed: Vec<Waiter> = failed;
        for waiter in failed {
            self.answer_produce(node, waiter.produce, Err(error));
        }
    }

    fn answer_produce(&mut self, node: Node, produce: Produce, result: Result<i64, ProduceError>) {
        if let Ok(offset) = result {
            self.acknowledged(node, produce, offset);
        }
        let (cluster, producer, number) = (node.cluster, produce.producer, produce.number);
        self.send(Path::Client, Event::Produced { cluster, producer, number, result });
    }

    pub fn produce_arrived(&mut self, node: Node, produce: Produce) {
        let partition = produce.partition;
        let ignores_minimum = self.is(Mutation::AcksAllBelowMinimum);
        match self.append_produce(node, produce) {
            Ok(end) => {
                let Some(replica) = self.replica_mut(node, partition) else { return };
                let hurries = ignores_minimum && !replica.state.has_enough_in_sync();
                let reached = replica.state.high_watermark().0 >= end || hurries;
                if !produce.acks_all || reached {
                    let enough = !produce.acks_all || hurries || replica.state.has_enough_in_sync();
                    let result = if enough { Ok(end) } else { Err(ProduceError::Retriable) };
                    self.answer_produce(node, produce, result);
                } else {
                    replica.waiters.push(Waiter { offset: end, produce });
                }
                self.touched(node, partition);
            }
            Err(error) => self.answer_produce(node, produce, Err(error)),
        }
    }

    fn append_produce(&mut self, node: Node, produce: Produce) -> Result<i64, ProduceError> {
        if self.fence_refuses(node, &produce) {
            return Err(ProduceError::Retriable);
        }
        let partition = produce.partition;
        let now_ms = self.clock_ms(node);
        let writes_always = self.is(Mutation::ReadOnlyIsWritable);
        let ignores_minimum = self.is(Mutation::AcksAllBelowMinimum);
        let origin = match produce.batch.marker {
            Some(_) => AppendOrigin::Coordinator,
            None => AppendOrigin::Client,
        };
        let (cluster, broker) = (node.cluster, node.broker);
        let broker = &mut self.clusters[cluster].brokers[broker];
        let (Some(replica), Some(disk)) = (&mut broker.replicas[partition], &mut broker.disks[partition])
        else {
            return Err(ProduceError::Retriable);
        };
        if replica.offline || replica.state.check_leader(None).is_err() {
            return Err(ProduceError::Retriable);
        }
        if !replica.writable && !writes_always {
            return Err(ProduceError::ReadOnly);
        }
        if produce.acks_all && !replica.state.has_enough_in_sync() && !ignores_minimum {
            return Err(ProduceError::Retriable);
        }
        let epoch = replica.state.leader_epoch();
        let appended = disk.log.append_as_leader(produce.batch, epoch, origin);
        let (end, duplicate) = appended.map_err(|_| ProduceError::Sequence)?;
        if !duplicate {
            let log_end_offset = Offset(disk.log.end());
            if let Some(known) = broker.applied.as_ref().map(|image| image.offset) {
                self.clusters[cluster].truths[partition]
                    .written
                    .insert((produce.batch.value, epoch.0), known);
            }
            self.check_client_append(node, partition, epoch);
            self.replica_event(node, partition, ReplicaEvent::Appended { log_end_offset, now_ms });
            self.wake_parked(node, partition);
        }
        Ok(end)
    }
}
