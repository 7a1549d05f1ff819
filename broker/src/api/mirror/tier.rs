//! What DescribeMirrors tells of tiered logs: the broker's part of the status, and the figures of single partitions.

use std::time::Duration;

use common::config::TopicConfig;
use common::config::tiering::REMOTE_STORAGE_ENABLE;
use common::ids::{BrokerId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::record::ConfigResourceType;
use common::mirror::reason::{CLUSTER_FLAGS, Reason, ReasonCode};
use common::security::acl::{Operation, Resource};
use common::service::Call;
use common::words::{duration, flag};
use protocol::StrBytes;
use protocol::mirror::tier::{DescribedTier, TieredPartition, TieredTopic};

use crate::api::BrokerContext;
use crate::api::remote::PointFacts;
use crate::metadata::topic_config_sources;
use crate::replica::tiered::{TierSummary, without_details};
use crate::tier::points::due_for_adoption;

/// The tiered partitions of the whole cluster, and this broker's part. `None`: there is nothing to tell.
pub fn survey(broker: &BrokerContext, image: &MetadataImage) -> Option<(usize, TierSummary)> {
    let replicas = &broker.replicas;
    if !replicas.knows_tiering() {
        return None;
    }
    let tiered = |topic: &TopicImage| match uploads(broker, image, topic) {
        true => topic.partitions.len(),
        false => with_ranges(image, topic),
    };
    let partitions: usize = image.topics.by_id.values().map(|topic| tiered(topic)).sum();
    // An operator who has given tiering up may remove the store's keys.
    if partitions == 0 && replicas.tiering().objects.is_none() {
        return None;
    }
    let mut summary = replicas.tier_summary(replicas.partitions());
    if let Some(facts) = broker.points.facts() {
        add_points_and_sweep(broker, &facts, &mut summary.reasons);
    }
    summary.reasons.extend(due_for_adoption(image).into_iter().map(|owner| {
        let detail = format!("the objects of the earlier owner {owner} stay until you adopt that owner");
        let owner = flag("--owner", &owner.to_string());
        Reason::new(ReasonCode::SweepStopped, detail)
            .mended_by(format!("kagami remote adopt {CLUSTER_FLAGS} {owner} --dry-run"))
    }));
    Some((partitions, summary))
}

/// At the one broker that has this job.
fn add_points_and_sweep(broker: &BrokerContext, facts: &PointFacts, reasons: &mut Vec<Reason>) {
    let refusals = facts.point_error.iter().chain(&facts.sweep_error).filter(|error| error.needs_operator());
    reasons.extend(refusals.map(|error| broker.replicas.remote_unreachable(&error.to_string())));
    let interval = Duration::from_millis(broker.config.current().tiering.restore_interval_ms);
    if facts.is_point_overdue(interval) {
        let why = facts.point_trouble.as_ref().map(|why| format!(": {why}")).unwrap_or_default();
        let detail =
            format!("broker {} has written none for {}{why}", broker.node.id, duration(facts.point_age));
        reasons.push(Reason::new(ReasonCode::RestorePointOld, detail));
    }
    // Otherwise it would name the same cause again.
    if reasons.iter().all(|reason| reason.code != ReasonCode::RemoteUnreachable) {
        reasons.extend(facts.sweep_trouble.as_deref().map(|why| Reason::new(ReasonCode::SweepStopped, why)));
    }
}

pub fn described(call: &Call, broker: &BrokerContext, image: &MetadataImage) -> Option<Box<DescribedTier>> {
    let (partitions, summary) = survey(broker, image)?;
    if !call.may_quietly(Operation::Describe, Resource::Cluster) {
        let reasons = summary.reasons.into_iter().map(|reason| without_details(reason).described());
        return Some(Box::new(DescribedTier { reasons: reasons.collect(), ..Default::default() }));
    }
    Some(Box::new(DescribedTier {
        partitions: i32::try_from(partitions).unwrap_or(-1),
        led: i32::try_from(summary.led).unwrap_or(-1),
        figures: summary.figures.described(),
        newest_point_ms: image.tiers.points.back().map_or(0, |point| point.listed_ms),
        reasons: summary.reasons.iter().map(Reason::described).collect(),
        topics: Vec::new(),
    }))
}

/// Leaves out the topics that are not tiered, and those that the client may not describe.
pub fn of_topics(call: &Call, broker: &BrokerContext, names: &[StrBytes]) -> Option<Box<DescribedTier>> {
    let image = broker.metadata.image();
    let mut topics = Vec::new();
    for topic in names.iter().filter_map(|name| image.topic(name.as_str())) {
        let uploads = uploads(broker, &image, topic);
        let may = |operation| call.may_quietly(operation, Resource::Topic(&topic.name));
        if !(uploads || with_ranges(&image, topic) > 0) || !may(Operation::Describe) {
            continue;
        }
        let led = ids(topic).filter_map(|id| {
            let figures = broker.replicas.partition(id)?.tier_figures()?.described();
            Some(TieredPartition { partition_index: id.partition, figures })
        });
        let name = topic.name.to_string().into();
        let mut told = TieredTopic { name, uploads, partitions: led.collect(), ..Default::default() };
        if may(Operation::DescribeConfigs) {
            let config = config_of(broker, &image, topic);
            told.local_retention_ms = config.local_retention_ms;
            told.local_retention_bytes = config.local_retention_bytes;
        }
        topics.push(told);
    }
    (!topics.is_empty()).then(|| Box::new(DescribedTier { topics, ..Default::default() }))
}

fn ids(topic: &TopicImage) -> impl Iterator<Item = TopicIdPartition> {
    (0..).take(topic.partitions.len()).map(move |index| TopicIdPartition::new(topic.id, index))
}

fn with_ranges(image: &MetadataImage, topic: &TopicImage) -> usize {
    ids(topic).filter(|id| image.tier(*id).is_some_and(|tier| tier.has_ranges())).count()
}

fn config_of(broker: &BrokerContext, image: &MetadataImage, topic: &TopicImage) -> TopicConfig {
    let file = &broker.certificates.file.properties;
    TopicConfig::resolve(&topic_config_sources(image, BrokerId(broker.node.id), file, &topic.name))
}

/// No default of a broker turns tiering on, so most topics need no look at their other keys.
fn uploads(broker: &BrokerContext, image: &MetadataImage, topic: &TopicImage) -> bool {
    let own = image.config(ConfigResourceType::Topic, &topic.name);
    own.is_some_and(|own| own.contains_key(REMOTE_STORAGE_ENABLE))
        && config_of(broker, image, topic).uploads()
}
