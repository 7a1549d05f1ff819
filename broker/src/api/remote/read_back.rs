//! Keeps reading the newest restore point back, so that the status shows an unreadable backup before it is needed.

use std::collections::HashMap;
use std::time::Duration;

use common::metadata::MetadataImage;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

use super::keeper::tell;
use crate::api::BrokerContext;
use broker_tier::points::catalog::is_listed;
use broker_tier::points::format::{PointName, Summary};
use broker_tier::points::reading::{ReadError, read_back};
use broker_tier::upkeep_interval;

const SHORTEST_PAUSE: Duration = Duration::from_millis(250);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);
/// A large point is read again less often.
const BYTES_PER_SECOND: u64 = 16 << 10;

fn newest_point(image: &MetadataImage) -> Option<PointName> {
    image.tiers.points.back().map(PointName::from)
}

pub(super) async fn keep_reading_back(broker: &BrokerContext) {
    let interval = Duration::from_millis(broker.config.current().tiering.restore_interval_ms);
    let usual_pause = upkeep_interval(&broker.config.current());
    // Nothing but another machine's clock tells how old the point of an earlier writer is.
    let (mut images, mut old) = (broker.metadata.watch(), newest_point(&broker.metadata.image()));
    loop {
        let (newest, mut pause) =
            (newest_point(&broker.metadata.image()), usual_pause.min(PAUSE_AFTER_FAILURE));
        if let Some(name) = &newest
            && let Some((summary, bytes)) = read(broker, name).await
        {
            if newest != old || has_all_uploads(&summary, &broker.metadata.image()) {
                broker.points.note(|job| (job.read_at, job.facts.has_read_point) = (Instant::now(), true));
            }
            old.clone_from(&newest);
            pause = usual_pause.max(Duration::from_secs(bytes / BYTES_PER_SECOND)).min(interval);
        }
        sleep(SHORTEST_PAUSE).await;
        let _ = timeout(pause, images.wait_for(|image| newest_point(image) != newest)).await;
    }
}

async fn read(broker: &BrokerContext, name: &PointName) -> Option<(Summary, u64)> {
    let tiering = broker.replicas.tiering();
    // A wrong bucket lacks all points, and is a finding of its own.
    tiering.ownership.check(&broker.metadata.image()).ok()?;
    let read = read_back(tiering.objects.as_ref()?.store(), name).await;
    let trouble = match &read {
        Ok(_) => None,
        Err(ReadError::Store(error)) if !error.needs_operator() => {
            debug!(%error, "cannot read the newest restore point now");
            return None;
        }
        // The sweep may have deleted it meanwhile.
        Err(_) if !is_listed(&broker.metadata.image(), name) => return None,
        Err(error) => Some(error.to_string()),
    };
    broker
        .points
        .note(|job| tell(&mut job.facts.unreadable_point, trouble, "cannot read the newest restore point"));
    read.ok()
}

fn has_all_uploads(point: &Summary, now: &MetadataImage) -> bool {
    let topics: HashMap<_, _> = point.topics.iter().map(|topic| (topic.id, &topic.partitions)).collect();
    now.all_saved().filter(|(_, tier)| tier.has_ranges()).all(|(id, tier)| {
        let saved = topics.get(&id.topic_id).and_then(|partitions| partitions.get(id.partition as usize));
        saved.is_some_and(|saved| saved.start <= tier.log_start && saved.end == tier.remote_end)
    })
}
