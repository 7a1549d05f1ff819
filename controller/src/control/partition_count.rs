//! More partitions for a topic: CreatePartitions, and mirrors that follow their source.

use std::collections::HashMap;

use common::ids::BrokerId;
use common::metadata::image::TopicImage;
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use super::mirror::lookup::every_partition_writable;
use super::placement::{PlacementSpec, place};
use super::reassignment::target_replication_factor;
use super::result::{ControllerResult, refuse};
use super::topic::{MAX_PARTITIONS_PER_REQUEST, Randomness, partition_record, validate_assignment};
use super::topic_epochs::first_epochs;
use super::{ControlError, internal_topics};

/// One topic of CreatePartitions.
#[derive(Clone, Debug, PartialEq)]
pub struct NewPartitions {
    pub topic: String,
    /// The count afterwards.
    pub count: i32,
    /// For each new partition; `None`: placed here.
    pub assignments: Option<Vec<Vec<BrokerId>>>,
}

pub fn create_partitions(
    image: &MetadataImage,
    topics: &[NewPartitions],
    validate_only: bool,
    random: &mut dyn Randomness,
) -> ControllerResult<Vec<Result<(), ControlError>>> {
    let mut records = Vec::new();
    let mut times: HashMap<&str, usize> = HashMap::new();
    topics.iter().for_each(|wanted| *times.entry(wanted.topic.as_str()).or_default() += 1);
    let results = topics
        .iter()
        .map(|wanted| {
            if times.get(wanted.topic.as_str()).is_some_and(|times| *times > 1) {
                return refuse(ErrorCode::InvalidRequest, "Duplicate topic name.");
            }
            let Some(topic) = image.topic(&wanted.topic) else {
                return refuse(
                    ErrorCode::UnknownTopicOrPartition,
                    format!("no topic is named {}", wanted.topic),
                );
            };
            internal_topics::check_growth(&topic.name)?;
            if !every_partition_writable(topic) {
                return refuse(
                    ErrorCode::InvalidRequest,
                    format!(
                        "Topic {} is mirrored; its source decides how many partitions it has.",
                        topic.name
                    ),
                );
            }
            // The copy would lack the new partitions when it takes over.
            if image.fences.contains_key(&topic.id) {
                let why = format!("A switchover moves topic {} to another cluster.", topic.name);
                return refuse(ErrorCode::InvalidRequest, why);
            }
            let current = topic.partitions.len() as i32;
            if wanted.count <= current {
                let what = if wanted.count == current { "already has" } else { "currently has" };
                return refuse(
                    ErrorCode::InvalidPartitions,
                    format!("Topic {what} {current} partition(s); {} were asked for.", wanted.count),
                );
            }
            if records.len() + (wanted.count - current) as usize > MAX_PARTITIONS_PER_REQUEST {
                return refuse(
                    ErrorCode::PolicyViolation,
                    "Excessively large number of partitions per request.",
                );
            }
            records.extend(grow(image, topic, wanted.count, wanted.assignments.as_deref(), random)?);
            Ok(())
        })
        .collect();
    ControllerResult::new(if validate_only { Vec::new() } else { records }, results)
}

/// Records of the partitions that bring a topic to `count`.
pub fn grow(
    image: &MetadataImage,
    topic: &TopicImage,
    count: i32,
    assignments: Option<&[Vec<BrokerId>]>,
    random: &mut dyn Randomness,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let current = topic.partitions.len() as i32;
    let added = count - current;
    let replication_factor =
        topic.partitions.iter().next().map_or(1, |first| target_replication_factor(&first.registration));
    let replicas = match assignments {
        Some(given) => {
            if given.len() as i32 != added {
                return refuse(
                    ErrorCode::InvalidReplicaAssignment,
                    format!(
                        "Attempted to add {added} additional partition(s), but only {} assignment(s) were specified.",
                        given.len()
                    ),
                );
            }
            validate_assignment(image, given, Some(replication_factor), current, false)?;
            given.to_vec()
        }
        None => {
            let spec = PlacementSpec {
                first_partition: current,
                partitions: added,
                replication_factor: replication_factor as i16,
                only_active: false,
            };
            place(image, spec, random.placement())?
        }
    };
    let epochs = first_epochs(image, topic.id);
    Ok(replicas
        .into_iter()
        .enumerate()
        .map(|(index, replicas)| partition_record(image, topic.id, current + index as i32, replicas, epochs))
        .collect())
}
