//! A mirror's copy has its source's topic id, so a deleted id can come back. The new topic then starts above the former
//! leader and partition epochs, so that nothing of the old topic passes for current (rules.md#source-identity).

use common::ids::{LeaderEpoch, PartitionEpoch, TopicId};
use common::metadata::image::TopicImage;
use common::metadata::{MetadataImage, MetadataRecord};

/// Up to here, all deleted topics share one maximum, which needs no memory for each topic. The limit lies far below
/// the largest jump that a mirror accepts. So other clusters can still copy a topic that inherits the maximum.
const HIGHEST_SHARED: LeaderEpoch = LeaderEpoch(10_000);

/// The epochs of a new partition, if its topic's id may have been here before.
pub(super) fn first_epochs(image: &MetadataImage, id: TopicId) -> (LeaderEpoch, PartitionEpoch) {
    let (leader_epoch, partition_epoch) = image.topics.former_epochs(id);
    (leader_epoch.next(), partition_epoch.next())
}

/// The records that delete a topic. A source chooses the epochs of its copy, so a high epoch stays with the topic's id.
pub(super) fn removal(topic: &TopicImage) -> impl Iterator<Item = MetadataRecord> {
    let topic_id = topic.id;
    let highest = topic.partitions.iter().map(|partition| partition.registration.leader_epoch).max();
    let high = highest.filter(|epoch| *epoch > HIGHEST_SHARED);
    let kept = high.map(|leader_epoch| MetadataRecord::HighEpoch { topic_id, leader_epoch });
    kept.into_iter().chain([MetadataRecord::RemoveTopic { topic_id }])
}

#[cfg(test)]
mod tests {

    use common::metadata::high_epochs::KEPT_HIGH_EPOCHS;
    use common::metadata::record::PartitionRegistration;
    use common::metadata::snapshot;

    use super::*;
    use crate::control::partition_count::grow;
    use crate::control::testing::*;
    use crate::control::topic::{TopicRef, delete_topics, topic_records};

    fn delete_at(image: &mut MetadataImage, id: u128, epoch: i32) {
        let low = registration(&[1], &[1], Some(1));
        let high = PartitionRegistration { leader_epoch: LeaderEpoch(epoch), ..low.clone() };
        add_topic(image, "gone", topic_id(id), vec![low, high]);
        let records = delete_topics(image, &[TopicRef::Id(topic_id(id))]).records;
        replay(image, records);
    }

    /// The epochs of a mirror topic's first partition, and of a partition that comes later.
    fn starts_at(image: &MetadataImage, id: u128) -> Vec<i32> {
        let mut image = image.clone();
        let records = topic_records(&image, (topic_id(id), true), &"t".into(), vec![ids(&[1])], &[]);
        replay(&mut image, records);
        let records = grow(&image, image.topic("t").unwrap(), 2, None, &mut Numbers::default());
        replay(&mut image, records.unwrap());
        image.topic("t").unwrap().partitions.iter().map(|one| one.registration.leader_epoch.0).collect()
    }

    #[test]
    fn a_high_epoch_stays_with_its_topic_id() {
        // The epoch of the deleted topic, and the first epoch of another topic.
        for (epoch, other) in [(1_500_000, 0), (10_000, 10_001)] {
            let mut image = with_brokers(&[1]);
            delete_at(&mut image, 1, epoch);
            assert_eq!(snapshot::read(&snapshot::write(&image)).unwrap(), image);
            assert_eq!(starts_at(&image, 1), [epoch + 1; 2]);
            assert_eq!(starts_at(&image, 2), [other; 2]);
        }
    }

    #[test]
    fn a_full_table_shares_its_lowest_epoch_and_forgets_none() {
        let mut image = with_brokers(&[1]);
        let record = |number| MetadataRecord::HighEpoch {
            topic_id: topic_id(100 + number as u128),
            leader_epoch: LeaderEpoch(50_000 + number as i32),
        };
        replay(&mut image, (0..KEPT_HIGH_EPOCHS).map(record).collect());
        delete_at(&mut image, 100, 900_000);
        assert_eq!(starts_at(&image, 9), [0; 2], "an id takes one place, however often it comes back");
        delete_at(&mut image, 1, 20_000);
        assert_eq!(starts_at(&image, 1), [20_001; 2]);
        delete_at(&mut image, 2, 1_500_000);
        assert_eq!(image.topics.high_epochs.of(topic_id(101)), None);
        assert_eq!(snapshot::read(&snapshot::write(&image)).unwrap(), image);
        for (id, first) in [(101, 50_002), (9, 50_002), (100, 900_001), (2, 1_500_001)] {
            assert_eq!(starts_at(&image, id), [first; 2], "{id}");
        }
    }
}
