//! Adds to DescribeMirrors which records a failover would truncate or has truncated, or the start of copying has.

use std::sync::Arc;
use std::time::{Duration, Instant};

use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::record::Cut;
use common::process::concurrent::spawn_blocking;
use protocol::mirror::DescribeMirrorsResponse;
use protocol::mirror::cut_detail::{self, CutDetail};

use broker_log::Tail;
use broker_mirroring::Mirroring;

/// For all partitions of one request. A command waits only a few seconds for each broker.
const COUNTING: Duration = Duration::from_secs(1);

/// Fills `cut` for the partitions that this broker leads. `which` is `include_cuts` of the request.
pub async fn with_cuts(
    mirroring: &Arc<Mirroring>,
    which: i8,
    mut response: DescribeMirrorsResponse,
) -> DescribeMirrorsResponse {
    if which == cut_detail::NO_CUTS {
        return response;
    }
    let (mut ids, mut details) = (Vec::new(), Vec::new());
    for topic in response.mirrors.iter_mut().flat_map(|mirror| &mut mirror.topics) {
        for detail in topic.partitions.iter_mut().filter(|detail| detail.leader_id.0 == mirroring.broker.0) {
            ids.push(TopicIdPartition::new(TopicId(topic.topic_id), detail.partition_index));
            details.push(detail);
        }
    }
    let mirroring = mirroring.clone();
    let count = move || {
        let (image, until) = (mirroring.cache.image(), Instant::now() + COUNTING);
        Vec::from_iter(ids.into_iter().map(|id| cut_of(&mirroring, &image, id, which, until)))
    };
    // If the count fails, the answer must still name all mirrors. A missing cut means "not known".
    let cuts = spawn_blocking(count).await.unwrap_or_default();
    for (detail, cut) in details.into_iter().zip(cuts) {
        detail.cut = cut;
    }
    response
}

fn cut_of(
    mirroring: &Mirroring,
    image: &MetadataImage,
    id: TopicIdPartition,
    which: i8,
    until: Instant,
) -> Option<CutDetail> {
    let topic = image.topic_by_id(id.topic_id)?;
    let association = topic.mirror.as_ref()?.association;
    let cuts = &image.partition(id)?.mirror;
    let made = |cut: &Option<Cut>| {
        let own = cut.as_ref().filter(|cut| cut.broker_id == mirroring.broker)?;
        mirroring.salvage.attempt(id, association, own.kind)
    };
    match which {
        cut_detail::PREPARING_CUTS => made(&cuts.preparing_cut),
        // A failover cuts nothing from a log whose copying has not begun.
        _ if cuts.preparing_cut.is_none() => Some(CutDetail::default()),
        _ if cuts.stopping_cut.is_some() => made(&cuts.stopping_cut),
        cut_detail::FAILOVER_PREVIEW => {
            // Until a replica leads, its log may lack the records of the bucket.
            let log = mirroring.replicas.partition(id).filter(|it| it.status().is_leader())?.shared_log();
            let tail = match image.sync_request_of(topic) {
                Some(_) => Tail::of_synchronous_failover(&log),
                None => Tail::of_failover(&log, None).ok()?,
            };
            Some(mirroring.salvage.preview(&tail, until))
        }
        _ => None,
    }
}
