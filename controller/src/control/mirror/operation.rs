//! The life of a stored operation: its start, the steps that its driver proposes, and its end (ADR 58).

pub mod changes;
pub mod from_kafka;
#[cfg(test)]
mod from_kafka_tests;
mod inheritance;
pub(super) mod late_topics;
mod request;
mod room;
#[cfg(test)]
mod source_change_tests;
mod switchover;
#[cfg(test)]
mod tests;
mod to_kafka;
#[cfg(test)]
mod to_kafka_tests;
mod unsaved;

use std::sync::Arc;

use common::config::mirror::mirror_config_def;
use common::ids::TopicId;
use common::metadata::commands::CommandResult;
use common::metadata::fence_orders::FENCE_ORDERS_LEVEL;
use common::metadata::operations::{
    Kind, MirrorOperation, OperationTopic, Progress, STORED_OPERATIONS_LEVEL, State, Step,
};
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror::operation::switchover::runs as is_switchover;
use common::mirror::operation::to_kafka::runs as leads_to_kafka;
use common::mirror::operation::{Next, Observed, next, settled};
use common::mirror::reason::{Reason, ReasonCode, Refusal};
use common::mirror::synchronous::claim::claim_of_operation;
use common::mirror::{role, source_fence};
use protocol::ErrorCode;
use protocol::mirror::operations::StepProposal;
use uuid::Uuid;

pub use self::request::{requested, require_rights};
use super::before_add::needed_state_topic;
use super::conflicts::{replaced_by, require_fitting_mode, require_fitting_sync};
use super::history::{self, Asker};
use super::mode::known;
use super::patterns::May;
use crate::control::fewer_replicas;
use crate::control::result::{ControlError, ControllerResult, refuse};
use crate::control::settings::ControlSettings;
use crate::control::topic::Randomness;

/// What a decision may use.
pub struct Deciding<'a> {
    pub image: &'a MetadataImage,
    pub settings: &'a ControlSettings,
    pub random: &'a mut dyn Randomness,
    pub wall_ms: i64,
}

pub type Decided = Result<ControllerResult<MirrorOperation>, Refusal>;

impl From<ControlError> for Refusal {
    fn from(error: ControlError) -> Refusal {
        Refusal::new(error.code, error.message)
    }
}

/// The history names the client that has started the operation, whoever takes the step.
pub fn asker_of(operation: &MirrorOperation) -> Asker {
    let mut note = operation.note.clone();
    if note.verb.is_empty() {
        note.verb = match operation.kind {
            Kind::SwitchoverSource
            | Kind::SwitchoverCopy
            | Kind::SwitchoverFromKafka
            | Kind::SwitchoverToKafka => "switchover".into(),
            kind => kind.name().into(),
        };
    }
    Asker { principal: operation.principal.clone(), address: operation.address.clone(), note }
}

/// A failover needs no level. If the log could not store it, its entries in the history stand for it.
pub fn find(image: &MetadataImage, id: Uuid) -> Option<MirrorOperation> {
    if let Some(stored) = image.operations.get(id) {
        return Some(MirrorOperation::clone(stored));
    }
    let entries = || image.commands.iter().filter(|entry| !id.is_nil() && entry.id == id);
    let first = entries().next().filter(|entry| entry.verb == Kind::Failover.name())?;
    let topics =
        entries().flat_map(|entry| entry.released.iter().flatten()).filter_map(|id| image.topic_by_id(*id));
    Some(MirrorOperation {
        id,
        mirror: first.mirror.as_str().into(),
        kind: Kind::Failover,
        topics: topics
            .map(|topic| OperationTopic { name: topic.name.to_string().into(), topic_id: topic.id.0 })
            .collect(),
        principal: first.principal.clone(),
        started_ms: first.at_ms,
        progress: Progress { step: Step::Releasing, ..Progress::default() },
        ..MirrorOperation::default()
    })
}

/// `operation` comes from [`requested`].
pub fn start(deciding: &mut Deciding<'_>, mut operation: MirrorOperation, may: May<'_>) -> Decided {
    let image = deciding.image;
    // Nothing may refuse a failover.
    let lacks_level = operation.options.fence_source && image.metadata_level() < FENCE_ORDERS_LEVEL;
    operation.options.fence_source &= !lacks_level;
    if let Some(earlier) = request::repeated(image, &operation)? {
        return Ok(ControllerResult::unchanged(earlier));
    }
    operation.started_ms = deciding.wall_ms;
    request::resolve(image, &mut operation);
    unsaved::prefer_waiting(image, &mut operation);
    require_rights(image, &operation, may)?;
    let is_failover = operation.kind == Kind::Failover;
    if !is_failover {
        require_level(image)?;
    }
    operation.progress.role_change = role::change::of_switchover(image, &operation);
    let mut changes = begin(deciding, &mut operation, may)?;
    if operation.consent.fewer_replicas {
        fewer_replicas::check_consent(image, may)?;
        if operation.validate_only {
            operation.progress.plan = Some(fewer_replicas::preview(image, deciding.settings, &operation));
        } else {
            history::note_fewer_replicas(&mut changes);
            changes.extend(fewer_replicas::lower(image, deciding.settings, &[&operation]));
        }
    }
    if operation.options.fence_source && operation.validate_only {
        for warning in source_fence::order::warnings(image, &operation, may) {
            operation.progress.plan.get_or_insert_default().reasons.push(warning);
        }
    }
    // A failover without room is carried out, and only the history keeps it.
    let room = require_level(image).and_then(|()| room::require(image, &operation));
    if !is_failover {
        room.clone()?;
    }
    let mut records = Vec::new();
    for old in replaced_by(image, &operation)?.into_iter().filter(|_| !operation.validate_only) {
        let rest = if old.progress.step == Step::Preparing {
            ". Truncated records stay truncated, and its other topics still become copies"
        } else {
            ""
        };
        let why = Reason::new(
            ReasonCode::Replaced,
            format!("the {} {}{rest}", operation.kind.name(), operation.id),
        );
        let mut old = old.clone();
        if old.kind == Kind::SwitchoverCopy {
            // Otherwise the topics that stay copies would keep their ticket, and the source could not open them.
            records.extend(switchover::cancel(image, &mut old, deciding.wall_ms).unwrap_or_default());
        }
        if old.kind == Kind::SwitchoverFromKafka {
            records.extend(from_kafka::cancel(image, &mut old, deciding.wall_ms).unwrap_or_default());
        }
        (old.progress.state, old.progress.reason) = (State::Cancelled, Some(why.described()));
        records.extend(store(image, &mut old, deciding.wall_ms));
    }
    records.extend(changes);
    if operation.options.fence_source && !operation.validate_only {
        records.extend(source_fence::order::given(image, &operation, may));
    }
    if room.is_ok() {
        records.extend(store(image, &mut operation, deciding.wall_ms));
    }
    if lacks_level {
        let why = format!("this cluster is below metadata level {FENCE_ORDERS_LEVEL}");
        operation.progress.reason.get_or_insert(Reason::new(ReasonCode::SourceNotFenced, why).described());
    }
    Ok(ControllerResult::new(records, operation))
}

fn require_level(image: &MetadataImage) -> Result<(), ControlError> {
    if image.metadata_level() < STORED_OPERATIONS_LEVEL {
        let why = format!(
            "this operation needs metadata level {STORED_OPERATIONS_LEVEL}. When all nodes run the new version, run \
             `kagami quorum upgrade`"
        );
        return refuse(ErrorCode::UnsupportedVersion, why);
    }
    Ok(())
}

/// Takes the first step at once, if that step needs no source.
fn begin(
    deciding: &mut Deciding<'_>,
    operation: &mut MirrorOperation,
    may: May<'_>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let image = deciding.image;
    require_fitting_mode(image, known(image, &operation.mirror)?, operation)?;
    require_fitting_sync(image, operation, may)?;
    replaced_by(image, operation)?;
    if unsaved::is_meant(image, operation) {
        return unsaved::consent(deciding, operation);
    }
    if is_switchover(operation.kind) {
        return switchover::begin(deciding, operation, may);
    }
    if operation.kind == Kind::SwitchoverFromKafka {
        return from_kafka::begin(deciding, operation);
    }
    if leads_to_kafka(operation.kind) {
        return to_kafka::begin(deciding, operation);
    }
    // What the controller would refuse after the check, it refuses now.
    let knows_topics = !(operation.is_all && matches!(operation.kind, Kind::Add | Kind::Failback));
    let changes = if knows_topics { changes::of(deciding, operation, may)? } else { Vec::new() };
    if let Next::Propose(proposal) = next(operation, image, &Observed::default()) {
        let is_applied = proposal.apply && !operation.validate_only;
        operation.progress = proposal.progress;
        return Ok(if is_applied { changes } else { Vec::new() });
    }
    if operation.configs.keys().any(|key| mirror_config_def(key).is_some_and(|def| def.sensitive)) {
        let why = "the brokers must first check what this change would delete, and the cluster stores no secret for \
                   that wait. Change the secrets in a separate request";
        return Err(Refusal::new(ErrorCode::InvalidRequest, why));
    }
    // Without that topic, no broker coordinates the mirror.
    Ok(needed_state_topic(image, deciding.settings, deciding.random)?)
}

/// A driver that has missed a step, or the end, changes nothing.
pub fn take_step(
    deciding: &mut Deciding<'_>,
    mirror: &str,
    mut proposal: StepProposal,
) -> Result<Vec<MetadataRecord>, ControlError> {
    if proposal.id.is_nil() {
        return to_kafka::take_new_topics(deciding, &proposal, mirror);
    }
    let (image, wall_ms) = (deciding.image, deciding.wall_ms);
    let current =
        image.operations.get(proposal.id).filter(|old| old.is_running() && old.revision == proposal.follows);
    let Some(current) = current else {
        return refuse(
            ErrorCode::InvalidUpdateVersion,
            "the operation has left the step that this proposal follows",
        );
    };
    if let Some(mut refusing) = late_topics::with_refusals(image, deciding.settings, current, &proposal) {
        return Ok(store(image, &mut refusing, wall_ms));
    }
    let at_kafka = to_kafka::of_step(deciding, current, &proposal)?;
    let mut operation = MirrorOperation { progress: proposal.progress, ..MirrorOperation::clone(current) };
    if let Some(topics) = proposal.topics {
        operation.topics = topics;
    }
    if (operation.kind, operation.progress.step) == (Kind::SwitchoverSource, Step::Ready)
        && operation.is_running()
        && let Err(refusal) = require_fitting_sync(image, &operation, &|_, _| true)
    {
        let progress = &mut operation.progress;
        progress.state = State::Failed;
        (progress.error_code, progress.reason) = (refusal.code.code(), Some(refusal.reason.described()));
    }
    late_topics::widen_fence(image, deciding.settings, &mut operation, proposal.fence.as_mut());
    let mut records = Vec::new();
    if let Some(fence) = &proposal.fence {
        records = switchover::change_fence(image, &operation, fence, wall_ms)?;
    }
    records.extend(at_kafka);
    records.extend(late_topics::free_unsealed(image, current, &operation));
    records.extend(late_topics::forget_vanished(image, current, &operation));
    if proposal.apply {
        late_topics::name_staying(image, deciding.settings, &mut operation);
        records.extend(inheritance::vet(deciding, &mut operation));
    } else if current.progress.inheritance.is_none() {
        // The checks that follow count on these keys.
        inheritance::vet(deciding, &mut operation);
    }
    if operation.kind == Kind::SwitchoverToKafka {
        note_pause(image, current, &mut operation, wall_ms);
    }
    if proposal.apply && operation.kind == Kind::SwitchoverToKafka {
        records.extend(to_kafka::copy_again(deciding, &operation, &proposal.replaced)?);
    } else if proposal.apply {
        // The start has checked the rights.
        match changes::of(deciding, &operation, &|_, _| true) {
            Ok(changes) => records.extend(changes),
            Err(Refusal { code, reason }) if current.progress.step == Step::Checking => {
                let progress = &mut operation.progress;
                (progress.state, progress.step) = (State::Failed, Step::Checking);
                (progress.error_code, progress.reason) = (code.code(), Some(reason.described()));
                records.clear();
            }
            Err(refusal) => return refuse(refusal.code, refusal.reason.detail),
        }
    }
    if operation.validate_only {
        records.clear();
    }
    history::renumber(image, &mut records);
    records.extend(store(image, &mut operation, wall_ms));
    Ok(records)
}

/// The seal ends the pause that the fence has begun. Both times are of the controller's clock.
fn note_pause(
    image: &MetadataImage,
    before: &MirrorOperation,
    operation: &mut MirrorOperation,
    wall_ms: i64,
) {
    let seals = before.progress.step != Step::Sealed && operation.progress.step == Step::Sealed;
    let fence = operation.topics.iter().find_map(|topic| image.fences.get(&TopicId(topic.topic_id)));
    if let Some((fence, preview)) = fence.filter(|_| seals).zip(operation.progress.preview.as_mut()) {
        preview.pause_ms = wall_ms.saturating_sub(fence.since_ms).max(-1);
    }
}

/// An operation that has ended stays as it is.
pub fn cancel(deciding: &mut Deciding<'_>, mut operation: MirrorOperation) -> Decided {
    if !operation.is_running() || settled(&operation, deciding.image).is_some() {
        return Ok(ControllerResult::unchanged(operation));
    }
    let undone = match operation.kind {
        kind if is_switchover(kind) => {
            Some(switchover::cancel(deciding.image, &mut operation, deciding.wall_ms)?)
        }
        kind if leads_to_kafka(kind) => Some(to_kafka::cancel(deciding, &mut operation)?),
        Kind::SwitchoverFromKafka => {
            Some(from_kafka::cancel(deciding.image, &mut operation, deciding.wall_ms)?)
        }
        _ => None,
    };
    if let Some(mut records) = undone {
        records.extend(store(deciding.image, &mut operation, deciding.wall_ms));
        return Ok(ControllerResult::new(records, operation));
    }
    let way_out = match operation.progress.step {
        Step::Checking => {
            (operation.progress.state, operation.progress.reason) = (State::Cancelled, None);
            let records = store(deciding.image, &mut operation, deciding.wall_ms);
            return Ok(ControllerResult::new(records, operation));
        }
        Step::Releasing => "when the topics take writes, an undo makes them copies again",
        _ => "the topics are read-only already. A failover makes them writable again",
    };
    Err(Reason::new(ReasonCode::TooLateToCancel, way_out).into())
}

/// Ends the operations whose leaders are done, and the dry runs whose time is over.
pub fn settle(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let ended = image.operations.running().filter_map(|running| {
        let progress = settled(running, image).or_else(|| room::expired(running, wall_ms))?;
        Some(MirrorOperation { progress, ..MirrorOperation::clone(running) })
    });
    ended.flat_map(|mut operation| store(image, &mut operation, wall_ms)).collect()
}

/// The record of a changed operation. At its end, its entries in the history get their result.
pub fn store(image: &MetadataImage, operation: &mut MirrorOperation, wall_ms: i64) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    operation.revision = image.offset.next().0;
    if !role::keeps_roles(image) {
        // The source of a switchover has read it from a copy at a higher level.
        operation.progress.role_change = Default::default();
    }
    operation.progress.sync = claim_of_operation(image, operation, operation.progress.state);
    if !operation.is_running() {
        operation.ended_ms = Some(wall_ms);
        operation.consent.up_to = None;
        operation.configs = request::kept_configs(operation);
        // The command of a drill goes on with the test, and tells the result of the whole drill.
        if !operation.validate_only && (operation.kind != Kind::Drill || operation.note.verb.is_empty()) {
            let is_done = operation.progress.state == State::Done;
            let result = if is_done { CommandResult::Done } else { CommandResult::Failed };
            records = history::finished(image, operation, result, wall_ms);
        }
        records.extend(switchover::restart_patterns(image, operation));
    }
    records.extend(late_topics::free_waiting(image, operation));
    records.push(MetadataRecord::MirrorOperation { operation: Arc::new(operation.clone()) });
    records
}
