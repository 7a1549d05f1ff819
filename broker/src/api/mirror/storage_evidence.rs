//! Evidence that stored data is still readable: when this broker last read through its disks, a sample of the tiered
//! objects, and the newest restore point of the backup, and how old each of these reads may be.

use std::time::Duration;

use common::metadata::MetadataImage;
use kagami_mirror::reason::evidence::{Evidence, EvidenceKind, Observation, ms};
use kagami_mirror::status::answers::weakness;

use super::backup_coverage::has_chains;
use super::tier::uploads;
use crate::api::BrokerContext;
use broker_tier::points::release::MISSED_POINTS;
use broker_tier::sampler::{Sampled, next_sampled, sample_interval};

const MISSED_READS: u32 = 3;
/// Of one test read.
const BLOCKS: u32 = 3;
/// For a busy machine, however short the intervals are.
const SLACK: Duration = Duration::from_secs(5);

pub(super) fn of_broker(broker: &BrokerContext, image: &MetadataImage) -> [Evidence; 3] {
    let pause_ms = broker.config.current().log_scrub_interval_ms;
    let scrub = broker.replicas.log_manager().scrub_progress.lock().observation(pause_ms);
    [
        EvidenceKind::DiskScrub.with(scrub),
        EvidenceKind::ObjectRead.with(object_read(broker, image)),
        EvidenceKind::RestorePointRead.with(restore_point_read(broker, image)),
    ]
}

/// So a store that fails is `remote_unreachable` before any evidence is overdue.
fn limit_ms(broker: &BrokerContext, usual: Duration) -> i64 {
    ms(usual.saturating_add(broker.replicas.patience() + SLACK))
}

fn object_read(broker: &BrokerContext, image: &MetadataImage) -> Observation {
    if next_sampled(image, broker.replicas.broker_id(), None).is_none() {
        // The brokers that have such a partition may all be down, and then nobody else reports it.
        let mut with_objects = image.tiers.partitions.iter().filter(|(_, tier)| tier.has_ranges());
        let is_unread = with_objects
            .any(|(id, _)| image.partition(*id).is_some_and(|it| it.registration.leader.is_none()));
        return if is_unread { Observation::Unavailable } else { Observation::NotUsed };
    }
    let tiering = broker.replicas.tiering();
    let Some(objects) = &tiering.objects else { return Observation::Unavailable };
    let throttled = Duration::from_millis(objects.throttled_read_ms()) * BLOCKS;
    let limit_ms = limit_ms(broker, (sample_interval(&broker.config.current()) + throttled) * MISSED_READS);
    match tiering.sampler.state() {
        Sampled::Nothing => Observation::Awaited { age_ms: 0, limit_ms },
        Sampled::TriesSince(since) => Observation::Awaited { age_ms: ms(since.elapsed()), limit_ms },
        Sampled::ReadAt(at) => Observation::Seen { age_ms: ms(at.elapsed()), limit_ms },
    }
}

/// One broker reads the point back, and the leaders know which records it lacks.
fn restore_point_read(broker: &BrokerContext, image: &MetadataImage) -> Observation {
    let replicas = &broker.replicas;
    let has_objects = image.all_saved().any(|(_, tier)| tier.has_ranges());
    let is_used = has_objects
        || (replicas.knows_tiering()
            && image
                .topics
                .by_id
                .values()
                .any(|topic| uploads(broker, image, topic) || has_chains(broker, image, topic)));
    if !is_used || replicas.tiering().ownership.is_read_only() {
        return Observation::NotUsed;
    }
    let config = broker.config.current();
    let interval = Duration::from_millis(config.tiering.restore_interval_ms);
    let limit_ms = limit_ms(broker, interval.saturating_mul(MISSED_POINTS));
    let writer = image.brokers.iter().filter(|(_, it)| !it.fenced).map(|(id, _)| *id).min();
    let read = match broker.points.facts() {
        Some(facts) if facts.has_read_point => Observation::Seen { age_ms: ms(facts.read_age), limit_ms },
        Some(facts) => Observation::Awaited { age_ms: ms(facts.read_age), limit_ms },
        // Without an owner, no broker has the job.
        None if image.tiers.confirmed_owner().is_none() => Observation::Awaited {
            age_ms: ms(replicas.tiering().ownership.status().since.elapsed()),
            limit_ms,
        },
        None if has_objects && writer.is_none_or(|id| id == replicas.broker_id()) => {
            Observation::Awaited { age_ms: 0, limit_ms }
        }
        None => Observation::NotUsed,
    };
    let unsaved = replicas.unsaved_records(image, limit_ms);
    unsaved.into_iter().chain([read]).max_by_key(weakness).unwrap_or(read)
}
