//! Lets a switchover of a whole mirror also fence and move the topics that are created meanwhile and match the mirror's
//! patterns (rules.md#patterns-are-covered). It takes only topics on which its client has the permissions for that.

use std::collections::HashSet;

use common::config::mirror::topics::StandingPatterns;
use common::ids::TopicId;
use common::metadata::fences::{Fence, FenceStage};
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic, Step};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::dry_run::stored;
use kagami_mirror::operation::switchover::{named, standings};
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::covered_topics::{
    fits_at_source, fitting_at_source, means_whole_mirror, patterns_of_switchover,
};
use protocol::mirror::AlterFenceRequest;
use protocol::mirror::alter_fence::FenceAction;
use protocol::mirror::operations::StepProposal;
use protocol::mirror::patterns::Coverage;
use protocol::mirror::preview::PreviewReason;
use uuid::Uuid;

use super::request::require_rights;
use super::store::store;
use super::switchover::can_be_fenced;
use crate::control::mirror::lookup::copied;
use crate::control::mirror::permissions::{May, rights_of};
use crate::control::mirror::sides::coverage::{lifted, patterns_of, waiting};
use crate::control::mirror::synchronous::refusals::require_held_only_for_source;
use crate::control::settings::ControlSettings;
use crate::control::tier::configs::forget_pending;

/// Each new topic makes the copy compare the logs again. So only those join that are created in this first part of the
/// longest pause, and a client that keeps creating topics cannot make the switchover fail.
const PARTS_OF_THE_PAUSE: u64 = 3;

fn ids(topics: &[OperationTopic]) -> HashSet<Uuid> {
    topics.iter().map(|topic| topic.topic_id).collect()
}

pub(super) fn listed(topic: &TopicImage) -> OperationTopic {
    OperationTopic { name: topic.name.to_string().into(), topic_id: topic.id.0 }
}

fn is_permitted(
    image: &MetadataImage,
    settings: &ControlSettings,
    operation: &MirrorOperation,
    topic: OperationTopic,
) -> bool {
    may_move(image, operation, topic, &rights_of(image, settings, &operation.principal, &operation.address))
}

fn may_move(image: &MetadataImage, operation: &MirrorOperation, topic: OperationTopic, may: May<'_>) -> bool {
    let mut alone = MirrorOperation {
        mirror: operation.mirror.clone(),
        kind: operation.kind,
        topics: vec![topic],
        ..Default::default()
    };
    (alone.consent.recopy, alone.consent.no_salvage) =
        (operation.consent.recopy, operation.consent.no_salvage);
    require_rights(image, &alone, may).is_ok()
}

/// At the copy, for a switchover that begins: the copies that its patterns take, whether its list has them or not. The
/// command made that list before its checks, and the mirror has gone on adding topics.
pub fn joining<'a>(image: &'a MetadataImage, operation: &MirrorOperation, may: May<'_>) -> Vec<&'a str> {
    let filter = patterns_of_switchover(image, &operation.mirror).filter(|_| means_whole_mirror(operation));
    let Some(patterns) = filter.as_ref().and_then(StandingPatterns::of) else { return Vec::new() };
    let topics = image.topics.by_id.values().filter(|topic| {
        topic.is_copy_in(&operation.mirror)
            && patterns.fits(&topic.name)
            && may_move(image, operation, listed(topic), may)
    });
    topics.map(|topic| &*topic.name).collect()
}

/// At the copy, for an operation that begins.
pub(super) fn coverage(image: &MetadataImage, operation: &MirrorOperation) -> Option<Coverage> {
    let patterns = patterns_of_switchover(image, &operation.mirror).filter(|_| !operation.validate_only)?;
    let own = ids(&operation.topics);
    let is_whole = means_whole_mirror(operation)
        || copied(image, &operation.mirror)
            .all(|topic| own.contains(&topic.id.0) || topic.is_orphan_in(&operation.mirror));
    is_whole.then(|| Coverage { patterns, ..Default::default() })
}

/// At the copy. `Some`: the proposal adds a topic without a permission. This operation is stored in its place, and its
/// driver goes on without that topic.
pub(super) fn with_refusals(
    image: &MetadataImage,
    settings: &ControlSettings,
    current: &MirrorOperation,
    proposal: &StepProposal,
) -> Option<MirrorOperation> {
    let proposed = proposal.topics.as_ref()?;
    let own = ids(&current.topics);
    let added = proposed.iter().filter(|topic| !own.contains(&topic.topic_id));
    let refused = added.filter(|topic| !is_permitted(image, settings, current, (*topic).clone()));
    let refused = Vec::from_iter(refused.map(|topic| topic.topic_id));
    if refused.is_empty() {
        return None;
    }
    let mut operation = current.clone();
    operation.progress.coverage.as_mut()?.refused.extend(refused);
    Some(operation)
}

/// At the source: why the switchover cannot stop a fitting topic.
fn obstacle(
    image: &MetadataImage,
    settings: &ControlSettings,
    switchover: &MirrorOperation,
    topic: &TopicImage,
) -> Option<&'static str> {
    let is_busy = image.fences.contains_key(&topic.id)
        || image.drilled_by(topic).is_some()
        || !can_be_fenced(image, topic)
        || require_held_only_for_source(image, topic, &switchover.mirror).is_err();
    if is_busy {
        return Some("it has another switchover, a drill, a push or another synchronous copy");
    }
    (!is_permitted(image, settings, switchover, listed(topic)))
        .then_some("the user who has started the switchover lacks a permission on it")
}

fn add(switchover: &mut MirrorOperation, late: Vec<OperationTopic>) {
    switchover.topics.extend(late.iter().cloned());
    if let Some(coverage) = &mut switchover.progress.coverage {
        coverage.late.extend(late);
    }
}

/// At the source, in the commit that sets the fence: the fitting topics that have come since the start.
pub(super) fn widen_fence(
    image: &MetadataImage,
    settings: &ControlSettings,
    switchover: &mut MirrorOperation,
    change: Option<&mut AlterFenceRequest>,
) {
    let Some(request) =
        change.filter(|request| switchover.is_running() && request.action == FenceAction::Set)
    else {
        return;
    };
    let (Some(patterns), own) = (patterns_of(switchover), ids(&switchover.topics)) else { return };
    let late = fitting_at_source(image, &patterns)
        .into_iter()
        .filter(|topic| !own.contains(&topic.id.0) && obstacle(image, settings, switchover, topic).is_none());
    let late = Vec::from_iter(late.map(listed));
    request.topics.extend(named(&standings(image, &late)));
    add(switchover, late);
}

/// At the source, in the commit of the first seal: the late topics that stay take writes again.
pub(super) fn free_unsealed(
    image: &MetadataImage,
    before: &MirrorOperation,
    switchover: &MirrorOperation,
) -> Vec<MetadataRecord> {
    let seals = (before.progress.step, switchover.progress.step) == (Step::Fenced, Step::Sealed);
    let Some(coverage) = before.progress.coverage.as_ref().filter(|_| seals) else { return Vec::new() };
    let sealed = ids(&switchover.topics);
    let staying = coverage.late.iter().filter(|topic| !sealed.contains(&topic.topic_id));
    lifted(staying.map(|topic| TopicId(topic.topic_id)).filter(|id| image.fences.contains_key(id)))
}

/// The mirror stops waiting for the arriving topics that a failback has given up.
pub(super) fn forget_vanished(
    image: &MetadataImage,
    before: &MirrorOperation,
    failback: &MirrorOperation,
) -> Vec<MetadataRecord> {
    let is_due = before.progress.step == Step::Preparing;
    let Some(coverage) = before.progress.coverage.as_ref().filter(|_| is_due) else { return Vec::new() };
    let kept = ids(&failback.topics);
    let vanished = coverage.late.iter().filter(|topic| !kept.contains(&topic.topic_id));
    vanished
        .map(|topic| topic.name.as_str())
        .filter(|name| image.pending_mirror_topics.get(*name) == Some(&before.mirror))
        .flat_map(|name| forget_pending(image, name))
        .collect()
}

/// The switchovers at this source that cover patterns, and have set their fence.
pub fn fencing(image: &MetadataImage) -> impl Iterator<Item = &MirrorOperation> {
    image.operations.running().map(|switchover| &**switchover).filter(|switchover| {
        switchover.kind == Kind::SwitchoverSource
            && switchover.progress.coverage.is_some()
            && matches!(switchover.progress.step, Step::Fenced | Step::Sealed | Step::Cancelling)
    })
}

/// At the source, for a batch that creates or deletes topics. `after` has that batch. A change of a switchover gives it
/// a new revision, so the controller refuses a seal that was decided before.
pub fn follow(
    image: &MetadataImage,
    after: &MetadataImage,
    settings: &ControlSettings,
    wall_ms: i64,
    created: &[TopicId],
) -> Vec<MetadataRecord> {
    let mut free = Vec::from_iter(created.iter().filter_map(|id| after.topic_by_id(*id)));
    let mut records = Vec::new();
    for running in fencing(image) {
        let exists = |topic: &OperationTopic| after.topic_by_id(TopicId(topic.topic_id)).is_some();
        let fence = running.topics.iter().find_map(|topic| after.fences.get(&TopicId(topic.topic_id)));
        // Without its fence the switchover is about to fail.
        let (Some(fence), Some(patterns)) = (fence, patterns_of(running)) else { continue };
        let new = Vec::from_iter(free.extract_if(.., |topic| {
            fits_at_source(&patterns, topic) && obstacle(after, settings, running, topic).is_none()
        }));
        let pause_ms = running.options.duration_ms.unsigned_abs();
        let is_in_time = running.progress.step == Step::Fenced
            && wall_ms.abs_diff(fence.since_ms) < pause_ms / PARTS_OF_THE_PAUSE;
        let (joins, version) = (is_in_time && !new.is_empty(), after.offset);
        let set = |topic_id: TopicId, fence: Fence| MetadataRecord::Fence { topic_id, fence: Some(fence) };
        if !joins {
            let waiting =
                Fence { stage: FenceStage::Closing, version, ticket: None, until_ms: None, ..fence.clone() };
            records.extend(new.iter().map(|topic| set(topic.id, waiting.clone())));
            if running.topics.iter().all(exists) {
                continue;
            }
        }
        let mut switchover = running.clone();
        switchover.topics.retain(exists);
        if let Some(coverage) = &mut switchover.progress.coverage {
            coverage.late.retain(exists);
        }
        if joins {
            let fenced = switchover.topics.iter().map(|topic| TopicId(topic.topic_id));
            let fenced =
                fenced.filter(|id| after.fences.get(id) == Some(fence)).chain(new.iter().map(|it| it.id));
            records.extend(fenced.map(|id| set(id, Fence { version, ..fence.clone() })));
            add(&mut switchover, new.iter().map(|topic| listed(topic)).collect());
        }
        records.extend(store(image, &mut switchover, wall_ms));
    }
    records
}

/// At the source, in the commit that makes its topics copies: the plan names each fitting topic that stays.
pub(super) fn name_staying(
    image: &MetadataImage,
    settings: &ControlSettings,
    switchover: &mut MirrorOperation,
) {
    let is_due = switchover.progress.step == Step::Preparing;
    let Some(patterns) = patterns_of(switchover).filter(|_| is_due) else { return };
    let (moved, waiting) =
        (ids(&switchover.topics), HashSet::<TopicId>::from_iter(waiting(image, switchover)));
    let staying =
        fitting_at_source(image, &patterns).into_iter().filter(|topic| !moved.contains(&topic.id.0));
    let staying = Vec::from_iter(staying.map(|topic| {
        let why = match waiting.contains(&topic.id) {
            true => "it was created too late in the switchover",
            false => obstacle(image, settings, switchover, topic)
                .unwrap_or("the other cluster has not taken it, or it would have lost records as a copy"),
        };
        let reason = Reason::new(ReasonCode::TopicStays, why).of_topic(topic.name.clone());
        PreviewReason { reason: reason.described(), may_pass: false }
    }));
    let mut plan = switchover.progress.plan.take().unwrap_or_default();
    // The check before the fence has named each topic that the switchover lacked then.
    plan.reasons.retain(|one| {
        let topic = one.reason.topic.as_deref().and_then(|name| image.topic(name));
        *one.reason.code != *ReasonCode::TopicStays.name()
            || !topic.is_some_and(|topic| fits_at_source(&patterns, topic))
    });
    plan.reasons = [staying, plan.reasons].concat();
    let left_out = plan.left_out;
    let plan = switchover.progress.plan.insert(stored(plan));
    plan.left_out = plan.left_out.saturating_add(left_out);
}
