//! The steps that the controller of a rebuilt cluster takes once the brokers run.

use std::sync::Arc;

use common::ids::{BrokerId, DirectoryId};
use common::metadata::rebuilt::Rebuilt;
use common::metadata::record::{LeaderRecoveryState, PartitionChange};
use common::metadata::{MetadataImage, MetadataRecord};

use crate::control::placement::{PlacementSeed, PlacementSpec, place};

pub fn is_placement_due(image: &MetadataImage) -> bool {
    image.unplaced().is_some() && image.awaited_by_rebuild().is_empty()
}

/// Gives all partitions of the point their replicas, in one batch.
pub fn place_all(image: &MetadataImage) -> Vec<MetadataRecord> {
    let Some(unplaced) = image.unplaced().filter(|_| is_placement_due(image)) else { return Vec::new() };
    let named = image.brokers.iter().filter(|(id, _)| unplaced.brokers.contains(id));
    let brokers = named.map(|(id, broker)| (*id, broker.clone())).collect();
    let named = MetadataImage { brokers, ..MetadataImage::default() };
    // Each topic goes on where the last one has ended, so that many small topics spread evenly too.
    let (mut records, mut first_partition) = (Vec::new(), 0);
    for (&topic_id, &replication_factor) in &unplaced.replication_factors {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        let partitions = topic.partitions.len() as i32;
        let spec = PlacementSpec { first_partition, partitions, replication_factor, only_active: true };
        // The command has checked that the named brokers are enough.
        let placed = place(&named, spec, PlacementSeed { start: 0, shift: 0 }).unwrap_or_default();
        for ((partition, present), replicas) in (0..).zip(&topic.partitions).zip(placed) {
            if present.registration.leader.is_none() && present.registration.last_known_elr.is_empty() {
                records.push(MetadataRecord::PartitionChange {
                    topic_id,
                    partition,
                    change: first_election(replicas),
                });
            }
        }
        first_partition += partitions;
    }
    records.extend(changed(image, |rebuilt| rebuilt.unplaced = None));
    records
}

/// The lost cluster may have had more records, so the election is unclean. No replica was ever counted on, so none
/// reports a lost log.
fn first_election(replicas: Vec<BrokerId>) -> PartitionChange {
    let leader = replicas.first().copied();
    PartitionChange {
        leader: Some(leader),
        isr: Some(Vec::from_iter(leader)),
        directories: Some(vec![DirectoryId::ZERO; replicas.len()]),
        replicas: Some(replicas),
        adding_replicas: Some(Vec::new()),
        removing_replicas: Some(Vec::new()),
        leader_recovery_state: Some(LeaderRecoveryState::Recovering),
        ..PartitionChange::default()
    }
}

/// The offsets are committed in these partitions of `__consumer_offsets`, so it does not matter who leads them by now.
pub fn groups_committed(image: &MetadataImage, partitions: &[i32]) -> Vec<MetadataRecord> {
    Vec::from_iter(changed(image, |rebuilt| {
        rebuilt.pending_groups.take_if(|pending| {
            pending.partitions.retain(|partition| !partitions.contains(partition));
            pending.partitions.is_empty()
        });
    }))
}

fn changed(image: &MetadataImage, change: impl FnOnce(&mut Rebuilt)) -> Option<MetadataRecord> {
    let before = image.rebuilt.as_deref()?;
    let mut after = before.clone();
    change(&mut after);
    (after != *before).then(|| MetadataRecord::Rebuilt { rebuilt: Arc::new(after) })
}
