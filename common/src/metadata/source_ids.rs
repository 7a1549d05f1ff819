//! PURE: Kafka before 2.8 has no topic ids, so a copy of its topic gets a computed *stand-in id*. If the source gives
//! the topic an id later, this table links both ids, so that the mirror still recognises the topic (ADR 65).

use crate::ids::TopicId;

use super::record::MetadataRecord;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct SourceIds {
    by_copy: imbl::OrdMap<TopicId, TopicId>,
    /// The source's id, then the copy's id.
    by_source: imbl::OrdSet<(TopicId, TopicId)>,
}

impl SourceIds {
    pub fn of(&self, copy: TopicId) -> Option<TopicId> {
        self.by_copy.get(&copy).copied()
    }

    pub fn copy_of(&self, source_id: TopicId) -> Option<TopicId> {
        let (found, copy) = self.by_source.get_next(&(source_id, TopicId::ZERO))?;
        (*found == source_id).then_some(*copy)
    }

    pub(super) fn set(&mut self, copy: TopicId, source_id: TopicId) {
        self.remove(copy);
        self.by_copy.insert(copy, source_id);
        self.by_source.insert((source_id, copy));
    }

    pub(super) fn remove(&mut self, copy: TopicId) {
        if let Some(source_id) = self.by_copy.remove(&copy) {
            self.by_source.remove(&(source_id, copy));
        }
    }

    pub(super) fn restate(&self, out: &mut impl Extend<MetadataRecord>) {
        let all = self.by_copy.iter();
        out.extend(all.map(|(&topic_id, &source_id)| MetadataRecord::SourceTopicId { topic_id, source_id }));
    }
}
