//! PURE: the checks before a mirror switches to another source with the same topics, as a third site does after a
//! failover (ADR 92). The copies keep what both logs share. Losing the rest needs consent, as in `addition`.

use common::config::mirror::synchronous::{configs_for_off, mode_of};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::mirror_mode::refusal_in_pause;
use common::metadata::operations::{Kind, MirrorOperation, OperationTopic};
use common::metadata::synchronous::SyncMode;
use protocol::ErrorCode;
use protocol::mirror::plan_mirror::PlannedTopic;

use super::end::first_uncut;
use crate::reason::{Reason, ReasonCode, Refusal};
use crate::sides::direction::{self, FORKS, Force};

/// A copy whose topic the old source has deleted stays as it is.
pub fn is_taken(topic: &TopicImage, mirror: &str) -> bool {
    topic.is_copy_in(mirror) && !topic.is_orphan_in(mirror)
}

/// In the order of their names.
pub fn topics(image: &MetadataImage, mirror: &str) -> Vec<OperationTopic> {
    let all = image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id));
    all.filter(|topic| is_taken(topic, mirror))
        .map(|topic| OperationTopic { name: topic.name.to_string().into(), topic_id: topic.id.0 })
        .collect()
}

/// Whether the mirror has a source, and that is not the cluster with this id. An empty id names no cluster.
pub fn is_other_source(image: &MetadataImage, mirror: &str, cluster_id: &str) -> bool {
    let source = image.mirrors.get(mirror).and_then(|known| known.source_cluster_id.as_deref());
    !cluster_id.is_empty() && source.is_some_and(|source| source != cluster_id)
}

/// False for a repetition, which only gives its consent to the partitions that still wait.
pub fn is_due(operation: &MirrorOperation, image: &MetadataImage) -> bool {
    operation.kind == Kind::ChangeSource
        && is_other_source(image, &operation.mirror, &operation.options.source_cluster_id)
}

/// What the metadata alone says against the operation.
pub fn require_possible(operation: &MirrorOperation, image: &MetadataImage) -> Result<(), Refusal> {
    let (name, new_source) = (&*operation.mirror, operation.options.source_cluster_id.as_str());
    let Some(mirror) = image.mirrors.get(name) else {
        return Err(Refusal::new(ErrorCode::UnknownMirror, format!("there is no mirror '{name}'")));
    };
    let refused = |why: &str| Reason::new(ReasonCode::Refused, why);
    let reason = if new_source.is_empty() {
        refused("a change of source needs the cluster id of the new source")
    } else if image.cluster_id.as_deref() == Some(new_source) {
        Reason::new(ReasonCode::OwnCluster, "name the cluster that took over")
    } else if mirror.source_cluster_id.is_none() {
        refused("the mirror has not reached a source yet. Change only its bootstrap.servers")
    } else if mirror.mode.pause.is_some() {
        Reason::new(ReasonCode::Paused, refusal_in_pause(name))
    } else if mirror.mode.drill.is_some() {
        Reason::new(ReasonCode::Drill, "end the drill of this mirror first, or make its failover final")
    } else if operation.topics.is_empty() {
        refused("the mirror copies no topic. Create a new mirror for the new source")
    } else if !is_due(operation, image) {
        return Ok(());
    } else if mode_of(image, name) != SyncMode::Off {
        let off = configs_for_off(image, name, " and ");
        let why = format!(
            "the new source would have to wait for this copy. First set {off}. The old source need not accept \
             that. You can set the mode again afterwards"
        );
        Reason::new(ReasonCode::TopicIsSynchronous, why)
    } else if image.borrowed.of_mirror(name).next().is_some()
        || image.pushes_of(name).any(|(_, push)| push.is_running())
    {
        refused("the mirror pushes to its old source, or has changed topic configs there. End that first")
    } else if operation.topics != topics(image, name) {
        // A copy that kept its association would go on with the new source, and nobody would compare its log.
        refused("the topics of the mirror have changed since this request began. Repeat it")
    } else {
        let unsettled = image.topics.by_id.values().find_map(|topic| unsettled(image, name, topic));
        let Some(reason) = unsettled else { return Ok(()) };
        reason
    };
    Err(reason.into())
}

/// A step of the topic that has begun with the old source, and has not ended.
fn unsettled(image: &MetadataImage, mirror: &str, topic: &TopicImage) -> Option<Reason> {
    let of = topic.mirror.as_ref().filter(|of| *of.mirror == *mirror)?;
    let was_writable =
        of.association.0 != topic.created_at.0 && !image.is_source_change(mirror, of.association);
    let reason = if of.removed {
        (0..).take(topic.partitions.len()).find(|index| !topic.is_writable(*index))?;
        Reason::new(ReasonCode::FailingOver, "wait until the topic is writable")
    } else if image.fences.contains_key(&topic.id) {
        Reason::new(ReasonCode::OperationConflict, "a switchover has not ended. Cancel it first")
    } else if was_writable && of.source_gone.is_none() && first_uncut(topic).is_some() {
        let why = "the topic may hold records that were written in this cluster. Wait until it is a copy, or fail it \
                   over";
        Reason::new(ReasonCode::Preparing, why)
    } else {
        return None;
    };
    Some(reason.of_topic(topic.name.clone()))
}

/// The chain of writers of the new source must continue the chain that the copy has from its old source.
pub(super) fn against_direction(topic: &PlannedTopic, force: Force) -> Option<Reason> {
    let reason = direction::refusal(topic, force)?;
    let (code, why) = match reason.code {
        ReasonCode::WrongDirection => {
            (ReasonCode::NewSourceIsOld, "the copy would lose what was written since then")
        }
        ReasonCode::UnknownDirection
            if direction::Direction::of_plan(topic) == direction::Direction::Forked =>
        {
            (reason.code, FORKS)
        }
        ReasonCode::UnknownDirection => (reason.code, "a cluster has no record of who took over from whom"),
        _ => return Some(reason),
    };
    let detail = format!("{why}. If production runs at the new source, force the change");
    Some(Reason { code, detail, ..reason })
}
