//! PURE: takes one topic out of a restore point, so that it outlives the point, and makes a point of such topics again.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{MetadataOffset, TopicIdPartition};
use common::metadata::image::TopicImage;
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::tier::{HeldTopic, LossCause};
use common::metadata::{MetadataImage, snapshot};
use common::security::acl::ResourceType;

use super::account;
use super::format::{PointError, PointName, SavedGroup, Summary, TieredTopic};
use super::rebuild::FoundPoint;
use crate::moment::Moment;

const DAMAGED: PointError = PointError::Damaged("a held topic cannot be read");

/// A topic's ACLs are often deleted with it, and its restore must not be open to everybody.
pub fn add_acls_of(topic: &str, from: &MetadataImage, to: &mut MetadataImage) {
    let of_topic = from.acls.iter().filter(|(acl, _)| acl.resource_type == ResourceType::Topic);
    for (acl, origin) in of_topic.filter(|(acl, _)| acl.fits_name(topic)) {
        to.acls.set(acl.clone(), origin.clone());
    }
}

/// With all else that a restore of it reads, such as the brokers' defaults.
fn copy_topic(topic: &Arc<TopicImage>, from: &MetadataImage, to: &mut MetadataImage) {
    (to.offset, to.term, to.cluster_id) = (from.offset, from.term, from.cluster_id.clone());
    (to.features, to.mirrors) = (from.features.clone(), from.mirrors.clone());
    to.tiers.backs_up_compacted = from.tiers.backs_up_compacted;
    to.topics.by_id.insert(topic.id, topic.clone());
    to.topics.by_name.insert(topic.name.clone(), topic.id);
    let is_wanted = |resource: &ConfigResource| match resource.resource_type {
        ConfigResourceType::Topic => resource.name == topic.name,
        other => other == ConfigResourceType::Broker && &*resource.name != account::RESOURCE,
    };
    let configs = from.configs.iter().filter(|(resource, _)| is_wanted(resource));
    to.configs.extend(configs.map(|(resource, values)| (resource.clone(), values.clone())));
    to.uncopied.extend(from.uncopied.get(&topic.id).map(|settings| (topic.id, settings.clone())));
    for id in (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index)) {
        to.tiers.partitions.extend(from.tier(id).map(|tier| (id, tier.clone())));
        to.tiers.chains.extend(from.tiers.chains.get(&id).map(|chain| (id, chain.clone())));
    }
    add_acls_of(&topic.name, from, to);
}

pub fn groups_of(mut section: &[u8]) -> Result<Vec<SavedGroup>, PointError> {
    std::iter::from_fn(|| (!section.is_empty()).then(|| SavedGroup::take(&mut section))).collect()
}

/// `point` names the held topic, `groups` are those of `found`, and `acls_from` is the last point before the loss.
pub fn take(
    (found, groups, acls_from): (&FoundPoint, &[SavedGroup], &MetadataImage),
    topic: &Arc<TopicImage>,
    (point, cause, seen_ms): (MetadataOffset, LossCause, i64),
) -> HeldTopic {
    let (mut image, mut section) = (MetadataImage::default(), Vec::new());
    copy_topic(topic, &found.snapshot, &mut image);
    add_acls_of(&topic.name, acls_from, &mut image);
    for group in groups.iter().filter(|group| group.offsets.iter().any(|it| it.id.topic_id == topic.id)) {
        let mut group = group.clone();
        group.offsets.retain(|saved| saved.id.topic_id == topic.id);
        group.put(&mut section);
    }
    HeldTopic {
        name: topic.name.to_string(),
        id: topic.id,
        point,
        point_ms: found.summary.written_ms,
        cause,
        seen_ms,
        ranges: image.all_saved().flat_map(|(_, log)| log.ranges.iter().cloned()).collect(),
        snapshot: snapshot::write(&image),
        groups: section,
    }
}

/// What is left of the point with this id: the topics that `newest` holds of it. `None`: it holds none.
pub fn point_of(newest: &FoundPoint, id: i64) -> Result<Option<FoundPoint>, PointError> {
    let (mut image, mut group_bytes, mut written_ms) = (MetadataImage::default(), Vec::new(), None);
    for held in newest.snapshot.tiers.held.values().filter(|held| held.point.0 == id) {
        let own = snapshot::read(&held.snapshot).map_err(|_| DAMAGED)?;
        copy_topic(own.topic_by_id(held.id).ok_or(DAMAGED)?, &own, &mut image);
        group_bytes.extend(&held.groups);
        written_ms = Some(held.point_ms);
    }
    let Some(written_ms) = written_ms else { return Ok(None) };
    let moment = Some(Moment { complete_ms: written_ms, ..Moment::default() });
    let (topics, silent) = (TieredTopic::all(&image, None), Vec::new());
    Ok(Some(FoundPoint {
        id,
        name: PointName::clone(&newest.name),
        summary: Summary { written_ms, groups_read_at: image.offset, silent, topics, moment, watch: None },
        snapshot: image,
        groups: groups_of(&group_bytes)?.len(),
        group_bytes: Bytes::from(group_bytes),
        skipped: Vec::new(),
        other_owners: Vec::new(),
        rehearsals: Vec::new(),
        older: Vec::new(),
    }))
}
