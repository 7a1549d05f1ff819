//! Restores a topic from a restore point, as a new topic whose partitions refer to that point's objects in the bucket.

use std::sync::Arc;

use common::ids::*;
use common::metadata::tier::{RestoredEnd, RestoredPartition, TopicRestore};
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Acl, Pattern, Resource};
use protocol::error_code::ErrorCode;

use super::{Decided, chain, configs, partition};
use crate::control::acl;
use crate::control::config::validate_topic;
use crate::control::placement::PlacementSeed;
use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;
use crate::control::topic::{NewTopic, Randomness, check_source_id, create_topics, topic_config};

/// Gives the new topic the id that the sender has drawn.
struct WithId<'a>(TopicId, &'a mut dyn Randomness);

impl Randomness for WithId<'_> {
    fn topic_id(&mut self) -> TopicId {
        self.0
    }

    fn placement(&mut self) -> PlacementSeed {
        self.1.placement()
    }
}

pub fn restore_topic(
    image: &MetadataImage,
    settings: &ControlSettings,
    restore: &TopicRestore,
    random: &mut dyn Randomness,
) -> Decided {
    let TopicRestore { point, topic_id, name, replication_factor, partitions, .. } = restore;
    if image.topic(name).is_some_and(|topic| topic.id == *topic_id) {
        return Ok(Vec::new());
    }
    // Only the objects of a listed point are safe from the sweep.
    if image.tiers.point(*point).is_none() {
        let why =
            format!("the cluster has no restore point {point}. `kagami remote points` lists the points");
        return refuse(ErrorCode::ResourceNotFound, why);
    }
    if configs::is_internal(name) {
        return refuse(ErrorCode::InvalidRequest, format!("{name} is the name of an internal topic"));
    }
    check_source_id(*topic_id)?;
    if topic_id.is_zero() || image.topic_by_id(*topic_id).is_some() {
        return refuse(ErrorCode::InvalidRequest, format!("{topic_id} is no new topic id"));
    }
    let new = NewTopic {
        name: name.clone(),
        partitions: i32::try_from(partitions.len()).unwrap_or(i32::MAX),
        replication_factor: *replication_factor,
        ..NewTopic::default()
    };
    let created = create_topics(image, settings, &[new], false, &mut WithId(*topic_id, random));
    if let Some(error) = created.response.into_iter().find_map(Result::err) {
        return Err(error);
    }
    let (mut records, mut tiers, mut ends) = (created.records, Vec::new(), Vec::new());
    records.retain(|record| !matches!(record, MetadataRecord::Config { .. }));
    let registrations = records.iter_mut().filter_map(|record| match record {
        MetadataRecord::Partition { partition, registration, .. } => Some((*partition, registration)),
        _ => None,
    });
    for ((index, registration), restored) in registrations.zip(partitions) {
        registration.leader_epoch = first_epoch(restored)?;
        let offset = restored.saved().map_or(Offset::ZERO, |tier| tier.remote_end);
        ends.push(RestoredEnd { offset, leader_epoch: registration.leader_epoch });
        if let Some(saved) = &restored.chain {
            tiers.push(chain::restored(TopicIdPartition::new(*topic_id, index), saved)?);
            continue;
        }
        let Some(mut tier) = restored.tier.clone() else { continue };
        if !tier.is_consistent() {
            return refuse(
                ErrorCode::InvalidRequest,
                format!("the ranges of partition {index} do not fit its mark"),
            );
        }
        // The original may still write into its runs. The new replicas take their producer state from the objects.
        tier.close_runs();
        tier.older_end = Offset::ZERO;
        tiers.push(partition::record(TopicIdPartition::new(*topic_id, index), tier));
    }
    records.extend(config_records(restore));
    records.extend(tiers);
    records.push(MetadataRecord::RestoredTopic { topic_id: *topic_id, ends: ends.into() });
    // The ACLs come first, so that no part of a broker sees the topic without them.
    Ok([acl_records(image, settings, restore)?, records].concat())
}

/// If one ACL does not fit into the cluster, the topic is not created.
fn acl_records(image: &MetadataImage, settings: &ControlSettings, restore: &TopicRestore) -> Decided {
    let is_on_topic = |acl: &Acl| {
        (acl.resource_type, &*acl.name) == Resource::Topic(&restore.name).parts()
            && acl.pattern == Pattern::Literal
    };
    if !restore.acls.iter().all(is_on_topic) {
        return refuse(ErrorCode::InvalidRequest, "a restore creates only the ACLs of its own topic");
    }
    let creations = Vec::from_iter(restore.acls.iter().map(Acl::creation));
    let created = acl::create(&image.acls, settings.acl.max_acls, &creations)?;
    created.response.into_iter().find_map(Result::err).map_or(Ok(created.records), Err)
}

/// No batch may have a higher epoch than its partition.
fn first_epoch(restored: &RestoredPartition) -> Result<LeaderEpoch, ControlError> {
    let marked = restored.saved().and_then(|tier| tier.mark).map(|mark| mark.leader_epoch);
    match restored.leader_epoch.max(marked.unwrap_or(LeaderEpoch::UNKNOWN)).next() {
        LeaderEpoch::LAST => {
            refuse(ErrorCode::InvalidRequest, "no leader epoch is left above those of the point")
        }
        epoch => Ok(epoch),
    }
}

/// The old retention would delete the restored records at once. `validate_topic` refuses `mirror.name`.
fn config_records(restore: &TopicRestore) -> Vec<MetadataRecord> {
    let name: Arc<str> = restore.name.as_str().into();
    let mut configs = restore.configs.clone();
    configs.retain(|key, value| validate_topic(key, value).is_ok());
    configs.extend(["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "-1".to_owned())));
    configs.iter().map(|(key, value)| topic_config(&name, key, Some(value))).collect()
}
