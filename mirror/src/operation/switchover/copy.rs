//! PURE: the copy's steps. It compares the logs, stores a ticket, and takes over when the source has sealed it.

use std::collections::BTreeSet;

use common::metadata::operations::{State, Step};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, FenceStage, TopicStanding};
use protocol::mirror::operations::StepProposal;

use super::adoption::has_adopted;
use super::late::first_outside_patterns;
use super::{Answers, AtCopy, Ends, Half, Hindrance, Memory, Next, Question, SETTLES_MS, Side, Turn};
use super::{answer, checks, fence_for, given_up, wait};
use crate::reason::{Reason, ReasonCode};

/// The mirror copies configs only at intervals.
pub(super) const ROUNDS_PATIENCE_MS: i64 = 60_000;

/// The logs of both clusters were equal behind this fence.
#[derive(Debug)]
pub(super) struct Comparison {
    fence_version: i64,
    copy_ends: Ends,
    /// Since then, the source's coordinators have reported that no transaction is unfinished.
    is_settled: bool,
    /// The ticket, and when the wait for the last rounds began.
    ticket_seen: Option<(i64, i64)>,
}

impl Half<'_> {
    pub(super) fn at_copy(&self, answers: &Answers, memory: &mut Memory, now_ms: i64) -> Turn {
        let progress = &self.operation.progress;
        if let Some(left) = self.topics.iter().find(|topic| !self.is_copied(topic)) {
            let reason = Reason::new(ReasonCode::NotReady, "the mirror does not copy a topic any more");
            return Ok(self.withdraw(State::Failed, reason.of_topic(left.name.as_str())));
        }
        if progress.step == Step::Confirmed && self.ticket() != Some(progress.ticket) {
            let reason = Reason::new(ReasonCode::FenceLost, "another command has cancelled this switchover");
            return Ok(self.end(State::Cancelled, reason));
        }
        if self.operation.validate_only {
            return self.check_copy(answers, memory.checked_for_ms(now_ms), self.done());
        }
        let source = self.peer(answers)?;
        if let Some(state) = given_up(source) {
            return Ok(self.withdraw(state, Reason::new(ReasonCode::PeerGaveUp, "")));
        }
        if progress.step == Step::Checking {
            if source.progress.as_ref().is_none_or(|source| source.step == Step::Checking) {
                return Err(wait(
                    ReasonCode::WaitsForPeer,
                    "the source has not begun an operation with this id",
                ));
            }
            let moved = BTreeSet::from_iter(&source.moved);
            let lacking = self.topics.iter().filter(|topic| !moved.contains(&topic.topic_id));
            if let Some(topic) = first_outside_patterns(source, lacking) {
                let reason = Reason::new(ReasonCode::NotReady, "the operation at the source lacks a topic");
                return Ok(self.end(State::Failed, reason.of_topic(topic.name.as_str())));
            }
            // The writes have stopped already, and the drain compares all that must be equal.
            if has_adopted(source) {
                return Ok(self.go_to(Step::Ready, None));
            }
            return self.check_copy(answers, memory.checked_for_ms(now_ms), self.go_to(Step::Ready, None));
        }
        let there = self.there(source)?;
        self.follow_topics_of_source(source, there, memory, now_ms)?;
        let fence = there.first().and_then(|topic| fence_for(topic, &self.cluster_id));
        let fence = fence.filter(|fence| there.iter().all(|topic| topic.fence.as_ref() == Some(*fence)));
        let Some(fence) = fence.filter(|fence| fence.stage != FenceStage::Closing) else {
            return Err(wait(ReasonCode::WaitsForPeer, "the source has not closed its fence"));
        };
        if progress.step == Step::Confirmed {
            if fence.stage == FenceStage::Permanent && fence.ticket == progress.ticket {
                let request =
                    AlterFenceRequest { ticket: fence.ticket, ..self.request(FenceAction::TakeOver, there) };
                return Ok(self.go_to(Step::Releasing, Some(request)));
            }
            if fence.version <= progress.fence_version {
                return Err(wait(ReasonCode::WaitsForPeer, "the source has yet to make its fence permanent"));
            }
        }
        // Offsets can move while a fence is open, so an older ticket admits rounds that are late for this fence.
        let is_stale = progress.fence_version < fence.version && fence.stage != FenceStage::Permanent;
        if is_stale && self.ticket().is_some() {
            return Ok(self.go_to(Step::Ready, Some(self.request(FenceAction::Withdraw, &self.topics))));
        }
        self.drain(there, fence.version, answers, memory, now_ms)
    }

    /// All that can be found out before the writes stop.
    fn check_copy(&self, answers: &Answers, checked_for_ms: i64, passed: StepProposal) -> Turn {
        let options = &self.operation.options;
        let is_sound = || -> Turn {
            for (there, here) in self.there(self.peer(answers)?)?.iter().zip(&self.topics) {
                if let Some(why) = checks::obstacle_at_source(there, here) {
                    let reason = Reason::new(ReasonCode::NotReady, format!("at the source, a topic {why}"));
                    return Err(Next::Wait(reason.of_topic(here.name.as_str())));
                }
            }
            let names = BTreeSet::from_iter(self.topics.iter().map(|topic| topic.name.as_str()));
            let mut verdict = answer(&answers.verdict, Question::Verdict)?.iter();
            let obstacle =
                verdict.find(|reason| checks::stops_switchover(reason, |name| names.contains(name)));
            if let Some(finding) = obstacle.filter(|_| !options.accept_differences) {
                // The details can name ACLs and groups, for which a client needs further permissions.
                let words = ReasonCode::from_name(&finding.code).map_or("", ReasonCode::text);
                let topic = finding.topic.as_deref().map(Into::into);
                return Err(Next::Wait(Reason { topic, ..Reason::new(ReasonCode::NotReady, words) }));
            }
            // A release needs enough replicas. Without this check the writes would stop in vain.
            let ends = answer(&answers.copy_ends, Question::Ends(Side::Copy))?;
            ends.are_copied(&self.topics).map_err(|why| wait(ReasonCode::NotReady, why))?;
            Ok(passed)
        };
        let verdict = self.within(checked_for_ms, SETTLES_MS, is_sound())?;
        if verdict.progress.state == State::Failed {
            return Ok(verdict);
        }
        let rounds = answer(&answers.rounds, Question::Rounds { within_ms: checked_for_ms })?;
        let rounds = rounds.as_ref().map(|()| verdict).map_err(|why| wait(ReasonCode::NotReady, why));
        // A round waits for open transactions, and the longest pause covers the longest transaction.
        self.within(checked_for_ms, ROUNDS_PATIENCE_MS.max(options.duration_ms), rounds)
    }

    fn drain(
        &self,
        there: &[TopicStanding],
        fence_version: i64,
        answers: &Answers,
        memory: &mut Memory,
        now_ms: i64,
    ) -> Turn {
        let draining = |why: Hindrance| wait(ReasonCode::Draining, why);
        let copy_ends = || answer(&answers.copy_ends, Question::Ends(Side::Copy));
        let Some(compared) = memory.comparison.as_mut().filter(|known| known.fence_version == fence_version)
        else {
            let source_ends = answer(&answers.source_ends, Question::Ends(Side::Source))?;
            source_ends.stand_still(there, fence_version).map_err(draining)?;
            copy_ends()?.equal(source_ends, there).map_err(draining)?;
            let copy_ends = copy_ends()?.clone();
            memory.comparison =
                Some(Comparison { fence_version, copy_ends, is_settled: false, ticket_seen: None });
            return Err(Next::Ask(Question::Ends(Side::Source)));
        };
        if !compared.is_settled {
            answer(&answers.source_ends, Question::Ends(Side::Source))?
                .coordinators_are_idle()
                .map_err(draining)?;
            compared.is_settled = true;
        }
        let Some(ticket) = self.ticket() else {
            let mut proposal = self.go_to(Step::Ready, Some(self.request(FenceAction::Expect, &self.topics)));
            proposal.progress.fence_version = fence_version;
            return Ok(proposal);
        };
        // The ticket keeps the writes of older rounds out, so the last round comes after it (ADR 79).
        let Some((_, since_ms)) = compared.ticket_seen.filter(|(seen, _)| *seen == ticket) else {
            compared.ticket_seen = Some((ticket, now_ms));
            return Err(Next::Ask(Question::Rounds { within_ms: 0 }));
        };
        if let Err(why) = copy_ends()?.unchanged(&compared.copy_ends, there, ticket) {
            if matches!(why, Hindrance::Changed(_)) {
                memory.comparison = None;
            }
            return Err(draining(why));
        }
        let rounds = answer(&answers.rounds, Question::Rounds { within_ms: now_ms - since_ms })?;
        rounds.as_ref().map_err(|why| wait(ReasonCode::Draining, why))?;
        let mut proposal = self.go_to(Step::Confirmed, None);
        (proposal.progress.fence_version, proposal.progress.ticket) = (fence_version, ticket);
        Ok(proposal)
    }

    fn is_copied(&self, topic: &TopicStanding) -> bool {
        AtCopy::of(topic, &self.peer_id) == AtCopy::Copied
    }

    /// The ticket that all topics have.
    fn ticket(&self) -> Option<i64> {
        let first = ticket_of(self.topics.first()?);
        first.filter(|_| self.topics.iter().all(|topic| ticket_of(topic) == first))
    }

    /// The ticket ends in the same commit as the operation, so the source can lift its fence.
    pub(super) fn withdraw(&self, state: State, reason: impl Into<Option<Reason>>) -> StepProposal {
        let marked = Vec::from_iter(self.topics.iter().filter(|topic| ticket_of(topic).is_some()).cloned());
        let may_own = self.operation.progress.step != Step::Checking && !marked.is_empty();
        StepProposal {
            fence: may_own.then(|| self.request(FenceAction::Withdraw, &marked)),
            ..self.end(state, reason)
        }
    }
}

pub(super) fn ticket_of(topic: &TopicStanding) -> Option<i64> {
    topic.fence.as_ref().filter(|mark| mark.stage == FenceStage::Expected).map(|mark| mark.version)
}
