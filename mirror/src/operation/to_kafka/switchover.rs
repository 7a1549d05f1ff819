//! PURE: the steps that move production to Kafka: stop the writes here, push the last records and group offsets, and
//! make the topics copies again. Until the seal each step can go back, and the push then runs as before.

use std::collections::HashSet;

use common::ids::{TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::borrowed::BorrowStage;
use common::metadata::fences::Fence;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, State, Step};
use common::metadata::pushes::PushStage;
use common::security::acl::Operation;
use protocol::mirror::alter_fence::{FenceAction, FenceStage};
use protocol::mirror::operations::{PreviewedTopic, StepProposal};
use protocol::mirror::plan_mirror::PlannedTopic;
use protocol::mirror::push_plan::PushAsk;
use protocol::mirror::{AlterFenceRequest, PlanMirrorRequest};
use protocol::{ErrorCode, StrBytes};
use uuid::Uuid;

use super::preview::{Preview, uncounted};
use super::{
    Answers, Choice, Homeward, Memory, Question, Standings, Turn, answer, partitions, passing, refusals,
    require_none,
};
use crate::operation::loss::{LossKind, Losses};
use crate::operation::switchover::{Hindrance, named, standings};
use crate::operation::{kinds, shown};
use crate::reason::{Reason, ReasonCode, Refusal};

/// Kafka takes the writes of the topic, and the log here waits for its cut.
pub fn is_sealed(image: &MetadataImage, mirror: &str, topic: TopicId) -> bool {
    let is_own = |fence: &Fence| fence.stage == FenceStage::Permanent && *fence.mirror == *mirror;
    image.fences.get(&topic).is_some_and(is_own)
        && image.pushes.get(&topic).is_some_and(|push| *push.mirror == *mirror && !push.is_running())
}

fn draining(why: impl ToString) -> Refusal {
    passing(Reason::new(ReasonCode::Draining, why.to_string()))
}

/// No cut would make this log equal to Kafka's. A cut that only empties a partition is no such case: the partition
/// keeps its start point, and copies what it lacks from there on.
fn needs_whole_copy(topic: &PlannedTopic) -> bool {
    let mut counted = topic.partitions.iter().filter(|one| one.error_code == 0);
    counted.any(|one| one.records_to_delete < 0 || one.lacks_records)
}

/// How the topics become copies again.
struct WayBack {
    cut: Vec<PlannedTopic>,
    replaced: HashSet<Uuid>,
}

impl Homeward<'_> {
    pub(super) fn check_switchover(
        &self,
        answers: &Answers,
        memory: &mut Memory,
        now_ms: i64,
        proposal: &mut StepProposal,
    ) -> Turn {
        let (kafka, mut preview) = (self.kafka(answers)?, Preview::new(self.rules(answers)?));
        let states = answer(&answers.standings, || Question::Standings)?;
        let choice = Choice::of(self.image, &self.operation.mirror);
        for topic in self.topics() {
            let absent = |why| {
                Reason::new(ReasonCode::NotPushing, format!("{} {why}", topic.name))
                    .of_topic(topic.name.clone())
            };
            match self.image.running_push(topic.id) {
                Some(_) => {
                    self.not_pushing(topic, states).into_iter().for_each(|refusal| preview.refuse(refusal))
                }
                None if choice.joins(topic) => preview.wait(absent(
                    "matches the mirror's patterns, but is not pushed yet. To see why, run the \
                         failback with --dry-run",
                )),
                None => preview.refuse(absent("needs a failback first").into()),
            }
        }
        for topic in self.topics() {
            let borrowed = self.image.borrowed.get(&self.operation.mirror, &topic.name);
            if borrowed.is_some_and(|borrowed| borrowed.stage == BorrowStage::Lost) {
                let why = format!(
                    "somebody has changed a config of {} that the push needs, so Kafka may have changed \
                     batches. Repeat the failback to set the config again",
                    topic.name
                );
                preview.refuse(Reason::new(ReasonCode::Refused, why).of_topic(topic.name.clone()).into());
            }
        }
        let groups = answer(&answers.groups, || Question::Groups)?;
        preview.groups(groups);
        let waited_ms = memory.step_since_ms.map_or(0, |(_, since_ms)| now_ms - since_ms);
        self.name_consumers(answers, waited_ms, &mut preview)?;
        if !preview.is_clear() {
            self.topics().for_each(|topic| preview.topic(uncounted(topic)));
            return preview.judge(&mut proposal.progress.preview);
        }
        self.require_level(states, memory, now_ms)?;
        self.require_served(answers, PushAsk::Served)?;
        let way_back = self.way_back(answers)?;
        for topic in self.topics() {
            let pushes = || partitions(topic).filter_map(|id| states.get(&id)).map(|one| &one.push);
            preview.topic(PreviewedTopic {
                to_push: pushes().map(|push| push.lag.max(0)).sum(),
                shifts: pushes().map(|push| push.shift).collect(),
                is_copied_whole: way_back.replaced.contains(&topic.id.0),
                ..uncounted(topic)
            });
            let Some(there) = kafka.get(&topic.name) else { continue };
            let is_borrowed = self.image.borrowed.get(&self.operation.mirror, &topic.name).is_some();
            for right in there.lacks.iter().filter(|right| is_borrowed || **right != Operation::AlterConfigs)
            {
                preview.lacks(*right, &topic.name);
            }
        }
        let plan = self.plan_differences(answers, None)?;
        plan.show(&mut preview);
        self.lacking_decision(&plan).into_iter().for_each(|reason| preview.refuse(reason.into()));
        self.name_refused_clients(answers, &mut preview)?;
        self.name_topics_that_stay(&mut preview);
        let stays = "the state of producers and transactions";
        preview.warn(Reason::new(ReasonCode::StaysHere, stays));
        self.return_configs(&mut preview, &mut StepProposal::default());
        let older = plan.losses_after(&way_back.cut);
        proposal.progress.loss = Some(older.listed());
        self.lacking_consent(&older).into_iter().for_each(|refusal| preview.refuse(refusal));
        if preview.is_clear() {
            for refusal in self.lack_of_room(answers, memory, &way_back.replaced)? {
                preview.refuse(refusal);
            }
        }
        preview.judge(&mut proposal.progress.preview)?;
        if self.operation.validate_only {
            proposal.progress.state = State::Done;
            return Ok(());
        }
        let duration_ms = self.operation.options.duration_ms;
        proposal.fence = Some(AlterFenceRequest { duration_ms, ..self.change(FenceAction::Set, None) });
        (proposal.pushes, proposal.progress.step) = (self.stage(PushStage::Draining), Step::Fenced);
        Ok(())
    }

    /// The push is nearly level if it needs at most half of the longest pause for what was here at one moment.
    pub(super) fn require_level(&self, states: &Standings, memory: &mut Memory, now_ms: i64) -> Turn {
        let allowed_ms = self.operation.options.duration_ms / 2;
        memory.mark.take_if(|(at_ms, ends)| !ends.is_empty() && now_ms - *at_ms > allowed_ms);
        let (_, ends) = memory.mark.get_or_insert_with(|| {
            let end = |id| states.get(&id).map(|one| (id, one.push.pushed_offset + one.push.lag.max(0)));
            (now_ms, self.topics().flat_map(partitions).filter_map(end).collect())
        });
        ends.retain(|(id, end)| states.get(id).is_none_or(|one| one.push.pushed_offset < *end));
        let Some((id, _)) = ends.first() else { return Ok(()) };
        Err(passing(self.behind(ReasonCode::PushBehind, *id, states)).into())
    }

    fn behind(&self, code: ReasonCode, id: TopicIdPartition, states: &Standings) -> Reason {
        let name = self.image.topic_by_id(id.topic_id).map(|topic| topic.name.clone()).unwrap_or_default();
        let why = match states.get(&id) {
            Some(one) => one.reason.as_ref().map_or_else(
                || format!("Kafka has not confirmed the last {} offsets", one.push.lag.max(0)),
                ToString::to_string,
            ),
            None => "its leader has not reported the state of the push".to_owned(),
        };
        Reason::new(code, format!("{name}-{}: {why}", id.partition)).of_topic(name)
    }

    fn require_served(&self, answers: &Answers, ask: PushAsk) -> Turn {
        let plan = answer(&answers.served, || Question::Served(self.asking(ask, self.topics())))?;
        require_none(plan.iter().filter_map(|topic| refusals(topic, |_| true)))
    }

    fn way_back(&self, answers: &Answers) -> Turn<WayBack> {
        // A copy of a source without ids keeps its substitute id, and the client reports that id for Kafka's topic.
        let is_same = |topic: &&TopicImage| {
            self.image
                .pushes
                .get(&topic.id)
                .is_some_and(|push| push.kafka_topic_id == topic.id.0 || push.kafka_topic_id.is_nil())
        };
        let mut replaced =
            HashSet::from_iter(self.topics().filter(|topic| !is_same(topic)).map(|topic| topic.id.0));
        if self.topics().all(|topic| !is_same(&topic)) {
            return Ok(WayBack { cut: Vec::new(), replaced });
        }
        let request =
            || PlanMirrorRequest { include_cuts: true, ..self.plan_of(self.topics().filter(is_same)) };
        let plan = answer(&answers.way_back, || Question::WayBack(Box::new(request())))?;
        require_none(plan.iter().filter_map(|topic| refusals(topic, |_| true)))?;
        let (whole, cut): (Vec<_>, Vec<_>) = plan.iter().cloned().partition(needs_whole_copy);
        require_none(whole.iter().filter_map(|topic| self.losing_history(topic.name.as_str())))?;
        replaced.extend(whole.iter().map(|topic| topic.topic_id));
        Ok(WayBack { cut, replaced })
    }

    /// The refusal for a topic that is copied whole, although the push has not sent all of it to Kafka (ADR 138).
    fn losing_history(&self, topic: &str) -> Option<Refusal> {
        (self.has_own_retention(topic) && !self.operation.consent.delete_older_records).then(|| {
            let detail = format!(
                "{topic} has its own retention, and must be copied anew from Kafka. Its older records would then be \
                 only in salvage files. To allow that, give --delete-older-records"
            );
            Reason::new(ReasonCode::NeedsConsent, detail).of_topic(topic).into()
        })
    }

    /// As a copy, a topic follows Kafka's log start and Kafka's configs (ADR 36).
    fn lacking_consent(&self, older: &Losses) -> Option<Refusal> {
        let uncovered = older.beyond(kinds(self.operation), shown(self.operation).as_ref());
        let (topic, what) = uncovered.described().next()?;
        let detail = format!("the {what}. To allow that, give --delete-older-records");
        let reason = Reason::new(ReasonCode::NeedsConsent, detail).of_topic(topic);
        Some(if uncovered.any(|loss| loss.is_older_unknown) { passing(reason) } else { reason.into() })
    }

    fn fence_of(&self, topic: &TopicImage) -> Option<&Fence> {
        self.image.fences.get(&topic.id).filter(|fence| fence.mirror == self.operation.mirror)
    }

    fn fence(&self) -> Turn<&Fence> {
        self.require_topics()?;
        let fences = self.topics().map(|topic| self.fence_of(topic)).collect::<Option<Vec<&Fence>>>();
        let code = match self.operation.progress.step {
            Step::Sealed => ReasonCode::FenceLost,
            _ => ReasonCode::PauseOver,
        };
        let waited_for = self.operation.progress.reason.as_ref();
        let reason = || Reason {
            topic: waited_for.and_then(|last| last.topic.as_deref()).map(Into::into),
            ..Reason::new(code, waited_for.map_or("the fence was lifted", |last| last.text.as_str()))
        };
        fences.and_then(|fences| fences.first().copied()).ok_or_else(|| reason().into())
    }

    /// If `fence` is given, the request names only the topics behind it.
    fn change(&self, action: FenceAction, fence: Option<&Fence>) -> AlterFenceRequest {
        let mut topics = standings(self.image, &self.operation.topics);
        topics.retain(|topic| fence.is_none() || self.image.fences.get(&TopicId(topic.topic_id)) == fence);
        let mirror = self.image.mirrors.get(&self.operation.mirror);
        let kafka_id = mirror.and_then(|mirror| mirror.source_cluster_id.clone());
        AlterFenceRequest {
            action,
            mirror_name: StrBytes::from_string(self.operation.mirror.to_string()),
            peer_cluster_id: kafka_id.unwrap_or_default().into(),
            peer_name: self.operation.options.peer_name.clone(),
            topics: named(&topics),
            version: fence.map_or(-1, |fence| fence.version.0),
            ..Default::default()
        }
    }

    pub(super) fn drain(&self, answers: &Answers, proposal: &mut StepProposal) -> Turn {
        let (fence, topics) = (self.fence()?, standings(self.image, &self.operation.topics));
        let ends = answer(&answers.ends, || Question::Ends)?;
        let still = ends.stand_still(&topics, fence.version.0).and_then(|()| ends.coordinators_are_idle());
        let action = match (fence.stage, still) {
            (FenceStage::Closing, _) => {
                ends.transactions_have_ended(&topics, fence.version.0).map_err(draining)?;
                Some(FenceAction::Close)
            }
            (_, Err(Hindrance::OpenTransaction(_) | Hindrance::Coordinated)) => Some(FenceAction::Reopen),
            (_, still) => still.map(|()| None).map_err(draining)?,
        };
        if let Some(action) = action {
            proposal.fence = Some(self.change(action, Some(fence)));
            return Ok(());
        }
        let states = answer(&answers.standings, || Question::Standings)?;
        require_none(self.topics().filter_map(|topic| self.not_pushing(topic, states)))?;
        let is_drained = |id: &TopicIdPartition| {
            let both = states.get(id).zip(ends.partitions.get(&(id.topic_id.0, id.partition)));
            both.is_some_and(|(one, end)| one.push.is_drained && one.push.pushed_offset == end.log_end_offset)
        };
        if let Some(id) = self.topics().flat_map(partitions).find(|id| !is_drained(id)) {
            return Err(passing(self.behind(ReasonCode::Draining, id, states)).into());
        }
        self.note_shifts(states, proposal);
        self.return_configs(&mut Preview::default(), proposal);
        if proposal.borrow.is_empty() {
            return self.seal(answers, proposal);
        }
        // A group that Kafka refuses ends the switchover while the push can still go on at once.
        answer(&answers.round, || Question::Round)?;
        (proposal.pushes, proposal.progress.step) = (self.stage(PushStage::Stopped), Step::Confirmed);
        Ok(())
    }

    /// One record makes the fence permanent and ends the push. It names the fence behind which the logs were compared.
    pub(super) fn seal(&self, answers: &Answers, proposal: &mut StepProposal) -> Turn {
        let fence = self.fence()?;
        self.require_settled_configs()?;
        answer(&answers.round, || Question::Round)?;
        self.require_served(answers, PushAsk::ServedExactly)?;
        self.require_no_consumers(answers)?;
        self.carry_over(answers, proposal)?;
        // Kafka makes no ticket.
        proposal.fence = Some(AlterFenceRequest { ticket: 0, ..self.change(FenceAction::Seal, Some(fence)) });
        (proposal.pushes, proposal.progress.step) = (self.stage(PushStage::Stopped), Step::Sealed);
        Ok(())
    }

    /// Comes last before the seal: clients must find the changes at Kafka, and a refusal must find Kafka unchanged.
    fn carry_over(&self, answers: &Answers, proposal: &mut StepProposal) -> Turn {
        let mut plan = self.plan_differences(answers, self.operation.progress.preview.as_ref())?;
        plan.apply(answers)?;
        self.report_applied(&plan, self.rules(answers)?, &mut proposal.progress.preview);
        if !plan.has_refused_configs() {
            return Ok(());
        }
        // The check has counted on these configs. Without them, the copies could delete records here.
        require_none(self.lacking_consent(&plan.losses_after(&self.way_back(answers)?.cut)))
    }

    pub(super) fn copy_again(
        &self,
        answers: &Answers,
        memory: &mut Memory,
        proposal: &mut StepProposal,
    ) -> Turn {
        self.fence()?;
        let WayBack { cut, replaced } = self.way_back(answers)?;
        let older = Losses::of_following(&cut);
        proposal.progress.loss = Some(older.listed());
        require_none(self.lacking_consent(&older))?;
        if self.operation.validate_only {
            require_none(self.lack_of_room(answers, memory, &replaced)?)?;
            proposal.progress.state = State::Done;
            return Ok(());
        }
        if !replaced.is_empty() {
            let whole = self.topics().filter(|topic| replaced.contains(&topic.id.0));
            let saved = answer(&answers.saved, || Question::Save(self.asking(PushAsk::SaveWhole, whole)))?;
            require_none(saved.iter().flat_map(|topic| self.not_saved(topic)))?;
        }
        // Last, because saving can take long.
        self.require_served(answers, PushAsk::Served)?;
        proposal.progress.loss = Some(Losses::of_addition(&cut, LossKind::Local).listed());
        (proposal.apply, proposal.replaced) = (true, Vec::from_iter(replaced));
        proposal.progress.step = Step::Preparing;
        Ok(())
    }

    /// With `no_salvage`, only a leader that still saves holds the switchover up.
    fn not_saved(&self, topic: &PlannedTopic) -> Vec<Refusal> {
        let failed = topic.partitions.iter().filter(|one| one.error_code != 0);
        let failed = failed.map(|one| Refusal::of_planned_partition(topic, one));
        let counts = |refusal: &Refusal| {
            !self.operation.consent.no_salvage
                || (refusal.may_pass() && refusal.reason.code != ReasonCode::LocalStorage)
        };
        Refusal::of_planned_topic(topic).into_iter().chain(failed).filter(counts).collect()
    }

    /// Ends the operation, and takes back what can go back.
    pub(super) fn give_up(&self, state: State, mut proposal: StepProposal) -> StepProposal {
        let step = self.operation.progress.step;
        if matches!(step, Step::Fenced | Step::Confirmed) {
            let fence = self.topics().find_map(|topic| self.fence_of(topic));
            proposal.fence = fence.map(|fence| self.change(FenceAction::Lift, Some(fence)));
        }
        match (self.operation.kind, step) {
            (_, Step::Fenced) => {
                (proposal.pushes, proposal.progress.state) = (self.stage(PushStage::Pushing), state)
            }
            // Kafka has its own configs again, and would change the next batches.
            (_, Step::Confirmed) => proposal.progress.step = Step::Cancelling,
            (Kind::SwitchoverToKafka, Step::Cancelling) => {
                let why = "the switchover was given up, and the topic configs that the push needs are not \
                           set at Kafka again. Repeat the failback";
                proposal.progress.reason = Some(Reason::new(ReasonCode::NotPushing, why).described());
                proposal.progress.state = state;
            }
            _ => proposal.progress.state = state,
        }
        proposal
    }

    pub(super) fn push_again(
        &self,
        answers: &Answers,
        memory: &mut Memory,
        proposal: &mut StepProposal,
    ) -> Turn {
        if self.borrow(answer(&answers.kafka, || Question::Kafka)?, memory, proposal)? {
            return Ok(());
        }
        let has_failed = proposal.progress.error_code != ErrorCode::None.code();
        proposal.progress.state = if has_failed { State::Failed } else { State::Cancelled };
        proposal.pushes = self.stage(PushStage::Pushing);
        Ok(())
    }
}
