//! The metadata with which a cluster begins that is rebuilt from a restore point (ADR 133).
//!
//! A *restore point* is a snapshot of a lost cluster's metadata in the bucket, with the groups' offsets. It names
//! brokers that are gone, and its secrets may be sealed with keys that the new controller lacks.
//!
//! - The command calls `first_image` before any node starts. It ends each log where the bucket ends it, checks the
//!   secrets, and pauses the mirrors. `layout` takes the old brokers out, which leaves all partitions *unplaced*.
//! - `progress` has the later steps of the active controller. It places the partitions when all expected brokers run,
//!   and notes which coordinators have committed the point's group offsets.
//!
//! The lost cluster may still run. So no mirror starts by itself, and the new cluster uploads into a folder of its own.

mod layout;
pub mod progress;

use std::collections::BTreeMap;
use std::sync::Arc;

use common::ids::*;
use common::metadata::access::AccessGaps;
use common::metadata::features::FLOOR_LEVEL;
use common::metadata::features::METADATA_FEATURE;
use common::metadata::rebuilt::{PendingGroups, Rebuilt};
use common::metadata::record::ConfigResourceType;
use common::metadata::scram::ScramUsers;
use common::metadata::tier::{MOST_POINTS, RemoteStore, RestorePoint, RestoredEnd};
use common::metadata::{MetadataImage, MetadataRecord};
use common::names::OFFSETS_TOPIC;
use common::security::MasterKeys;
use common::words::{count, some_of};
use kagami_mirror::compatibility::access::users::with_dropped;
use thiserror::Error;

pub use self::layout::Layout;
use super::mirror::lookup::{INTERNAL_TOPICS, replayed};
use super::mirror::rebuilt::quiet;
use super::restore::Newest;
use super::{feature, secrets};

#[derive(Debug, Error, PartialEq, Eq)]
pub enum RebuildRefusal {
    #[error("the metadata of this restore point contradicts itself. Choose another point with --point")]
    Contradiction,
    #[error("{0}")]
    Unsupported(String),
    #[error("--brokers names {0} twice")]
    Twice(BrokerId),
    #[error(
        "{0} cannot be the id of a broker, because it is negative or a controller has it. Give other --brokers"
    )]
    NoBrokerId(BrokerId),
    #[error(
        "the replication factor of {topic} would be {factor}, but the new cluster has {}. Name more --brokers, or give \
         a lower --replication-factor",
        count(.brokers, "broker")
    )]
    TooFewBrokers { topic: Arc<str>, factor: i16, brokers: usize },
    #[error(
        "this controller has no master key for these secrets of the restore point: {}. Give it the master keys of the \
         lost cluster. To rebuild without these secrets, name an administrator with --add-scram-file",
        some_of(.0)
    )]
    NoMasterKey(Vec<String>),
}

/// What the command has read in the bucket.
pub struct SavedCluster {
    pub point: RestorePoint,
    /// Its logs end where the bucket can serve them.
    pub snapshot: MetadataImage,
    pub has_groups: bool,
    /// As `Rebuilt::complete_ms`.
    pub complete_ms: BTreeMap<TopicId, Vec<Option<i64>>>,
    /// It differs from the point's if the bucket is a copy.
    pub url: Arc<str>,
}

/// The secrets of the new cluster.
#[derive(Default)]
pub struct NewSecrets {
    pub keys: MasterKeys,
    pub may_drop: bool,
    /// They replace users of the same name.
    pub users: ScramUsers,
}

/// Also names the secrets that were dropped. The first active controller raises the leader epochs and draws a new
/// owner, as after any restore.
pub fn first_image(
    saved: SavedCluster,
    layout: &Layout,
    secrets: &NewSecrets,
    random: u64,
    wall_ms: i64,
) -> Result<(MetadataImage, Vec<String>), RebuildRefusal> {
    let SavedCluster { point, snapshot, has_groups, complete_ms, url } = saved;
    if let Some(reason) = feature::unsupported(&snapshot) {
        return Err(RebuildRefusal::Unsupported(reason));
    }
    let cluster_id = snapshot.cluster_id.as_deref().filter(|id| **id == *point.owner.cluster_id);
    let cluster_id = cluster_id.ok_or(RebuildRefusal::Contradiction)?;
    let mut image = Newest { cluster_id, broker: None, image: &snapshot }.restored(random);
    let unplaced = Some(layout.apply(&mut image)?);
    restore_logs(&mut image);
    forget_later_erasures(&mut image);
    let dropped_secrets = renew_secrets(&mut image, secrets)?;

    let pending_groups = image.topic(OFFSETS_TOPIC).filter(|_| has_groups).map(|topic| PendingGroups {
        point: point.clone(),
        partitions: (0..).take(topic.partitions.len()).collect(),
    });
    let rebuilt = Rebuilt {
        point_offset: point.offset,
        point_ms: point.listed_ms,
        unplaced,
        pending_groups,
        complete_ms,
    };
    let records = [
        // Its replay migrates the metadata, as in an upgrade.
        MetadataRecord::FeatureLevel {
            name: METADATA_FEATURE.to_owned(),
            level: image.metadata_level().max(FLOOR_LEVEL),
        },
        MetadataRecord::RemoteStore { store: RemoteStore { url, is_owner_written: false } },
        // A snapshot does not list its own point.
        MetadataRecord::RestorePoint { point, dropped: u8::from(image.tiers.points.len() >= MOST_POINTS) },
        MetadataRecord::Rebuilt { rebuilt: Arc::new(rebuilt) },
    ];
    let image = replayed(&image, &records).and_then(|image| replayed(&image, &quiet(&image, wall_ms)));
    Ok((image.ok_or(RebuildRefusal::Contradiction)?, dropped_secrets))
}

/// Each topic comes back as a restored topic does, but under its own name and id.
fn restore_logs(image: &mut MetadataImage) {
    image.tiers.load_chains();
    // These two describe disks that are gone.
    image.tiers.cleaned_below.clear();
    for (id, mut tier) in std::mem::take(&mut image.tiers.partitions) {
        Arc::make_mut(&mut tier).older_end = Offset::ZERO;
        image.tiers.partitions.insert(id, tier);
    }
    let topics = image.topics.by_id.values().filter(|topic| !INTERNAL_TOPICS.contains(&&*topic.name));
    let restored = topics.map(|topic| {
        let ends = (0..).zip(&topic.partitions).map(|(index, partition)| {
            let log = image.saved(TopicIdPartition::new(topic.id, index));
            let marked = log.and_then(|log| log.mark).map_or(LeaderEpoch::UNKNOWN, |mark| mark.leader_epoch);
            RestoredEnd {
                offset: log.map_or(Offset::ZERO, |log| log.remote_end),
                leader_epoch: partition.registration.leader_epoch.max(marked).next(),
            }
        });
        (topic.id, Arc::new(Vec::from_iter(ends)))
    });
    image.tiers.restored = restored.collect();
}

/// New records take the offsets above the rebuilt end, and a copy must not delete them as erased.
fn forget_later_erasures(image: &mut MetadataImage) {
    for (id, topic) in image.topics.by_id.iter_mut() {
        let Some(ends) = image.tiers.restored.get(id) else { continue };
        for (partition, end) in Arc::make_mut(topic).partitions.iter_mut().zip(ends.iter()) {
            Arc::make_mut(partition).mirror.deletions.requested.take_if(|erased| erased.end > end.offset);
        }
    }
}

fn renew_secrets(image: &mut MetadataImage, new: &NewSecrets) -> Result<Vec<String>, RebuildRefusal> {
    let (mut records, mut names) = (secrets::unreadable(image, &new.keys), Vec::new());
    let mut users = BTreeMap::<_, Vec<_>>::new();
    for record in &mut records {
        match record {
            MetadataRecord::Config { resource, key, value } => {
                let is_mirror = resource.resource_type == ConfigResourceType::Mirror;
                names.push(if is_mirror {
                    format!("{key} of mirror {}", resource.name)
                } else {
                    key.clone()
                });
                *value = None;
            }
            MetadataRecord::ScramUser { user, hash, credential } => {
                names.push(format!("user {user} ({})", hash.mechanism().name()));
                users.entry(user.clone()).or_default().push(*hash);
                *credential = None;
            }
            _ => {}
        }
    }
    if !names.is_empty() && !new.may_drop {
        return Err(RebuildRefusal::NoMasterKey(names));
    }
    for mirror in image.mirrors.keys().filter(|_| !users.is_empty()) {
        let mut gaps = AccessGaps::clone(&image.access.gaps(mirror));
        gaps.users = with_dropped(image, mirror, &users);
        records.push(MetadataRecord::AccessGaps { mirror: mirror.clone(), gaps: Arc::new(gaps) });
    }
    *image = replayed(image, &records).ok_or(RebuildRefusal::Contradiction)?;
    image.scram.decoy_key = image.scram.decoy_key.or(new.users.decoy_key);
    for (hash, user, credential) in new.users.iter() {
        // The deletion takes the user away from a mirror that has copied it.
        image.scram.set(hash, user, None);
        image.scram.set(hash, user, Some(credential.clone()));
    }
    Ok(names)
}

#[cfg(test)]
mod tests;
