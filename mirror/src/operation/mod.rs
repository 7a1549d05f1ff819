//! PURE: what an operation does next (ADR 58).
//!
//! A failover or a failback has several steps, and must finish even if the command that began it dies. So the cluster
//! stores it as an *operation*. The controller takes each step that needs only the image. The broker that coordinates
//! the mirror, the *driver*, takes those that need the source. It calls [`next`], and then asks a question, proposes a
//! step, or waits. A *consent* is the operator's agreement to the *loss*: what the step would delete.
//!
//! - `addition`, `failback`, `source_change`, `following`, `release` and `synchronous` check one kind of change each.
//!   `end` says when the leaders have finished it.
//! - `switchover`, `from_kafka` and `to_kafka` have their own steps.
//! - `loss` compares a loss with a consent, `salvage_room` checks that truncated records can be saved, and `dry_run`
//!   sums up a preview. `reverse_configs` sets up a reverse mirror, and `tested_topics` hides a drill from third sites.
//!
//! Invariant: a check changes nothing, and a step deletes only what the consent covers. A preview runs the same checks.

pub mod addition;
pub mod dry_run;
mod end;
mod failback;
pub mod following;
pub mod from_kafka;
pub mod loss;
mod release;
pub mod reverse_configs;
pub mod salvage_room;
pub mod source_change;
pub mod switchover;
mod synchronous;
pub mod tested_topics;
#[cfg(test)]
mod tests;
pub mod to_kafka;

use std::collections::HashSet;

use common::metadata::MetadataImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, State, Step};
use protocol::mirror::PlanMirrorRequest;
use protocol::mirror::describe_mirrors::TopicPartitions;
use protocol::mirror::operations::{PartitionLoss, StepProposal};
use protocol::mirror::plan_mirror::{PlannedTopic, TopicToPlan};
use protocol::mirror::preview::{PreviewReason, PreviewSummary};
use protocol::mirror::synchronous::WantedHold;

use self::dry_run::{Preview, of_switchover, stored, summary};
pub use self::end::{awaits_cut_of, settled, unprepared, unreleased};
use self::loss::{LossKind, LossKinds, Losses};
use crate::reason::{Reason, Refusal};

/// A check that waited for days would delete records when nobody expects it any more.
const PATIENCE_MS: i64 = 30_000;
/// A record must fit in a batch. A longer list of losses is not kept, and cannot be a consent.
pub const MOST_LOSS_BYTES: usize = 8 << 20;
const BYTES_OF_AN_ITEM: usize = 48;

/// The answers to the questions of one round. `None`: not asked yet.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    pub source_topics: Option<Result<Vec<OperationTopic>, Refusal>>,
    pub plan: Option<Result<Vec<PlannedTopic>, Refusal>>,
    /// As their leaders describe them. The partitions of a broker that does not answer are missing.
    pub partitions: Option<Vec<TopicPartitions>>,
    /// Why the source would refuse the hold. The inner `None`: it would not, or it is silent.
    pub hold_refusal: Option<Option<Reason>>,
    /// Since this driver has the operation, by a steady clock.
    pub waited_ms: i64,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Question {
    SourceTopics,
    Partitions,
    Plan(Box<PlanMirrorRequest>),
    WouldHold(Box<WantedHold>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    Ask(Question),
    Propose(Box<StepProposal>),
    /// Begin a new round later.
    Wait,
}

/// Why a check has not passed.
enum Stop {
    Ask(Question),
    Refused(Vec<Refusal>),
}

impl From<Refusal> for Stop {
    fn from(refusal: Refusal) -> Stop {
        Stop::Refused(vec![refusal])
    }
}

/// `None`: the driver has nothing to check at this step.
fn check(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
    proposal: &mut StepProposal,
) -> Option<Result<(), Stop>> {
    Some(match (operation.progress.step, operation.kind) {
        (Step::Checking, Kind::Failover) => Ok(()),
        (Step::Checking, Kind::Drill) => release::check_drill(operation, image, seen),
        (Step::Checking, Kind::Add | Kind::Undo | Kind::Failback) => {
            addition::check(operation, image, seen, proposal)
                .and_then(|()| failback::take_arriving(operation, image, seen, proposal))
        }
        (Step::Checking, Kind::ChangeSource) => source_change::require_possible(operation, image)
            .map_err(Stop::from)
            .and_then(|()| addition::check(operation, image, seen, proposal)),
        (Step::Checking, Kind::Resume | Kind::Alter) => synchronous::check(operation, image, seen)
            .and_then(|()| following::check(operation, image, seen, proposal)),
        (Step::Preparing, _) => addition::check_leaders(operation, image, seen),
        _ => return None,
    })
}

/// The checks of [`next`], with all obstacles. After a question, call again with its answer.
pub fn preview(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
) -> Result<Preview, Question> {
    let checked = match operation.kind {
        Kind::SwitchoverSource => {
            let topics = operation.topics.iter().map(|topic| topic.name.as_str());
            Some(seen.planned(plan_of(operation, topics)).map(drop))
        }
        _ => check(operation, image, seen, &mut operation.proposal()),
    };
    let obstacles = match checked {
        Some(Err(Stop::Ask(question))) => return Err(question),
        Some(Err(Stop::Refused(all))) => all,
        _ => Vec::new(),
    };
    let summary = match operation.kind {
        Kind::SwitchoverSource if obstacles.is_empty() => of_switchover(operation, image, seen.topics()),
        _ => summary_of(operation, image, seen, &obstacles),
    };
    Ok(Preview { summary, plan: seen.topics().to_vec() })
}

fn summary_of(
    operation: &MirrorOperation,
    image: &MetadataImage,
    seen: &Observed,
    obstacles: &[Refusal],
) -> PreviewSummary {
    let is_following = matches!(operation.kind, Kind::Resume | Kind::Alter);
    let is_changed =
        |topic: &&PlannedTopic| is_following || addition::is_at_stake(operation, image, topic.name.as_str());
    let mut summary = summary(&Vec::from_iter(seen.topics().iter().filter(is_changed)), obstacles);
    // A wait that does not stop an add is a warning.
    if operation.kind == Kind::Add && obstacles.is_empty() {
        for wait in
            seen.topics().iter().filter(is_changed).filter_map(|topic| addition::obstacles(topic).next())
        {
            let mut reason = wait.reason.described();
            reason.fails = false;
            summary.reasons.push(PreviewReason { reason, may_pass: false });
        }
    }
    summary.reasons.extend(failback::warnings(operation, image, seen));
    summary
}

/// What the plan of its topics says against the operation: at most one refusal for each topic.
pub fn refusals(operation: &MirrorOperation, plan: &[&PlannedTopic]) -> Vec<Refusal> {
    let refusal = |topic: &PlannedTopic, shown: Option<&Losses>| match operation.kind {
        Kind::Add | Kind::Undo | Kind::Failback | Kind::ChangeSource => {
            addition::refusal(operation, topic, shown)
        }
        Kind::Resume | Kind::Alter | Kind::SwitchoverSource => following::refusal(operation, topic, shown),
        _ => Refusal::of_planned_topic(topic),
    };
    let shown = shown(operation);
    with_lack_of_room(
        operation,
        plan,
        plan.iter().filter_map(|topic| refusal(topic, shown.as_ref())).collect(),
    )
}

/// Adds a refusal for each other topic whose salvage files would not fit.
fn with_lack_of_room(
    operation: &MirrorOperation,
    plan: &[&PlannedTopic],
    mut refusals: Vec<Refusal>,
) -> Vec<Refusal> {
    let refused = HashSet::<_>::from_iter(refusals.iter().filter_map(|one| one.reason.topic.clone()));
    let mut lacking = salvage_room::refusals(operation.kind, kinds(operation), plan);
    lacking.retain(|one| one.reason.topic.as_ref().is_none_or(|topic| !refused.contains(topic)));
    refusals.append(&mut lacking);
    refusals
}

/// A switchover has its own steps.
pub fn next(operation: &MirrorOperation, image: &MetadataImage, seen: &Observed) -> Next {
    if let Some(next) = failback::drop_vanished(operation, image, seen) {
        return next;
    }
    let mut proposal = operation.proposal();
    let is_checking = operation.progress.step == Step::Checking;
    let Some(checked) = check(operation, image, seen, &mut proposal) else { return Next::Wait };
    let is_too_long = proposal.progress.loss.take_if(|loss| loss_bytes(loss) > MOST_LOSS_BYTES).is_some();
    let obstacles = match checked {
        Err(Stop::Ask(question)) => return Next::Ask(question),
        Err(Stop::Refused(all)) => all,
        // A script would hand the missing list back as its limit, and so agree to any loss.
        Ok(()) if operation.validate_only && is_too_long => vec![Refusal::new(
            protocol::ErrorCode::PolicyViolation,
            "the loss is too long to list. Take fewer topics",
        )],
        Ok(()) => Vec::new(),
    };
    if is_checking && (seen.plan.is_some() || !obstacles.is_empty()) {
        proposal.progress.plan = Some(stored(summary_of(operation, image, seen, &obstacles)));
    }
    // A refusal that lasts comes first, because no wait would help then.
    let refusal = obstacles.into_iter().min_by_key(Refusal::may_pass);
    let progress = &mut proposal.progress;
    progress.reason = refusal.as_ref().map(|refusal| refusal.reason.described());
    match refusal {
        None if is_checking => {
            proposal.apply = true;
            match operation.kind {
                _ if operation.validate_only => {
                    (progress.state, progress.reason) = (State::Done, end::left_out(operation, image));
                }
                Kind::Resume | Kind::Alter => progress.state = State::Done,
                Kind::Failover | Kind::Drill => progress.step = Step::Releasing,
                _ => progress.step = Step::Preparing,
            }
        }
        Some(refusal) if is_checking && (!refusal.may_pass() || seen.waited_ms >= patience_ms(operation)) => {
            (progress.state, progress.error_code) = (State::Failed, refusal.code.code());
        }
        // A sentence can change in each round, and each change would be a record.
        _ if progress.reason.as_ref().map(|new| &new.code)
            == operation.progress.reason.as_ref().map(|old| &old.code) =>
        {
            return Next::Wait;
        }
        _ => {
            (progress.loss, proposal.topics) = (operation.progress.loss.clone(), None);
            progress.plan.clone_from(&operation.progress.plan);
        }
    }
    Next::Propose(Box::new(proposal))
}

pub fn loss_bytes(losses: &[PartitionLoss]) -> usize {
    let configs = losses.iter().flat_map(|loss| &loss.stricter_configs);
    let configs = configs.map(|config| config.name.len() + config.old_value.len() + config.new_value.len());
    losses.iter().map(|loss| loss.topic.len()).chain(configs).map(|bytes| bytes + BYTES_OF_AN_ITEM).sum()
}

fn patience_ms(operation: &MirrorOperation) -> i64 {
    if operation.options.fail_fast { 0 } else { PATIENCE_MS }
}

/// What the cuts of this operation take.
fn cut_kind(operation: &MirrorOperation) -> LossKind {
    if operation.kind == Kind::Undo { LossKind::SinceFailover } else { LossKind::Local }
}

pub fn kinds(operation: &MirrorOperation) -> LossKinds {
    let consent = &operation.consent;
    LossKinds::NONE
        // Kafka has confirmed each record that a switchover to it cuts.
        .with(cut_kind(operation), consent.delete_local_records || operation.kind == Kind::SwitchoverToKafka)
        .with(LossKind::Unshared, consent.recopy)
        .with(LossKind::Older, consent.delete_older_records)
        .with(LossKind::Unsaved, consent.no_salvage)
}

pub fn shown(operation: &MirrorOperation) -> Option<Losses> {
    operation.consent.up_to.as_deref().map(Losses::of_list)
}

fn plan_of<'a>(operation: &MirrorOperation, topics: impl Iterator<Item = &'a str>) -> PlanMirrorRequest {
    let topic = |name: &str| TopicToPlan {
        name: protocol::messages::TopicName(name.to_owned().into()),
        ..Default::default()
    };
    PlanMirrorRequest {
        mirror_name: operation.mirror.to_string().into(),
        topics: topics.map(topic).collect(),
        ..Default::default()
    }
}

impl Observed {
    fn topics(&self) -> &[PlannedTopic] {
        self.plan.as_ref().and_then(|answer| answer.as_deref().ok()).unwrap_or_default()
    }

    fn planned(&self, request: PlanMirrorRequest) -> Result<&[PlannedTopic], Stop> {
        match &self.plan {
            _ if request.topics.is_empty() => Ok(&[]),
            None => Err(Stop::Ask(Question::Plan(Box::new(request)))),
            Some(answer) => Ok(answer.as_deref().map_err(Refusal::clone)?),
        }
    }
}

fn require_none(refusals: impl IntoIterator<Item = Refusal>) -> Result<(), Stop> {
    let all = Vec::from_iter(refusals);
    if all.is_empty() { Ok(()) } else { Err(Stop::Refused(all)) }
}
