//! PURE: failing back and switching over to Apache Kafka (ADR 72).
//!
//! Kafka cannot copy from Kagami. So after a failover, Kagami's leaders *push* their committed records to Kafka, as
//! producers. A failback starts the push, which can run for weeks, and a switchover ends it. *Pads* are abort markers
//! that fill the offsets without a committed record. The *shift* is how far a record's offset at Kafka lies from its
//! offset here. Topic configs that the push changes at Kafka are *borrowed*, and restored at the end.
//!
//! The mirror's coordinator, the *driver*, calls [`Homeward::next`], and then asks a question, proposes a step, or
//! waits. Kafka stores nothing of the operation, so each step is one record in this cluster.
//!
//! - `answers` has the questions, `choice` picks the topics, and `preview` gathers the changes and the obstacles.
//! - `failback` starts the push, after `fitting` has planned the topics, partitions and configs that Kafka needs.
//! - `switchover` *fences* the topics here, so that they refuse writes, and drains the push. `carry` brings the other
//!   changes to Kafka. The *seal* then makes the fence permanent. `consumers`, `clients` and `room` are its checks.
//!
//! Invariant: the check changes nothing. Before the seal a switchover can be taken back, and clients move only after
//! it, when Kafka has all that was pushed.

mod answers;
mod carry;
mod choice;
mod clients;
mod consumers;
mod failback;
mod fitting;
mod preview;
mod room;
mod switchover;

use common::ids::{TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::borrowed::Purpose;
use common::metadata::image::{ConfigMap, TopicImage};
use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use common::metadata::pushes::PushStage;
use protocol::ErrorCode;
use protocol::mirror::PlanMirrorRequest;
use protocol::mirror::operations::{ChangeKind, PushChange, StepProposal};
use protocol::mirror::plan_mirror::PlannedTopic;

pub use self::answers::{
    Admissions, Answers, Creation, GroupAtKafka, GroupHere, GroupSides, Groups, KafkaTopic, KafkaTopics, Log,
    Logs, PushStanding, Question, Rules, Standings,
};
pub use self::carry::Difference;
pub use self::choice::{Choice, joining};
pub use self::fitting::{growth, keys_at_kafka};
use self::preview::Preview;
pub use self::switchover::is_sealed;
use crate::reason::{Reason, ReasonCode, Refusal};
use crate::sides::borrowed_configs::{give_back, unsettled};

/// A check that waited for days would act when nobody expects it any more.
const PATIENCE_MS: i64 = 30_000;
/// Kafka's default of `transaction.max.timeout.ms`. A failback waits for Kafka's open transactions.
const FAILBACK_PATIENCE_MS: i64 = 900_000;

/// What helps against members of a copied group at Kafka.
pub const STOP_MEMBERS: &str = "stop them first. Members that have gone without leaving, or that a restarted Kafka remembers, end with their \
     session time-out";

pub fn runs(kind: Kind) -> bool {
    matches!(kind, Kind::FailbackToKafka | Kind::SwitchoverToKafka | Kind::CancelPush)
}

#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    Ask(Question),
    Propose(Box<StepProposal>),
    Wait(Reason),
}

/// What one driver remembers. A new driver begins without it, and asks again.
#[derive(Debug, Default)]
pub struct Memory {
    step_since_ms: Option<(Step, i64)>,
    silent_since_ms: Option<i64>,
    /// A survey can read whole logs, so the check hands its survey on.
    survey: Option<Vec<PlannedTopic>>,
    has_borrowed: bool,
    /// The leaders compare long logs with Kafka's, to count what they must save.
    awaits_room: bool,
    /// A time, and the log ends here at that time.
    mark: Option<(i64, Vec<(TopicIdPartition, i64)>)>,
}

/// A failback or a switchover to Kafka: its operation, and this cluster at one moment.
pub struct Homeward<'a> {
    pub operation: &'a MirrorOperation,
    pub image: &'a MetadataImage,
    /// The configs of a topic here that sets nothing.
    pub defaults: &'a ConfigMap,
}

enum Stop {
    Ask(Question),
    Refused(Refusal),
}

type Turn<T = ()> = Result<T, Stop>;

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Stop {
        Stop::Refused(refusal)
    }
}

impl From<Reason> for Stop {
    fn from(reason: Reason) -> Stop {
        Stop::Refused(reason.into())
    }
}

/// A refusal that a wait can end.
pub fn passing(reason: Reason) -> Refusal {
    Refusal { code: ErrorCode::RequestTimedOut, reason }
}

fn answer<T>(known: &Option<Result<T, Refusal>>, question: impl FnOnce() -> Question) -> Turn<&T> {
    match known {
        None => Err(Stop::Ask(question())),
        Some(result) => result.as_ref().map_err(|refusal| refusal.clone().into()),
    }
}

/// A refusal that lasts comes first, because no wait would help then.
fn require_none(refusals: impl IntoIterator<Item = Refusal>) -> Turn {
    refusals.into_iter().min_by_key(Refusal::may_pass).map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// What the leaders say against a topic. `counts` picks the partitions that matter.
fn refusals(topic: &PlannedTopic, counts: impl Fn(i32) -> bool) -> Option<Refusal> {
    let failed = topic.partitions.iter().filter(|one| one.error_code != 0 && counts(one.partition_index));
    let failed = failed.map(|partition| Refusal::of_planned_partition(topic, partition));
    Refusal::of_planned_topic(topic).into_iter().chain(failed).min_by_key(Refusal::may_pass)
}

fn partitions(topic: &TopicImage) -> impl Iterator<Item = TopicIdPartition> + use<> {
    let id = topic.id;
    (0..).take(topic.partitions.len()).map(move |index| TopicIdPartition::new(id, index))
}

impl<'a> Homeward<'a> {
    /// After a question, call again with its answer. After a proposal or a wait, begin with no answers.
    /// `now_ms` comes from a steady clock.
    pub fn next(&self, answers: &Answers, memory: &mut Memory, now_ms: i64) -> Next {
        let (kind, step) = (self.operation.kind, self.operation.progress.step);
        memory.step_since_ms.take_if(|(before, _)| *before != step);
        let waited_ms = now_ms - memory.step_since_ms.get_or_insert((step, now_ms)).1;
        let mut proposal = self.operation.proposal();
        let turn = match (kind, step) {
            (Kind::CancelPush, _) => self.await_stop(answers, &mut proposal),
            (Kind::FailbackToKafka, Step::Checking) => self.check_failback(answers, memory, &mut proposal),
            (Kind::FailbackToKafka, Step::Opening) => self.open(answers, memory, &mut proposal),
            (Kind::FailbackToKafka, _) => self.await_start(answers, &mut proposal),
            (_, Step::Checking) => self.check_switchover(answers, memory, now_ms, &mut proposal),
            (_, Step::Fenced) => self.drain(answers, &mut proposal),
            (_, Step::Confirmed) => self.seal(answers, &mut proposal),
            (_, Step::Sealed) => self.copy_again(answers, memory, &mut proposal),
            (_, Step::Cancelling) => self.push_again(answers, memory, &mut proposal),
            _ => Err(passing(Reason::new(ReasonCode::Preparing, "")).into()),
        };
        let refusal = match turn {
            Err(Stop::Ask(question)) => return Next::Ask(question),
            Err(Stop::Refused(refusal)) => refusal,
            Ok(()) => {
                // A switchover that goes back keeps its cause.
                proposal.progress.reason.take_if(|_| step != Step::Cancelling || kind == Kind::CancelPush);
                memory.silent_since_ms = None;
                return Next::Propose(Box::new(proposal));
            }
        };
        let is_silent = refusal.reason.code == ReasonCode::SourceSilent;
        memory.silent_since_ms = is_silent.then(|| memory.silent_since_ms.unwrap_or(now_ms));
        let silent_ms = memory.silent_since_ms.map_or(0, |since_ms| now_ms - since_ms);
        let is_patient = match (kind, step) {
            (Kind::FailbackToKafka, Step::Checking | Step::Opening) => {
                waited_ms < FAILBACK_PATIENCE_MS && silent_ms < PATIENCE_MS
            }
            (_, Step::Checking) if memory.awaits_room => {
                waited_ms < FAILBACK_PATIENCE_MS && silent_ms < PATIENCE_MS
            }
            (_, Step::Checking | Step::Cancelling) => waited_ms < PATIENCE_MS,
            // The end of the fence's time ends a drain. The other steps only finish what was decided.
            _ => true,
        };
        if refusal.may_pass() && is_patient {
            return Next::Wait(refusal.reason);
        }
        let mut failed = StepProposal { progress: proposal.progress, ..self.operation.proposal() };
        failed.progress.step = step;
        (failed.progress.error_code, failed.progress.reason) =
            (refusal.code.code(), Some(refusal.reason.described()));
        Next::Propose(Box::new(self.give_up(State::Failed, failed)))
    }

    /// The topics of the operation that still exist.
    fn topics(&self) -> impl Iterator<Item = &'a TopicImage> + use<'a> {
        let image = self.image;
        let ids = self.operation.topics.iter().map(|topic| TopicId(topic.topic_id));
        ids.filter_map(move |id| image.topic_by_id(id)).map(|topic| &**topic)
    }

    fn require_topics(&self) -> Turn {
        let mut topics = self.operation.topics.iter();
        match topics.find(|topic| self.image.topic_by_id(TopicId(topic.topic_id)).is_none()) {
            Some(gone) => Err(Reason::new(ReasonCode::Replaced, "a topic was deleted")
                .of_topic(gone.name.as_str())
                .into()),
            None => Ok(()),
        }
    }

    fn plan_of<'b>(&self, topics: impl Iterator<Item = &'b TopicImage>) -> PlanMirrorRequest {
        super::plan_of(self.operation, topics.map(|topic| &*topic.name))
    }

    fn stage(&self, stage: PushStage) -> Vec<PushChange> {
        let change = |topic: &TopicImage| PushChange { topic_id: topic.id.0, stage, ..Default::default() };
        self.topics().map(change).collect()
    }

    /// Adds to the preview and to the proposal that Kafka gets the configs back that the push has borrowed.
    fn return_configs(&self, preview: &mut Preview, proposal: &mut StepProposal) {
        for topic in self.topics() {
            let borrowed = self.image.borrowed.get(&self.operation.mirror, &topic.name);
            let Some(borrowed) = borrowed.filter(|borrowed| borrowed.purpose == Purpose::Push) else {
                continue;
            };
            for key in &borrowed.keys {
                preview.change(ChangeKind::RestoreConfig, &topic.name, fitting::restoring(key));
            }
            proposal.borrow.extend((!borrowed.is_being_given_back()).then(|| give_back(&topic.name)));
        }
    }

    fn require_settled_configs(&self) -> Turn {
        let waiting = unsettled(self.image, &self.operation.mirror, self.topics().map(|topic| &*topic.name));
        waiting.map_or(Ok(()), |reason| Err(passing(reason).into()))
    }

    fn await_stop(&self, answers: &Answers, proposal: &mut StepProposal) -> Turn {
        let states = answer(&answers.standings, || Question::Standings)?;
        let sends = |topic: &&TopicImage| {
            partitions(topic).any(|id| states.get(&id).is_some_and(|standing| standing.is_pushing))
        };
        if let Some(topic) = self.topics().find(sends) {
            let reason = Reason::new(ReasonCode::NotKnown, "a leader has not stopped pushing yet");
            return Err(passing(reason.of_topic(topic.name.clone())).into());
        }
        self.require_settled_configs()?;
        proposal.progress.state = State::Done;
        Ok(())
    }
}

/// The first step of a `CancelPush`. What Kafka has, stays there.
pub fn stop_push(operation: &MirrorOperation, image: &MetadataImage) -> StepProposal {
    let homeward = Homeward { operation, image, defaults: &ConfigMap::new() };
    let (mut preview, mut proposal) = (Preview::default(), operation.proposal());
    homeward.return_configs(&mut preview, &mut proposal);
    for topic in homeward.topics().filter(|topic| image.running_push(topic.id).is_some()) {
        preview.topic(preview::uncounted(topic));
    }
    proposal.pushes = homeward.stage(PushStage::Stopped);
    proposal.progress.preview = Some(preview.finished());
    if operation.validate_only || operation.topics.is_empty() {
        proposal.progress.state = State::Done;
    } else {
        proposal.progress.step = Step::Cancelling;
    }
    proposal
}

/// What CancelMirrorOperation does.
pub fn cancel(operation: &MirrorOperation, image: &MetadataImage) -> Result<StepProposal, Refusal> {
    let too_late = |way_out: &str| Err(Reason::new(ReasonCode::TooLateToCancel, way_out).into());
    match (operation.kind, operation.progress.step) {
        (Kind::CancelPush, _) => too_late("the push has stopped. To continue it, run the failback again"),
        (_, Step::Starting) => too_late("the push has begun. To stop it, run the failback with --cancel"),
        (_, Step::Sealed | Step::Preparing) => too_late(
            "Kafka takes the writes. To return to Kagami, run another switchover when this one has ended",
        ),
        (_, Step::Cancelling) => Ok(operation.proposal()),
        _ => {
            let mut proposal = operation.proposal();
            proposal.progress.reason = None;
            Ok(Homeward { operation, image, defaults: &ConfigMap::new() }.give_up(State::Cancelled, proposal))
        }
    }
}

#[cfg(test)]
mod tests;
