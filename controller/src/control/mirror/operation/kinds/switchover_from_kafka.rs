//! The start, the cancel and the time limits of a switchover from Apache Kafka (ADR 70). Its driver takes the other
//! steps.

use common::metadata::borrowed::{BorrowStage, Purpose};
use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::from_kafka::{MOST_TOPICS, give_up};
use kagami_mirror::operation::settled;
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use kagami_mirror::sides::borrowed_configs::unsettled;
use protocol::ErrorCode;
use protocol::mirror::operations::{OperationTopic, StepProposal};

use super::{Procedure, topics_where};
use crate::control::mirror::operation::context::Deciding;
use crate::control::mirror::operation::joining_topics;
use crate::control::mirror::operation::store::store;
use crate::control::mirror::operation::switchover::{self, can_take_over, change_fence, invalid};
use crate::control::mirror::permissions::May;
use crate::control::mirror::sides::fence::LONGEST_MS;
use crate::control::mirror::state_topic::needed_state_topic;
use crate::control::mirror::to_kafka::borrowed_configs;
use crate::control::result::ControlError;

/// Beside its longest pause. Whoever repairs a broker hours later must not stop the writes at Kafka by that.
const LONGEST_CHECK_MS: i64 = 600_000;

pub struct SwitchoverFromKafka;

impl Procedure for SwitchoverFromKafka {
    fn select_all(&self, image: &MetadataImage, operation: &mut MirrorOperation) {
        operation.topics = topics_where(image, |topic| can_take_over(image, &operation.mirror, topic));
    }

    fn start(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
        _: May<'_>,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, mirror) = (deciding.image, operation.mirror.clone());
        switchover::set_default_options(image, operation);
        let options = &operation.options;
        let mistakes = [
            (options.duration_ms > LONGEST_MS, "a fence lasts at most one hour"),
            (options.peer_name.contains(char::is_control), "the name of the other cluster is not printable"),
            (options.move_clients, "Apache Kafka cannot redirect its clients to another cluster"),
            (
                operation.consent.delete_local_records,
                "a switchover truncates nothing: leave out delete_local_records",
            ),
        ];
        if let Some((_, why)) = mistakes.into_iter().find(|(is_made, _)| *is_made) {
            return Err(invalid(why.to_owned()));
        }
        if operation.topics.len() > MOST_TOPICS {
            return Err(invalid(format!("a switchover from Kafka takes at most {MOST_TOPICS} topics")));
        }
        if let Some(topics) = taken_over(image, operation)? {
            operation.topics = topics;
            (operation.progress.step, operation.progress.preview) =
                (Step::Releasing, Some(Default::default()));
            return Ok(Vec::new());
        }
        for asked in &operation.topics {
            let topic = image.topic(asked.name.as_str()).filter(|topic| topic.id.0 == asked.topic_id);
            if !topic.is_some_and(|topic| topic.is_copy_in(&mirror)) {
                return Err(invalid(format!("topic '{}' is not a copy in this mirror", asked.name.as_str())));
            }
        }
        if operation.topics.is_empty() {
            return Err(invalid("no topic is a copy in this mirror".to_owned()));
        }
        operation.progress.coverage = joining_topics::coverage(image, operation);
        Ok(needed_state_topic(image, deciding.settings, deciding.random)?)
    }

    fn reject_step(
        &self,
        deciding: &Deciding<'_>,
        current: &MirrorOperation,
        proposal: &StepProposal,
    ) -> Option<MirrorOperation> {
        joining_topics::with_refusals(deciding.image, deciding.settings, current, proposal)
    }

    fn cancel(
        &self,
        deciding: &mut Deciding<'_>,
        operation: &mut MirrorOperation,
    ) -> Result<Vec<MetadataRecord>, Refusal> {
        let (image, wall_ms) = (deciding.image, deciding.wall_ms);
        let proposal = match operation.progress.step {
            Step::Releasing => {
                let why = "Kagami has taken over. A failback or an undo lifts the fence at Kafka";
                return Err(Reason::new(ReasonCode::TooLateToCancel, why).into());
            }
            Step::Cancelling => return Ok(Vec::new()),
            _ => give_up(operation, image, None),
        };
        Ok(take(image, operation, proposal, wall_ms)?)
    }

    fn give_way(&self, deciding: &mut Deciding<'_>, operation: &mut MirrorOperation) -> Vec<MetadataRecord> {
        self.cancel(deciding, operation).unwrap_or_default()
    }
}

/// `Some`: an earlier switchover has moved all these topics, so a repetition only waits for their release.
fn taken_over(
    image: &MetadataImage,
    operation: &MirrorOperation,
) -> Result<Option<Vec<OperationTopic>>, Refusal> {
    let moved = |name: &str| {
        let fence = image.borrowed.get(&operation.mirror, name).filter(|fence| fence.is_fence())?;
        let topic = image.topic(name).filter(|topic| topic.is_failover_accepted())?;
        let named = OperationTopic { name: name.to_owned().into(), topic_id: topic.id.0 };
        (fence.purpose == Purpose::PermanentFence).then_some((named, fence.stage))
    };
    let all: Option<Vec<_>> = match operation.topics.is_empty() {
        true => {
            Some(image.borrowed.of_mirror(&operation.mirror).filter_map(|(name, _)| moved(name)).collect())
        }
        false => operation.topics.iter().map(|topic| moved(&topic.name)).collect(),
    };
    let Some(all) = all.filter(|all| !all.is_empty()) else { return Ok(None) };
    if all.iter().any(|(_, stage)| *stage == BorrowStage::Lost) {
        let why = "Kagami has taken over, and somebody has lifted the fence at Kafka since then";
        return Err(Reason::new(ReasonCode::FenceLost, why).into());
    }
    Ok(Some(all.into_iter().map(|(topic, _)| topic).collect()))
}

fn take(
    image: &MetadataImage,
    operation: &mut MirrorOperation,
    proposal: StepProposal,
    wall_ms: i64,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let mut records = borrowed_configs::change(image, &operation.mirror, &proposal.borrow, wall_ms)?;
    if let Some(request) = &proposal.fence {
        records.extend(change_fence(image, operation, request, wall_ms)?);
    }
    operation.progress = proposal.progress;
    Ok(records)
}

/// The steps that the image and the controller's clock decide. They hold also while no broker drives.
pub fn settle(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for running in image.operations.running().filter(|one| one.kind == Kind::SwitchoverFromKafka) {
        let Some(proposal) = due_step(image, running, wall_ms) else { continue };
        let mut operation = MirrorOperation::clone(running);
        if let Ok(changes) = take(image, &mut operation, proposal, wall_ms) {
            records.extend(changes);
            records.extend(store(image, &mut operation, wall_ms));
        }
    }
    records
}

fn due_step(image: &MetadataImage, operation: &MirrorOperation, wall_ms: i64) -> Option<StepProposal> {
    let (mirror, longest_pause_ms) = (&*operation.mirror, operation.options.duration_ms);
    let names = || operation.topics.iter().map(|topic| topic.name.as_str());
    // A clock that is set back must not make a limit endless.
    let passed_ms = |since_ms: i64| wall_ms.saturating_sub(since_ms).saturating_abs();
    let pause_ms = || Some(passed_ms(image.borrowed.get(mirror, names().next()?)?.since_ms));
    let overdue = |code| {
        let waited_for = operation.progress.reason.as_ref();
        let mut reason = Reason::new(code, waited_for.map_or("", |reason| reason.text.as_str()));
        reason.topic = waited_for.and_then(|reason| reason.topic.as_deref()).map(Into::into);
        give_up(operation, image, Some(reason))
    };
    match operation.progress.step {
        Step::Fenced => (pause_ms()? >= longest_pause_ms).then(|| overdue(ReasonCode::PauseOver)),
        Step::Cancelling => unsettled(image, mirror, names()).is_none().then(|| {
            let mut proposal = operation.proposal();
            let progress = &mut proposal.progress;
            (progress.state, progress.error_code) = match progress.reason {
                Some(_) => (State::Failed, ErrorCode::InvalidRequest.code()),
                None => (State::Cancelled, ErrorCode::None.code()),
            };
            proposal
        }),
        Step::Releasing => {
            let mut progress = settled(operation, image)?;
            if let Some(preview) = progress.preview.as_mut().filter(|_| operation.progress.ticket >= 0) {
                preview.pause_ms = pause_ms().unwrap_or(-1);
            }
            Some(StepProposal { progress, ..operation.proposal() })
        }
        _ => (passed_ms(operation.started_ms) > LONGEST_CHECK_MS + longest_pause_ms)
            .then(|| overdue(ReasonCode::NotReady)),
    }
}
