//! PURE: the part of ReadMirrorStates (KIP-1279) that the cluster's metadata alone can answer, the same on brokers and
//! controllers: whether a mirror exists, which topics belong to it, and which topic id a request means.

use std::collections::{BTreeSet, HashSet};

use protocol::messages::TopicName;
use protocol::mirror::read_mirror_states::ReadTopicState;
use protocol::mirror::{ReadMirrorStatesRequest, ReadMirrorStatesResponse};
use protocol::{ErrorCode, StrBytes};

use crate::ids::TopicId;
use crate::metadata::MetadataImage;

/// The answer, if the image alone gives it. Without NeedPartitionStates the answer names the asked topics that belong
/// to the mirror. If such a request names no topic, the answer names all topics of the mirror.
pub fn from_image(
    image: &MetadataImage,
    request: &ReadMirrorStatesRequest,
) -> Option<ReadMirrorStatesResponse> {
    let mirror = request.mirror_name.as_str();
    if !image.mirrors.contains_key(mirror) {
        let error_code = ErrorCode::UnknownMirror.code();
        return Some(ReadMirrorStatesResponse { error_code, ..Default::default() });
    }
    if request.need_partition_states {
        return None;
    }
    let asked: HashSet<&str> = request.topics.iter().map(|topic| topic.name.0.as_str()).collect();
    let topics = image.topics.by_id.values();
    let created = topics.filter(|topic| topic.mirror.as_ref().is_some_and(|of| &*of.mirror == mirror));
    let pending = image.pending_mirror_topics.iter().filter(|(_, of)| &***of == mirror);
    let names: BTreeSet<&str> =
        created.map(|topic| &*topic.name).chain(pending.map(|(name, _)| &**name)).collect();
    let topics = names.into_iter().filter(|name| asked.is_empty() || asked.contains(name)).map(|name| {
        ReadTopicState { name: TopicName(StrBytes::from_string(name.to_owned())), partitions: Vec::new() }
    });
    Some(ReadMirrorStatesResponse { topics: topics.collect(), ..Default::default() })
}

/// The id a partition is asked for by; zero means: not known, the name has to do.
pub fn resolve(image: &MetadataImage, name: &str, topic_id: TopicId) -> Result<TopicId, ErrorCode> {
    let by_name = image.topic(name).map(|topic| topic.id);
    match (topic_id.is_zero(), by_name) {
        (true, Some(id)) => Ok(id),
        (true, None) => Err(ErrorCode::UnknownTopicOrPartition),
        (false, Some(id)) if !name.is_empty() && id != topic_id => Err(ErrorCode::InconsistentTopicId),
        (false, _) => Ok(topic_id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::MetadataOffset;
    use std::sync::Arc;
    use uuid::Uuid;

    #[test]
    fn a_zero_id_means_unknown_and_another_id_is_inconsistent() {
        let mut image = MetadataImage::default();
        let (here, other) = (TopicId(Uuid::from_bytes([1; 16])), TopicId(Uuid::from_bytes([2; 16])));
        let topic = crate::metadata::image::TopicImage {
            id: here,
            name: "t".into(),
            created_at: MetadataOffset(1),
            partitions: Default::default(),
            mirror: None,
        };
        image.topics.by_name.insert("t".into(), here);
        image.topics.by_id.insert(here, Arc::new(topic));
        assert_eq!(resolve(&image, "t", TopicId::ZERO), Ok(here));
        assert_eq!(resolve(&image, "t", here), Ok(here));
        assert_eq!(resolve(&image, "t", other), Err(ErrorCode::InconsistentTopicId));
        assert_eq!(resolve(&image, "u", TopicId::ZERO), Err(ErrorCode::UnknownTopicOrPartition));
        assert_eq!(resolve(&image, "", other), Ok(other));
    }
}
