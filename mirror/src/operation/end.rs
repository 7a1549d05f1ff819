//! PURE: tells from the metadata whether a running operation has ended, or can never succeed. After its change it waits
//! for the partition leaders, which make their logs writable (*release*) or truncate them to begin copying (*cut*).

use std::sync::Arc;

use common::ids::{TopicId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::fences::FenceStage;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, Progress, State, Step};
use protocol::ErrorCode;
use protocol::mirror::reason::DescribedReason;

use crate::reason::{Reason, ReasonCode};
use crate::sides::role;
use crate::synchronous::settling::obstacle;

fn waits_for_leader(code: ReasonCode, topic: &TopicImage, index: usize) -> Reason {
    let detail = match topic.partitions.get(index).and_then(|partition| partition.registration.leader) {
        Some(leader) => format!("partition {index} waits for broker {leader}"),
        None => format!("partition {index} has no leader"),
    };
    Reason::new(code, detail).of_topic(topic.name.clone())
}

/// The first partition whose failover has not ended.
pub fn unreleased(operation: &MirrorOperation, image: &MetadataImage) -> Option<Reason> {
    operation.topics.iter().find_map(|asked| {
        let topic = image.topic(asked.name.as_str()).filter(|topic| topic.is_failover_accepted())?;
        let index = (0..).take(topic.partitions.len()).position(|index| !topic.is_writable(index))?;
        let mut waits = waits_for_leader(ReasonCode::FailingOver, topic, index);
        if image.chain_to_load(TopicIdPartition::new(topic.id, index as i32)).is_some() {
            waits.detail +=
                ", and its backup is not loaded yet. `kagami status` shows whether the download can go on";
        }
        obstacle(image, topic).or(Some(waits))
    })
}

pub(super) fn first_uncut(topic: &TopicImage) -> Option<usize> {
    topic.partitions.iter().position(|partition| partition.mirror.preparing_cut.is_none())
}

/// Whether an operation of this kind has made the topic a copy, and a leader has yet to cut it.
pub fn awaits_cut_of(kind: Kind, image: &MetadataImage, topic: &TopicImage) -> bool {
    let Some(copy) = topic.mirror.as_ref().filter(|of| !of.removed) else { return false };
    let has_made_copy = |operation: &Arc<MirrorOperation>| {
        (operation.kind, operation.progress.step) == (kind, Step::Preparing)
            // An operation that has ended before this association is of an earlier copy.
            && operation.revision >= copy.association.0
            && operation.topics.iter().any(|asked| asked.topic_id == topic.id.0)
    };
    image.operations.iter().any(has_made_copy) && first_uncut(topic).is_some()
}

/// The first partition that lacks its PREPARING cut.
pub fn unprepared(operation: &MirrorOperation, image: &MetadataImage) -> Option<Reason> {
    let uncut = operation.topics.iter().find_map(|asked| match image.topic(asked.name.as_str()) {
        Some(topic) => Some(waits_for_leader(ReasonCode::Preparing, topic, first_uncut(topic)?)),
        None => Some(
            Reason::new(ReasonCode::Preparing, "the topic is not here yet").of_topic(asked.name.as_str()),
        ),
    });
    let unwithdrawn = || {
        let why =
            role::asking::unwithdrawn(image, &operation.mirror).filter(|_| operation.kind == Kind::Undo)?;
        Some(Reason::new(ReasonCode::WaitsForPeer, why))
    };
    uncut
        .or_else(|| crate::sides::borrowed_configs::unreturned(operation, image))
        .or_else(unwithdrawn)
        .or_else(|| crate::sides::source_fence::unlifted(operation, image))
}

/// Why the topics will never all be copies.
fn lost_copy(operation: &MirrorOperation, image: &MetadataImage) -> Option<(State, Reason)> {
    operation.topics.iter().map(|asked| asked.name.as_str()).find_map(|name| match image.topic(name) {
        Some(topic) if topic.is_copy_in(&operation.mirror) => {
            topic.mirror.as_ref()?.source_gone?;
            first_uncut(topic)
                .map(|_| (State::Failed, Reason::new(ReasonCode::SourceDeleted, "").of_topic(name)))
        }
        None if image.pending_mirror_topics.get(name) == Some(&operation.mirror) => None,
        _ => Some((
            State::Cancelled,
            Reason::new(ReasonCode::Replaced, "the topic has left the mirror").of_topic(name),
        )),
    })
}

/// A topic that was released long ago can still refuse writes, because a switchover has fenced it since then.
fn sealed(operation: &MirrorOperation, image: &MetadataImage) -> Option<(State, Reason)> {
    let mut topics = operation.topics.iter().filter(|_| operation.kind == Kind::Failover);
    let topic =
        topics.find(|topic| image.fence_stage(TopicId(topic.topic_id)) == Some(FenceStage::Permanent))?;
    let why = "a switchover keeps the topic read-only, and a failover lifts no fence. If the other cluster is lost, \
               start an unfence";
    Some((State::Failed, Reason::new(ReasonCode::OperationConflict, why).of_topic(topic.name.as_str())))
}

/// Names the first topic that a drill of all topics has left out, and counts the others.
pub(super) fn left_out(operation: &MirrorOperation, image: &MetadataImage) -> Option<DescribedReason> {
    if operation.kind != Kind::Drill || !operation.is_all {
        return None;
    }
    let topics = image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id));
    let mut orphans = topics.filter(|topic| topic.is_orphan_in(&operation.mirror));
    let first = Reason::new(ReasonCode::LeftOutOfDrill, "").of_topic(orphans.next()?.name.clone());
    Some(DescribedReason { more: i32::try_from(orphans.count()).unwrap_or(i32::MAX), ..first.described() })
}

/// The end of a running operation, if the image shows that end.
pub fn settled(operation: &MirrorOperation, image: &MetadataImage) -> Option<Progress> {
    let is_switchover = matches!(
        operation.kind,
        Kind::SwitchoverSource | Kind::SwitchoverCopy | Kind::Unfence | Kind::SwitchoverFromKafka
    );
    let failure = match operation.progress.step {
        Step::Releasing if unreleased(operation, image).is_none() => sealed(operation, image),
        Step::Preparing => match lost_copy(operation, image) {
            None if unprepared(operation, image).is_some() => return None,
            lost => lost,
        },
        Step::Checking if !is_switchover && !image.mirrors.contains_key(&operation.mirror) => {
            Some((State::Cancelled, Reason::new(ReasonCode::Replaced, "the mirror was deleted")))
        }
        _ => return None,
    };
    let (state, reason) = failure.map_or((State::Done, None), |(state, why)| (state, Some(why.described())));
    let reason = reason.or_else(|| left_out(operation, image));
    let error = if state == State::Failed { ErrorCode::InvalidRequest } else { ErrorCode::None };
    Some(Progress { state, reason, error_code: error.code(), ..operation.progress.clone() })
}
