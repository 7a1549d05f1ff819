//! Which topics are internal: clients may not write to those of the coordinators, and no mirror copies any of them.

use common::mirror_state::MIRROR_STATE_TOPIC;
pub use common::names::is_valid_topic_name as is_valid;
use common::names::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};

/// Topics that clients do not write: Kafka's three, and the mirror coordinators'.
const INTERNAL_TOPICS: [&str; 4] = [OFFSETS_TOPIC, TRANSACTION_TOPIC, SHARE_STATE_TOPIC, MIRROR_STATE_TOPIC];

pub fn is_internal(name: &str) -> bool {
    INTERNAL_TOPICS.contains(&name)
}

/// Clients are told that these topics are internal, so no mirror of any release copies them.
pub fn is_listed_as_internal(name: &str) -> bool {
    is_internal(name) || common::names::drill_of_topic(name).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clusters_own_topics() {
        assert!(is_internal("__mirror_state"));
        assert!(!is_internal("__mine"));
    }
}
