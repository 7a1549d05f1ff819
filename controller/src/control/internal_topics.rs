//! PURE: refuses changes of internal topics that would silently lose the state of coordinators.

use common::metadata::MetadataImage;
use common::metadata::image::ConfigMap;
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use protocol::error_code::ErrorCode;

use super::ControlError;
use super::result::refuse;

/// Another partition count would move the keys to other partitions, and hide what is recorded.
pub(super) fn check_growth(topic: &str) -> Result<(), ControlError> {
    if [OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC, MIRROR_STATE_TOPIC].contains(&topic) {
        return refuse(
            ErrorCode::InvalidRequest,
            format!("Internal topic {topic} keeps its partition count."),
        );
    }
    Ok(())
}

/// A leader stores a state only when the state changes. Without stored states a mirror no longer follows the ACLs of
/// its source, so rights that the source takes away would stay.
pub(super) fn check_deletion(image: &MetadataImage, topic: &str) -> Result<(), ControlError> {
    let mut mirrored = image.topics.by_id.values().filter_map(|topic| topic.mirror.as_ref());
    if topic == MIRROR_STATE_TOPIC && mirrored.any(|of| !of.removed) {
        return refuse(
            ErrorCode::InvalidRequest,
            format!("Internal topic {topic} cannot be deleted while a mirror copies topics."),
        );
    }
    Ok(())
}

fn needed_configs(topic: &str) -> &'static [(&'static str, &'static str)] {
    match topic {
        OFFSETS_TOPIC | TRANSACTION_TOPIC | MIRROR_STATE_TOPIC => &[("cleanup.policy", "compact")],
        SHARE_STATE_TOPIC => {
            &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]
        }
        _ => &[],
    }
}

/// A topic that an operator creates by hand gets the configs that a broker would have given.
pub(super) fn complete_configs(topic: &str, configs: &mut ConfigMap) -> Result<(), ControlError> {
    for &(key, value) in needed_configs(topic) {
        configs.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
    check_configs(topic, &ConfigMap::new(), configs)
}

/// Looks only at keys that change. So an operator can mend a topic of an older version, key by key.
pub(super) fn check_configs(topic: &str, current: &ConfigMap, next: &ConfigMap) -> Result<(), ControlError> {
    for &(key, value) in needed_configs(topic) {
        if next.get(key) != current.get(key) && next.get(key).map(String::as_str) != Some(value) {
            return refuse(
                ErrorCode::InvalidConfig,
                format!(
                    "Internal topic {topic} needs {key}={value}. Otherwise its coordinators lose their state."
                ),
            );
        }
    }
    Ok(())
}
