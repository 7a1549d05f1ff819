//! Commands that run the product's `common::switchover`. A command may stand still or die between any two steps.

use broker::log::AppendOrigin;
use broker::replica::fence::admit;
use common::ids::*;
use common::metadata::MetadataImage;
use common::switchover::{Ends, Side, Step, Switchover, partition_end};
use controller::control::mirror::fence::alter_fence;
use protocol::mirror::alter_fence::{FenceAction, TopicStanding, TopicToFence};
use protocol::mirror::describe_drain::PartitionEnd;
use protocol::mirror::{AlterFenceRequest, DescribeDrainResponse};

use super::event::{Node, Produce};
use super::mutation::Mutation;
use super::quorum::Reply;
use super::world::{TOPIC, World, cluster_name, mirror_name, partition_id, topic_id};
use kagami_tests::client::{text, topic_name};

pub struct Command {
    copy: usize,
    machine: Switchover,
    wakes_at_ms: i64,
    /// The controller answers when it has committed this offset in this term.
    awaited: Option<(MetadataOffset, Term, Vec<TopicStanding>)>,
}

impl Command {
    pub fn switchover(copy: usize, source: &MetadataImage) -> Option<Command> {
        let topics = vec![TopicToFence { name: topic_name(TOPIC), topic_id: topic_id().0, leader_epoch: -1 }];
        let look =
            AlterFenceRequest { mirror_name: text(&mirror_name(1 - copy)), topics, ..Default::default() };
        let machine = Switchover::new(alter_fence(source, &look, 0).ok()?.response.topics);
        Some(Command { copy, machine, wakes_at_ms: 0, awaited: None })
    }

    /// `switchover --cancel`.
    pub fn cancel(copy: usize, source: &MetadataImage) -> Option<Command> {
        let mut command = Command::switchover(copy, source)?;
        command.machine.fence = source.fences.get(&topic_id())?.described();
        command.machine.step = Step::Ask(Side::Copy, FenceAction::Withdraw);
        Some(command)
    }

    fn cluster(&self, side: Side) -> usize {
        if side == Side::Copy { self.copy } else { 1 - self.copy }
    }
}

impl World {
    /// False: the command has ended.
    pub fn go_on(&mut self, command: &mut Command) -> bool {
        if self.now_ms < command.wakes_at_ms {
            return true;
        }
        let is_decisive = matches!(
            command.machine.step,
            Step::Ask(_, FenceAction::Seal | FenceAction::TakeOver | FenceAction::Lift)
        );
        if command.awaited.is_none() && self.random.chance(if is_decisive { 450 } else { 20 }) {
            command.wakes_at_ms = self.now_ms + self.random.between(100, 2_000);
            return !self.random.chance(150);
        }
        match command.machine.step {
            Step::Ask(side, action) if command.awaited.is_some() => {
                return self.take_answer(command, side, action);
            }
            Step::Ask(side, action) => return self.ask_for_step(command, side, action),
            Step::Drain => {
                let (mut source, copy) = (self.drain_ends(1 - command.copy), self.drain_ends(command.copy));
                for end in source.partitions.values_mut() {
                    if self.is(Mutation::DrainTrustsUnfencedLeader) {
                        end.fence_version = command.machine.fence.version;
                    } else if self.is(Mutation::DrainEndsAtHighWatermark) {
                        end.log_end_offset = end.high_watermark;
                    }
                }
                let copy = if self.is(Mutation::DrainIgnoresCopy) { as_copy(&source) } else { copy };
                let verdict = command.machine.drained(&source, &copy);
                self.trace(|| format!("the drain to {}: {verdict:?}", cluster_name(command.copy)));
            }
            Step::CopyOffsets => command.machine.offsets_copied(),
            // The second look at the copy would hide a wrong comparison.
            Step::Confirm if self.is(Mutation::DrainIgnoresCopy) => {
                command.machine.step = Step::Ask(Side::Source, FenceAction::Seal);
            }
            Step::Confirm => {
                let verdict = command.machine.confirmed(&self.drain_ends(command.copy));
                self.trace(|| format!("the ticket of {}: {verdict:?}", cluster_name(command.copy)));
            }
            Step::TakenOver => return false,
        }
        true
    }

    fn ask_for_step(&mut self, command: &mut Command, side: Side, action: FenceAction) -> bool {
        let cluster = command.cluster(side);
        let has_duration = action == FenceAction::Set || self.random.chance(300);
        let mut request = AlterFenceRequest {
            mirror_name: text(&mirror_name(1 - command.copy)),
            peer_cluster_id: text(&cluster_name(1 - cluster)),
            duration_ms: if has_duration { self.random.between(200, 1_500) } else { 0 },
            ..command.machine.request(action)
        };
        let Some(active) = &self.clusters[cluster].active else { return true };
        let (image, term) = (active.draft.image(), active.draft.term());
        let present = image.fences.get(&topic_id()).map(|fence| fence.described()).unwrap_or_default();
        match (action, self.mutation) {
            (FenceAction::Seal, Some(Mutation::SealsAnotherFence)) => request.version = present.version,
            (FenceAction::Seal, Some(Mutation::FenceIsNotSealed)) => request.action = FenceAction::Look,
            (FenceAction::TakeOver, Some(Mutation::OldTicketTakesOver)) => request.ticket = present.version,
            (FenceAction::Lift, Some(Mutation::CancelIgnoresNewTicket)) => request.ticket = present.ticket,
            (FenceAction::Lift, _) => request.ticket = command.machine.fence.ticket,
            _ => {}
        }
        let decided = alter_fence(image, &request, self.controller_clock_ms(cluster));
        self.trace(|| format!("{action:?} at {}: {:?}", cluster_name(cluster), decided.as_ref().err()));
        let Ok(decided) = decided else { return false };
        let offset = self.run_operation(cluster, decided.records, None, Reply::Nothing);
        command.awaited = offset.map(|offset| (offset, term, decided.response.topics));
        true
    }

    fn take_answer(&mut self, command: &mut Command, side: Side, action: FenceAction) -> bool {
        let cluster = &self.clusters[command.cluster(side)];
        let active_term = cluster.active.as_ref().map(|active| active.draft.term());
        let settled =
            command.awaited.take_if(|(at, term, _)| active_term != Some(*term) || cluster.offset() >= at.0);
        let Some((_, term, topics)) = settled else { return true };
        if active_term != Some(term) || self.random.chance(self.profile.lost) {
            // The answer is lost, so the command repeats its request.
            return true;
        }
        match action {
            FenceAction::Withdraw => command.machine.step = Step::Ask(Side::Source, FenceAction::Lift),
            FenceAction::Lift => return false,
            _ => return command.machine.answered(topics).is_ok(),
        }
        true
    }

    /// DescribeDrain. A deposed leader answers too, and the answer of its successor may be lost.
    fn drain_ends(&mut self, cluster: usize) -> Ends {
        let mut ends = Ends::default();
        for node in (0..self.profile.brokers).map(|broker| Node { cluster, broker }) {
            if self.broker(node).up && !self.random.chance(100) {
                let partitions =
                    (0..self.profile.partitions).filter_map(|index| self.end_as_leader(node, index));
                ends.add(DescribeDrainResponse { partitions: partitions.collect(), ..Default::default() });
            }
        }
        ends
    }

    fn end_as_leader(&self, node: Node, partition: usize) -> Option<PartitionEnd> {
        let state =
            &self.replica(node, partition).filter(|replica| replica.state.leads_with_its_isr())?.state;
        let (log, high_watermark) = (self.disk_log(node, partition)?, state.high_watermark().0);
        let end = PartitionEnd {
            leader_epoch: state.leader_epoch().0,
            log_end_offset: log.end(),
            high_watermark,
            last_stable_offset: log.last_stable_offset(high_watermark),
            last_batch_epoch: log.batches.last().map_or(-1, |batch| batch.epoch),
            ..PartitionEnd::default()
        };
        partition_end(self.broker(node).applied.as_ref()?, partition_id(partition), end)
    }

    pub fn fence_refuses(&mut self, node: Node, produce: &Produce) -> bool {
        let stage = self.broker(node).applied.as_ref().and_then(|image| image.fence_stage(topic_id()));
        if stage.is_none() {
            return false;
        }
        let open = self.disk_log(node, produce.partition).map(|log| log.open_producers()).unwrap_or_default();
        let origin = match produce.batch.producer.filter(|part| part.transactional) {
            _ if produce.batch.marker.is_some() => AppendOrigin::Coordinator,
            // A coordinator that has not heard of the fence still lets a transaction begin.
            Some(part) if open.contains(&part.id) || self.random.chance(200) => AppendOrigin::VerifiedClient,
            _ => AppendOrigin::Client,
        };
        let passes = self.is(Mutation::TransactionsPassClosedFence) && origin != AppendOrigin::Client;
        admit(stage, origin).is_err() && !passes
    }
}

fn as_copy(source: &Ends) -> Ends {
    let mut copy = source.clone();
    copy.partitions.values_mut().for_each(|end| end.is_prepared = true);
    copy
}
