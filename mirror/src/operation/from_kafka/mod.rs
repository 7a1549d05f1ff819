//! PURE: a switchover from Apache Kafka that loses no record (ADR 70).
//!
//! Kafka knows no switchover, so this cluster takes all steps. It *fences* Kafka's topics with *borrowed* configs,
//! which make Kafka refuse writes, and whose old values are recorded. It then compares the logs, and takes over. The
//! *ticket* allows that one takeover, and keeps older offset syncs from writing.
//!
//! | step | what holds |
//! | --- | --- |
//! | `Checking` | nothing has changed |
//! | `Ready` | the ticket is recorded, and then the last sync of group offsets runs |
//! | `Fenced` | the fence is recorded, and no group offset is copied any more |
//! | `Releasing` | the copy has taken over, and the fence is permanent |
//! | `Cancelling` | the brokers lift the fence. With a reason, the operation then fails |
//!
//! `look` says whether Kafka's logs can still grow, `probe` limits the test writes to the fence, `late` handles new
//! topics, and `preview` lists the changes at Kafka. The copy takes over only when the fenced logs are equal.

mod late;
mod look;
mod preview;
mod probe;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use common::metadata::MetadataImage;
use common::metadata::borrowed::{BorrowStage, BorrowedConfigs, Purpose};
use common::metadata::operations::{MirrorOperation, OperationTopic, State, Step};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::{FenceAction, FenceStage, TopicStanding};
use protocol::mirror::borrowed::{BorrowAction, BorrowChange};
use protocol::mirror::operations::{KafkaPreview, StepProposal};
use protocol::{ErrorCode, StrBytes};

pub use self::late::copied_late_topics;
pub use self::look::{KafkaPartition, KafkaTopic, Look};
pub use self::probe::AcceptedProbe;
use super::switchover::{self, Ends, Hindrance, Side, checks, named, standings};
use crate::reason::{Reason, ReasonCode};
use crate::sides::borrowed_configs::{self, Shown};

/// The preview names each topic, and must fit in a record.
pub const MOST_TOPICS: usize = 10_000;
/// For so long no log may grow. Some clients lose records that Kafka refuses, and do not tell their application.
const STILL_MS: i64 = 5_000;
/// After an election or a restart, a healthy cluster needs a moment until it passes a check.
const SETTLES_MS: i64 = 15_000;
/// The mirror copies configs only at intervals.
const ROUNDS_PATIENCE_MS: i64 = 60_000;

/// Each question has its field in [`Answers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// As in a switchover between two Kagami clusters.
    Here(switchover::Question),
    IsKafka,
    IsTooOld,
    /// The keys of the fence.
    Configs,
    Rights,
    Look {
        probes: bool,
    },
    /// Where Kafka ends the epoch of each copy's last batch.
    EpochEnds,
    /// With the probe.
    SecondLook,
    AllTopics,
    /// `Configs` and `Rights`, of the [`copied_late_topics`].
    LateTopics,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    Ask(Question),
    Propose(Box<StepProposal>),
    Wait(Reason),
}

/// A topic, and the right that the mirror's login lacks on it.
pub type MissingRight = (Arc<str>, &'static str);
pub type ShownTopics = BTreeMap<Arc<str>, Result<Shown, ErrorCode>>;
/// By the name of the topic, and the index of the partition.
pub type EpochEnds = BTreeMap<(Arc<str>, i32), i64>;

/// An error is a sentence that says what is missing.
#[derive(Debug, Default)]
pub struct Answers {
    pub here: switchover::Answers,
    pub is_kafka: Option<Result<bool, String>>,
    pub is_too_old: Option<Result<bool, String>>,
    pub configs: Option<Result<ShownTopics, String>>,
    pub rights: Option<Result<Vec<MissingRight>, String>>,
    pub look: Option<Result<Look, String>>,
    pub epoch_ends: Option<Result<EpochEnds, String>>,
    pub second_look: Option<Result<Look, String>>,
    pub all_topics: Option<Result<Vec<OperationTopic>, String>>,
    pub late_topics: Option<Result<(ShownTopics, Vec<MissingRight>), String>>,
    /// All that this broker knows of, as of the newest answer.
    pub accepted_probes: Vec<AcceptedProbe>,
}

/// What one driver remembers. A new driver begins without it, and watches the logs again.
#[derive(Debug, Default)]
pub struct Memory {
    step_since_ms: Option<(Step, i64)>,
    has_rights: bool,
    first_look: Option<(i64, Look)>,
    /// Why the operator is warned, if the operation is forced.
    writer: Option<Reason>,
    look_before_round: Option<Look>,
    round_since_ms: Option<i64>,
}

/// An error stands for a question, a wait or an early end, so `?` ends the turn.
type Turn<T = StepProposal> = Result<T, Next>;

fn answer<T>(known: &Option<T>, question: Question) -> Turn<&T> {
    known.as_ref().ok_or(Next::Ask(question))
}

fn of_kafka<T>(known: &Option<Result<T, String>>, question: Question) -> Turn<&T> {
    answer(known, question)?.as_ref().map_err(|why| wait(ReasonCode::NotKnown, why))
}

fn wait(code: ReasonCode, detail: impl ToString) -> Next {
    Next::Wait(Reason::new(code, detail.to_string()))
}

/// After a question, call again with its answer. After a proposal or a wait, begin with no answers.
/// `now_ms` is of a steady clock, and is read after the last answer.
pub fn next(
    operation: &MirrorOperation,
    image: &MetadataImage,
    answers: &Answers,
    memory: &mut Memory,
    now_ms: i64,
) -> Next {
    let step = operation.progress.step;
    memory.step_since_ms.take_if(|(known, _)| *known != step);
    let in_step_ms = now_ms - memory.step_since_ms.get_or_insert((step, now_ms)).1;
    let leaving = Leaving::of(operation, image);
    if matches!(step, Step::Checking | Step::Ready | Step::Fenced)
        && let Some(reason) = probe::obstacle(image, &operation.mirror, &answers.accepted_probes)
    {
        return leaving.fail(reason, None);
    }
    let turn = leaving.require_copies().and_then(|()| match step {
        Step::Checking => leaving.check(answers, memory, now_ms, in_step_ms),
        Step::Ready => {
            let fence = leaving
                .widen_before_fence(answers, in_step_ms)
                .and_then(|()| leaving.fence(answers, memory, now_ms));
            leaving.within(in_step_ms, leaving.rounds_patience_ms(), fence)
        }
        Step::Fenced => leaving.take_over(answers, in_step_ms),
        _ => Err(wait(ReasonCode::FailingOver, "")),
    });
    turn.map_or_else(|next| next, |proposal| Next::Propose(Box::new(proposal)))
}

/// Before the take-over. Without a reason, an operator has cancelled.
pub fn give_up(operation: &MirrorOperation, image: &MetadataImage, reason: Option<Reason>) -> StepProposal {
    Leaving::of(operation, image).give_up(reason)
}

fn ticket_of(topic: &TopicStanding) -> Option<i64> {
    topic.fence.as_ref().filter(|mark| mark.stage == FenceStage::Expected).map(|mark| mark.version)
}

struct Leaving<'a> {
    operation: &'a MirrorOperation,
    image: &'a MetadataImage,
    topics: Vec<TopicStanding>,
}

impl<'a> Leaving<'a> {
    fn of(operation: &'a MirrorOperation, image: &'a MetadataImage) -> Leaving<'a> {
        Leaving { operation, image, topics: standings(image, &operation.topics) }
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        self.topics.iter().map(|topic| topic.name.as_str())
    }

    fn borrowed(&self, topic: &str) -> Option<&'a BorrowedConfigs> {
        self.image.borrowed.get(&self.operation.mirror, topic)
    }

    fn is_forced(&self) -> bool {
        self.operation.options.force != 0
    }

    /// A round waits for open transactions, and the longest pause covers the longest transaction.
    fn rounds_patience_ms(&self) -> i64 {
        ROUNDS_PATIENCE_MS.max(self.operation.options.duration_ms)
    }

    fn require_copies(&self) -> Turn<()> {
        let is_copy = |topic: &&TopicStanding| {
            topic.partitions > 0
                && self
                    .image
                    .topic(topic.name.as_str())
                    .is_some_and(|it| it.is_copy_in(&self.operation.mirror))
        };
        let Some(left) = self.topics.iter().find(|topic| !is_copy(topic)) else { return Ok(()) };
        let reason = Reason::new(ReasonCode::NotReady, "the mirror does not copy a topic any more");
        Err(self.fail(reason.of_topic(left.name.as_str()), None))
    }

    /// All that can be found out before the writes stop.
    fn check(&self, answers: &Answers, memory: &mut Memory, now_ms: i64, checked_ms: i64) -> Turn {
        let sound = self.check_kafka(answers, memory, now_ms).and_then(|preview| {
            self.check_copy(answers)?;
            Ok(preview)
        });
        let mut preview = self.within(checked_ms, SETTLES_MS, sound)?;
        let rest = self.rounds(answers, checked_ms).and_then(|()| self.await_stillness(memory, now_ms));
        self.within(checked_ms, self.rounds_patience_ms(), rest)?;
        preview.notes.extend(memory.writer.iter().map(preview::warning));
        preview.notes.extend(preview::acls_only_here(answers.here.verdict.iter().flatten()));
        // A ticket that another command has left is too old to keep late rounds out.
        let fence = self.withdrawal().filter(|_| !self.operation.validate_only);
        let mut proposal = StepProposal { fence, ..self.go_to(Step::Ready) };
        proposal.progress.preview = Some(preview);
        if self.operation.validate_only {
            (proposal.progress.state, proposal.progress.step) = (State::Done, Step::Checking);
        }
        Ok(proposal)
    }

    fn check_kafka(&self, answers: &Answers, memory: &mut Memory, now_ms: i64) -> Turn<KafkaPreview> {
        if !*of_kafka(&answers.is_kafka, Question::IsKafka)? {
            let why = "the source is Kagami, which sets its own fence. Start both halves of a switchover";
            return Err(self.fail(Reason::new(ReasonCode::Refused, why), None));
        }
        if *of_kafka(&answers.is_too_old, Question::IsTooOld)? {
            let why = format!(
                "{}. Stop all producers at Kafka, and use --writers-stopped",
                borrowed_configs::TOO_OLD_TO_FENCE
            );
            return Err(self.fail(Reason::new(ReasonCode::Refused, why), None));
        }
        let look = of_kafka(&answers.look, Question::Look { probes: false })?;
        look.require_topics(&self.topics, ReasonCode::NotReady).map_err(Next::Wait)?;
        if !memory.has_rights {
            let lacks = |(topic, right): &MissingRight| {
                let detail = format!(
                    "{right} on the topic. If the mirror's user may only read, stop all producers at \
                         Kafka and use --writers-stopped"
                );
                Reason::new(ReasonCode::KafkaRightMissing, detail).of_topic(topic.clone())
            };
            let missing = Vec::from_iter(of_kafka(&answers.rights, Question::Rights)?.iter().map(lacks));
            if let Some(first) = missing.first() {
                let notes = missing.iter().map(preview::note).collect();
                return Err(self.fail(first.clone(), Some(KafkaPreview { notes, ..Default::default() })));
            }
            memory.has_rights = true;
        }
        let preview = self.preview(&self.fences(answers)?);
        self.watch_writers(look, memory, now_ms, &preview)?;
        Ok(preview)
    }

    fn check_copy(&self, answers: &Answers) -> Turn<()> {
        let names = BTreeSet::from_iter(self.names());
        let mut verdict =
            answer(&answers.here.verdict, Question::Here(switchover::Question::Verdict))?.iter();
        let obstacle = verdict.find(|reason| {
            // A second fence on top of that of another site would make two production sites.
            ReasonCode::from_name(&reason.code) == Some(ReasonCode::SourceSuperseded)
                || checks::stops_switchover(reason, |name| names.contains(name))
        });
        if let Some(told) = obstacle.filter(|_| !self.operation.options.accept_differences) {
            // The details can name ACLs and groups, for which a client needs further rights.
            let words = ReasonCode::from_name(&told.code).map_or("", ReasonCode::text);
            let topic = told.topic.as_deref().map(Into::into);
            return Err(Next::Wait(Reason { topic, ..Reason::new(ReasonCode::NotReady, words) }));
        }
        // A release needs enough replicas. Without this check the writes would stop in vain.
        let ends = self.copy_ends(answers)?;
        let uncopied = self.partitions().find(|(topic, index)| {
            ends.partitions.get(&(topic.topic_id, *index)).is_none_or(|end| !end.is_prepared)
        });
        match uncopied {
            Some((topic, index)) => {
                let hindrance = Hindrance::NotCopied(format!("{}-{index}", topic.name.as_str()));
                Err(wait(ReasonCode::NotReady, hindrance))
            }
            None => Ok(()),
        }
    }

    fn partitions(&self) -> impl Iterator<Item = (&TopicStanding, i32)> {
        self.topics.iter().flat_map(|topic| (0..topic.partitions).map(move |index| (topic, index)))
    }

    fn copy_ends<'b>(&self, answers: &'b Answers) -> Turn<&'b Ends> {
        answer(&answers.here.copy_ends, Question::Here(switchover::Question::Ends(Side::Copy)))
    }

    fn rounds(&self, answers: &Answers, within_ms: i64) -> Turn<()> {
        let rounds =
            answer(&answers.here.rounds, Question::Here(switchover::Question::Rounds { within_ms }))?;
        rounds.clone().map_err(|why| wait(ReasonCode::NotReady, why))
    }

    fn watch_writers(&self, look: &Look, memory: &mut Memory, now_ms: i64, shown: &KafkaPreview) -> Turn<()> {
        let (_, first) = memory.first_look.get_or_insert_with(|| (now_ms, look.clone()));
        // The records that a late topic has at its first look are not those of a running writer.
        for (name, topic) in &look.topics {
            first.topics.entry(name.clone()).or_insert_with(|| topic.clone());
        }
        let Some((topic, index)) = look.moved_since(first) else { return Ok(()) };
        let advice = if self.is_forced() { "" } else { ". Stop the writers, or fence them with --force" };
        let detail = format!(
            "partition {index} grows. Behind the fence a writer gets MESSAGE_TOO_LARGE, and an application with the \
             Java client 3.9 can commit input whose output is lost{advice}"
        );
        let reason = Reason::new(ReasonCode::WritersRun, detail).of_topic(topic);
        if self.is_forced() {
            memory.writer = Some(reason);
            return Ok(());
        }
        let mut preview = shown.clone();
        preview.notes.push(preview::note(&reason));
        Err(self.fail(reason, Some(preview)))
    }

    /// A forced operation need not know. Its dry run does, for the warning.
    fn await_stillness(&self, memory: &Memory, now_ms: i64) -> Turn<()> {
        let is_known = memory.writer.is_some()
            || memory.first_look.as_ref().is_some_and(|(at_ms, _)| now_ms - at_ms >= STILL_MS);
        if is_known || (self.is_forced() && !self.operation.validate_only) {
            return Ok(());
        }
        Err(wait(
            ReasonCode::NotKnown,
            "whether a client writes at Kafka. Kafka's end offsets must stay the same for 5 s",
        ))
    }

    /// In the order of the topics.
    fn fences(&self, answers: &Answers) -> Turn<Vec<BorrowChange>> {
        let configs = of_kafka(&answers.configs, Question::Configs)?;
        let fence = |topic: &str| match configs.get(topic) {
            Some(Ok(shown)) => Ok(borrowed_configs::take_fence(topic, &shown.before(self.borrowed(topic)))),
            told => {
                let why = told.and_then(|told| told.as_ref().err()).map_or("no answer", |code| code.name());
                Err(Next::Wait(Reason::new(ReasonCode::ConfigsUnreadable, why).of_topic(topic)))
            }
        };
        self.names().map(fence).collect()
    }

    fn preview(&self, fences: &[BorrowChange]) -> KafkaPreview {
        preview::of(
            &self.topics,
            fences,
            &borrowed_configs::tools_for_source(self.image, &self.operation.mirror),
        )
    }

    /// The round comes before the fence. Behind the fence, an application can commit input whose output is refused.
    fn fence(&self, answers: &Answers, memory: &mut Memory, now_ms: i64) -> Turn {
        let look = of_kafka(&answers.look, Question::Look { probes: false })?;
        let mut fences = self.fences(answers)?;
        let mut preview = self.preview(&fences);
        self.watch_writers(look, memory, now_ms, &preview)?;
        self.await_stillness(memory, now_ms)?;
        let before = memory.look_before_round.get_or_insert_with(|| look.clone());
        let fence = Some(self.request(FenceAction::Expect, &self.topics));
        // The ticket keeps the writes of older rounds out (ADR 79).
        if self.ticket().is_none() {
            memory.round_since_ms = None;
            return Ok(StepProposal { fence, ..self.go_to(Step::Ready) });
        }
        self.rounds(answers, now_ms - *memory.round_since_ms.get_or_insert(now_ms))?;
        for fence in &mut fences {
            fence.sum_of_ends = before.sum_of_ends(&fence.topic);
        }
        preview.notes.extend(memory.writer.iter().map(preview::warning));
        let checked = self.operation.progress.preview.iter().flat_map(|shown| &shown.notes);
        preview.notes.extend(preview::acls_only_here(checked.map(|note| &note.reason)));
        let mut proposal = StepProposal { fence, borrow: fences, ..self.go_to(Step::Fenced) };
        proposal.progress.preview = Some(preview);
        Ok(proposal)
    }

    /// The ticket is older than both looks, and the copy's ends are read between the looks.
    fn take_over(&self, answers: &Answers, fenced_ms: i64) -> Turn {
        let (ticket, seals) = self.require_fence()?;
        let staying = self.widen(answers, fenced_ms < self.operation.options.duration_ms / 2)?;
        let look = of_kafka(&answers.look, Question::Look { probes: true })?;
        look.require_topics(&self.topics, ReasonCode::Draining).map_err(Next::Wait)?;
        look.require_final().map_err(Next::Wait)?;
        let draining = |why: Hindrance| wait(ReasonCode::Draining, why);
        let ends = self.copy_ends(answers)?;
        ends.equal(&look.ends(), &self.topics).map_err(draining)?;
        let epoch_ends = of_kafka(&answers.epoch_ends, Question::EpochEnds)?;
        for (topic, index) in self.partitions() {
            let name = || format!("{}-{index}", topic.name.as_str());
            let end = ends.partitions.get(&(topic.topic_id, index)).filter(|end| end.fence_version == ticket);
            let end = end.ok_or_else(|| draining(Hindrance::TicketUnconfirmed(name())))?;
            // After an unclean election, Kafka can have as many records as the copy, but others.
            let there = epoch_ends.get(&(topic.name.as_str().into(), index));
            if end.last_batch_epoch >= 0 && there.is_none_or(|there| *there < end.log_end_offset) {
                return Err(draining(Hindrance::Differs(name())));
            }
        }
        if of_kafka(&answers.second_look, Question::SecondLook)? != look {
            return Err(wait(ReasonCode::Draining, "a leader, a log or a fence at Kafka has just changed"));
        }
        let mut there = self.topics.clone();
        for topic in &mut there {
            let partitions = look.topics.get(topic.name.as_str()).into_iter().flat_map(|it| &it.partitions);
            topic.highest_leader_epoch =
                partitions.map(|partition| partition.leader_epoch).max().unwrap_or(-1);
        }
        let fence = Some(AlterFenceRequest { ticket, ..self.request(FenceAction::TakeOver, &there) });
        let mut proposal = StepProposal { fence, borrow: seals, ..self.go_to(Step::Releasing) };
        proposal.progress.ticket = ticket;
        let has_grown =
            |topic: &&str| self.borrowed(topic).is_some_and(|it| it.sum_of_ends != look.sum_of_ends(topic));
        let repeats = self.names().filter(has_grown);
        let repeats =
            repeats.map(|topic| preview::note(&Reason::new(ReasonCode::WorkMayRepeat, "").of_topic(topic)));
        proposal.progress.preview.get_or_insert_default().notes.extend(repeats.chain(staying));
        Ok(proposal)
    }

    /// The ticket that all topics have.
    fn ticket(&self) -> Option<i64> {
        let first = self.topics.first().and_then(ticket_of);
        first.filter(|_| self.topics.iter().all(|topic| ticket_of(topic) == first))
    }

    fn withdrawal(&self) -> Option<AlterFenceRequest> {
        let marked = Vec::from_iter(self.topics.iter().filter(|topic| ticket_of(topic).is_some()).cloned());
        (!marked.is_empty()).then(|| self.request(FenceAction::Withdraw, &marked))
    }

    /// Gives the ticket, and the changes that make the fence permanent.
    fn require_fence(&self) -> Turn<(i64, Vec<BorrowChange>)> {
        let lost = |why: &str| Reason::new(ReasonCode::FenceLost, why);
        let ticket = self
            .ticket()
            .ok_or_else(|| self.fail(lost("another command has cancelled the takeover"), None))?;
        let mut seals = Vec::new();
        for topic in self.names() {
            match self.borrowed(topic).filter(|fence| fence.is_fence() && fence.stage != BorrowStage::Lost) {
                Some(fence) => seals.push(borrowed_configs::about(topic, fence, BorrowAction::Seal)),
                None => {
                    return Err(self.fail(
                        lost("somebody has lifted it at Kafka, so producers can write there again")
                            .of_topic(topic),
                        None,
                    ));
                }
            }
        }
        match borrowed_configs::unsettled(self.image, &self.operation.mirror, self.names()) {
            Some(reason) => Err(Next::Wait(reason)),
            None => Ok((ticket, seals)),
        }
    }

    /// A check that waited without end would stop the writes when nobody expects that any more.
    fn within<T>(&self, waited_ms: i64, patience_ms: i64, check: Turn<T>) -> Turn<T> {
        match check {
            Err(Next::Wait(reason)) if waited_ms > patience_ms => Err(self.fail(reason, None)),
            other => other,
        }
    }

    fn fail(&self, reason: Reason, preview: Option<KafkaPreview>) -> Next {
        let mut proposal = self.give_up(Some(reason));
        proposal.progress.preview = preview.or(proposal.progress.preview.take());
        Next::Propose(Box::new(proposal))
    }

    /// The ticket ends in the commit that lifts the fence, so no later proposal can take over.
    fn give_up(&self, reason: Option<Reason>) -> StepProposal {
        let may_own = matches!(self.operation.progress.step, Step::Ready | Step::Fenced);
        let mut proposal =
            StepProposal { fence: self.withdrawal().filter(|_| may_own), ..self.operation.proposal() };
        let progress = &mut proposal.progress;
        progress.reason = reason.as_ref().map(Reason::described);
        match (progress.step, reason) {
            (Step::Fenced, _) => {
                progress.step = Step::Cancelling;
                let lift =
                    |topic| BorrowChange { purpose: Purpose::Fence, ..borrowed_configs::give_back(topic) };
                proposal.borrow = self.names().map(lift).collect();
            }
            (_, Some(_)) => {
                (progress.state, progress.error_code) = (State::Failed, ErrorCode::InvalidRequest.code())
            }
            (_, None) => progress.state = State::Cancelled,
        }
        proposal
    }

    fn go_to(&self, step: Step) -> StepProposal {
        let mut proposal = self.operation.proposal();
        (proposal.progress.step, proposal.progress.reason) = (step, None);
        proposal
    }

    fn request(&self, action: FenceAction, topics: &[TopicStanding]) -> AlterFenceRequest {
        let mirror = self.image.mirrors.get(&self.operation.mirror);
        let kafka_id = mirror.and_then(|mirror| mirror.source_cluster_id.clone()).unwrap_or_default();
        AlterFenceRequest {
            action,
            mirror_name: StrBytes::from_string(self.operation.mirror.to_string()),
            peer_cluster_id: StrBytes::from_string(kafka_id),
            peer_name: self.operation.options.peer_name.clone(),
            topics: named(topics),
            ..Default::default()
        }
    }
}
