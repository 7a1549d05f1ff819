//! PURE: a topic that comes back from a restore point keeps the records that its old brokers would have kept. Their
//! files are in no metadata, so the point's snapshot gets their defaults (ADR 133).

use std::collections::BTreeSet;
use std::sync::Arc;

use broker_metadata::topic_config_sources;
use common::config::definition::split_list;
use common::config::topic::copying::{self, LocalTopic};
use common::config::topic::{deleting, topic_config_def};
use common::config::{Properties, TopicConfig, TopicConfigSources};
use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::image::{ConfigMap, TopicImage};
use common::metadata::min_isr::COORDINATOR_TOPICS;
use common::metadata::record::{ConfigResource, ConfigResourceType};

/// It stands in place of a broker's id, so a rebuild drops it with the configs of the lost brokers.
const RESOURCE: &str = "defaults";
/// The same for the defaults that decide which writes a topic takes. Only a restore into Kafka reads them.
const WRITE_RESOURCE: &str = "write-defaults";
const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";

/// `defaults` has what each broker gives a topic that sets nothing.
pub fn save(snapshot: &mut MetadataImage, defaults: &[ConfigMap]) {
    let resource =
        |name: &str| ConfigResource { resource_type: ConfigResourceType::Broker, name: name.into() };
    snapshot.configs.insert(resource(RESOURCE), Arc::new(keeping_most(defaults)));
    snapshot.configs.insert(resource(WRITE_RESOURCE), Arc::new(shared_for_writes(defaults)));
}

/// A copy leaves a key unset only if each broker has the source's value as its default.
fn shared_for_writes(defaults: &[ConfigMap]) -> ConfigMap {
    let keys = copying::record_keys().filter(|key| !deleting::keys().any(|deleting| deleting == *key));
    let shared = keys.filter_map(|key| {
        let value = defaults.first()?.get(key)?;
        defaults
            .iter()
            .all(|it| copying::is_same(key, it.get(key), value))
            .then(|| (key.to_owned(), value.clone()))
    });
    shared.collect()
}

/// The values that the topics have without setting them. An older point has none.
pub fn for_writes(snapshot: &MetadataImage) -> ConfigMap {
    snapshot
        .config(ConfigResourceType::Broker, WRITE_RESOURCE)
        .map(|it| ConfigMap::clone(it))
        .unwrap_or_default()
}

fn keeping_most(defaults: &[ConfigMap]) -> ConfigMap {
    let topic = LocalTopic { own: &ConfigMap::new(), defaults };
    let is_shared = |word: &&str| topic.values(POLICY).all(|list| split_list(list).any(|item| item == *word));
    let policy = Vec::from_iter(["compact", "delete"].into_iter().filter(is_shared)).join(",");
    let limits = deleting::keys().filter_map(|key| Some((key.to_owned(), topic.highest_limit(key)?.clone())));
    limits.chain([(POLICY.to_owned(), policy)]).collect()
}

pub struct SavedDefaults {
    values: ConfigMap,
    /// False below metadata level 5.
    knows_files: bool,
}

impl SavedDefaults {
    pub fn of(snapshot: &MetadataImage) -> SavedDefaults {
        if let Some(saved) = snapshot.config(ConfigResourceType::Broker, RESOURCE) {
            return SavedDefaults { values: ConfigMap::clone(saved), knows_files: true };
        }
        // Such a point has only tiered logs, which are never compacted.
        let mut file = Properties::new();
        file.set("log.retention.ms", "-1");
        let at = |id: &BrokerId| copying::defaults(topic_config_sources(snapshot, *id, &file, ""));
        SavedDefaults {
            values: keeping_most(&Vec::from_iter(snapshot.brokers.keys().map(at))),
            knows_files: false,
        }
    }

    /// The defaults that decide which records a topic with these configs keeps.
    pub fn inherited(&self, own: &ConfigMap) -> ConfigMap {
        let (mut all, file) = (self.values.clone(), Properties::new());
        all.extend(own.clone());
        let config = TopicConfig::resolve(&TopicConfigSources {
            topic: Some(&all),
            broker: None,
            cluster: None,
            file: &file,
        });
        let decides = |key: &str| match key {
            POLICY => true,
            _ if deleting::is_retention(key) => config.delete,
            // With a lower ratio the cleaner may start after any write.
            "min.cleanable.dirty.ratio" | "max.compaction.lag.ms" => {
                config.compact && config.min_cleanable_dirty_ratio >= 1.0
            }
            _ => config.compact,
        };
        all.retain(|key, _| !own.contains_key(key) && decides(key));
        all
    }
}

/// For a rebuild. Gives the topics whose age limit is lifted because the point does not tell it.
pub fn set_on_topics(snapshot: &mut MetadataImage) -> BTreeSet<String> {
    let (point, saved, file) = (snapshot.clone(), SavedDefaults::of(snapshot), Properties::new());
    let cluster = without_broker(&point, &file, "");
    // A dynamic default of the whole cluster comes back with the metadata.
    let survives = |key: &str, value: &str| {
        let resolved = topic_config_def(key).map(|def| cluster.resolve(def));
        resolved.is_some_and(|it| it.source.is_dynamic() && copying::is_same(key, it.value.as_ref(), value))
    };
    let mut unlimited = BTreeSet::new();
    for topic in point.topics.by_id.values() {
        if COORDINATOR_TOPICS.contains(&&*topic.name) || !(saved.knows_files || point.is_saved(topic.id)) {
            continue;
        }
        let resource = ConfigResource { resource_type: ConfigResourceType::Topic, name: topic.name.clone() };
        let own = point.configs.get(&resource).cloned().unwrap_or_default();
        let mut configs = saved.inherited(&own);
        configs.retain(|key, value| !survives(key, value));
        if !saved.knows_files && configs.get(RETENTION_MS).is_some_and(|limit| limit == "-1") {
            unlimited.insert(topic.name.to_string());
        }
        if !configs.is_empty() {
            configs.extend(ConfigMap::clone(&own));
            snapshot.configs.insert(resource, Arc::new(configs));
        }
    }
    unlimited
}

/// After `set_on_topics`: whether the retention deletes all records that a point of this age has of the topic.
pub fn has_expired(snapshot: &MetadataImage, topic: &TopicImage, age_ms: i64) -> bool {
    let config = TopicConfig::resolve(&without_broker(snapshot, &Properties::new(), &topic.name));
    config.delete && (0..age_ms).contains(&config.retention_ms)
}

fn without_broker<'a>(image: &'a MetadataImage, file: &'a Properties, topic: &str) -> TopicConfigSources<'a> {
    topic_config_sources(image, BrokerId(-1), file, topic)
}

#[cfg(test)]
mod tests {
    use common::ids::TopicId;
    use common::metadata::{MetadataBatch, MetadataDelta, MetadataRecord};
    use uuid::Uuid;

    use super::*;

    /// Each text has `KEY=VALUE` pairs between spaces.
    fn map(text: &str) -> ConfigMap {
        text.split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.into(), value.into()))
            .collect()
    }

    /// With the topic `t`, and one broker for each file.
    fn rebuilt(own: &str, cluster: &str, files: &[&str]) -> MetadataImage {
        let mut image = MetadataImage::default();
        let records = vec![MetadataRecord::Topic { topic_id: TopicId(Uuid::from_u128(1)), name: "t".into() }];
        let batch = MetadataBatch {
            term: image.term,
            offset: image.offset.next(),
            predecessor_term: image.term,
            timestamp_ms: 0,
            records,
        };
        image.apply(&batch, &mut MetadataDelta::default()).unwrap();
        for (resource_type, name, text) in
            [(ConfigResourceType::Topic, "t", own), (ConfigResourceType::Broker, "", cluster)]
        {
            image.configs.insert(ConfigResource { resource_type, name: name.into() }, Arc::new(map(text)));
        }
        let defaults = Vec::from_iter(files.iter().map(|text| {
            let mut file = Properties::new();
            map(text).into_iter().for_each(|(key, value)| file.set(key, value));
            copying::defaults(without_broker(&image, &file, ""))
        }));
        save(&mut image, &defaults);
        assert!(set_on_topics(&mut image).is_empty());
        image
    }

    #[test]
    fn a_point_keeps_the_defaults_for_writes_that_all_brokers_share() {
        let brokers = [
            map("max.message.bytes=5000000 min.insync.replicas=1 retention.ms=7"),
            map("max.message.bytes=5000000 min.insync.replicas=2 retention.ms=7"),
        ];
        assert_eq!(shared_for_writes(&brokers), map("max.message.bytes=5000000"));
    }

    #[test]
    fn a_topic_gets_the_deciding_defaults_of_the_broker_that_keeps_most() {
        let cases: [(&str, &str, &[&str], &str); 5] = [
            (
                "",
                "",
                &["log.retention.hours=1 log.retention.bytes=5", "log.retention.ms=7"],
                "cleanup.policy=delete retention.ms=3600000 retention.bytes=-1",
            ),
            (
                "retention.bytes=9",
                "log.retention.ms=8",
                &["log.retention.ms=7"],
                "cleanup.policy=delete retention.bytes=9",
            ),
            (
                "cleanup.policy=compact",
                "",
                &["log.cleaner.min.compaction.lag.ms=6"],
                "cleanup.policy=compact min.compaction.lag.ms=6 delete.retention.ms=86400000",
            ),
            (
                "retention.ms=3",
                "",
                &["log.cleanup.policy=delete,compact"],
                "cleanup.policy=compact,delete retention.ms=3 retention.bytes=-1 min.compaction.lag.ms=0 \
                 delete.retention.ms=86400000",
            ),
            ("", "", &["log.cleanup.policy=compact", ""], "cleanup.policy="),
        ];
        for (own, cluster, files, expected) in cases {
            let image = rebuilt(own, cluster, files);
            assert_eq!(**image.config(ConfigResourceType::Topic, "t").unwrap(), map(expected), "{files:?}");
        }
    }

    #[test]
    fn only_a_topic_with_a_shorter_retention_than_the_age_of_the_point_has_expired() {
        let expired = ["", "retention.ms=11", "retention.ms=-1", "cleanup.policy=compact retention.ms=1"]
            .map(|own| {
                let image = rebuilt(own, "", &["log.retention.ms=9"]);
                has_expired(&image, image.topic("t").unwrap(), 10)
            });
        assert_eq!(expired, [true, false, false, false]);
    }
}
