//! PURE: which brokers keep a failover from finishing, and why (ADR 96). This follows from the metadata alone, so a
//! waiting operation, a partition and the readiness check all give the same reason.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::BrokerId;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::min_isr::COORDINATOR_TOPICS;
use common::metadata::operations::{MirrorOperation, Step};
use common::metadata::record::PartitionRegistration;
use common::mirror_state::{MIRROR_STATE_TOPIC, MirrorState};
use common::names::OFFSETS_TOPIC;
use protocol::mirror::describe_mirrors::PartitionDetail;

use crate::reason::{Reason, ReasonCode};

fn min_isr(image: &MetadataImage, topic: &str) -> usize {
    image.min_isr_in_force(topic, image.configured_min_isr(topic).unwrap_or(1))
}

/// Why the replicas outside of the ISR are not in it.
fn absences(image: &MetadataImage, registration: &PartitionRegistration) -> String {
    let why = |id: &BrokerId| match (image.brokers.get(id), image.impairments.get(id)) {
        (None, _) => format!("broker {id} is not registered"),
        (Some(broker), _) if !broker.is_active() => format!("broker {id} is down"),
        _ if !image.has_replica_directory(registration, *id) => {
            format!("broker {id} has lost a log directory")
        }
        (_, Some(impairment)) if image.cannot_follow(registration, *id) => impairment.sentence(*id),
        _ => format!("broker {id} has not caught up"),
    };
    let mut absent = Vec::from_iter(registration.replicas.iter().filter(|id| !registration.isr.contains(id)));
    // Partitions with the same brokers get the same sentence, which a status shows once.
    absent.sort_unstable();
    Vec::from_iter(absent.into_iter().map(why)).join(" and ")
}

fn of_partition(
    image: &MetadataImage,
    registration: &PartitionRegistration,
    min_isr: usize,
) -> Option<Reason> {
    if registration.replicas.is_empty() {
        return Some(Reason::new(ReasonCode::Rebuilding, "no partition has replicas yet"));
    }
    let Some(leader) = registration.leader else {
        return Some(Reason::new(ReasonCode::NoLeader, absences(image, registration)));
    };
    if image.cannot_serve(registration, leader) {
        return Some(Reason::new(
            ReasonCode::LeaderImpaired,
            image.impairments.get(&leader)?.sentence(leader),
        ));
    }
    let (in_sync, needed) = (registration.isr.len(), min_isr.min(registration.replicas.len()));
    (in_sync < needed).then(|| {
        let why = absences(image, registration);
        let detail = format!("{in_sync} of the {needed} that min.insync.replicas needs, because {why}");
        Reason::new(ReasonCode::TooFewReplicas, detail)
    })
}

/// The first reason of each code.
fn of_topic(image: &MetadataImage, topic: &TopicImage) -> Vec<Reason> {
    let (min_isr, mut by_code) = (min_isr(image, &topic.name), BTreeMap::new());
    for reason in topic.partitions.iter().filter_map(|it| of_partition(image, &it.registration, min_isr)) {
        by_code.entry(reason.code).or_insert(reason);
    }
    by_code.into_values().collect()
}

/// These reasons concern each topic of the mirror, so they name the coordinator's topic only in their words.
fn of_coordinators(image: &MetadataImage, name: &str) -> Vec<Reason> {
    let found = image.topic(name).map(|topic| of_topic(image, topic)).unwrap_or_default();
    found.into_iter().map(|it| Reason::new(it.code, format!("in {name}, {}", it.detail))).collect()
}

/// For many partitions in one image.
pub struct Hindrances<'a> {
    image: &'a MetadataImage,
    of_states: Option<Reason>,
    of_offsets: Option<Reason>,
}

impl<'a> Hindrances<'a> {
    pub fn of(image: &'a MetadataImage) -> Hindrances<'a> {
        let first = |name| of_coordinators(image, name).into_iter().next();
        Hindrances { image, of_states: first(MIRROR_STATE_TOPIC), of_offsets: first(OFFSETS_TOPIC) }
    }

    /// What holds up a partition whose failover or preparation has not ended.
    fn of_waiting(&self, topic: &TopicImage, registration: &PartitionRegistration) -> Option<Reason> {
        let own = of_partition(self.image, registration, min_isr(self.image, &topic.name));
        own.map(|reason| reason.of_topic(topic.name.clone()))
            .or_else(|| self.of_states.clone())
            .or_else(|| self.of_offsets.clone().filter(|_| self.image.awaits_settling(topic)))
    }

    pub fn of_operation(&self, operation: &MirrorOperation) -> Option<Reason> {
        match operation.progress.step {
            Step::Releasing => operation.topics.iter().find_map(|asked| {
                let topic = self.image.topic(asked.name.as_str()).filter(|it| it.is_failover_accepted())?;
                let mut waiting =
                    (0..).zip(&topic.partitions).filter(|(index, _)| !topic.is_writable(*index));
                waiting.find_map(|(_, partition)| self.of_waiting(topic, &partition.registration))
            }),
            Step::Preparing => self.of_states.clone(),
            _ => None,
        }
    }

    /// In a failover the leader knows only the effect, such as a coordinator that does not answer. A leader that
    /// prepares a copy may have a reason of its own, which the operator must see.
    pub fn explain(
        &self,
        topic: &TopicImage,
        registration: &PartitionRegistration,
        detail: &mut PartitionDetail,
    ) {
        let waits = match topic.is_failover_accepted() {
            true => !topic.is_writable(detail.partition_index),
            false => *detail.state == *MirrorState::Preparing.name() && detail.reason.is_none(),
        };
        if waits && let Some(reason) = self.of_waiting(topic, registration) {
            detail.reason = Some(reason.to_string().into());
            detail.reason_codes = Some(vec![reason.code.name().into()]);
        }
    }
}

/// The topics among `names`, and those of coordinators, that accept writes below their `min.insync.replicas`.
pub fn lowered<'a>(image: &'a MetadataImage, names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let all = names.chain(COORDINATOR_TOPICS);
    all.filter(|name| image.lowered_min_isr.contains_key(*name) && image.topic(name).is_some()).collect()
}

/// After the failover, missing replicas hold up no operation, but the writes of the applications.
fn in_production(reason: Reason) -> Option<Reason> {
    (reason.code == ReasonCode::TooFewReplicas).then_some(Reason { code: ReasonCode::BelowMinIsr, ..reason })
}

/// For the readiness check.
pub fn of_mirror(image: &MetadataImage, mirror: &str) -> Vec<Reason> {
    // The reasons of the tier name the brokers for which a rebuild waits.
    if image.unplaced().is_some() {
        return Vec::new();
    }
    let is_own = |topic: &&TopicImage| topic.mirror.as_ref().is_some_and(|of| *of.mirror == *mirror);
    let own = || image.topics.by_id.values().map(Arc::as_ref).filter(is_own);
    let is_read_only =
        |topic: &&TopicImage| (0..).take(topic.partitions.len()).any(|it| !topic.is_writable(it));
    let mut reasons = Vec::new();
    for topic in own().filter(is_read_only) {
        // The state of a partition tells already that it has no leader.
        let found = of_topic(image, topic).into_iter().filter(|reason| reason.code != ReasonCode::NoLeader);
        reasons.extend(found.map(|reason| reason.of_topic(topic.name.clone())));
    }
    // The advice to repeat the failover would make a drill final.
    let is_production = |topic: &&TopicImage| !is_read_only(topic) && image.drilled_by(topic).is_none();
    // The applications that have moved to this cluster also use topics that no mirror has, such as new ones.
    let has_production = own().any(|topic| is_production(&topic));
    let is_ordinary = |topic: &&TopicImage| {
        has_production && topic.mirror.is_none() && !COORDINATOR_TOPICS.contains(&&*topic.name)
    };
    let ordinary = || image.topics.by_id.values().map(Arc::as_ref).filter(is_ordinary);
    for topic in own().filter(is_production).chain(ordinary()) {
        let found = of_topic(image, topic).into_iter().filter_map(in_production);
        reasons.extend(found.map(|reason| reason.of_topic(topic.name.clone())));
    }
    let coordinators = COORDINATOR_TOPICS.into_iter().flat_map(|name| of_coordinators(image, name));
    if own().any(|topic| is_read_only(&topic)) {
        reasons.extend(coordinators);
    } else if has_production {
        reasons.extend(coordinators.filter_map(in_production));
    }
    let impaired = image.impairments.iter().map(|(broker, impairment)| impairment.sentence(*broker));
    reasons.extend(impaired.map(|why| Reason::new(ReasonCode::BrokerImpaired, why)));
    let lowered = lowered(image, own().chain(ordinary()).map(|topic| &*topic.name));
    reasons.extend(lowered.into_iter().map(|name| Reason::new(ReasonCode::MinIsrLowered, "").of_topic(name)));
    reasons
}
