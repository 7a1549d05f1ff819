//! PURE: the source's steps. It stops the writes, seals the ticket that the copy has confirmed, and becomes a copy.

use std::collections::BTreeSet;

use common::metadata::operations::{State, Step};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{DescribedFence, FenceAction, FenceStage, TopicStanding};
use protocol::mirror::describe_drain::SwitchoverView;
use protocol::mirror::operations::StepProposal;
use protocol::mirror::plan_mirror::PlannedTopic;

use super::copy::{ROUNDS_PATIENCE_MS, ticket_of};
use super::{
    Answers, AtCopy, Half, Hindrance, MOVE_CLIENTS_MS, Memory, Next, Question, SETTLES_MS, Side, Turn,
};
use super::{answer, fence_for, given_up, listed, wait};
use crate::operation::loss::{LossKind, Losses};
use crate::operation::salvage_room;
use crate::operation::{kinds, shown};
use crate::reason::{Reason, ReasonCode, Refusal};

/// The topics behind one fence.
pub(super) struct Held<'a> {
    pub fence: &'a DescribedFence,
    pub topics: Vec<TopicStanding>,
}

/// The topics behind a fence, by what the copy has made of them.
#[derive(Default)]
pub(super) struct Fates {
    /// Copies that can never take over with the ticket of the fence.
    pub kept: Vec<TopicStanding>,
    pub taken_over: Vec<TopicStanding>,
    pub lost: Vec<TopicStanding>,
    /// The ticket still counts, or a release or a drill has not ended.
    pub is_open: bool,
}

impl Half<'_> {
    pub(super) fn at_source(&self, answers: &Answers, memory: &mut Memory, now_ms: i64) -> Turn {
        let step = self.operation.progress.step;
        if matches!(step, Step::Checking | Step::Ready) {
            return self.before_fence(answers, memory, now_ms);
        }
        let Some(held) = self.held() else { return Ok(self.without_fence()) };
        let (fence, copy) = (held.fence, self.peer(answers)?);
        let confirmed = copy.progress.as_ref().filter(|copy| {
            (copy.state, copy.step, copy.fence_version) == (State::Running, Step::Confirmed, fence.version)
        });
        if let Some(confirmed) =
            confirmed.filter(|copy| copy.ticket > fence.ticket && step != Step::Cancelling)
        {
            let staying = self.late_topics_that_stay(copy, answers)?;
            let mut sealed = Held { fence, topics: held.topics.clone() };
            sealed.topics.retain(|topic| !staying.contains(&topic.topic_id));
            if sealed.topics.is_empty() {
                return Ok(self.give_up_fence(State::Failed, Reason::new(ReasonCode::SourceDeleted, "")));
            }
            let mut proposal = self.go_to(Step::Sealed, Some(self.seal(&sealed, confirmed.ticket)));
            self.leave_out(&staying, &mut proposal);
            (proposal.progress.fence_version, proposal.progress.ticket) = (fence.version, confirmed.ticket);
            return Ok(proposal);
        }
        if fence.stage == FenceStage::Permanent {
            return self.after_seal(fence, copy, answers);
        }
        if let Some(state) = given_up(copy) {
            // A pattern also stops a topic that was failed over long ago.
            let late = self.operation.progress.coverage.iter().flat_map(|coverage| &coverage.late);
            let late = BTreeSet::from_iter(late.map(|topic| topic.topic_id));
            let agreed = copy.topics.iter().filter(|topic| !late.contains(&topic.topic_id));
            let mut fates = agreed.map(|topic| AtCopy::of(topic, &self.cluster_id));
            let reason = if fates.any(|fate| fate == AtCopy::TakenOver) {
                Reason::new(ReasonCode::TakenOver, "a failover came first, so both clusters take writes")
            } else {
                Reason::new(ReasonCode::PeerGaveUp, "")
            };
            return Ok(self.give_up_fence(state, reason));
        }
        let ends = answer(&answers.source_ends, Question::Ends(Side::Source))?;
        let change = |action| Ok(self.go_to(Step::Fenced, Some(self.change(action, &held))));
        if fence.stage == FenceStage::Closing {
            let ended = ends.transactions_have_ended(&held.topics, fence.version);
            return ended
                .map_err(|why| wait(ReasonCode::Draining, why))
                .and_then(|()| change(FenceAction::Close));
        }
        match ends.stand_still(&held.topics, fence.version) {
            Err(Hindrance::OpenTransaction(_)) => change(FenceAction::Reopen),
            Err(why) => Err(wait(ReasonCode::Draining, why)),
            // The copy makes no ticket before that transaction ends, and a closed fence would refuse its markers.
            Ok(()) if ends.has_transactions && copy.topics.iter().all(|topic| ticket_of(topic).is_none()) => {
                change(FenceAction::Reopen)
            }
            Ok(()) => Err(wait(
                ReasonCode::WaitsForPeer,
                "the copy is checking that it has all records and group offsets",
            )),
        }
    }

    fn before_fence(&self, answers: &Answers, memory: &mut Memory, now_ms: i64) -> Turn {
        let has_topics = self.operation.progress.step == Step::Ready;
        if self.operation.validate_only {
            let check = match has_topics {
                true => self.check_way_back(answers, self.done()),
                false => self.peer(answers).map(|copy| self.choose_topics(copy)),
            };
            return self.within(memory.checked_for_ms(now_ms), SETTLES_MS, check);
        }
        // A link that returns after hours must not stop the writes because of an old check.
        let patience_ms = ROUNDS_PATIENCE_MS.max(self.operation.options.duration_ms) + 2 * SETTLES_MS;
        if has_topics && now_ms - *memory.ready_since_ms.get_or_insert(now_ms) > patience_ms {
            let reason = Reason::new(ReasonCode::WaitsForPeer, "the copy has not told of its checks in time");
            return Ok(self.end(State::Failed, reason));
        }
        let copy = self.peer(answers)?;
        if let Some(state) = given_up(copy) {
            return Ok(self.end(state, Reason::new(ReasonCode::PeerGaveUp, "")));
        }
        if !has_topics && let Some(adopted) = self.adopt(copy)? {
            return Ok(adopted);
        }
        match copy.progress.as_ref().map(|copy| copy.step) {
            None => Err(wait(ReasonCode::WaitsForPeer, "the copy has not begun an operation with this id")),
            Some(_) if !has_topics => Ok(self.choose_topics(copy)),
            Some(Step::Checking) => Err(wait(ReasonCode::WaitsForPeer, "the copy has not passed its checks")),
            Some(_) => {
                let set = AlterFenceRequest {
                    mirror_name: copy.mirror_name.clone(),
                    duration_ms: self.operation.options.duration_ms,
                    ..self.request(FenceAction::Set, &self.topics)
                };
                let check = self.check_way_back(answers, self.go_to(Step::Fenced, Some(set)));
                self.within(memory.checked_for_ms(now_ms), SETTLES_MS, check)
            }
        }
    }

    /// The list only shrinks here, so the other cluster cannot fence a topic on which the asker has no permission.
    pub(super) fn choose_topics(&self, copy: &SwitchoverView) -> StepProposal {
        let moved = BTreeSet::from_iter(&copy.moved);
        let copied = copy.topics.iter().filter(|topic| AtCopy::of(topic, &self.cluster_id) == AtCopy::Copied);
        let ids = copied.map(|topic| topic.topic_id);
        let ids = BTreeSet::from_iter(ids.filter(|id| self.operation.validate_only || moved.contains(id)));
        let (chosen, others): (Vec<_>, Vec<_>) =
            self.operation.topics.iter().cloned().partition(|topic| ids.contains(&topic.topic_id));
        if let Some(topic) = others.first().filter(|_| chosen.is_empty() || !self.operation.is_all) {
            let reason =
                Reason::new(ReasonCode::NotReady, "the other cluster does not take a topic over from here");
            return self.end(State::Failed, reason.of_topic(topic.name.as_str()));
        }
        let mut proposal = StepProposal { topics: Some(chosen), ..self.go_to(Step::Ready, None) };
        proposal.progress.coverage = self.coverage_with(copy);
        proposal.progress.role_change =
            copy.progress.as_ref().map(|copy| copy.role_change).unwrap_or_default();
        proposal
    }

    /// The copy is still read-only, so the plan covers only older records and of configs.
    fn check_way_back(&self, answers: &Answers, passed: StepProposal) -> Turn {
        let is_open =
            |topic: &&TopicStanding| topic.released && topic.fence.is_none() && topic.drilled_by.is_none();
        if let Some(topic) = self.topics.iter().find(|topic| !is_open(topic)) {
            let reason =
                Reason::new(ReasonCode::NotReady, "a topic is gone, read-only, fenced or in a drill here");
            return Ok(self.end(State::Failed, reason.of_topic(topic.name.as_str())));
        }
        let plan = way_back(answers)?;
        require_counted(plan, false)?;
        if self.peer_id.is_empty() {
            return Err(wait(ReasonCode::FirstContact, ""));
        }
        let lacking =
            salvage_room::refusals(self.operation.kind, kinds(self.operation), &Vec::from_iter(plan));
        let passed = match lacking.into_iter().min_by_key(Refusal::may_pass) {
            Some(refusal) if refusal.may_pass() => return Err(Next::Wait(refusal.reason)),
            Some(refusal) => self.end(State::Failed, refusal.reason),
            None => passed,
        };
        self.if_agreed(&Losses::of_following(plan), passed)
    }

    pub(super) fn if_agreed(&self, losses: &Losses, agreed: StepProposal) -> Turn {
        let uncovered = losses.beyond(kinds(self.operation), shown(self.operation).as_ref());
        let reason = uncovered.described().next();
        let mut proposal = match reason
            .map(|(topic, what)| Reason::new(ReasonCode::NeedsConsent, what).of_topic(topic))
        {
            Some(reason) if uncovered.any(|loss| loss.is_older_unknown) => return Err(Next::Wait(reason)),
            Some(reason) => self.end(State::Failed, reason),
            None => agreed,
        };
        proposal.progress.loss = Some(losses.listed());
        Ok(proposal)
    }

    /// From the seal on, only the metadata of the copy tells which cluster may take writes.
    fn after_seal(&self, fence: &DescribedFence, copy: &SwitchoverView, answers: &Answers) -> Turn {
        let Fates { kept, taken_over, lost, is_open } = self.fates(fence, copy)?;
        // A copy that still runs may make a new ticket.
        if is_open
            || copy.progress.as_ref().is_some_and(|copy| copy.state == State::Running && !kept.is_empty())
        {
            return Err(wait(ReasonCode::WaitsForPeer, "the copy has neither taken over nor given up"));
        }
        if !kept.is_empty() {
            let lift = Some(self.change(FenceAction::Lift, &Held { fence, topics: kept }));
            if !(taken_over.is_empty() && lost.is_empty()) {
                return Ok(self.go_to(Step::Sealed, lift));
            }
            let end =
                self.end(given_up(copy).unwrap_or(State::Failed), Reason::new(ReasonCode::PeerGaveUp, ""));
            return Ok(StepProposal { fence: lift, ..end });
        }
        let outcome = match lost.first() {
            Some(topic) => {
                let why =
                    "the copy no longer has a topic, and may have taken writes to it. The topic stays fenced";
                self.end(State::Failed, Reason::new(ReasonCode::NotKnown, why).of_topic(topic.name.as_str()))
            }
            None if taken_over.len() < self.topics.len() => self.end(
                State::Failed,
                Reason::new(ReasonCode::PeerGaveUp, "it has taken over only some topics"),
            ),
            None => self.go_to(Step::Preparing, None),
        };
        if taken_over.is_empty() {
            return Ok(outcome);
        }
        let ids = BTreeSet::from_iter(taken_over.iter().map(|topic| topic.topic_id));
        let plan =
            Vec::from_iter(way_back(answers)?.iter().filter(|topic| ids.contains(&topic.topic_id)).cloned());
        require_counted(&plan, true)?;
        let topics = Some(listed(&taken_over));
        // The controller refuses this seal after an unfence. The seal also renews the time in which the clients move.
        let fence = Some(self.seal(&Held { fence, topics: taken_over }, fence.ticket));
        // No consent of a switchover covers a cut. So this step also proves that the copy has kept every record.
        let losses = Losses::of_addition(&plan, LossKind::Local);
        self.if_agreed(&losses, StepProposal { topics, fence, apply: true, ..outcome })
    }

    pub(super) fn fates(&self, fence: &DescribedFence, copy: &SwitchoverView) -> Turn<Fates> {
        // A ticket is an offset of the copy's metadata. An older view lacks a ticket that still counts.
        if copy.metadata_offset < fence.ticket {
            return Err(wait(ReasonCode::WaitsForPeer, "the brokers of the copy have old metadata"));
        }
        let mut fates = Fates::default();
        let both = self.topics.iter().zip(self.there(copy)?);
        for (here, there) in both.filter(|(here, _)| here.fence.as_ref() == Some(fence)) {
            match AtCopy::of(there, &self.cluster_id) {
                AtCopy::Copied if ticket_of(there) == Some(fence.ticket) => fates.is_open = true,
                AtCopy::Copied => fates.kept.push(here.clone()),
                AtCopy::Lost => fates.lost.push(here.clone()),
                AtCopy::TakenOver => {
                    fates.is_open |= !there.released || there.drilled_by.is_some();
                    fates.taken_over.push(here.clone());
                }
            }
        }
        Ok(fates)
    }

    fn without_fence(&self) -> StepProposal {
        if self.topics.iter().all(|topic| topic.copied_from.as_ref() == Some(&self.peer_id)) {
            return self.go_to(Step::Preparing, None);
        }
        let (state, code) = match self.operation.progress.step {
            Step::Fenced => (State::Failed, ReasonCode::PauseOver),
            Step::Cancelling => (State::Cancelled, ReasonCode::FenceLost),
            _ => (State::Failed, ReasonCode::FenceLost),
        };
        self.end(state, Reason::new(code, "the fence was lifted"))
    }

    /// A permanent fence stays until the copy has withdrawn its ticket.
    pub(super) fn give_up_fence(&self, state: State, reason: impl Into<Option<Reason>>) -> StepProposal {
        match self.held() {
            Some(held) if held.fence.stage == FenceStage::Permanent => self.go_to(Step::Cancelling, None),
            held => StepProposal {
                fence: held.map(|held| self.change(FenceAction::Lift, &held)),
                ..self.end(state, reason)
            },
        }
    }

    pub(super) fn held(&self) -> Option<Held<'_>> {
        let fence = self.topics.iter().find_map(|topic| fence_for(topic, &self.peer_id))?;
        let topics = self.topics.iter().filter(|topic| topic.fence.as_ref() == Some(fence));
        Some(Held { fence, topics: topics.cloned().collect() })
    }

    pub(super) fn change(&self, action: FenceAction, Held { fence, topics }: &Held<'_>) -> AlterFenceRequest {
        AlterFenceRequest {
            mirror_name: fence.mirror_name.clone(),
            version: fence.version,
            ticket: fence.ticket,
            ..self.request(action, topics)
        }
    }

    fn seal(&self, held: &Held<'_>, ticket: i64) -> AlterFenceRequest {
        let duration_ms = if self.operation.options.move_clients { MOVE_CLIENTS_MS } else { 0 };
        AlterFenceRequest { ticket, duration_ms, ..self.change(FenceAction::Seal, held) }
    }
}

pub(super) fn way_back(answers: &Answers) -> Turn<&[PlannedTopic]> {
    answer(&answers.way_back, Question::WayBack)?.as_deref().map_err(|why| wait(ReasonCode::NotKnown, why))
}

/// Before the take-over, each plan says that the topic cannot become a copy yet.
pub(super) fn require_counted(plan: &[PlannedTopic], has_taken_over: bool) -> Turn<()> {
    for topic in plan {
        let mut partitions = topic.partitions.iter();
        let why = match partitions
            .find(|one| one.error_code != 0 || (has_taken_over && one.records_to_delete < 0))
        {
            _ if has_taken_over && topic.error_code != 0 => &topic.error_message,
            Some(partition) => &partition.error_message,
            None => continue,
        };
        let detail = format!("what the reverse mirror would delete: {}", why.as_deref().unwrap_or_default());
        return Err(Next::Wait(Reason::new(ReasonCode::NotKnown, detail).of_topic(topic.name.as_str())));
    }
    Ok(())
}
