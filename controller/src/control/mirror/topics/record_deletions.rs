//! PURE: stores why a partition can lack old records: DeleteRecords, a retention of its own, or a copy that began late.
//! After a failback, the other cluster asks for this before it deletes its own records below this log start (ADR 76).

use common::config::mirror::own_retention;
use common::ids::*;
use common::metadata::deletions::Deletions;
use common::metadata::record::OffsetRange;
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use crate::control::partition::led_partition;
use crate::control::result::{ControlError, refuse};

/// A leader is about to delete these offsets for a client.
#[derive(Clone, Debug, PartialEq)]
pub struct DeletionRequest {
    pub id: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub offsets: OffsetRange,
}

pub fn requested(
    image: &MetadataImage,
    broker: BrokerId,
    request: &DeletionRequest,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let DeletionRequest { id, leader_epoch, offsets } = *request;
    let (_, partition) = led_partition(image, id, broker, leader_epoch)?;
    if offsets.from < Offset::ZERO || offsets.end <= offsets.from {
        return refuse(ErrorCode::InvalidRequest, "the deleted offsets are no range");
    }
    let stored = partition.mirror.deletions;
    Ok(Vec::from_iter(changed(id, stored, stored.with_request(offsets))))
}

/// If the partition was once a copy of a third cluster, that cluster may still rely on what was stored then.
pub fn at_release(
    image: &MetadataImage,
    mirror: &str,
    source_cluster_id: &str,
    id: TopicIdPartition,
) -> Option<MetadataRecord> {
    let (topic, facts) = (image.topic_by_id(id.topic_id)?, &image.partition(id)?.mirror);
    let had_other_source = facts.history.iter().any(|release| release.source_cluster_id != source_cluster_id);
    let earlier = if had_other_source { facts.deletions } else { Deletions::default() };
    let chosen = facts.start.map(|start| start.chosen_starts()).unwrap_or_default();
    let deletions = Deletions {
        own_retention: own_retention::of_topic(image, mirror, &topic.name).or(earlier.own_retention),
        start_point: chosen.highest().max(earlier.start_point),
        requested: None,
    };
    changed(id, facts.deletions, deletions)
}

fn changed(id: TopicIdPartition, stored: Deletions, deletions: Deletions) -> Option<MetadataRecord> {
    let record = MetadataRecord::Deletions { topic_id: id.topic_id, partition: id.partition, deletions };
    (deletions != stored).then_some(record)
}
