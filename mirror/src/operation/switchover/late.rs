//! PURE: keeps both sides on one list of topics if topics are created or deleted during a switchover of a whole mirror
//! (rules.md#patterns-are-covered). The source fences each new topic that matches the mirror's patterns. The copy takes
//! as many of them as it can before it confirms the fence, and the seal makes the others writable again.

use std::collections::BTreeSet;

use common::config::mirror::topics::StandingPatterns;
use common::ids::TopicId;
use common::metadata::operations::{State, Step};
use protocol::mirror::alter_fence::{FenceAction, FenceStage, TopicStanding};
use protocol::mirror::describe_drain::SwitchoverView;
use protocol::mirror::operations::StepProposal;
use protocol::mirror::patterns::Coverage;
use uuid::Uuid;

use super::copy::ticket_of;
use super::source::{require_counted, way_back};
use super::{Answers, Half, Memory, Next, Turn};
use crate::operation::loss::Losses;
use crate::reason::{Reason, ReasonCode};
use crate::sides::covered_topics::{Fit, Fitting, means_whole_mirror};

fn coverage_of(peer: &SwitchoverView) -> Option<&Coverage> {
    peer.progress.as_ref()?.coverage.as_ref()
}

/// `lacking` are the copy's topics that the source's operation lacks. The source adds a fitting one with its fence.
pub(super) fn first_outside_patterns<'a>(
    source: &SwitchoverView,
    lacking: impl Iterator<Item = &'a TopicStanding>,
) -> Option<&'a TopicStanding> {
    let mut lacking = lacking.peekable();
    lacking.peek()?;
    let patterns = coverage_of(source).and_then(|coverage| StandingPatterns::of(&coverage.patterns));
    lacking.find(|topic| !patterns.as_ref().is_some_and(|patterns| patterns.fits(topic.name.as_str())))
}

impl Half<'_> {
    /// At the source. `None`: one of the operators has meant only some topics.
    pub(super) fn coverage_with(&self, copy: &SwitchoverView) -> Option<Coverage> {
        let patterns = coverage_of(copy)?.patterns.clone();
        let own = BTreeSet::from_iter(self.topics.iter().map(|topic| topic.topic_id));
        let is_whole = means_whole_mirror(self.operation) || copy.moved.iter().all(|id| own.contains(id));
        (is_whole && StandingPatterns::of(&patterns).is_some())
            .then(|| Coverage { patterns, ..Default::default() })
    }

    /// At the source, before the first seal: the late topics that the copy has not confirmed, or that would lose
    /// records as copies. The check before the fence has not seen them.
    pub(super) fn late_topics_that_stay(
        &self,
        copy: &SwitchoverView,
        answers: &Answers,
    ) -> Turn<BTreeSet<Uuid>> {
        let progress = &self.operation.progress;
        let late = progress.coverage.iter().filter(|_| progress.step == Step::Fenced).flat_map(|it| &it.late);
        let moved = BTreeSet::from_iter(&copy.moved);
        let (taken, mut staying): (BTreeSet<Uuid>, BTreeSet<Uuid>) =
            late.map(|topic| topic.topic_id).partition(|id| moved.contains(id));
        if taken.is_empty() {
            return Ok(staying);
        }
        for topic in way_back(answers)?.iter().filter(|topic| taken.contains(&topic.topic_id)) {
            let plan = std::slice::from_ref(topic);
            require_counted(plan, false)?;
            if self.if_agreed(&Losses::of_following(plan), StepProposal::default())?.progress.state
                == State::Failed
            {
                staying.insert(topic.topic_id);
            }
        }
        Ok(staying)
    }

    /// The controller lifts the fence of each topic that the seal leaves out.
    pub(super) fn leave_out(&self, staying: &BTreeSet<Uuid>, seal: &mut StepProposal) {
        if let Some(coverage) = seal.progress.coverage.as_mut().filter(|_| !staying.is_empty()) {
            coverage.late.retain(|topic| !staying.contains(&topic.topic_id));
            let topics = self.operation.topics.iter().filter(|topic| !staying.contains(&topic.topic_id));
            seal.topics = Some(topics.cloned().collect());
        }
    }

    /// At the copy. Passes when this side has each topic of the source's side that it can take, and no other topic.
    /// `there` is how the topics of this side stand at the source.
    pub(super) fn follow_topics_of_source(
        &self,
        source: &SwitchoverView,
        there: &[TopicStanding],
        memory: &mut Memory,
        now_ms: i64,
    ) -> Turn<()> {
        let has_fenced =
            source.progress.as_ref().is_some_and(|it| matches!(it.step, Step::Fenced | Step::Sealed));
        let (Some(image), Some(own), Some(of_source), true) =
            (self.image, &self.operation.progress.coverage, coverage_of(source), has_fenced)
        else {
            return Ok(());
        };
        let waited_ms = now_ms - *memory.fenced_since_ms.get_or_insert(now_ms);
        let moved = BTreeSet::from_iter(&source.moved);
        let mut topics = self.operation.topics.clone();
        topics.retain(|topic| moved.contains(&topic.topic_id));
        let known = self.topics.iter().map(|topic| topic.topic_id).chain(own.refused.iter().copied());
        let known = BTreeSet::from_iter(known);
        let mut new = of_source.late.iter().filter(|topic| !known.contains(&topic.topic_id)).peekable();
        let mut arriving = None;
        if new.peek().is_some() {
            let fitting = Fitting::in_force(image, &self.operation.mirror);
            for topic in new {
                match fitting.of(&topic.name, TopicId(topic.topic_id)) {
                    Fit::Copied => topics.push(topic.clone()),
                    Fit::Arrives => arriving = Some(topic.name.as_str()),
                    Fit::Outside | Fit::Here | Fit::Skipped(_) => {}
                }
            }
        }
        if topics.is_empty() {
            let failed = self.withdraw(State::Failed, Reason::new(ReasonCode::SourceDeleted, ""));
            return Err(Next::Propose(Box::new(failed)));
        }
        if topics != self.operation.topics {
            // A ticket and a comparison stand for one list of topics.
            memory.comparison = None;
            let marked =
                Vec::from_iter(self.topics.iter().filter(|topic| ticket_of(topic).is_some()).cloned());
            let withdrawal = (!marked.is_empty()).then(|| self.request(FenceAction::Withdraw, &marked));
            let proposal = StepProposal { topics: Some(topics), ..self.go_to(Step::Ready, withdrawal) };
            return Err(Next::Propose(Box::new(proposal)));
        }
        // A topic that cannot be created must not make the switchover of the others fail.
        let fence = there.iter().find_map(|topic| topic.fence.as_ref());
        let fence = fence.filter(|fence| fence.stage != FenceStage::Permanent);
        let has_time =
            fence.is_some_and(|fence| waited_ms < fence.until_ms.saturating_sub(fence.since_ms) / 2);
        match arriving.filter(|_| has_time) {
            Some(topic) => Err(Next::Wait(Reason::new(ReasonCode::NewTopic, "").of_topic(topic))),
            None => Ok(()),
        }
    }
}
