//! PURE: which topics a failback or a switchover takes to Kafka, if the operator names none.

use common::config::mirror::topics::StandingPatterns;
use common::ids::MetadataOffset;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::operations::{Kind, MirrorOperation, OperationOptions, OperationTopic};
use common::metadata::pushes::TopicPush;
use common::metadata::roles::Role;

use super::is_sealed;
use crate::sides::direction::Force;
use crate::sides::role::role_of;

pub struct Choice<'a> {
    image: &'a MetadataImage,
    mirror: &'a str,
    patterns: Option<StandingPatterns>,
    /// The newest running push that takes new topics. They get its options.
    model: Option<&'a TopicPush>,
    /// When production moved to this cluster, with topics that Kafka still had.
    moved_at: Option<MetadataOffset>,
}

fn released_at(topic: &TopicImage) -> Option<MetadataOffset> {
    Some(topic.partitions.front()?.mirror.release.as_ref()?.released_at)
}

impl<'a> Choice<'a> {
    pub fn of(image: &'a MetadataImage, mirror: &'a str) -> Choice<'a> {
        let pushes = image.pushes_of(mirror).map(|(_, push)| &**push);
        let model =
            pushes.filter(|push| push.is_running() && push.takes_new_topics).max_by_key(|push| push.id);
        let since =
            role_of(image, mirror).filter(|role| role.role == Role::Production).map(|role| role.since);
        let has_moved = |topic: &TopicImage| {
            let is_living =
                topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror && of.source_gone.is_none());
            is_living && released_at(topic) >= since
        };
        let moved_at = since.filter(|_| image.topics.by_id.values().any(|topic| has_moved(topic)));
        Choice { image, mirror, patterns: StandingPatterns::configured(image, mirror), model, moved_at }
    }

    /// A push that has stopped counts too.
    pub fn is_pushed(&self, topic: &TopicImage) -> bool {
        self.image.pushes.get(&topic.id).is_some_and(|push| *push.mirror == *self.mirror)
    }

    fn is_released(&self, topic: &TopicImage) -> bool {
        topic.mirror.as_ref().is_some_and(|of| of.removed && *of.mirror == *self.mirror)
    }

    /// Kafka had deleted the topic, and an operator had failed it over to keep its records, before production moved.
    fn is_only_kept(&self, topic: &TopicImage) -> bool {
        topic.mirror.as_ref().is_some_and(|of| of.source_gone.is_some())
            && released_at(topic).zip(self.moved_at).is_some_and(|(released, moved)| released < moved)
    }

    /// Another mirror of the same Kafka, which has the fence and the filters of the topic.
    pub(super) fn sibling_of<'b>(&self, topic: &'b TopicImage) -> Option<&'b str> {
        let source = |mirror: &str| self.image.mirrors.get(mirror)?.source_cluster_id.as_deref();
        let other = &*topic.mirror.as_ref().filter(|_| !self.is_pushed(topic))?.mirror;
        (other != self.mirror && source(other)? == source(self.mirror)?).then_some(other)
    }

    /// Made here, and never pushed.
    fn is_new(&self, topic: &TopicImage) -> bool {
        topic.mirror.is_none()
            && !self.image.pushes.contains_key(&topic.id)
            && !self.image.fences.contains_key(&topic.id)
            && self.patterns.as_ref().is_some_and(|patterns| patterns.fits(&topic.name))
    }

    pub fn fails_back(&self, topic: &TopicImage) -> bool {
        self.is_pushed(topic) || (self.is_released(topic) && !self.is_only_kept(topic)) || self.is_new(topic)
    }

    /// A running push takes this topic without a command.
    pub fn joins(&self, topic: &TopicImage) -> bool {
        self.model.is_some() && self.is_new(topic)
    }

    pub fn switches_over(&self, topic: &TopicImage) -> bool {
        let goes =
            self.image.running_push(topic.id).is_some() || is_sealed(self.image, self.mirror, topic.id);
        (self.is_pushed(topic) && goes) || self.joins(topic)
    }
}

/// The failback that takes the new topics into a running push. It has no id, and no record keeps it.
pub fn joining(image: &MetadataImage, mirror: &str) -> Option<MirrorOperation> {
    let choice = Choice::of(image, mirror);
    let model = choice.model.filter(|_| !image.is_paused(mirror))?;
    let topics = image.topics.by_id.values().filter(|topic| choice.joins(topic));
    let topics =
        topics.map(|topic| OperationTopic { name: topic.name.to_string().into(), topic_id: topic.id.0 });
    let force = if model.force { Force::Always } else { Force::No }.code();
    let operation = MirrorOperation {
        mirror: model.mirror.clone(),
        kind: Kind::FailbackToKafka,
        topics: topics.collect(),
        is_all: true,
        options: OperationOptions { force, no_padding: !model.padding, ..Default::default() },
        ..Default::default()
    };
    (!operation.topics.is_empty()).then_some(operation)
}
