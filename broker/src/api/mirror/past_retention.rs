//! Estimates for DescribeMirrors how much of each copy retention would delete after a failover, to warn the operator.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common::ids::TopicIdPartition;
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::process::concurrent::spawn_blocking;
use common::security::acl::Resource;
use common::service::Call;
use kagami_mirror::status::past_retention::{PastRetention, Share};
use protocol::mirror::describe_mirrors::TopicPastRetention;

use super::tier::ids;
use broker_log::{MayPass, Retention, SharedLog};
use broker_mirroring::Mirroring;

/// For all logs of one mirror. A bucket that does not answer must not hold up the preview of a failover.
const COUNTING: Duration = Duration::from_millis(700);
const PAUSE: Duration = Duration::from_millis(10);
const UNKNOWN: Share = Share { past: None, all: 0 };

/// `None`: the count has failed.
pub(super) async fn described(
    call: &Call,
    mirroring: &Arc<Mirroring>,
    image: &MetadataImage,
    mirror: &str,
) -> Option<Vec<TopicPastRetention>> {
    let copies = image.topics.by_id.values().filter(|topic| topic.is_copy_in(mirror));
    let copies = Vec::from_iter(copies.filter(|topic| call.sees(Resource::Topic(&topic.name))).cloned());
    let mirroring = mirroring.clone();
    spawn_blocking(move || estimate(&mirroring, &copies).described()).await.ok()
}

fn estimate(mirroring: &Mirroring, copies: &[Arc<TopicImage>]) -> PastRetention {
    let (mut estimate, mut logs) = (PastRetention::default(), Vec::new());
    for topic in copies {
        for (id, partition) in ids(topic).zip(topic.partitions.iter()) {
            match partition.registration.leader {
                Some(leader) if leader != mirroring.broker => {}
                leader => match leader.and_then(|_| suspended_log(mirroring, id)) {
                    Some(log) => logs.extend(log.map(|log| (&*topic.name, log))),
                    None => estimate.add(&topic.name, UNKNOWN),
                },
            }
        }
    }
    // Each pass starts the reads of all logs that lack something, so the bucket answers them at the same time.
    let (until, now_ms) = (Instant::now() + COUNTING, mirroring.clock.now_ms());
    loop {
        logs.retain(|(topic, log)| {
            let past = match (Instant::now() < until).then(|| log.offsets_past_retention(now_ms)) {
                Some(Err(error)) if error.not_now().is_some() => return true,
                counted => counted.and_then(Result::ok),
            };
            let log = log.read();
            estimate.add(topic, Share { past, all: log.log_end_offset().0 - log.log_start_offset().0 });
            false
        });
        if logs.is_empty() {
            return estimate;
        }
        std::thread::sleep(PAUSE);
    }
}

/// The log, if it has a retention that only a failover would start. The outer `None`: that is not known.
fn suspended_log(mirroring: &Mirroring, id: TopicIdPartition) -> Option<Option<Arc<SharedLog>>> {
    let partition = mirroring.replicas.partition(id)?;
    if Retention::of(&partition.cleaning().0) == Retention::default() || partition.runs_retention() {
        return Some(None);
    }
    // Until a replica leads, its log may lack the records of the bucket.
    partition.status().is_leader().then(|| Some(partition.shared_log()))
}
