//! PURE: checks two cluster-wide configs, and clears them when they have served (ADR 100): the list of *drained*
//! brokers, which get no new partitions, and the throttle of reassignments.

use common::ids::BrokerId;
use common::metadata::moves::{DRAINED_BROKERS, REASSIGNMENT_RATE};
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use super::ControlError;
use super::reassignment::is_reassigning;
use super::result::refuse;

/// For each changed key of a broker, or of all brokers.
pub(super) fn check_config(key: &str, value: &str, per_broker: bool) -> Result<(), ControlError> {
    let is_id = |item: &str| item.trim().parse::<i32>().is_ok_and(|id| id >= 0);
    let problem = if key != DRAINED_BROKERS && key != REASSIGNMENT_RATE {
        return Ok(());
    } else if per_broker {
        format!("{key} is set for the whole cluster, not for one broker")
    } else if key == DRAINED_BROKERS && !value.is_empty() && !value.split(',').all(is_id) {
        format!("{key} takes node ids, separated by commas")
    } else {
        return Ok(());
    };
    refuse(ErrorCode::InvalidConfig, problem)
}

fn cluster_config(key: &str, value: Option<String>) -> MetadataRecord {
    let resource = ConfigResource { resource_type: ConfigResourceType::Broker, name: "".into() };
    MetadataRecord::Config { resource, key: key.to_owned(), value }
}

/// A throttle ends with the last reassignment, whatever has become of the command that set it.
pub fn end_throttle(image: &MetadataImage) -> Vec<MetadataRecord> {
    let topics = image.topics.by_name.values().filter_map(|id| image.topic_by_id(*id));
    let mut partitions = topics.flat_map(|topic| topic.partitions.iter());
    if image.reassignment_rate().is_none() || partitions.any(|one| is_reassigning(&one.registration)) {
        return Vec::new();
    }
    vec![cluster_config(REASSIGNMENT_RATE, None)]
}

/// A later broker with the id of an unregistered one is not drained.
pub(super) fn forget_drain(image: &MetadataImage, broker: BrokerId) -> Option<MetadataRecord> {
    let mut drained = image.drained_brokers();
    drained.remove(&broker.0).then(|| {
        let list = Vec::from_iter(drained.iter().map(i32::to_string)).join(",");
        cluster_config(DRAINED_BROKERS, (!list.is_empty()).then_some(list))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::placement::{PlacementSeed, PlacementSpec, place};
    use crate::control::testing::{replay, with_brokers};

    #[test]
    fn a_drained_broker_gets_no_new_partition_until_it_is_forgotten() {
        let mut image = with_brokers(&[1, 2, 3]);
        replay(&mut image, vec![cluster_config(DRAINED_BROKERS, Some("2".to_owned()))]);
        let placed = |image: &MetadataImage, replication_factor| {
            let spec =
                PlacementSpec { first_partition: 0, partitions: 6, replication_factor, only_active: false };
            place(image, spec, PlacementSeed { start: 0, shift: 0 })
        };
        assert!(!placed(&image, 2).unwrap().concat().contains(&BrokerId(2)));
        assert!(format!("{:?}", placed(&image, 3).unwrap_err()).contains("Drained brokers"));
        assert!(forget_drain(&image, BrokerId(1)).is_none());
        let records = Vec::from_iter(forget_drain(&image, BrokerId(2)));
        replay(&mut image, records);
        assert!(placed(&image, 3).is_ok());
    }
}
