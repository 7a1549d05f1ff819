//! Runs both halves of the product's switchover. A run may stand still or die between a decision and its request, and
//! each half reads the other cluster from any broker.

use std::collections::VecDeque;

use broker_log::AppendOrigin;
use broker_replica::fence::admit;
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, Progress, Step};
use controller::control::mirror::sides::fence::alter_fence;
use kagami_mirror::operation::switchover::{
    Answers, Ends, Half, Memory, Next, Question, Side, named, partition_end, standings,
};
use protocol::mirror::alter_fence::{FenceAction, FenceStage};
use protocol::mirror::describe_drain::{PartitionEnd, SwitchoverView};
use protocol::mirror::{AlterFenceRequest, DescribeDrainResponse};

use super::event::{Node, Produce};
use super::mutation::Mutation;
use super::quorum::Reply;
use super::world::{TOPIC, World, cluster_name, mirror_name, partition_id, topic_id};
use kagami_tests::client::text;

pub struct Command {
    copy: usize,
    /// Of the source and of the copy. A cancel has none.
    halves: Vec<(MirrorOperation, Memory)>,
    /// Decided, but not committed. Each request comes with the step that follows it.
    requests: VecDeque<(Side, AlterFenceRequest, Option<Progress>)>,
    wakes_at_ms: i64,
    /// The controller answers when it has committed this offset in this term.
    awaited: Option<(MetadataOffset, Term)>,
}

fn topics() -> Vec<OperationTopic> {
    vec![OperationTopic { name: text(TOPIC), topic_id: topic_id().0 }]
}

impl Command {
    fn new(copy: usize, source: &MetadataImage, actions: &[(Side, FenceAction)]) -> Option<Command> {
        source.topic(TOPIC)?;
        let fence = source.fences.get(&topic_id()).map(|fence| fence.described()).unwrap_or_default();
        let requests = actions.iter().map(|&(side, action)| {
            let (topics, version, ticket) =
                (named(&standings(source, &topics())), fence.version, fence.ticket);
            (side, AlterFenceRequest { action, topics, version, ticket, ..Default::default() }, None)
        });
        Some(Command {
            copy,
            halves: Vec::new(),
            requests: requests.collect(),
            wakes_at_ms: 0,
            awaited: None,
        })
    }

    /// Begins after the checks, which guard no rule of the simulation.
    pub fn switchover(copy: usize, source: &MetadataImage) -> Option<Command> {
        let halves = [(Kind::SwitchoverSource, Step::Fenced), (Kind::SwitchoverCopy, Step::Ready)].map(
            |(kind, step)| {
                let progress = Progress { step, ..Default::default() };
                (
                    MirrorOperation { kind, topics: topics(), progress, ..Default::default() },
                    Memory::default(),
                )
            },
        );
        Some(Command {
            halves: halves.into(),
            ..Command::new(copy, source, &[(Side::Source, FenceAction::Set)])?
        })
    }

    /// `switchover --cancel`.
    pub fn cancel(copy: usize, source: &MetadataImage) -> Option<Command> {
        Command::new(copy, source, &[(Side::Copy, FenceAction::Withdraw), (Side::Source, FenceAction::Lift)])
    }

    fn cluster(&self, side: Side) -> usize {
        if side == Side::Copy { self.copy } else { 1 - self.copy }
    }

    /// The source becomes a copy in `verbs`.
    fn goes_on(&self) -> bool {
        let [(source, _), (copy, _)] = &self.halves[..] else { return false };
        source.is_running()
            && source.progress.step != Step::Preparing
            && copy.progress.step != Step::Releasing
    }
}

impl World {
    /// False: the command has ended.
    pub fn go_on(&mut self, command: &mut Command) -> bool {
        if self.now_ms < command.wakes_at_ms {
            return true;
        }
        if command.awaited.is_some() {
            self.take_answer(command);
            return true;
        }
        for side in [Side::Copy, Side::Source] {
            if command.requests.is_empty() && !(command.goes_on() && self.take_turn(command, side)) {
                return false;
            }
        }
        let action = command.requests.front().map(|(_, request, _)| request.action);
        let is_decisive =
            matches!(action, Some(FenceAction::Seal | FenceAction::TakeOver | FenceAction::Lift));
        if self.random.chance(if is_decisive { 450 } else { 20 }) {
            command.wakes_at_ms = self.now_ms + self.random.between(100, 2_000);
            return !self.random.chance(150);
        }
        self.ask_for_step(command)
    }

    /// False: only the way back is left.
    fn take_turn(&mut self, command: &mut Command, side: Side) -> bool {
        let (cluster, operation) = (command.cluster(side), command.halves[side as usize].0.clone());
        if !operation.is_running() {
            return true;
        }
        let half = Half {
            operation: &operation,
            topics: standings(self.clusters[cluster].image(), &operation.topics),
            cluster_id: text(&cluster_name(cluster)),
            peer_id: text(&cluster_name(1 - cluster)),
            image: None,
        };
        let is_late = matches!(operation.progress.step, Step::Confirmed | Step::Sealed);
        let is_cancelled = self.random.chance(if is_late { 40 } else { 2 });
        let mut proposal = half.cancel().filter(|_| is_cancelled);
        let mut answers = Answers::default();
        while proposal.is_none() {
            match half.next(&answers, &mut command.halves[side as usize].1, self.now_ms) {
                Next::Ask(Question::Peer) => answers.peer = Some(self.view_of_peer(command, side)),
                Next::Ask(Question::Ends(Side::Source)) => {
                    answers.source_ends = Some(self.source_ends(command))
                }
                Next::Ask(Question::Ends(Side::Copy)) => answers.copy_ends = Some(self.copy_ends(command)),
                Next::Ask(Question::Rounds { .. }) => answers.rounds = Some(Ok(())),
                Next::Ask(Question::Verdict | Question::WayBack) => return false,
                Next::Propose(decided) => proposal = Some(*decided),
                Next::Wait(reason) => {
                    self.trace(|| format!("the switchover at {}: {reason}", cluster_name(cluster)));
                    break;
                }
            }
        }
        match proposal.map(|proposal| (proposal.fence, proposal.progress)) {
            Some((Some(request), progress)) => command.requests.push_back((side, request, Some(progress))),
            Some((None, progress)) => command.halves[side as usize].0.progress = progress,
            None => {}
        }
        true
    }

    fn view_of_peer(&mut self, command: &Command, side: Side) -> Result<SwitchoverView, String> {
        let node =
            Node { cluster: 1 - command.cluster(side), broker: self.random.below(self.profile.brokers) };
        let image = self.broker(node).applied.as_ref().ok_or("no answer")?;
        let (mut topics, progress) =
            (standings(image, &topics()), &command.halves[1 - side as usize].0.progress);
        if self.is(Mutation::FenceIsNotSealed)
            && progress.step == Step::Sealed
            && let Some(fence) = &mut topics[0].fence
        {
            (fence.stage, fence.ticket) = (FenceStage::Permanent, progress.ticket);
        }
        Ok(SwitchoverView {
            cluster_id: text(&cluster_name(node.cluster)),
            metadata_offset: image.offset.0,
            topics,
            progress: Some(progress.clone()),
            ..Default::default()
        })
    }

    fn fence_version(&self, cluster: usize) -> i64 {
        self.clusters[cluster].image().fences.get(&topic_id()).map_or(-1, |fence| fence.version.0)
    }

    fn source_ends(&mut self, command: &Command) -> Ends {
        let mut ends = self.drain_ends(1 - command.copy);
        for end in ends.partitions.values_mut() {
            if self.is(Mutation::DrainTrustsUnfencedLeader) {
                end.fence_version = self.fence_version(1 - command.copy);
            } else if self.is(Mutation::DrainEndsAtHighWatermark) {
                end.log_end_offset = end.high_watermark;
            }
        }
        ends
    }

    fn copy_ends(&mut self, command: &Command) -> Ends {
        if !self.is(Mutation::DrainIgnoresCopy) {
            return self.drain_ends(command.copy);
        }
        let (mut ends, ticket) = (self.source_ends(command), self.fence_version(command.copy));
        ends.partitions.values_mut().for_each(|end| (end.is_prepared, end.fence_version) = (true, ticket));
        ends
    }

    fn ask_for_step(&mut self, command: &mut Command) -> bool {
        let Some((side, request, _)) = command.requests.front().cloned() else { return true };
        let (cluster, action) = (command.cluster(side), request.action);
        let has_duration = action == FenceAction::Set || self.random.chance(300);
        let mut request = AlterFenceRequest {
            mirror_name: text(&mirror_name(1 - command.copy)),
            peer_cluster_id: text(&cluster_name(1 - cluster)),
            duration_ms: if has_duration { self.random.between(200, 1_500) } else { 0 },
            ..request
        };
        let Some(active) = &self.clusters[cluster].active else { return true };
        let (image, term) = (active.draft.image(), active.draft.term());
        let present = image.fences.get(&topic_id()).map(|fence| fence.described()).unwrap_or_default();
        match (action, self.mutation) {
            (FenceAction::Seal, Some(Mutation::SealsAnotherFence)) => request.version = present.version,
            (FenceAction::Seal, Some(Mutation::FenceIsNotSealed)) => request.action = FenceAction::Look,
            (FenceAction::TakeOver, Some(Mutation::OldTicketTakesOver)) => request.ticket = present.version,
            (FenceAction::Lift, Some(Mutation::CancelIgnoresNewTicket)) => request.ticket = present.ticket,
            _ => {}
        }
        let decided = alter_fence(image, &request, self.controller_clock_ms(cluster));
        self.trace(|| format!("{action:?} at {}: {:?}", cluster_name(cluster), decided.as_ref().err()));
        let Ok(decided) = decided else { return false };
        let offset = self.run_operation(cluster, decided.records, None, Reply::Nothing);
        command.awaited = offset.map(|offset| (offset, term));
        true
    }

    fn take_answer(&mut self, command: &mut Command) {
        let Some((side, ..)) = command.requests.front() else { return };
        let cluster = &self.clusters[command.cluster(*side)];
        let active_term = cluster.active.as_ref().map(|active| active.draft.term());
        let settled =
            command.awaited.take_if(|(at, term)| active_term != Some(*term) || cluster.offset() >= at.0);
        let Some((_, term)) = settled else { return };
        if active_term != Some(term) || self.random.chance(self.profile.lost) {
            // The answer is lost, so the command repeats its request.
            return;
        }
        if let Some((side, _, Some(progress))) = command.requests.pop_front() {
            command.halves[side as usize].0.progress = progress;
        }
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
