//! Collects this broker's evidence for the readiness check (ADR 128): when its fetches, sync jobs and probes last
//! succeeded, so that a stalled one does not pass for healthy. It only reads stored results, and contacts nobody.

use common::metadata::MetadataImage;
use kagami_mirror::reason::evidence::{Evidence, EvidenceKind, Observation, Question};
use kagami_mirror::status::readiness::BEHIND_MS;
use kagami_mirror::topics::summary::expires;
use protocol::mirror::describe_mirrors::DescribedMirror;

use super::storage_evidence;
use crate::api::BrokerContext;
use broker_mirroring::metadata_sync::topics::mirrored;

/// What does not depend on a mirror.
pub fn of_broker(broker: &BrokerContext, image: &MetadataImage) -> Vec<Evidence> {
    let coordinators = match broker.groups.loading_for_ms().max(broker.transactions.loading_for_ms()) {
        Some(age_ms) => Observation::Awaited { age_ms, limit_ms: BEHIND_MS },
        None => Observation::Seen { age_ms: 0, limit_ms: BEHIND_MS },
    };
    let mut evidence = vec![EvidenceKind::Coordinators.with(coordinators)];
    evidence.extend(super::probes::evidence(broker));
    evidence.extend(storage_evidence::of_broker(broker, image));
    evidence
}

/// For the cluster itself, and for a mirror that copies nothing. `shared` comes from `of_broker`.
pub fn without_copy(shared: &[Evidence]) -> Vec<Evidence> {
    let is_used = |kind: EvidenceKind| {
        matches!(kind.question(), Question::Records | Question::Clients | Question::Backup)
    };
    let unused =
        EvidenceKind::ALL.iter().filter(|kind| !is_used(**kind)).map(|kind| kind.with(Observation::NotUsed));
    shared.iter().copied().filter(|evidence| is_used(evidence.kind)).chain(unused).collect()
}

/// `shared` comes from `of_broker`.
pub fn of_mirror(
    broker: &BrokerContext,
    image: &MetadataImage,
    described: &DescribedMirror,
    shared: &[Evidence],
) -> Vec<Evidence> {
    let name = described.mirror_name.as_str();
    let mut of_broker = super::probes::evidence_of_listeners(broker, |pair| pair.follows_mirror(image, name));
    of_broker.extend(shared.iter().filter(|evidence| evidence.kind != EvidenceKind::ListenerProbe));
    let shared = of_broker.as_slice();
    let mut of_jobs = broker.mirroring.manager.mirrors().evidence(name);
    let is_drill = image.mirrors.get(name).is_some_and(|mirror| mirror.mode.drill.is_some());
    if mirrored(image, name).next().is_none() && !is_drill {
        // Patterns that match no topic yet still need a listing.
        of_jobs.retain(|evidence| evidence.kind == EvidenceKind::TopicListing);
        return [without_copy(shared), of_jobs].concat();
    }
    if is_drill || image.is_paused(name) {
        // The jobs rest, and the metric of a single broker could not tell that from jobs that run elsewhere.
        let resting = [EvidenceKind::TopicListing, EvidenceKind::ConfigSync];
        of_jobs.extend(resting.map(|kind| kind.with(Observation::Unavailable)));
    }
    let fetches = EvidenceKind::SourceFetch.with(source_fetches(described, broker.mirroring.broker.0));
    [shared, &of_jobs, &[fetches]].concat()
}

fn source_fetches(described: &DescribedMirror, leader: i32) -> Observation {
    let partitions = described.topics.iter().flat_map(|topic| &topic.partitions);
    // A partition without a leader fetches nothing, and no other broker would report that.
    let own = partitions.filter(|it| it.leader_id.0 == leader || it.leader_id.0 < 0);
    let copies = own.filter(|it| !it.writable && !it.failover_accepted && !expires(it));
    match copies.map(|it| it.source_answered_ms_ago).max_by_key(|age_ms| (*age_ms < 0, *age_ms)) {
        None => Observation::NotUsed,
        // The state of such a partition fails the check already.
        Some(..0) => Observation::Awaited { age_ms: 0, limit_ms: BEHIND_MS },
        Some(age_ms) => Observation::Seen { age_ms, limit_ms: BEHIND_MS },
    }
}
