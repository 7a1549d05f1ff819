//! Adds to DescribeMirrors the transactions that a failover has affected (ADR 68): commits that this broker has refused
//! to producers from the source, and commits that may be *torn*, which means copied in only some of their partitions.
//! Only commits above a partition's *horizon* can be torn: below that offset, all are known to be complete.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::ids::*;
use common::process::concurrent::spawn_blocking;
use common::security::acl::Resource;
use common::service::Call;
use protocol::mirror::describe_mirrors::PartitionDetail;
use protocol::mirror::transactions::{CopiedCommit, Horizon, NamedCommit, RefusedCommits};
use protocol::mirror::{DescribeMirrorsRequest, DescribeMirrorsResponse};

use super::text;
use crate::api::BrokerContext;
use broker_log::commits;
use broker_mirroring::Mirroring;
use broker_mirroring::metadata_sync::findings::printable;

const MOST_REFUSED_NAMED: usize = 1_000;
/// For all partitions of one request. Beyond one of these limits, the commits of a partition are not known.
const READING: Duration = Duration::from_secs(1);
const MOST_COMMITS: usize = 100_000;

/// `response` has only the topics that the client may see.
pub async fn added(
    call: &Call,
    broker: &BrokerContext,
    request: &DescribeMirrorsRequest,
    mut response: DescribeMirrorsResponse,
) -> DescribeMirrorsResponse {
    if request.include_refused_commits {
        response.refused_commits = refused_commits(call, broker);
    }
    if request.include_horizons {
        add_horizons(&broker.mirroring, &mut response);
    }
    if request.horizons.is_empty() {
        return response;
    }
    let horizons = HashMap::from_iter(request.horizons.iter().map(|horizon| {
        (TopicIdPartition::new(TopicId(horizon.topic_id), horizon.partition_index), horizon.clone())
    }));
    with_commits(broker.mirroring.clone(), horizons, response).await
}

fn refused_commits(call: &Call, broker: &BrokerContext) -> Option<RefusedCommits> {
    let all = broker.transactions.refused_commits()?;
    let seen = all.iter().filter(|(id, _)| call.sees(Resource::TransactionalId(id.as_str())));
    let named = Vec::from_iter(seen.take(MOST_REFUSED_NAMED).map(|(id, commit)| NamedCommit {
        transactional_id: text(printable(id.as_str())),
        producer_id: commit.producer_id,
        producer_epoch: commit.producer_epoch,
        at_ms: commit.at_ms,
    }));
    Some(RefusedCommits { more: i32::try_from(all.len() - named.len()).unwrap_or(i32::MAX), named })
}

fn add_horizons(mirroring: &Mirroring, response: &mut DescribeMirrorsResponse) {
    let image = mirroring.cache.image();
    for mirror in &mut response.mirrors {
        let Some(horizons) = mirroring.manager.mirrors().horizons(&mirror.mirror_name) else { continue };
        let horizons = horizons.lock();
        for topic in &mut mirror.topics {
            for detail in &mut topic.partitions {
                let id = TopicIdPartition::new(TopicId(topic.topic_id), detail.partition_index);
                if let Some(ends) = horizons.of(&image, id) {
                    (detail.horizon, detail.horizon_stable_offset) =
                        (ends.high_watermark.0, ends.last_stable.0);
                }
            }
        }
    }
}

async fn with_commits(
    mirroring: Arc<Mirroring>,
    horizons: HashMap<TopicIdPartition, Horizon>,
    mut response: DescribeMirrorsResponse,
) -> DescribeMirrorsResponse {
    let without_commits = response.clone();
    let fill = move || {
        let (until, mut room) = (Instant::now() + READING, MOST_COMMITS);
        for topic in response.mirrors.iter_mut().flat_map(|mirror| &mut mirror.topics) {
            let is_released_here =
                |detail: &&mut PartitionDetail| detail.leader_id.0 == mirroring.broker.0 && detail.writable;
            for detail in topic.partitions.iter_mut().filter(is_released_here) {
                let id = TopicIdPartition::new(TopicId(topic.topic_id), detail.partition_index);
                detail.possibly_torn = horizons
                    .get(&id)
                    .and_then(|horizon| copied_commits(&mirroring, id, horizon, room, until));
                room -= detail.possibly_torn.as_ref().map_or(0, Vec::len);
            }
        }
        response
    };
    spawn_blocking(fill).await.unwrap_or(without_commits)
}

fn copied_commits(
    mirroring: &Mirroring,
    id: TopicIdPartition,
    horizon: &Horizon,
    room: usize,
    until: Instant,
) -> Option<Vec<CopiedCommit>> {
    let image = mirroring.cache.image();
    let cut = image.partition(id)?.mirror.stopping_cut.as_ref()?.offset;
    let log = mirroring.replicas.partition(id)?.shared_log();
    // The markers of a settlement follow the cut.
    let decided = image.decided(image.topic_by_id(id.topic_id)?);
    let has_commits = decided.is_some_and(|decided| decided.commits.contains_key(&id.partition));
    let end = if has_commits { log.read().log_end_offset() } else { cut };
    let mut found = commits::above(&log, horizon, end, |found| found <= room && Instant::now() < until)?;
    found.retain(|commit| commit.first_offset < cut.0);
    Some(found)
}
