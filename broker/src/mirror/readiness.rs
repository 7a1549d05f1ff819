//! Gathers what this broker knows for the verdict on readiness. `common::mirror::readiness` judges.

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::mirror::readiness::{Facts, judge};
use common::mirror::reason::{Reason, ReasonCode};
use common::mirror_state::MIRROR_STATE_TOPIC;
use protocol::mirror::describe_mirrors::DescribedMirror;
use protocol::mirror::reason::DescribedReason;

use super::Mirroring;
use crate::coordinator::locator::Locator;

impl Mirroring {
    /// This broker's part of the verdict.
    pub fn readiness(&self, image: &MetadataImage, described: &DescribedMirror) -> Vec<DescribedReason> {
        let (name, broker) = (described.mirror_name.as_str(), self.broker);
        let coordinator = Locator { broker, topic: MIRROR_STATE_TOPIC }.coordinator(image, name);
        let mut found = self.source_roles.reasons(name, image, self.clock.steady_ms());
        for topic in image.topics.by_id.values() {
            if topic.mirror.as_ref().is_some_and(|of| *of.mirror == *name) {
                found.extend(self.log_damage(topic));
            }
        }
        let client = described.group_offsets.as_ref().and_then(|_| self.manager.source(name, image));
        let settings = client.map(|client| client.settings());
        let groups = settings.as_ref().and_then(|settings| settings.groups.as_ref());
        judge(Facts { image, broker, coordinator, described, groups, found })
    }

    /// Of this broker's replicas of any topic.
    pub fn log_damage<'a>(&'a self, topic: &'a TopicImage) -> impl Iterator<Item = Reason> + 'a {
        let broker = self.broker;
        // A new partition is in the newest image before its log is made.
        let applied = self.replicas.image();
        (0..).take(topic.partitions.len()).filter_map(move |index| {
            let id = TopicIdPartition::new(topic.id, index);
            let detail = match self.replicas.partition(id) {
                Some(_) => return None,
                None if applied.partition(id)?.registration.leader == Some(broker) => {
                    format!("broker {broker} leads partition {index} and has no log of it")
                }
                None => return None,
            };
            Some(Reason::new(ReasonCode::LogDamaged, detail).of_topic(topic.name.clone()))
        })
    }
}
