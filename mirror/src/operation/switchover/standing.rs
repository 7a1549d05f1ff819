//! PURE: the state of a switchover's topics in one cluster, and the view of it that the other side reads.

use common::metadata::MetadataImage;
use common::metadata::fences::Fence;
use common::metadata::operations::{OperationTopic, Progress};
use protocol::StrBytes;
use protocol::messages::TopicName;
use protocol::mirror::alter_fence::{DescribedFence, LONGEST_NAME, LastMirror, TopicStanding, TopicToFence};
use protocol::mirror::describe_drain::{SwitchoverQuestion, SwitchoverView};
use protocol::mirror::patterns::Coverage;

use crate::sides::role::last_mirror;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn standing(image: &MetadataImage, name: &StrBytes, topic_id: uuid::Uuid) -> TopicStanding {
    let absent = TopicStanding { name: TopicName(name.clone()), topic_id, ..Default::default() };
    let Some(topic) = image.topic(name.as_str()).filter(|topic| topic.id.0 == topic_id) else {
        return absent;
    };
    let epochs = topic.partitions.iter().map(|partition| partition.registration.leader_epoch.0);
    let mirror = topic.mirror.as_ref().filter(|of| !of.removed).and_then(|of| image.mirrors.get(&of.mirror));
    let partitions = topic.partitions.len() as i32;
    TopicStanding {
        partitions,
        highest_leader_epoch: epochs.max().unwrap_or(-1),
        released: (0..partitions).all(|index| topic.is_writable(index)),
        copied_from: mirror.map(|mirror| text(mirror.source_cluster_id.as_deref().unwrap_or_default())),
        fence: image.fences.get(&topic.id).map(Fence::described),
        drilled_by: image.drilled_by(topic).map(text),
        last_mirror: last_mirror(image, topic).map(|(name, source)| LastMirror {
            name: text(name),
            source_cluster_id: text(source),
            is_detached: image.is_detached(name) || topic.mirror.as_ref().is_some_and(|of| of.was_detached),
        }),
        ..absent
    }
}

pub fn standings(image: &MetadataImage, topics: &[OperationTopic]) -> Vec<TopicStanding> {
    topics.iter().map(|topic| standing(image, &topic.name, topic.topic_id)).collect()
}

/// What the other cluster may know. Reasons and losses stay here, because they can name any topic.
pub fn view(
    image: &MetadataImage,
    asked: &SwitchoverQuestion,
    may_read: impl Fn(&str) -> bool,
) -> SwitchoverView {
    let is_shown = |topic: &&OperationTopic| may_read(topic.name.as_str());
    let topics =
        asked.topics.iter().filter(is_shown).map(|topic| standing(image, &topic.name, topic.topic_id));
    let mut view = SwitchoverView {
        cluster_id: text(image.cluster_id.as_deref().unwrap_or_default()),
        metadata_offset: image.offset.0,
        topics: topics.collect(),
        names_last_mirrors: true,
        ..Default::default()
    };
    if let Some(own) =
        image.operations.get(asked.id).filter(|own| own.kind == asked.kind && !own.validate_only)
    {
        view.moved = own.topics.iter().filter(is_shown).map(|topic| topic.topic_id).collect();
        if !view.moved.is_empty() {
            view.mirror_name = text(&own.mirror);
            view.progress = Some(Progress {
                reason: None,
                loss: None,
                preview: None,
                sync: None,
                plan: None,
                inheritance: None,
                coverage: own.progress.coverage.as_ref().map(|coverage| Coverage {
                    patterns: coverage.patterns.clone(),
                    late: coverage.late.iter().filter(is_shown).cloned().collect(),
                    refused: Vec::new(),
                }),
                ..own.progress
            });
        }
    }
    view
}

/// A fence at the source that holds writes back for the cluster `copy_id`.
pub fn fence_for<'a>(topic: &'a TopicStanding, copy_id: &StrBytes) -> Option<&'a DescribedFence> {
    topic.fence.as_ref().filter(|fence| topic.released && fence.peer_cluster_id == *copy_id)
}

pub fn named(topics: &[TopicStanding]) -> Vec<TopicToFence> {
    let name = |topic: &TopicStanding| TopicToFence {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        leader_epoch: topic.highest_leader_epoch,
    };
    topics.iter().map(name).collect()
}

pub fn listed(topics: &[TopicStanding]) -> Vec<OperationTopic> {
    topics
        .iter()
        .map(|topic| OperationTopic { name: topic.name.0.clone(), topic_id: topic.topic_id })
        .collect()
}

/// `unfence` finds the other cluster only by this text. So the text has as many whole addresses as a fence can hold.
pub fn peer_name(mut reference: &str) -> StrBytes {
    while reference.len() > LONGEST_NAME
        && let Some((shorter, _)) = reference.rsplit_once(',')
    {
        reference = shorter;
    }
    text(reference)
}

/// What has become of a fenced topic at the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AtCopy {
    Copied,
    TakenOver,
    /// Deleted, or copied from elsewhere. The copy may have taken writes before.
    Lost,
}

impl AtCopy {
    pub fn of(topic: &TopicStanding, source_id: &StrBytes) -> AtCopy {
        match &topic.copied_from {
            Some(id) if id == source_id => AtCopy::Copied,
            None if topic.partitions > 0 => AtCopy::TakenOver,
            _ => AtCopy::Lost,
        }
    }
}
