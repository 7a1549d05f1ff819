//! PURE: refuses changes of internal topics that would silently lose the state of coordinators.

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

/// Looks only at keys that change. So an operator can mend a topic that was created by hand, key by key.
pub(super) fn check_configs(topic: &str, current: &ConfigMap, next: &ConfigMap) -> Result<(), ControlError> {
    let needed: &[(&str, &str)] = match topic {
        OFFSETS_TOPIC | TRANSACTION_TOPIC => &[("cleanup.policy", "compact")],
        SHARE_STATE_TOPIC => {
            &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")]
        }
        _ => &[],
    };
    for &(key, value) in needed {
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
