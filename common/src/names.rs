//! Which names a topic may have, and the names that the cluster gives itself.

use uuid::Uuid;

/// Where groups and their offsets are stored.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Where transaction coordinators store the state of transactional ids.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// Where share coordinators store which records a share group has acknowledged.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// With a copy's cluster id, the topic name on which that copy needs rights to learn the decisions of transactions.
pub const MIRROR_COMMITS_PREFIX: &str = "__mirror_commits-";
/// With the id of a drill, the topic that its test client uses for a moment.
pub const DRILL_TOPIC_PREFIX: &str = "__kagami_drill-";

/// How the names of the topics begin that brokers and their tools keep about their own cluster. In another cluster,
/// their records would be wrong.
const BROKERS_OWN: [&str; 14] = [
    OFFSETS_TOPIC,
    TRANSACTION_TOPIC,
    SHARE_STATE_TOPIC,
    "__cluster_metadata",
    "__remote_log_metadata",
    "__confluent.support.metrics",
    "__amazon_msk_canary",
    "__redpanda",
    "__strimzi",
    "__CruiseControlMetrics",
    "__KafkaCruiseControl",
    "__mirror_state",
    MIRROR_COMMITS_PREFIX,
    DRILL_TOPIC_PREFIX,
];

/// No regular expression chooses such a topic. Only its own name does.
pub fn is_brokers_own(topic: &str) -> bool {
    BROKERS_OWN.iter().any(|start| topic.starts_with(start))
}

pub fn drill_topic(drill: Uuid) -> String {
    format!("{DRILL_TOPIC_PREFIX}{drill}")
}

/// `None`: `drill_topic` has not made this name.
pub fn drill_of_topic(name: &str) -> Option<Uuid> {
    Uuid::try_parse(name.strip_prefix(DRILL_TOPIC_PREFIX)?).ok().filter(|drill| drill_topic(*drill) == name)
}

/// As Kafka: metrics and directories are named after topics.
pub const MAX_TOPIC_NAME_LENGTH: usize = 249;

/// Kafka's rule: 1 to 249 of `a-z A-Z 0-9 . _ -`, neither `.` nor `..`.
pub fn is_valid_topic_name(name: &str) -> bool {
    !name.is_empty()
        && name.len() <= MAX_TOPIC_NAME_LENGTH
        && name != "."
        && name != ".."
        && has_legal_characters(name)
}

/// The characters of topic names, and of mirror names.
pub fn has_legal_characters(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-'))
}

/// The client id with which a broker follows the leaders of its own cluster.
pub fn follower_client_id(broker: i32) -> String {
    format!("broker-{broker}-fetcher")
}

/// Ends the client id of a follower's connection that carries mirror partitions.
pub const COPY_FOLLOWER_SUFFIX: &str = "-of-copies";

/// The client id with which a broker calls coordinators and leaders of its own cluster.
pub fn peer_client_id(broker: i32) -> String {
    format!("broker-{broker}-coordinator")
}

/// Whether one of the two functions above has made the id, with or without the suffix for copies.
pub fn is_client_id_of_a_broker(client_id: &str) -> bool {
    let client_id = client_id.strip_suffix(COPY_FOLLOWER_SUFFIX).unwrap_or(client_id);
    let parts = client_id.strip_prefix("broker-").and_then(|rest| rest.split_once('-'));
    matches!(parts, Some((broker, "fetcher" | "coordinator")) if broker.parse::<u32>().is_ok())
}

/// Java's string hash, as Kafka's coordinators use it, so that every broker computes the same partition.
pub fn partition_for(key: &str, partitions: i32) -> i32 {
    // Kafka's Utils.abs: the sign bit is dropped, so that the lowest number has a place too.
    (java_hash(key) & i32::MAX) % partitions.max(1)
}

/// `String.hashCode`, over UTF-16 units.
pub fn java_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Quotas must not slow down the requests with these ids.
    #[test]
    fn each_client_id_of_a_broker_is_recognised() {
        let of_copies = follower_client_id(3) + COPY_FOLLOWER_SUFFIX;
        for id in [follower_client_id(3), of_copies, peer_client_id(3)] {
            assert!(is_client_id_of_a_broker(&id), "{id}");
        }
        assert!(!is_client_id_of_a_broker("app-of-copies"));
    }

    #[test]
    fn names_as_kafka_takes_them() {
        for valid in ["a", "orders.v1", "A_b-9", "...", &"x".repeat(249)] {
            assert!(is_valid_topic_name(valid), "{valid}");
        }
        for invalid in ["", ".", "..", "a b", "ä", "a/b", &"x".repeat(250)] {
            assert!(!is_valid_topic_name(invalid), "{invalid}");
        }
    }
}
