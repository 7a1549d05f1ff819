//! Stores the settings of a source's topic that its copy does not take, such as the replication factor and the defaults
//! of the source's brokers. They are kept for a restore from a backup, and a copy that becomes writable takes the type of its
//! timestamps from them.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::config::topic::validate_topic_config;
use common::ids::{Association, TopicId};
use common::metadata::image::TopicImage;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::uncopied::UncopiedSettings;
use common::metadata::{MetadataImage, MetadataRecord};

pub type Told = BTreeMap<(TopicId, Association), UncopiedSettings>;

/// A report that a failover or a deletion at the source has overtaken changes nothing.
pub fn records(image: &MetadataImage, told: Told) -> Vec<MetadataRecord> {
    let is_news = |((id, association), settings): &((TopicId, Association), UncopiedSettings)| {
        let copy = image.topic_by_id(*id).and_then(|topic| topic.mirror.as_ref());
        copy.is_some_and(|of| of.association == *association && !of.removed && of.source_gone.is_none())
            && image.settings_at_source(*id) != Some(settings)
    };
    let news = told.into_iter().filter(is_news);
    news.map(|((topic_id, _), settings)| MetadataRecord::UncopiedSettings {
        topic_id,
        settings: Arc::new(settings),
    })
    .collect()
}

/// For a copy that becomes writable. A value that is set on the topic here is the operator's. The ordinary default is
/// not written to each topic.
pub fn timestamp_type_of_source(image: &MetadataImage, topic: &TopicImage) -> Option<MetadataRecord> {
    const KEY: &str = "message.timestamp.type";
    let (settings, resource_type) = (image.settings_at_source(topic.id)?, ConfigResourceType::Topic);
    let value = settings.value(KEY).filter(|value| validate_topic_config(KEY, value).is_ok())?;
    let is_set = image.config(resource_type, &topic.name).is_some_and(|own| own.contains_key(KEY));
    (!is_set && (value != "CreateTime" || settings.own.contains_key(KEY))).then(|| MetadataRecord::Config {
        resource: ConfigResource { resource_type, name: topic.name.clone() },
        key: KEY.to_owned(),
        value: Some(value.clone()),
    })
}
