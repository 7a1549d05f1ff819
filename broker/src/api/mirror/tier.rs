//! The status of tiered storage in DescribeMirrors: this broker's upload lag and problems, and figures by partition.

use std::time::Duration;

use common::config::TopicConfig;
use common::config::tiering::{REMOTE_COPY_DISABLE, REMOTE_STORAGE_ENABLE};
use common::config::topic::topic_config_def;
use common::ids::{BrokerId, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::record::ConfigResourceType;
use common::security::acl::{Operation, Resource};
use common::service::Call;
use common::words::{duration, flag};
use kagami_mirror::reason::{CLUSTER_FLAGS, Reason, ReasonCode};
use protocol::StrBytes;
use protocol::mirror::failover_report::Names;
use protocol::mirror::tier::{DescribedTier, TieredPartition, TieredTopic};

use crate::api::BrokerContext;
use crate::api::remote::keeper::wipes;
use crate::api::remote::{PointFacts, findings};
use crate::api::topic_names::is_internal;
use broker_metadata::topic_config_sources;
use broker_replica::tiered::{TierSummary, without_details};
use broker_tier::points::due_for_adoption;

/// As many as a finding lists in its JSON.
const MOST_NAMED: usize = 100;

/// Partitions of the whole cluster.
#[derive(Default)]
pub struct Tiered {
    uploading: usize,
    /// These still have records in the bucket.
    not_uploading: usize,
}

impl Tiered {
    fn need_store(&self, image: &MetadataImage) -> bool {
        self.uploading + self.not_uploading > 0 || image.tiers.backs_up_compacted
    }
}

/// The tiered partitions of the whole cluster, and this broker's part. `None`: there is nothing to tell.
pub fn survey(broker: &BrokerContext, image: &MetadataImage) -> Option<(Tiered, TierSummary)> {
    let replicas = &broker.replicas;
    if !replicas.knows_tiering() && !image.tiers.backs_up_compacted {
        return None;
    }
    let (mut partitions, mut turned_off) = (Tiered::default(), Vec::new());
    for topic in image.topics.by_id.values() {
        if uploads(broker, image, topic) {
            partitions.uploading += topic.partitions.len();
        } else if let count @ 1.. = with_ranges(image, topic) {
            partitions.not_uploading += count;
            turned_off.push(uploads_off(topic));
        }
    }
    // An operator who has given tiering up may remove the store's keys.
    let is_used = partitions.need_store(image);
    if !is_used && replicas.tiering().objects.is_none() {
        return None;
    }
    let mut summary = replicas.tier_summary(replicas.partitions());
    // The lag is that of the partitions that upload. Without any, 0 would claim that the bucket has all records.
    if partitions.uploading == 0 && partitions.not_uploading > 0 {
        summary.figures = summary.figures.without_lag();
    }
    summary.reasons.extend(replicas.loading_topics());
    // The other findings advise changes of the bucket.
    if replicas.tiering().ownership.is_read_only() {
        return Some((partitions, summary));
    }
    summary.reasons.append(&mut turned_off);
    summary.reasons.extend(replicas.unreadable_chains(image));
    // The points go on without a tiered topic, and a rebuild would take the newest.
    if is_used || !image.tiers.points.is_empty() {
        summary.reasons.extend(super::backup_coverage::left_out(broker, image));
    }
    if let Some(facts) = broker.points.facts() {
        add_points_and_sweep(broker, &facts, &mut summary.reasons);
        let window_ms = broker.config.current().tiering.restore_window_ms;
        summary.reasons.extend(
            facts.incidents.clone().unwrap_or_else(|| wipes::reasons(image, &facts.wipes, window_ms)),
        );
    }
    findings::add(broker, image, &mut summary.reasons);
    summary.reasons.extend(due_for_adoption(image).into_iter().map(|owner| {
        let detail = format!(
            "the objects of the earlier owner {owner} stay until you adopt that owner. You can do so an hour after \
             its last restore point at the earliest"
        );
        let owner = flag("--owner", &owner.to_string());
        Reason::new(ReasonCode::SweepStopped, detail)
            .mended_by(format!("kagami remote adopt {CLUSTER_FLAGS} {owner} --dry-run"))
    }));
    Some((partitions, summary))
}

/// The command is the same for both keys, so it tells nothing to a client that may not read the topic's configs.
fn uploads_off(topic: &TopicImage) -> Reason {
    Reason::new(ReasonCode::UploadsOff, "").of_topic(topic.name.clone()).mended_by(format!(
        "kagami topic alter {CLUSTER_FLAGS} {} --config {REMOTE_STORAGE_ENABLE}=true --delete-config \
         {REMOTE_COPY_DISABLE}",
        flag("--topic", &topic.name)
    ))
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
    let unreadable = facts.unreadable_point.as_deref();
    reasons.extend(unreadable.map(|why| Reason::new(ReasonCode::RestorePointUnreadable, why)));
    // Otherwise it would name the same cause again.
    if reasons.iter().all(|reason| reason.code != ReasonCode::RemoteUnreachable) {
        reasons.extend(facts.sweep_trouble.as_deref().map(|why| Reason::new(ReasonCode::SweepStopped, why)));
    }
}

pub fn described(call: &Call, broker: &BrokerContext, image: &MetadataImage) -> Option<Box<DescribedTier>> {
    let (partitions, summary) = survey(broker, image)?;
    if !call.may_quietly(Operation::Describe, Resource::Cluster) {
        let reasons = summary.reasons.into_iter().map(|reason| without_details(reason).reported());
        return Some(Box::new(DescribedTier { reasons: reasons.collect(), ..Default::default() }));
    }
    let store = image.tiers.store.as_ref().filter(|_| partitions.need_store(image));
    Some(Box::new(DescribedTier {
        partitions: i32::try_from(partitions.uploading + partitions.not_uploading).unwrap_or(-1),
        not_uploading: i32::try_from(partitions.not_uploading).unwrap_or(i32::MAX),
        led: i32::try_from(summary.led).unwrap_or(-1),
        figures: summary.figures.described(),
        newest_point_ms: image.tiers.points.back().map_or(0, |point| point.listed_ms),
        reasons: summary.reasons.iter().map(Reason::reported).collect(),
        topics: Vec::new(),
        lacks_folder: store.is_some() && broker.replicas.tiering().ownership.check(image).is_err(),
        url_in_use: store.map(|store| store.url.to_string().into()),
    }))
}

/// The topics that could use this broker's store, and for which nobody has decided against it. `None`: there is none.
pub fn not_tiered(call: &Call, broker: &BrokerContext, image: &MetadataImage) -> Option<Box<Names>> {
    if broker.replicas.tiering().objects.is_none() || !call.sees(Resource::Cluster) {
        return None;
    }
    let file = &broker.certificates.file.properties;
    let policy = topic_config_def("cleanup.policy")?;
    let is_candidate = |topic: &TopicImage| {
        let sources = topic_config_sources(image, BrokerId(broker.node.id), file, &topic.name);
        let own = |key: &str| sources.topic.and_then(|own| own.get(key));
        own(REMOTE_STORAGE_ENABLE).is_none()
            && !own(REMOTE_COPY_DISABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
            && !is_internal(&topic.name)
            && !sources.resolve(policy).value.is_some_and(|value| value.contains("compact"))
            && with_ranges(image, topic) == 0
            && !image.has_chain(topic.id)
    };
    let topics = image.topics.by_name.keys().filter_map(|name| image.topic(name));
    let mut topics = topics.filter(|topic| is_candidate(topic) && call.sees(Resource::Topic(&topic.name)));
    let named = Vec::from_iter(topics.by_ref().take(MOST_NAMED).map(|topic| topic.name.to_string().into()));
    let more = i32::try_from(topics.count()).unwrap_or(i32::MAX);
    (!named.is_empty()).then(|| Box::new(Names { named, more }))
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
            let figures = broker.replicas.partition(id)?.tier_figures()?;
            let figures = if uploads { figures } else { figures.without_lag() }.described();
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

pub(super) fn ids(topic: &TopicImage) -> impl Iterator<Item = TopicIdPartition> {
    (0..).take(topic.partitions.len()).map(move |index| TopicIdPartition::new(topic.id, index))
}

pub(super) fn with_ranges(image: &MetadataImage, topic: &TopicImage) -> usize {
    ids(topic).filter(|id| image.tier(*id).is_some_and(|tier| tier.has_ranges())).count()
}

pub(super) fn config_of(broker: &BrokerContext, image: &MetadataImage, topic: &TopicImage) -> TopicConfig {
    let file = &broker.certificates.file.properties;
    TopicConfig::resolve(&topic_config_sources(image, BrokerId(broker.node.id), file, &topic.name))
}

/// No default of a broker turns tiering on, so most topics need no look at their other keys.
pub(super) fn uploads(broker: &BrokerContext, image: &MetadataImage, topic: &TopicImage) -> bool {
    let own = image.config(ConfigResourceType::Topic, &topic.name);
    own.is_some_and(|own| own.contains_key(REMOTE_STORAGE_ENABLE))
        && config_of(broker, image, topic).uploads()
}
