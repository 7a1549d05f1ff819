//! The life of a stored operation, such as a failover, a failback or a switchover (ADR 58).
//!
//! These changes take several steps, and must finish although their client or a node dies. So an *operation* is a
//! metadata record. Its *driver* is the broker that coordinates the mirror: it asks the other cluster, and proposes
//! each step. A switchover is two operations with one id, one in each cluster, and each reads the other's progress. The
//! source fences its topics, the copy confirms that it has all records, the source makes the fence permanent, and the
//! copy takes over. `sides` explains the fences.
//!
//! `request` validates a request, `conflicts` and `limits` admit it, and `store` writes its record. This file starts,
//! advances, cancels and ends it, and `kinds` has what differs for each kind. `changes`, `switchover` and `to_kafka`
//! are shared by several kinds. `joining_topics` and `inheritance` handle new topics and the reverse mirror's configs.
//!
//! The invariant: a step is committed together with its effect, and only if it follows the operation's present
//! revision. So a deposed driver changes nothing (rules.md#operations-finish).

pub mod changes;
mod conflicts;
mod context;
#[cfg(test)]
mod from_kafka_tests;
mod inheritance;
pub(super) mod joining_topics;
pub(super) mod kinds;
mod limits;
mod request;
mod revocations;
mod salvage_waiver;
#[cfg(test)]
mod source_change_tests;
pub(super) mod store;
mod switchover;
#[cfg(test)]
mod tests;
mod to_kafka;
#[cfg(test)]
mod to_kafka_tests;

use common::metadata::operations::{Kind, MirrorOperation, State, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::settled;
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use kagami_mirror::sides::role;
use kagami_mirror::synchronous::witness::manual::Claimed;
use protocol::ErrorCode;
use protocol::mirror::operations::{FenceRule, StepProposal};

use self::conflicts::{replaced_by, require_fitting_mode, require_fitting_sync};
use self::context::asker_of;
pub use self::context::{Decided, Deciding};
use self::kinds::procedure;
pub use self::request::{requested, require_rights};
pub use self::store::find;
use self::store::store;
use super::history;
use super::lookup::known;
use super::permissions::May;
use super::sides::{detachment, source_fence};
use super::synchronous::operators::admit_failover;
use crate::control::result::{ControlError, ControllerResult, refuse};

/// `operation` comes from [`requested`].
pub fn start(deciding: &mut Deciding<'_>, operation: MirrorOperation, may: May<'_>) -> Decided {
    start_claimed(deciding, operation, may, None)
}

/// As [`start`], after a claim at the witness.
pub fn start_claimed(
    deciding: &mut Deciding<'_>,
    mut operation: MirrorOperation,
    may: May<'_>,
    claimed: Claimed,
) -> Decided {
    let (image, kind) = (deciding.image, procedure(operation.kind));
    let fence_rule = std::mem::take(&mut operation.options.fence_rule);
    // The source may have answered only one of two tries of a request.
    if fence_rule == FenceRule::UnlessLeadersAnswer
        && let Some(earlier) = image.operations.get(operation.id).filter(|earlier| !earlier.validate_only)
    {
        operation.options.fence_source = earlier.options.fence_source;
    }
    revocations::drop_unsupported(deciding, &mut operation);
    let warning = kind.drop_unsupported(image, &mut operation);
    if let Some(earlier) = request::repeated(image, &operation)? {
        return Ok(ControllerResult::unchanged(earlier));
    }
    operation.started_ms = deciding.wall_ms;
    if operation.is_all {
        kind.select_all(image, &mut operation);
    }
    request::complete(image, &mut operation);
    require_rights(image, &operation, may)?;
    operation.progress.role_change = role::change::of_switchover(image, &operation);
    detachment::require_allowed(image, &operation)?;
    require_fitting_mode(image, known(image, &operation.mirror)?, &operation)?;
    require_fitting_sync(image, &operation, may)?;
    replaced_by(image, &operation)?;
    revocations::admit(deciding, &operation, may)?;
    let mut changes = kind.start(deciding, &mut operation, may)?;
    if operation.kind == Kind::Failover {
        admit_failover(image, &mut operation, claimed, &mut changes)?;
        revocations::apply(deciding, &operation, &mut changes);
    }
    // An undo needs the source, which must not be fenced at the moment in which it answers.
    if fence_rule == FenceRule::Withdraw || operation.kind == Kind::Undo {
        changes.extend(source_fence::withdraw(image, &operation, &asker_of(&operation), deciding.wall_ms)?);
        history::renumber(image, &mut changes);
    }
    let room = limits::require(image, &operation);
    if kind.must_be_stored() {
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
        records.extend(procedure(old.kind).give_way(deciding, &mut old));
        (old.progress.state, old.progress.reason) = (State::Cancelled, Some(why.described()));
        records.extend(store(image, &mut old, deciding.wall_ms));
    }
    records.extend(changes);
    if room.is_ok() {
        records.extend(store(image, &mut operation, deciding.wall_ms));
    }
    if let Some(warning) = warning {
        operation.progress.reason.get_or_insert(warning.described());
    }
    Ok(ControllerResult::new(records, operation))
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
    let kind = procedure(current.kind);
    if let Some(mut refusing) = kind.reject_step(deciding, current, &proposal) {
        return Ok(store(image, &mut refusing, wall_ms));
    }
    let at_kafka = to_kafka::of_step(deciding, current, &proposal)?;
    let progress = std::mem::take(&mut proposal.progress);
    let mut operation = MirrorOperation { progress, ..MirrorOperation::clone(current) };
    if let Some(topics) = proposal.topics.take() {
        operation.topics = topics;
    }
    let of_kind = kind.step(deciding, current, &mut operation, &mut proposal)?;
    let mut records = Vec::new();
    if let Some(fence) = &proposal.fence {
        records = switchover::change_fence(image, &operation, fence, wall_ms)?;
    }
    records.extend(at_kafka);
    records.extend(of_kind);
    if proposal.apply {
        records.extend(inheritance::vet(deciding, &mut operation));
    } else if current.progress.inheritance.is_none() {
        // The checks that follow count on these keys.
        inheritance::vet(deciding, &mut operation);
    }
    if proposal.apply {
        // The start has checked the rights.
        match kind.apply(deciding, &operation, &|_, _| true) {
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
    if current.progress.step != Step::Releasing && operation.progress.step == Step::Releasing {
        revocations::apply(deciding, &operation, &mut records);
    }
    // The copies make the image forget these ACLs. The status needs them to name those that come back from Kafka.
    if proposal.apply && operation.kind == Kind::SwitchoverToKafka {
        let deleted = image.deleted_here.acls_of(&operation.mirror).cloned();
        records
            .extend(deleted.map(|acl| MetadataRecord::DeletedAcl { mirror: operation.mirror.clone(), acl }));
    }
    if operation.validate_only {
        records.clear();
    }
    history::renumber(image, &mut records);
    records.extend(store(image, &mut operation, wall_ms));
    Ok(records)
}

/// An operation that has ended stays as it is.
pub fn cancel(deciding: &mut Deciding<'_>, mut operation: MirrorOperation) -> Decided {
    if !operation.is_running() || settled(&operation, deciding.image).is_some() {
        return Ok(ControllerResult::unchanged(operation));
    }
    let mut records = procedure(operation.kind).cancel(deciding, &mut operation)?;
    records.extend(store(deciding.image, &mut operation, deciding.wall_ms));
    Ok(ControllerResult::new(records, operation))
}

/// Ends the operations whose leaders are done, and the dry runs whose time is over.
pub fn settle(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let ended = image.operations.running().filter_map(|running| {
        let progress = settled(running, image).or_else(|| limits::expired(running, wall_ms))?;
        Some(MirrorOperation { progress, ..MirrorOperation::clone(running) })
    });
    ended.flat_map(|mut operation| store(image, &mut operation, wall_ms)).collect()
}
