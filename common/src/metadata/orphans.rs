//! PURE: for how long each copy has outlived a topic that its source has deleted. The coordinator stores its count
//! here, to survive a restart. With `mirror.deleted.topics.retention.ms` the copy expires by this age (ADR 81).

use super::record::MetadataRecord;
use crate::ids::TopicId;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct OrphanAges(imbl::OrdMap<TopicId, i64>);

impl OrphanAges {
    pub fn age_ms(&self, topic: TopicId) -> i64 {
        self.0.get(&topic).copied().unwrap_or(0)
    }

    pub(super) fn set(&mut self, topic: TopicId, age_ms: i64) {
        self.0.insert(topic, age_ms);
    }

    pub(super) fn forget(&mut self, topic: TopicId) {
        self.0.remove(&topic);
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        out.extend(
            self.0
                .iter()
                .map(|(topic_id, age_ms)| MetadataRecord::OrphanAge { topic_id: *topic_id, age_ms: *age_ms }),
        );
    }
}
