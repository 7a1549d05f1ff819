//! PURE: stores *start points*, the offsets at which copies begin if the operator leaves out older records. Also stores
//! the *first listing* of the source's topics, because topics that appear later are copied whole (ADR 66).

use common::config::mirror::start::awaits_first_listing;
use common::ids::*;
use common::metadata::start_points::{FirstListing, StartPoint};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use super::cut::current_association;
use crate::control::partition::led_partition;
use crate::control::result::{ControlError, refuse};

/// A leader has found out what the operator's choice means for its partition.
#[derive(Clone, Debug, PartialEq)]
pub struct StartRequest {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub start: StartPoint,
}

pub fn start_point(
    image: &MetadataImage,
    broker: BrokerId,
    request: &StartRequest,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let StartRequest { id, leader_epoch, start } = *request;
    let (topic, partition) = led_partition(image, id, broker, leader_epoch)?;
    if current_association(topic, partition, Some(start.association))?.removed {
        return refuse(ErrorCode::InvalidRequest, "the topic was removed from its mirror");
    }
    if start.offset.min(start.replaced) < Offset::ZERO {
        return refuse(ErrorCode::InvalidRequest, "a start point is not negative");
    }
    let record = MetadataRecord::StartPoint { topic_id: topic.id, partition: id.partition, start };
    Ok(Vec::from_iter((partition.mirror.start != Some(start)).then_some(record)))
}

/// For copies that are deleted and made anew. They lose their stored start points, and `latest` would then mean the
/// present end of the source. Outside the first listing, they begin at their first record.
pub fn copy_whole(
    image: &MetadataImage,
    mirror: &str,
    is_replaced: impl Fn(TopicId) -> bool,
) -> Option<MetadataRecord> {
    let listed = image.mirrors.get(mirror)?.first_listing.as_deref()?;
    let mut topics = listed.clone();
    topics.retain(|id, _| !is_replaced(*id));
    (topics.len() < listed.len()).then(|| MetadataRecord::FirstListing { name: mirror.into(), topics })
}

/// Only the first proposal counts: a later listing can have topics that must be copied whole.
pub fn first_listing(image: &MetadataImage, mirror: &str, topics: &FirstListing) -> Vec<MetadataRecord> {
    let record = || MetadataRecord::FirstListing { name: mirror.into(), topics: topics.clone() };
    Vec::from_iter(awaits_first_listing(image, mirror).then(record))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::testing::{add_mirror, replay, topic_id, with_brokers};

    #[test]
    fn a_copy_that_is_made_anew_leaves_the_first_listing() {
        let mut image = with_brokers(&[1]);
        add_mirror(&mut image, "dr", Some("kafka"));
        let listing = |topics: &[u128]| MetadataRecord::FirstListing {
            name: "dr".into(),
            topics: topics.iter().map(|number| (topic_id(*number), 2)).collect(),
        };
        replay(&mut image, vec![listing(&[1, 2])]);
        assert_eq!(copy_whole(&image, "dr", |id| id == topic_id(1)), Some(listing(&[2])));
        assert_eq!(copy_whole(&image, "dr", |id| id == topic_id(3)), None);
    }
}
