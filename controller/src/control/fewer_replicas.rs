//! PURE: if the operator allows it, a failover lowers `min.insync.replicas`, so that topics with too few in-sync
//! replicas accept writes (ADR 96). The minimum falls only where and as far as it must, and returns with the replicas.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::BrokerId;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::min_isr::COORDINATOR_TOPICS;
use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Operation, Resource};
use kagami_mirror::reason::{Reason, ReasonCode};
use protocol::ErrorCode;
use protocol::mirror::preview::{PreviewReason, PreviewSummary};

use super::mirror::lookup::replayed;
use super::mirror::permissions::May;
use super::partition_change::PartitionChangeBuilder;
use super::result::{ControlError, refuse};
use super::settings::{ControlSettings, is_active};

/// The topics of the coordinators belong to the whole cluster, so the consent needs a right on the cluster.
pub fn check_consent(may: May<'_>) -> Result<(), ControlError> {
    if !may(Operation::AlterConfigs, Resource::Cluster) {
        let why = "the consent to fewer replicas needs ALTER_CONFIGS on the cluster";
        return refuse(ErrorCode::ClusterAuthorizationFailed, why);
    }
    Ok(())
}

fn is_below(partition: &PartitionImage, min_isr: usize) -> bool {
    partition.registration.isr.len() < min_isr.min(partition.registration.replicas.len())
}

/// The smallest ISR that is below the minimum in force. No minimum helps a partition without a leader.
fn smallest_short_isr(image: &MetadataImage, settings: &ControlSettings, topic: &str) -> Option<usize> {
    let min_isr = settings.min_insync_replicas(image, topic);
    let partitions = image.topic(topic)?.partitions.iter();
    let short = partitions.filter(|it| it.registration.leader.is_some() && is_below(it, min_isr));
    short.map(|it| it.registration.isr.len()).min()
}

/// The minimum that each topic needs to accept writes.
fn needed<'a>(
    image: &MetadataImage,
    settings: &ControlSettings,
    operations: &[&'a MirrorOperation],
) -> BTreeMap<&'a str, usize> {
    let own = operations.iter().flat_map(|operation| &operation.topics).map(|topic| topic.name.as_str());
    own.chain(COORDINATOR_TOPICS)
        .filter_map(|name| Some((name, smallest_short_isr(image, settings, name)?)))
        .collect()
}

/// For the dry run.
pub fn preview(
    image: &MetadataImage,
    settings: &ControlSettings,
    operation: &MirrorOperation,
) -> PreviewSummary {
    let reasons = needed(image, settings, &[operation]).into_iter().map(|(name, replicas)| {
        let detail = format!("{replicas} in place of {}", settings.configured_min_isr(image, name));
        let reason = Reason::new(ReasonCode::MinIsrLowered, detail).of_topic(name).described();
        PreviewReason { reason, may_pass: false }
    });
    PreviewSummary { reasons: reasons.take(1_000).collect(), ..Default::default() }
}

/// For failovers that have the consent.
pub fn lower(
    image: &MetadataImage,
    settings: &ControlSettings,
    operations: &[&MirrorOperation],
) -> Vec<MetadataRecord> {
    let mut needed = needed(image, settings, operations);
    if let Some(fewest) = needed.values().copied().min() {
        // The first client that needs such a topic creates it, with no more replicas in sync than the others have.
        let absent = COORDINATOR_TOPICS.into_iter().filter(|name| image.topic(name).is_none());
        let higher = absent.filter(|name| image.min_isr_in_force(name, usize::MAX) > fewest);
        needed.extend(higher.map(|name| (name, fewest)));
    }
    let mut records = Vec::new();
    for (name, replicas) in needed {
        let stored = Some(u16::try_from(replicas).unwrap_or(u16::MAX));
        records.push(MetadataRecord::LoweredMinIsr { topic: name.into(), replicas: stored });
        if let Some(topic) = image.topic(name) {
            records.extend(forget_eligible(image, topic, replicas));
        }
    }
    records
}

/// The replicas that were eligible under the old minimum will lack acknowledged records.
fn forget_eligible(image: &MetadataImage, topic: &TopicImage, min_isr: usize) -> Vec<MetadataRecord> {
    let may_lead = |candidate: BrokerId| is_active(image, candidate);
    let with_eligible = (0..).zip(&topic.partitions).filter(|(_, it)| !it.registration.elr.is_empty());
    let changes = with_eligible.filter_map(|(partition, it)| {
        let builder = PartitionChangeBuilder::new(&it.registration, min_isr, &may_lead);
        let change = builder.with_directories_of(image).forget_eligible().build()?;
        Some(MetadataRecord::PartitionChange { topic_id: topic.id, partition, change })
    });
    changes.collect()
}

/// A broker can leave the ISR after the failover has begun.
pub fn lower_for_running(image: &MetadataImage, settings: &ControlSettings) -> Vec<MetadataRecord> {
    let running = image.operations.running().map(|operation| &**operation);
    let consenting = Vec::from_iter(running.filter(|it| it.consent.fewer_replicas && !it.validate_only));
    if consenting.is_empty() { Vec::new() } else { lower(image, settings, &consenting) }
}

/// Applications create topics when they start, so the consent covers a new topic while any minimum is lowered. It never
/// goes below what the operator has accepted, and leaves out copies, whose failover needs its own consent.
pub fn lower_for_new_topics(
    image: &MetadataImage,
    settings: &ControlSettings,
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let created = Vec::from_iter(records.iter().filter_map(|record| match record {
        MetadataRecord::Topic { topic_id, .. } => Some(*topic_id),
        _ => None,
    }));
    if created.is_empty() {
        return Vec::new();
    }
    let Some(accepted) = image.lowered_min_isr.values().copied().min() else { return Vec::new() };
    let Some(after) = replayed(image, records) else { return Vec::new() };
    let lowered = created.into_iter().filter_map(|id| {
        let topic = after.topic_by_id(id).filter(|topic| topic.mirror.is_none())?;
        let replicas = u16::try_from(smallest_short_isr(&after, settings, &topic.name)?).ok()?;
        (replicas >= accepted)
            .then(|| MetadataRecord::LoweredMinIsr { topic: topic.name.clone(), replicas: Some(replicas) })
    });
    lowered.collect()
}

/// The configured minimum holds again for each topic whose partitions all meet it.
pub fn restore(image: &MetadataImage, settings: &ControlSettings) -> Vec<MetadataRecord> {
    let is_short = |name: &str| {
        let min_isr = settings.configured_min_isr(image, name);
        image.topic(name).is_some_and(|topic| topic.partitions.iter().any(|it| is_below(it, min_isr)))
    };
    let (short, mut restored): (Vec<&Arc<str>>, Vec<&Arc<str>>) =
        image.lowered_min_isr.keys().partition(|name| is_short(name));
    if !short.is_empty() {
        restored.retain(|name| image.topic(name).is_some() || !COORDINATOR_TOPICS.contains(&&***name));
    }
    let record = |topic: &Arc<str>| MetadataRecord::LoweredMinIsr { topic: topic.clone(), replicas: None };
    restored.into_iter().map(record).collect()
}

#[cfg(test)]
mod tests {
    use common::ids::TopicIdPartition;

    use common::metadata::operations::{OperationTopic, Progress, Step};
    use common::metadata::record::{ConfigResourceType, PartitionChange, PartitionRegistration};
    use common::names::{OFFSETS_TOPIC, TRANSACTION_TOPIC};
    use kagami_mirror::status::blocking_brokers::{Hindrances, of_mirror};

    use super::*;
    use crate::control::settings::MIN_INSYNC_REPLICAS_CONFIG;
    use crate::control::testing::*;

    /// Brokers 2 and 3 are down, and the failover of `t` waits. `local` is no topic of the mirror.
    fn waiting() -> (MetadataImage, MirrorOperation) {
        let mut image = with_brokers(&[1, 2, 3]);
        let down = [2, 3].map(|id| fence(id, image.brokers[&BrokerId(id)].broker_epoch.0, true));
        replay(&mut image, down.to_vec());
        set_config(&mut image, ConfigResourceType::Broker, "", MIN_INSYNC_REPLICAS_CONFIG, Some("2"));
        add_mirror(&mut image, "m", None);
        for (number, name) in (1..).zip(["t", OFFSETS_TOPIC, "local"]) {
            let short = PartitionRegistration { elr: ids(&[3]), ..registration(&[1, 3, 2], &[1], Some(1)) };
            add_topic(&mut image, name, topic_id(number), vec![short]);
        }
        set_mirror_name(&mut image, "t", "m");
        set_mirror_name(&mut image, "t", &format!("m{}", common::mirror_state::REMOVED_SUFFIX));
        let operation = MirrorOperation {
            topics: vec![OperationTopic { name: "t".into(), ..Default::default() }],
            progress: Progress { step: Step::Releasing, ..Default::default() },
            ..Default::default()
        };
        (image, operation)
    }

    fn codes(image: &MetadataImage) -> Vec<ReasonCode> {
        of_mirror(image, "m").into_iter().map(|reason| reason.code).collect()
    }

    #[test]
    fn the_operation_and_the_check_name_the_brokers_that_are_missing() {
        let (image, operation) = waiting();
        assert_eq!(
            Hindrances::of(&image).of_operation(&operation).unwrap().to_string(),
            "too few replicas are in sync: 1 of the 2 that min.insync.replicas needs, because broker 2 is down and \
             broker 3 is down"
        );
        assert_eq!(codes(&image), [ReasonCode::TooFewReplicas; 2]);
    }

    #[test]
    fn the_minimum_falls_for_the_failover_and_its_coordinators_until_the_replicas_return() {
        let (mut image, operation) = waiting();
        let records = lower(&image, &settings(), &[&operation]);
        replay(&mut image, records);
        let in_force = |image: &MetadataImage| {
            ["t", OFFSETS_TOPIC, TRANSACTION_TOPIC, "local"]
                .map(|it| settings().min_insync_replicas(image, it))
        };
        assert_eq!(in_force(&image), [1, 1, 1, 2]);
        assert_eq!(image.partition(TopicIdPartition::new(topic_id(1), 0)).unwrap().registration.elr, vec![]);
        assert_eq!(codes(&image), [ReasonCode::MinIsrLowered; 2]);
        assert_eq!(lower(&image, &settings(), &[&operation]), vec![]);
        assert_eq!(restore(&image, &settings()), vec![]);

        for (number, expected) in [(1, [2, 1, 1, 2]), (2, [2, 2, 2, 2])] {
            let change = PartitionChange { isr: Some(ids(&[1, 2])), ..Default::default() };
            let joined = MetadataRecord::PartitionChange { topic_id: topic_id(number), partition: 0, change };
            replay(&mut image, vec![joined]);
            let records = restore(&image, &settings());
            replay(&mut image, records);
            assert_eq!(in_force(&image), expected);
        }
        assert!(image.lowered_min_isr.is_empty());
    }

    #[test]
    fn a_new_topic_gets_no_lower_minimum_than_an_operator_has_accepted() {
        let (mut image, _) = waiting();
        let registration = registration(&[1, 2, 3], &[1], Some(1));
        let creation = [
            MetadataRecord::Topic { topic_id: topic_id(9), name: "new".into() },
            MetadataRecord::Partition { topic_id: topic_id(9), partition: 0, registration },
        ];
        let lowered = |topic: &str, replicas| MetadataRecord::LoweredMinIsr { topic: topic.into(), replicas };
        for (accepted, expected) in
            [(None, vec![]), (Some(2), vec![]), (Some(1), vec![lowered("new", Some(1))])]
        {
            replay(&mut image, vec![lowered("t", accepted)]);
            assert_eq!(lower_for_new_topics(&image, &settings(), &creation), expected);
        }
    }

    #[test]
    fn the_consent_needs_a_right_on_the_cluster() {
        let refusal = check_consent(&|_, _| false).unwrap_err();
        assert_eq!(refusal.code, ErrorCode::ClusterAuthorizationFailed);
        assert_eq!(check_consent(&|_, _| true), Ok(()));
    }
}
