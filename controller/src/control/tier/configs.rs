//! Which topics may be tiered, and what a change of their cleanup policy means for the tier.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::config::tiering::{REMOTE_STORAGE_ENABLE, SYSTEM_ENABLE, belongs_to_site};
use common::config::{TopicConfig, TopicConfigSources};
use common::ids::TopicIdPartition;
use common::metadata::image::{ConfigMap, TopicImage};
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use protocol::error_code::ErrorCode;

use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;
use crate::control::topic::topic_config;

pub(super) fn is_internal(topic: &str) -> bool {
    [OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC, MIRROR_STATE_TOPIC].contains(&topic)
}

/// As far as a controller knows: it does not see the files of the brokers.
pub(super) fn in_force(image: &MetadataImage, settings: &ControlSettings, topic: &str) -> TopicConfig {
    resolve(image, settings, image.config(ConfigResourceType::Topic, topic).map(Arc::as_ref))
}

fn resolve(image: &MetadataImage, settings: &ControlSettings, own: Option<&ConfigMap>) -> TopicConfig {
    let cluster = image.config(ConfigResourceType::Broker, "").map(Arc::as_ref);
    TopicConfig::resolve(&TopicConfigSources {
        topic: own,
        broker: None,
        cluster,
        file: &settings.properties,
    })
}

fn is_true(configs: &ConfigMap, key: &str) -> bool {
    configs.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

fn partitions_of(topic: &TopicImage) -> impl Iterator<Item = TopicIdPartition> {
    (0..topic.partitions.len() as i32).map(|partition| TopicIdPartition::new(topic.id, partition))
}

fn has_ranges(image: &MetadataImage, id: TopicIdPartition) -> bool {
    image.tier(id).is_some_and(|tier| tier.has_ranges())
}

/// For a client's change. It looks only at what changes, so that a former copy with both `compact` and a tier can
/// still get other configs.
pub fn check_change(
    image: &MetadataImage,
    settings: &ControlSettings,
    name: &str,
    current: &ConfigMap,
    next: &ConfigMap,
) -> Result<(), ControlError> {
    let is_tiered = is_true(next, REMOTE_STORAGE_ENABLE);
    let begins = is_tiered && !is_true(current, REMOTE_STORAGE_ENABLE);
    if begins && is_internal(name) {
        return refuse(ErrorCode::InvalidConfig, format!("Internal topic {name} cannot be tiered."));
    }
    if begins && !settings.remote_storage_system_enable {
        let why = format!(
            "Tiered Storage functionality is disabled in the active controller. Topic cannot be configured with \
             remote log storage. Set {SYSTEM_ENABLE}=true on all controllers and brokers."
        );
        return refuse(ErrorCode::InvalidConfig, why);
    }
    let topic = image.topic(name);
    let is_copy = topic.is_some_and(|topic| topic.mirror.as_ref().is_some_and(|of| !of.removed));
    let has_objects = || topic.is_some_and(|topic| partitions_of(topic).any(|id| has_ranges(image, id)));
    let is_compacted = |own: &ConfigMap| resolve(image, settings, Some(own)).compact;
    if !is_copy && (is_tiered || has_objects()) && is_compacted(next) && (begins || !is_compacted(current)) {
        let why = format!(
            "Topic {name} cannot be both compacted and tiered, because compaction does not reach the records in the \
             bucket. Use cleanup.policy=delete, or a topic without {REMOTE_STORAGE_ENABLE}."
        );
        return refuse(ErrorCode::InvalidConfig, why);
    }
    Ok(())
}

fn of_site<'a>(image: &'a MetadataImage, topic: &str) -> Vec<(&'a String, &'a String)> {
    let own = image.config(ConfigResourceType::Topic, topic).into_iter().flat_map(|own| own.iter());
    own.filter(|(key, _)| belongs_to_site(key)).collect()
}

/// These records follow the removal of a topic that is copied anew. No mirror brings the keys of the site back, so they
/// wait under the pending name (rules.md#pending-topic).
pub fn keep_for_new_copy(image: &MetadataImage, topic: &Arc<str>) -> Vec<MetadataRecord> {
    of_site(image, topic).into_iter().map(|(key, value)| topic_config(topic, key, Some(value))).collect()
}

/// Gives up a pending topic. A later topic of this name must not inherit the keys that were kept for the copy.
pub fn forget_pending(image: &MetadataImage, topic: &str) -> Vec<MetadataRecord> {
    let topic: Arc<str> = topic.into();
    let mut records =
        Vec::from_iter(of_site(image, &topic).into_iter().map(|(key, _)| topic_config(&topic, key, None)));
    records.push(MetadataRecord::PendingMirrorTopic { topic, mirror: None });
    records
}

/// Applies `log.remote.storage.enable` to a new topic or copy. A value of the client or of the replaced topic stays.
pub fn complete(image: &MetadataImage, settings: &ControlSettings, name: &str, configs: &mut ConfigMap) {
    let is_kept = image.pending_mirror_topics.contains_key(name)
        && image
            .config(ConfigResourceType::Topic, name)
            .is_some_and(|own| own.contains_key(REMOTE_STORAGE_ENABLE));
    let may_be_tiered = settings.tier_new_topics
        && !is_internal(name)
        && !is_kept
        && !resolve(image, settings, Some(configs)).compact;
    if may_be_tiered {
        configs.entry(REMOTE_STORAGE_ENABLE.to_owned()).or_insert_with(|| "true".to_owned());
    }
}

/// Notes the partitions that lose `compact` through these records. A log with ranges was never cleaned.
pub fn after_policy_change(
    image: &MetadataImage,
    settings: &ControlSettings,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    if !settings.remote_storage_system_enable {
        return Vec::new();
    }
    let is_policy = |resource: &ConfigResource, key: &str| match resource.resource_type {
        ConfigResourceType::Topic => key == "cleanup.policy",
        ConfigResourceType::Broker => key == "log.cleanup.policy" && resource.name.is_empty(),
        _ => false,
    };
    let (mut after, mut names) = (image.clone(), BTreeSet::<&Arc<str>>::new());
    for record in records {
        let MetadataRecord::Config { resource, key, value } = record else { continue };
        if !is_policy(resource, key) {
            continue;
        }
        // Only the policy of `after` is read.
        after.configs.insert(
            resource.clone(),
            Arc::new(value.iter().map(|value| (key.clone(), value.clone())).collect()),
        );
        match resource.resource_type {
            ConfigResourceType::Topic => names.extend([&resource.name]),
            _ => names.extend(image.topics.by_name.keys()),
        }
    }
    let loses_it = |name: &&Arc<str>| {
        in_force(image, settings, name).compact && !in_force(&after, settings, name).compact
    };
    let topics = names.into_iter().filter(loses_it).filter_map(|name| image.topic(name));
    let cleaned = topics.flat_map(|topic| partitions_of(topic)).filter(|id| !has_ranges(image, *id));
    cleaned
        .map(|id| MetadataRecord::CleanedBelow {
            topic_id: id.topic_id,
            partition: id.partition,
            offset: None,
        })
        .collect()
}
