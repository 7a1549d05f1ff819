//! Stores the settings of a source's topic that its copy does not take, such as the replication factor and the defaults
//! of the source's brokers. They change nothing in the copy, and are kept for a restore from a backup.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::{Association, TopicId};
use common::metadata::uncopied::{UNCOPIED_LEVEL, UncopiedSettings};
use common::metadata::{MetadataImage, MetadataRecord};

pub type Told = BTreeMap<(TopicId, Association), UncopiedSettings>;

/// A report that a failover or a deletion at the source has overtaken changes nothing.
pub fn records(image: &MetadataImage, told: Told) -> Vec<MetadataRecord> {
    let is_news = |((id, association), settings): &((TopicId, Association), UncopiedSettings)| {
        let copy = image.topic_by_id(*id).and_then(|topic| topic.mirror.as_ref());
        image.metadata_level() >= UNCOPIED_LEVEL
            && copy
                .is_some_and(|of| of.association == *association && !of.removed && of.source_gone.is_none())
            && image.settings_at_source(*id) != Some(settings)
    };
    let news = told.into_iter().filter(is_news);
    news.map(|((topic_id, _), settings)| MetadataRecord::UncopiedSettings {
        topic_id,
        settings: Arc::new(settings),
    })
    .collect()
}
