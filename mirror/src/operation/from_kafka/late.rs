//! PURE: adds the topics that are created at Kafka during a switchover of a whole mirror, or names those that stay
//! behind (rules.md#patterns-are-covered). A new topic has no fence, so topics are listed before and after fencing.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::config::mirror::topics::StandingPatterns;
use common::ids::TopicId;
use common::metadata::MetadataImage;
use common::metadata::operations::{MirrorOperation, OperationTopic, Step};
use protocol::mirror::alter_fence::FenceAction;
use protocol::mirror::borrowed::BorrowChange;
use protocol::mirror::operations::{PreviewNote, StepProposal};

use super::{Answers, Leaving, MOST_TOPICS, Next, Question, STILL_MS, Turn, of_kafka, preview};
use crate::operation::switchover::standings;
use crate::reason::{Reason, ReasonCode};
use crate::sides::borrowed_configs::{take_fence, tools_for_source};
use crate::sides::covered_topics::{Fit, Fitting};

/// Kafka chooses the number of its topics, and the notes must fit in a record.
const MOST_NAMED: usize = 1_000;

/// The fitting topics of Kafka that the operation lacks.
fn late_topics<'a>(
    operation: &MirrorOperation,
    image: &MetadataImage,
    listed: &'a [OperationTopic],
) -> Vec<(&'a OperationTopic, Fit)> {
    let own = BTreeSet::from_iter(operation.topics.iter().map(|topic| topic.name.as_str()));
    let others = Vec::from_iter(listed.iter().filter(|topic| !own.contains(topic.name.as_str())));
    let coverage = operation.progress.coverage.as_ref().filter(|_| !others.is_empty());
    let Some(patterns) = coverage.and_then(|coverage| StandingPatterns::of(&coverage.patterns)) else {
        return Vec::new();
    };
    let fitting = Fitting::in_force(image, &operation.mirror);
    let late = others.into_iter().filter(|topic| patterns.fits(&topic.name));
    late.map(|topic| (topic, fitting.of(&topic.name, TopicId(topic.topic_id)))).collect()
}

/// The topics of `Question::LateTopics`.
pub fn copied_late_topics(
    operation: &MirrorOperation,
    image: &MetadataImage,
    listed: &[OperationTopic],
) -> Vec<Arc<str>> {
    let copied = late_topics(operation, image, listed).into_iter().filter(|(_, fit)| *fit == Fit::Copied);
    copied.map(|(topic, _)| topic.name.as_str().into()).collect()
}

impl Leaving<'_> {
    /// These topics still get the last round of group offsets. Later ones are found behind the fence.
    pub(super) fn widen_before_fence(&self, answers: &Answers, ready_ms: i64) -> Turn<()> {
        if self.ticket().is_some() || ready_ms >= STILL_MS {
            return Ok(());
        }
        self.widen(answers, true).map(drop)
    }

    /// Passes when the operation has each fitting topic that it can still take. Gives a note for each other one.
    pub(super) fn widen(&self, answers: &Answers, has_time: bool) -> Turn<Vec<PreviewNote>> {
        let Some(coverage) = &self.operation.progress.coverage else { return Ok(Vec::new()) };
        let listed = of_kafka(&answers.all_topics, Question::AllTopics)?;
        let (mut joining, mut fences, mut arriving, mut staying) = (Vec::new(), Vec::new(), None, Vec::new());
        for (topic, fit) in late_topics(self.operation, self.image, listed) {
            let name = topic.name.as_str();
            let why = match fit {
                Fit::Here | Fit::Outside => continue,
                Fit::Skipped(why) => why,
                _ if coverage.refused.contains(&topic.topic_id) => {
                    "the user who has started the switchover lacks a permission on it"
                }
                _ if !has_time => "the mirror has not copied it in time",
                _ if self.topics.len() + joining.len() >= MOST_TOPICS => "the switchover has too many topics",
                Fit::Arrives => {
                    arriving = Some(name);
                    continue;
                }
                Fit::Copied => {
                    let (configs, missing) = of_kafka(&answers.late_topics, Question::LateTopics)?;
                    match configs.get(name) {
                        Some(Ok(shown)) if missing.iter().all(|(lacking, _)| **lacking != *name) => {
                            // No round of group offsets covers it, so each record can mean repeated work.
                            let fence = take_fence(name, &shown.before(self.borrowed(name)));
                            fences.push(BorrowChange { sum_of_ends: 0, ..fence });
                            joining.push(topic.clone());
                            continue;
                        }
                        _ => "the mirror's user lacks a permission of the fence at Kafka",
                    }
                }
            };
            staying.push(preview::note(&Reason::new(ReasonCode::TopicStays, why).of_topic(name)));
        }
        if !joining.is_empty() {
            return Err(Next::Propose(Box::new(self.with_topics(joining, fences))));
        }
        staying.truncate(MOST_NAMED);
        arriving.map_or(Ok(staying), |topic| {
            Err(Next::Wait(Reason::new(ReasonCode::NewTopic, "").of_topic(topic)))
        })
    }

    /// The late topics stand last, because the fence of the first topic times the pause.
    fn with_topics(&self, late: Vec<OperationTopic>, fences: Vec<BorrowChange>) -> StepProposal {
        let mut proposal = self.go_to(self.operation.progress.step);
        if self.operation.progress.step == Step::Fenced {
            let added = standings(self.image, &late);
            let more = preview::of(&added, &fences, &tools_for_source(self.image, &self.operation.mirror));
            let shown = proposal.progress.preview.get_or_insert_default();
            shown.topics.extend(more.topics);
            shown.changes.extend(more.changes);
            shown.notes.extend(more.notes);
            // All topics need the same ticket.
            proposal.fence = Some(self.request(FenceAction::Expect, &[self.topics.clone(), added].concat()));
            proposal.borrow = fences;
        }
        proposal.topics = Some([self.operation.topics.as_slice(), late.as_slice()].concat());
        if let Some(coverage) = &mut proposal.progress.coverage {
            coverage.late.extend(late);
        }
        proposal
    }
}
