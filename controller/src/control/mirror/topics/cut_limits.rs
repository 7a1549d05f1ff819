//! Stores the offsets that an operator saw in a preview and agreed to truncate. Clients can write until the topic is
//! read-only, so this limit keeps the leaders from truncating records that the operator never saw (ADR 54).

use common::ids::{Offset, TopicIdPartition};
use common::metadata::image::TopicImage;
use common::metadata::record::{OffsetRange, TopicMirror};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::operation::loss::{LossKinds, Losses};

use super::membership::TopicState;

const NO_OFFSETS: OffsetRange = OffsetRange { from: Offset::ZERO, end: Offset::ZERO };

/// For an accepted Add. `image` does not have that Add yet.
pub fn cut_limits(
    image: &MetadataImage,
    topics: &[TopicState],
    kinds: LossKinds,
    shown: Option<&Losses>,
) -> Vec<MetadataRecord> {
    let topics = topics.iter().filter_map(|asked| image.topic(&asked.name));
    let limits = topics.flat_map(|topic| {
        limits_of_topic(topic, topic.mirror.as_deref().filter(|mirror| !mirror.removed), kinds, shown)
    });
    limits.collect()
}

/// `standing`: the association that gets the consent. `None`: a new one begins.
pub fn limits_of_topic(
    topic: &TopicImage,
    standing: Option<&TopicMirror>,
    kinds: LossKinds,
    shown: Option<&Losses>,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    // One flag must not lift the limit that an earlier answer has put on another flag.
    let keeps_limits = shown.is_none()
        && standing.is_some_and(|mirror| !kinds.allows_the_cuts_of(LossKinds::of_association(mirror)));
    if !kinds.allows_a_cut() || keeps_limits {
        return records;
    }
    for (partition, found) in (0..).zip(&topic.partitions) {
        let seen = shown.map(|shown| shown.of_partition(TopicIdPartition::new(topic.id, partition)));
        let limit = seen.and_then(|seen| seen.cut.map_or(Some(NO_OFFSETS), |cut| cut.offsets));
        let is_cut = standing.is_some() && found.mirror.preparing_cut.is_some();
        if !is_cut && limit != found.mirror.cut_limit {
            records.push(MetadataRecord::CutLimit { topic_id: topic.id, partition, limit });
        }
    }
    records
}

#[cfg(test)]
mod tests {

    use kagami_mirror::operation::loss::LossKind::*;

    use super::*;
    use crate::control::testing::*;

    #[test]
    fn a_partition_that_was_not_shown_cuts_nothing_until_the_same_flag_comes_without_a_question() {
        let (mut image, topic_id) = (with_brokers(&[1]), topic_id(1));
        add_mirror(&mut image, "m", Some("source"));
        add_topic(&mut image, "t", topic_id, vec![registration(&[1], &[1], Some(1))]);
        let association = set_mirror_name(&mut image, "t", "m");
        replay(&mut image, vec![MetadataRecord::MirrorDeleteLocal { topic_id, association }]);
        let topics = [TopicState { topic_id, name: "t".to_owned(), mirror: Some("m".to_owned()) }];
        for (kind, shown, expected) in [
            (Local, Some(Losses::default()), Some(NO_OFFSETS)),
            (Unsaved, None, Some(NO_OFFSETS)),
            (SinceFailover, None, Some(NO_OFFSETS)),
            (Local, None, None),
        ] {
            let records = cut_limits(&image, &topics, LossKinds::only(kind), shown.as_ref());
            replay(&mut image, records);
            assert_eq!(image.topic("t").unwrap().partitions[0].mirror.cut_limit, expected, "{kind:?}");
        }
    }
}
