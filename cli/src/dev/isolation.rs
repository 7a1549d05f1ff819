//! PURE: filters the metadata of a backup that `kagami dev --from` opens. Topics and their configs stay. Mirrors go, so
//! that the local cluster contacts no real one, and retention and uploads are turned off (ADR 135).

use std::sync::Arc;

use common::config::tiering::{REMOTE_COPY_DISABLE, REMOTE_STORAGE_ENABLE};
use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::mirror_state::MIRROR_NAME_CONFIG;

/// A cluster that knows no other cluster, and whose topics are all its own.
///
/// This names what stays, and not what goes. So a later kind of metadata cannot bring back a way to another cluster.
pub fn isolated(all: MetadataImage) -> MetadataImage {
    let mut image = MetadataImage {
        offset: all.offset,
        term: all.term,
        lineage: all.lineage,
        cluster_id: all.cluster_id,
        features: all.features,
        topics: all.topics,
        tiers: all.tiers,
        rebuilt: all.rebuilt,
        configs: all.configs.into_iter().filter(|(resource, _)| applies_here(resource)).collect(),
        next_producer_id: all.next_producer_id,
        ..MetadataImage::default()
    };
    for (_, topic) in image.topics.by_id.iter_mut() {
        let topic = Arc::make_mut(topic);
        topic.mirror = None;
        for partition in topic.partitions.iter_mut() {
            Arc::make_mut(partition).mirror = Default::default();
        }
        let resource = ConfigResource { resource_type: ConfigResourceType::Topic, name: topic.name.clone() };
        keep_local(Arc::make_mut(image.configs.entry(resource).or_default()));
    }
    image
}

fn applies_here(resource: &ConfigResource) -> bool {
    match resource.resource_type {
        ConfigResourceType::Topic | ConfigResourceType::Group => true,
        ConfigResourceType::Broker => resource.name.is_empty(),
        ConfigResourceType::Mirror => false,
    }
}

fn keep_local(configs: &mut ConfigMap) {
    configs.remove(MIRROR_NAME_CONFIG);
    // The old retention would hide the records of an old backup.
    configs.extend(["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "-1".to_owned())));
    if configs.contains_key(REMOTE_STORAGE_ENABLE) {
        configs.insert(REMOTE_COPY_DISABLE.to_owned(), "true".to_owned());
    }
}
