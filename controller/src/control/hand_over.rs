//! PURE: an impaired broker hands its partitions to the in-sync replicas that can work (ADR 96).

use common::ids::BrokerId;
use common::metadata::image::TopicImage;
use common::metadata::record::{PartitionChange, PartitionRegistration};
use common::metadata::{MetadataImage, MetadataRecord};

use super::partition_change::PartitionChangeBuilder;
use super::settings::{ControlSettings, is_active_replica};

/// Runs after each change while a broker is impaired, because an election or a new topic may have given it work.
pub fn hand_over(image: &MetadataImage, settings: &ControlSettings) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for topic in image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id)) {
        for (partition, found) in (0..).zip(&topic.partitions) {
            if let Some(change) = change_of(image, settings, topic, &found.registration) {
                records.push(MetadataRecord::PartitionChange { topic_id: topic.id, partition, change });
            }
        }
    }
    records
}

/// Nothing changes unless a member of the ISR can lead. So nothing moves among brokers that all have trouble.
fn change_of(
    image: &MetadataImage,
    settings: &ControlSettings,
    topic: &TopicImage,
    registration: &PartitionRegistration,
) -> Option<PartitionChange> {
    let leader = registration.leader?;
    let follows = |member: &BrokerId| !image.cannot_follow(registration, *member);
    let may_lead = |member: BrokerId| {
        is_active_replica(image, registration, member) && !image.cannot_lead(topic, registration, member)
    };
    let is_fine = !image.cannot_lead(topic, registration, leader) && registration.isr.iter().all(follows);
    if is_fine || !registration.isr.iter().any(|member| may_lead(*member)) {
        return None;
    }
    let change = PartitionChangeBuilder::new(
        registration,
        settings.min_insync_replicas(image, &topic.name),
        &may_lead,
    )
    .isr(registration.isr.iter().copied().filter(follows).collect())
    .build();
    // Under the last epoch no successor is elected.
    change.filter(|change| change.leader != Some(None))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use common::ids::TopicIdPartition;
    use common::metadata::impairments::Impairment;

    use super::*;
    use crate::control::broker::Sender;
    use crate::control::election::elect_preferred;
    use crate::control::partition::{IsrProposal, alter_partitions};
    use crate::control::testing::*;

    fn full() -> Impairment {
        Impairment { full_directories: vec![directory(1)], ..Default::default() }
    }

    fn unreachable() -> Impairment {
        Impairment { unreachable_from: ids(&[2, 3]), ..Default::default() }
    }

    fn impair(image: &mut MetadataImage, broker: i32, impairment: Option<Impairment>) {
        let (broker_id, impairment) = (BrokerId(broker), impairment.map(Arc::new));
        replay(image, vec![MetadataRecord::BrokerImpairment { broker_id, impairment }]);
    }

    /// Broker 1 leads a copy of the mirror `m`.
    fn after(isr: &[i32], impaired: &[(i32, Impairment)]) -> MetadataImage {
        let mut image = with_brokers(&[1, 2, 3]);
        add_mirror(&mut image, "m", None);
        add_topic(&mut image, "t", topic_id(1), vec![registration(&[1, 2, 3], isr, Some(1))]);
        set_mirror_name(&mut image, "t", "m");
        for (broker, impairment) in impaired {
            impair(&mut image, *broker, Some(impairment.clone()));
        }
        let records = hand_over(&image, &settings());
        replay(&mut image, records);
        assert_eq!(hand_over(&image, &settings()), vec![], "one step is enough");
        image
    }

    fn now(image: &MetadataImage) -> PartitionRegistration {
        image.partition(TopicIdPartition::new(topic_id(1), 0)).unwrap().registration.clone()
    }

    #[test]
    fn only_an_in_sync_replica_that_can_work_takes_over() {
        let isolated = Impairment { cannot_reach: ids(&[2]), ..Default::default() };
        let deaf = |mirror: &str| Impairment { silent_sources: vec![mirror.into()], ..Default::default() };
        for (isr, impaired, leader, next_isr) in [
            (&[1, 2, 3][..], vec![(1, full())], 2, &[2, 3][..]),
            (&[1, 2, 3], vec![(1, isolated)], 2, &[2, 3]),
            (&[1, 2, 3], vec![(1, unreachable())], 2, &[1, 2, 3]),
            (&[1, 2, 3], vec![(1, deaf("m"))], 2, &[1, 2, 3]),
            (&[1, 2, 3], vec![(1, deaf("other"))], 1, &[1, 2, 3]),
            (&[1, 2, 3], vec![(3, full())], 1, &[1, 2]),
            (&[1, 2, 3], vec![(1, full()), (2, full())], 3, &[3]),
            (&[1, 2, 3], vec![(1, full()), (2, full()), (3, full())], 1, &[1, 2, 3]),
            (&[1, 3], vec![(1, full())], 3, &[3]),
            (&[1], vec![(1, full())], 1, &[1]),
        ] {
            let found = now(&after(isr, &impaired));
            assert_eq!((found.leader, found.isr), (Some(BrokerId(leader)), ids(next_isr)), "{impaired:?}");
        }
    }

    #[test]
    fn the_preferred_leader_returns_only_when_its_trouble_has_ended() {
        let mut image = after(&[1, 2, 3], &[(1, unreachable())]);
        assert_eq!(elect_preferred(&image, &settings()), vec![]);
        impair(&mut image, 1, None);
        assert_eq!(elect_preferred(&image, &settings()).len(), 1);
    }

    #[test]
    fn a_replica_with_a_full_disk_does_not_join_the_isr() {
        let mut image = after(&[1, 2, 3], &[(3, full())]);
        let joins = |image: &MetadataImage| {
            let proposal = IsrProposal {
                topic_id: topic_id(1),
                partition: 0,
                leader_epoch: now(image).leader_epoch,
                partition_epoch: now(image).partition_epoch,
                new_isr: ids(&[1, 2, 3]).into_iter().map(|member| (member, None)).collect(),
            };
            let sender =
                Sender { broker_id: BrokerId(1), broker_epoch: image.brokers[&BrokerId(1)].broker_epoch };
            alter_partitions(image, &settings(), sender, &[proposal]).unwrap().response[0].is_ok()
        };
        assert!(!joins(&image));
        impair(&mut image, 3, None);
        assert!(joins(&image));
    }
}
