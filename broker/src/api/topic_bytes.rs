//! The bytes that clients write to each topic and read from each topic (`metrics.topic.bytes.enable`).

use std::collections::HashMap;

use common::ids::TopicId;
use common::metadata::MetadataImage;
use parking_lot::Mutex;

#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub received: usize,
    pub sent: usize,
}

#[derive(Debug, Default)]
pub struct TopicBytes(Mutex<HashMap<TopicId, Traffic>>);

impl TopicBytes {
    pub(super) fn count(&self, image: &MetadataImage, topic: TopicId, more: Traffic) {
        let mut topics = self.0.lock();
        // Forgets deleted topics, also on a broker that is never scraped.
        if topics.len() > 2 * image.topics.by_id.len() {
            topics.retain(|id, _| image.topic_by_id(*id).is_some());
        }
        let traffic = topics.entry(topic).or_default();
        traffic.received += more.received;
        traffic.sent += more.sent;
    }

    pub fn by_name<'a>(&self, image: &'a MetadataImage) -> Vec<(&'a str, Traffic)> {
        let topics = self.0.lock().clone();
        topics
            .into_iter()
            .filter_map(|(id, traffic)| Some((&*image.topic_by_id(id)?.name, traffic)))
            .collect()
    }
}
