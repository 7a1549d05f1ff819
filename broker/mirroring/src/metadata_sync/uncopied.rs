//! PURE: the replication factor and the configs of a source's topic that its copy does not take. The metadata stores
//! them, so that a restore from a backup can create the topic as it was at the source.

use common::config::topic::copying::{ConfigPlan, DescribedTopic, is_record_key};
use common::metadata::MetadataImage;
use common::metadata::image::{ConfigMap, TopicImage};
use common::metadata::uncopied::UncopiedSettings;
use common::mirror_state::MIRROR_NAME_CONFIG;
use protocol::proto::controller::propose_mirror_request as wire;

/// What a source may make the metadata store for one topic.
const MOST_KEYS: usize = 64;
const LONGEST_VALUE: usize = 256;

/// An excluded key counts also while both clusters have the same value, because a new cluster can have other defaults.
pub fn settings(
    source: &DescribedTopic,
    replicas: usize,
    plan: &ConfigPlan,
    is_excluded: impl Fn(&str) -> bool,
) -> UncopiedSettings {
    let uncopied = |all: &ConfigMap| -> ConfigMap {
        let mut pairs = Vec::from_iter(all.iter().filter(|(key, value)| {
            (is_excluded(key) || plan.differing.contains_key(*key))
                && value.len() <= LONGEST_VALUE
                && !source.is_fence_key(key)
                // These two mean nothing in another cluster.
                && !key.ends_with(".replication.throttled.replicas")
                && key.as_str() != MIRROR_NAME_CONFIG
        }));
        pairs.sort_by_key(|(key, _)| !is_record_key(key));
        pairs.into_iter().take(MOST_KEYS).map(|(key, value)| (key.clone(), value.clone())).collect()
    };
    UncopiedSettings {
        replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
        own: uncopied(&source.own),
        inherited: uncopied(&source.inherited),
    }
}

/// `None`: the metadata has these settings, or the source has not told the replicas.
pub fn proposal(
    image: &MetadataImage,
    topic: &TopicImage,
    settings: &UncopiedSettings,
) -> Option<wire::Uncopied> {
    let association = topic.mirror.as_ref()?.association;
    let is_news = settings.replication_factor > 0 && image.settings_at_source(topic.id) != Some(settings);
    is_news.then(|| wire::Uncopied {
        topic_id: bytes::Bytes::copy_from_slice(topic.id.0.as_bytes()),
        association: association.0,
        settings: settings.to_bytes().into(),
    })
}

#[cfg(test)]
mod tests {
    use common::config::topic::copying::{LocalTopic, MayKeepLess};

    use super::*;
    use crate::metadata_sync::configs::tests::source;

    #[test]
    fn excluded_refused_and_held_back_values_are_stored_and_a_fence_or_a_throttle_is_not() {
        let source = DescribedTopic::of(&source(&[
            ("min.insync.replicas", "2", 1),
            ("only.in.kafka", "x", 1),
            ("segment.ms", "5000", 1),
            ("max.message.bytes", "78", 1),
            ("leader.replication.throttled.replicas", "0:1", 1),
            ("message.timestamp.type", "CreateTime", 5),
            ("retention.ms", "2000", 4),
        ]));
        let defaults = [ConfigMap::from([("message.timestamp.type".into(), "CreateTime".into())])];
        let is_excluded = |key: &str| key.ends_with("replicas") || key == "message.timestamp.type";
        let copy = LocalTopic { own: &ConfigMap::new(), defaults: &defaults };
        let plan = copy.plan(&source, is_excluded, MayKeepLess::OwnValues);
        let stored = settings(&source, 3, &plan, is_excluded);
        assert_eq!(Vec::from_iter(stored.own.keys()), ["min.insync.replicas", "only.in.kafka"]);
        assert_eq!(Vec::from_iter(stored.inherited.keys()), ["message.timestamp.type", "retention.ms"]);
        assert_eq!(UncopiedSettings::from_bytes(&stored.to_bytes()), Some(stored));
    }
}
