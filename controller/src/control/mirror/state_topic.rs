//! Creates `__mirror_state`, the internal topic with the state of each mirrored partition.

use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::MIRROR_STATE_TOPIC;
use protocol::error_code::ErrorCode;

use crate::control::placement::{PlacementSpec, place};
use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;
use crate::control::topic::{Randomness, topic_records};

/// Records of `__mirror_state` where it is absent. With fewer brokers than its replication factor it is
/// left for later (a new active controller, a broker that comes back, the next mirror): a smaller
/// factor would be kept for ever.
pub fn mirror_state_topic(
    image: &MetadataImage,
    settings: &ControlSettings,
    random: &mut dyn Randomness,
) -> Vec<MetadataRecord> {
    if image.topics.by_name.contains_key(MIRROR_STATE_TOPIC) {
        return Vec::new();
    }
    // A stopped broker can get a replica, but the running ones must be able to record a state.
    let running = image.undrained_brokers().filter(|broker| broker.is_active()).count();
    let needed =
        i64::from(settings.mirror_state_min_isr).min(settings.mirror_state_replication_factor.into());
    if (running as i64) < needed {
        return Vec::new();
    }
    let spec = PlacementSpec {
        first_partition: 0,
        partitions: settings.mirror_state_num_partitions,
        replication_factor: settings.mirror_state_replication_factor,
        only_active: false,
    };
    let Ok(replicas) = place(image, spec, random.placement()) else {
        return Vec::new();
    };
    let configs: Vec<(String, String)> = [
        ("cleanup.policy", "compact".to_owned()),
        ("compression.type", "producer".to_owned()),
        ("retention.ms", "-1".to_owned()),
        ("min.insync.replicas", settings.mirror_state_min_isr.to_string()),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value))
    .collect();
    topic_records(image, (random.topic_id(), false), &MIRROR_STATE_TOPIC.into(), replicas, &configs)
}

/// Records of `__mirror_state` where it is absent. Without that topic no state can be recorded: nothing would be
/// copied, and no partition would become writable again.
pub fn needed_state_topic(
    image: &MetadataImage,
    settings: &ControlSettings,
    random: &mut dyn Randomness,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let records = mirror_state_topic(image, settings, random);
    if records.is_empty() && !image.topics.by_name.contains_key(MIRROR_STATE_TOPIC) {
        let active = image.brokers.values().filter(|broker| broker.is_active()).count();
        return refuse(
            ErrorCode::InvalidReplicationFactor,
            format!(
                "the topic {MIRROR_STATE_TOPIC}, which every mirror needs, cannot be created: it has {} replicas, and \
                 the number of brokers that run is {active}. Start more brokers. For a cluster that stays smaller, set \
                 mirror.state.topic.replication.factor and mirror.state.topic.min.isr in the properties files of all \
                 controllers, and restart them",
                settings.mirror_state_replication_factor
            ),
        );
    }
    Ok(records)
}
