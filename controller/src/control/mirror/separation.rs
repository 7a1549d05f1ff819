//! The mirrors of a clone, which `kagami storage separate` has made a new cluster (ADR 123). What the original has asked
//! of its sources belongs to the original, so the clone forgets it without telling them.

use std::sync::Arc;

use common::config::mirror::synchronous::{AUTOMATIC_FAILOVER, MODE};
use common::metadata::detachment::{Detachment, SEPARATE};
use common::metadata::fences::FenceStage;
use common::metadata::image::MirrorImage;
use common::metadata::mirror_mode::MirrorMode;
use common::metadata::operations::{MirrorOperation, State};
use common::metadata::record::{ConfigResource, ConfigResourceType};
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::{Reason, ReasonCode};
use kagami_mirror::sides::source_fence::order;

use super::history::{self, Asker};
use super::operation::store::store;
use super::sides::detachment::affects_source;
use super::to_kafka::borrowed_configs;
use super::topics::pause_and_drill::changed;

/// These records join the batch with the new cluster id, so no broker of the clone acts without them.
pub fn follow(image: &MetadataImage, wall_ms: i64, batch: &[MetadataRecord]) -> Vec<MetadataRecord> {
    let is_new_id = |record: &MetadataRecord| matches!(record, MetadataRecord::Cluster { .. });
    let Some(original) = image.cluster_id.as_deref().filter(|_| batch.iter().any(is_new_id)) else {
        return Vec::new();
    };
    let asker = Asker { principal: "(controller)".to_owned(), ..Asker::default() };
    let detail = format!("detaches the mirror in this clone of cluster {original}");
    let mut records = forget_requests(image);
    for name in image.mirrors.keys() {
        records.push(history::done(image, &asker, wall_ms, name, SEPARATE, &detail));
        records.extend(borrowed_configs::forget(image, name));
    }
    history::renumber(image, &mut records);
    records.extend(cancel_switchovers(image, wall_ms));
    records.extend(image.mirrors.values().filter_map(|mirror| mark(mirror)));
    records
}

/// The history forgets its oldest entries, so a clone from below metadata level 5 gets a mark in each mirror.
pub fn mark_after_upgrade(image: &MetadataImage) -> Vec<MetadataRecord> {
    let unmarked = image.mirrors.values().filter(|mirror| mirror.mode.detachment.is_none());
    unmarked.filter(|mirror| image.is_detached(&mirror.name)).filter_map(|mirror| mark(mirror)).collect()
}

fn mark(mirror: &MirrorImage) -> Option<MetadataRecord> {
    let mode = MirrorMode { detachment: Some(Detachment::Clone), ..mirror.mode.clone() };
    changed(mirror, mode)
}

/// Drops the fence orders, synchronous modes, pushes and tickets, and tells no other cluster.
pub(super) fn forget_requests(image: &MetadataImage) -> Vec<MetadataRecord> {
    let mut records = order::forgotten(image);
    records.extend(image.mirrors.keys().flat_map(|name| make_asynchronous(image, name)));
    records.extend(image.pushes.keys().map(|id| MetadataRecord::TopicPush { topic_id: *id, push: None }));
    let tickets = image.fences.iter().filter(|(_, fence)| fence.stage == FenceStage::Expected);
    records.extend(tickets.map(|(id, _)| MetadataRecord::Fence { topic_id: *id, fence: None }));
    records
}

fn make_asynchronous(image: &MetadataImage, mirror: &Arc<str>) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    let configs = image.config(ConfigResourceType::Mirror, mirror);
    for key in
        [MODE, AUTOMATIC_FAILOVER].into_iter().filter(|key| configs.is_some_and(|set| set.contains_key(*key)))
    {
        let resource = ConfigResource { resource_type: ConfigResourceType::Mirror, name: mirror.clone() };
        records.push(MetadataRecord::Config { resource, key: key.to_owned(), value: None });
    }
    if image.synchronous.requests.contains_key(mirror) {
        records.push(MetadataRecord::SyncRequest { mirror: mirror.clone(), request: None });
        records.push(MetadataRecord::InSync { mirror: mirror.clone(), in_sync: None });
    }
    records
}

/// An ordinary cancellation would lift the original's fence at Kafka.
fn cancel_switchovers(image: &MetadataImage, wall_ms: i64) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for running in image.operations.running().filter(|running| affects_source(running.kind)) {
        let mut operation = MirrorOperation::clone(running);
        operation.progress.state = State::Cancelled;
        operation.progress.reason =
            Some(Reason::new(ReasonCode::Detached, "this cluster is a clone").described());
        records.extend(store(image, &mut operation, wall_ms));
    }
    records
}

#[cfg(test)]
#[path = "separation_tests.rs"]
mod tests;
