//! Applies what brokers find at a mirror's source: its cluster id, and new, grown, reconfigured or deleted topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::config::mirror::topics::{StandingPatterns, replication_factor};
use common::config::tiering::belongs_to_site;
use common::ids::*;
use common::metadata::image::TopicImage;
use common::metadata::record::{ConfigResourceType, TopicMirror};
use common::metadata::{MetadataImage, MetadataRecord};
use common::mirror_state::{MIRROR_NAME_CONFIG, SourceGone};
use kagami_mirror::topics::substitute_id::may_stand_in;
use protocol::error_code::ErrorCode;

use crate::control::partition_count::grow;
use crate::control::placement::{PlacementSpec, place};
use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;
use crate::control::topic::{
    MAX_PARTITIONS_PER_REQUEST, Randomness, check_source_id, topic_config, topic_records, validate_topic_name,
};
use crate::control::{config, tier};

/// Records, and a remark for the broker's log where something was left out.
pub type Outcome = Result<(Vec<MetadataRecord>, Option<String>), ControlError>;

fn done(records: Vec<MetadataRecord>) -> Outcome {
    Ok((records, None))
}

/// First contact: the source's cluster id is stored. Only an operator changes it (rules.md#source-identity).
pub fn source_cluster(
    image: &MetadataImage,
    settings: &ControlSettings,
    mirror: &str,
    source_cluster_id: &str,
) -> Outcome {
    let Some(known) = image.mirrors.get(mirror) else {
        return refuse(ErrorCode::UnknownMirror, format!("there is no mirror '{mirror}'"));
    };
    match known.source_cluster_id.as_deref() {
        Some(stored) if stored == source_cluster_id => return done(Vec::new()),
        Some(stored) => {
            return refuse(
                ErrorCode::InconsistentClusterId,
                format!("the source of mirror '{mirror}' is cluster {stored}, not {source_cluster_id}"),
            );
        }
        None => {}
    }
    require_usable(settings, source_cluster_id)?;
    done(vec![MetadataRecord::MirrorSource {
        name: known.name.clone(),
        source_cluster_id: source_cluster_id.to_owned(),
    }])
}

pub fn require_usable(settings: &ControlSettings, source_cluster_id: &str) -> Result<(), ControlError> {
    if source_cluster_id.is_empty() {
        return refuse(ErrorCode::InvalidRequest, "the source has no cluster id");
    }
    if source_cluster_id == settings.cluster_id {
        return refuse(ErrorCode::InconsistentClusterId, "the source is this cluster itself");
    }
    Ok(())
}

/// A confirmed deletion at the source marks the association, unless the report is of an earlier association
/// (rules.md#association). Only an operator appends the suffix: the topic may live on in a third cluster (ADR 42).
pub fn source_deleted(
    image: &MetadataImage,
    topic_id: TopicId,
    association: Association,
    gone: SourceGone,
) -> Outcome {
    let Some(topic) = image.topic_by_id(topic_id) else {
        return refuse(ErrorCode::UnknownTopicId, format!("no topic has the id {topic_id}"));
    };
    match &topic.mirror {
        Some(mirror) if mirror.association == association => {
            let is_news = match mirror.source_gone {
                None => !mirror.removed,
                // The source can make the new topic long after it has deleted the old topic.
                Some(known) => known == SourceGone::Deleted && gone == SourceGone::MadeAnew,
            };
            let mark = MetadataRecord::MirrorSourceGone { topic_id, association, gone };
            done(Vec::from_iter(is_news.then_some(mark)))
        }
        _ => refuse(
            ErrorCode::InvalidRequest,
            format!("{association} is not the newest association of topic '{}'", topic.name),
        ),
    }
}

/// The source of a copy with a stand-in id has gained ids. The first id stays: any other id is another topic (ADR 65).
pub fn source_id(
    image: &MetadataImage,
    topic_id: TopicId,
    association: Association,
    source_id: TopicId,
) -> Outcome {
    let copy = image.topic_by_id(topic_id).and_then(|topic| topic.mirror.as_ref());
    let is_current = copy.is_some_and(|copy| copy.association == association);
    if !is_current || !may_stand_in(topic_id) || source_id.is_zero() {
        return refuse(ErrorCode::InvalidRequest, format!("no copy {topic_id} waits for the id {source_id}"));
    }
    match image.topics.source_ids.of(topic_id) {
        None => done(vec![MetadataRecord::SourceTopicId { topic_id, source_id }]),
        Some(known) if known == source_id => done(Vec::new()),
        Some(known) => {
            refuse(ErrorCode::InconsistentTopicId, format!("the source's topic has the id {known}"))
        }
    }
}

/// A pending topic, as the source has it.
#[derive(Clone, Debug, PartialEq)]
pub struct SourceTopic {
    pub mirror: String,
    pub name: String,
    pub topic_id: TopicId,
    pub partitions: i32,
    /// 0: an older broker has not told it.
    pub replication_factor: usize,
    pub configs: BTreeMap<String, String>,
}

/// The patterns of each mirror, compiled once for all topics of a request.
pub type CompiledPatterns = BTreeMap<Arc<str>, Option<StandingPatterns>>;

/// Creates a pending topic with the source's id and partition count.
pub fn create(
    image: &MetadataImage,
    settings: &ControlSettings,
    request: &SourceTopic,
    compiled: &mut CompiledPatterns,
    random: &mut dyn Randomness,
) -> Outcome {
    validate_topic_name(&request.name)?;
    let mirror: Arc<str> = request.mirror.as_str().into();
    if let Some(topic) = image.topic(&request.name) {
        let ours = topic.mirror.as_ref().is_some_and(|current| current.mirror == mirror && !current.removed);
        if topic.id == request.topic_id && ours {
            return done(Vec::new());
        }
        return refuse(
            ErrorCode::TopicAlreadyExists,
            format!("topic '{}' exists here with the id {}", topic.name, topic.id),
        );
    }
    // The broker has decided on an older image: a failover may have stopped the patterns since.
    let mut is_taken = || {
        let patterns =
            compiled.entry(mirror.clone()).or_insert_with(|| StandingPatterns::in_force(image, &mirror));
        patterns.as_ref().is_some_and(|patterns| patterns.takes(image, &request.name, request.topic_id))
    };
    if image.pending_mirror_topics.get(request.name.as_str()) != Some(&mirror) && !is_taken() {
        return refuse(
            ErrorCode::InvalidRequest,
            format!("topic '{}' does not wait to be created by mirror '{mirror}'", request.name),
        );
    }
    if request.topic_id.is_zero() {
        return refuse(ErrorCode::InvalidRequest, "the source does not tell the topic's id");
    }
    if let Some(other) = image.topic_by_id(request.topic_id) {
        return refuse(
            ErrorCode::TopicAlreadyExists,
            format!("id {} belongs to topic '{}' here", request.topic_id, other.name),
        );
    }
    check_source_id(request.topic_id)?;
    if request.partitions < 1 || request.partitions as usize > MAX_PARTITIONS_PER_REQUEST {
        return refuse(ErrorCode::InvalidPartitions, format!("{} partitions", request.partitions));
    }
    let spec = PlacementSpec {
        first_partition: 0,
        partitions: request.partitions,
        replication_factor: replication_factor(image, &settings.properties, request.replication_factor)
            .unwrap_or(settings.default_replication_factor),
        only_active: false,
    };
    let replicas = place(image, spec, random.placement())?;
    let (mut configs, remark) = usable_configs(&request.configs);
    tier::configs::complete(image, settings, &request.name, &mut configs);
    let configs = Vec::from_iter(configs);
    let name: Arc<str> = request.name.as_str().into();
    let mut records = topic_records(image, (request.topic_id, true), &name, replicas, &configs);
    records.push(topic_config(&name, MIRROR_NAME_CONFIG, Some(&mirror)));
    records.push(MetadataRecord::PendingMirrorTopic { topic: name, mirror: None });
    Ok((records, remark))
}

/// One bad key never blocks the rest. Brokers of older releases still propose the keys of a site.
fn usable_configs(configs: &BTreeMap<String, String>) -> (BTreeMap<String, String>, Option<String>) {
    let mut usable = BTreeMap::new();
    let mut left_out = Vec::new();
    for (key, value) in configs.iter().filter(|(key, _)| !belongs_to_site(key)) {
        match config::validate_topic(key, value) {
            Ok(()) => usable.extend([(key.clone(), value.clone())]),
            Err(error) => left_out.push(error.message),
        }
    }
    let remark = (!left_out.is_empty()).then(|| format!("left out: {}", left_out.join("; ")));
    (usable, remark)
}

fn mirrored<'a>(
    image: &'a MetadataImage,
    mirror: &str,
    topic_id: TopicId,
) -> Result<&'a Arc<TopicImage>, ControlError> {
    let Some(topic) = image.topic_by_id(topic_id) else {
        return refuse(ErrorCode::UnknownTopicId, format!("no topic has the id {topic_id}"));
    };
    match &topic.mirror {
        Some(current) if &*current.mirror == mirror && !current.removed => Ok(topic),
        _ => refuse(
            ErrorCode::InvalidRequest,
            format!("topic '{}' is not being mirrored by '{mirror}'", topic.name),
        ),
    }
}

/// The source has more partitions.
pub fn grow_topic(
    image: &MetadataImage,
    mirror: &str,
    topic_id: TopicId,
    partitions: i32,
    random: &mut dyn Randomness,
) -> Outcome {
    let topic = mirrored(image, mirror, topic_id)?;
    let current = topic.partitions.len() as i32;
    if partitions <= current {
        return done(Vec::new());
    }
    if (partitions - current) as usize > MAX_PARTITIONS_PER_REQUEST {
        return refuse(ErrorCode::InvalidPartitions, format!("{partitions} partitions"));
    }
    done(grow(image, topic, partitions, None, random)?)
}

/// A failover must know of the missing partitions, also if the source is lost and each broker has restarted since.
pub fn refused_growth(
    image: &MetadataImage,
    mirror: &str,
    topic_id: TopicId,
    partitions: i32,
) -> Option<MetadataRecord> {
    let old = mirrored(image, mirror, topic_id).ok()?.mirror.as_deref()?;
    let is_due = old.refused_partition_count != partitions;
    let mirror = TopicMirror { refused_partition_count: partitions, ..old.clone() };
    is_due.then_some(MetadataRecord::TopicMirror { topic_id, mirror })
}

/// The source's configs changed. What follows from them here is the same as if an operator had set them.
pub fn sync_configs(
    image: &MetadataImage,
    settings: &ControlSettings,
    mirror: &str,
    topic_id: TopicId,
    set: &BTreeMap<String, String>,
    unset: &[String],
) -> Outcome {
    let topic = mirrored(image, mirror, topic_id)?;
    let current = image.config(ConfigResourceType::Topic, &topic.name);
    let value_of = |key: &str| current.and_then(|map| map.get(key));
    let (usable, remark) = usable_configs(set);
    let mut records: Vec<MetadataRecord> = usable
        .iter()
        .filter(|(key, value)| value_of(key) != Some(*value))
        .map(|(key, value)| topic_config(&topic.name, key, Some(value)))
        .collect();
    for key in unset.iter().filter(|key| !belongs_to_site(key)) {
        if key != MIRROR_NAME_CONFIG && value_of(key).is_some() && !set.contains_key(key) {
            records.push(topic_config(&topic.name, key, None));
        }
    }
    let follow = config::consequences(image, settings, &records);
    records.extend(follow);
    Ok((records, remark))
}
