//! PURE: the id of a copy whose source is too old to report topic ids (ADR 65). A copy normally has the id of its
//! source topic. This id *stands in* for it, and is a hash, so that all who copy the topic agree on it.

use common::ids::TopicId;
use ring::digest::{Context, SHA256};
use uuid::Uuid;

/// Kafka and Kagami draw ids of version 4.
const UUID_VERSION: u8 = 8;

/// Every broker, and every cluster that copies this topic, computes the same id.
pub fn stand_in_id(source_cluster_id: &str, topic: &str) -> TopicId {
    let mut hash = Context::new(&SHA256);
    for part in [source_cluster_id.as_bytes(), b"\0", topic.as_bytes()] {
        hash.update(part);
    }
    let mut bytes = [0; 16];
    bytes.copy_from_slice(&hash.finish().as_ref()[..16]);
    // So the text never begins with a dash, which command lines would take for an option.
    bytes[0] &= 0x7f;
    bytes[6] = (bytes[6] & 0x0f) | (UUID_VERSION << 4);
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    TopicId(Uuid::from_bytes(bytes))
}

/// For some source. A cluster that has copied the topic tells this id to its own copies like any other id.
pub fn may_stand_in(id: TopicId) -> bool {
    id.0.get_version_num() == usize::from(UUID_VERSION)
}

pub fn stands_in(id: TopicId, source_cluster_id: &str, topic: &str) -> bool {
    may_stand_in(id) && id == stand_in_id(source_cluster_id, topic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_stands_in_for_one_name_at_one_cluster_and_never_changes() {
        let id = stand_in_id("paris", "orders");
        assert_eq!(id.to_string(), "Ngm0mfPMgNi17yOkvyb2zQ");
        assert!(stands_in(id, "paris", "orders"));
        assert!(!stands_in(id, "berlin", "orders") && !stands_in(id, "pariso", "rders"));
    }
}
