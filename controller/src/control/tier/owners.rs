//! Gives the cluster its own folder in the bucket, and a new one after a restore, because the former cluster may still
//! write. Also decides whether an operator may *adopt* an earlier owner's folder, so that the sweep cleans it up.

use std::sync::Arc;

use common::ids::OwnerId;
use common::metadata::tier::{Adoption, Owner, QUIET_BEFORE_ADOPTION_MS, RemoteStore};
use common::metadata::{MetadataImage, MetadataRecord};
use protocol::error_code::ErrorCode;

use super::{Decided, outdated};
use crate::control::result::{ControlError, refuse};
use crate::control::settings::ControlSettings;
use crate::control::topic::Randomness;

fn drawn(settings: &ControlSettings, random: &mut dyn Randomness) -> MetadataRecord {
    let owner = Owner { cluster_id: settings.cluster_id.as_str().into(), id: OwnerId(random.topic_id().0) };
    MetadataRecord::RemoteOwner { owner }
}

pub fn first_owner(
    image: &MetadataImage,
    settings: &ControlSettings,
    random: &mut dyn Randomness,
) -> Vec<MetadataRecord> {
    Vec::from_iter(image.tiers.owner.is_none().then(|| drawn(settings, random)))
}

/// After a quorum restore, a recovery or a separation, because the former cluster may still run.
pub fn new_owner(
    image: &MetadataImage,
    settings: &ControlSettings,
    random: &mut dyn Randomness,
) -> Option<MetadataRecord> {
    image.tiers.owner.is_some().then(|| drawn(settings, random))
}

pub(super) fn present(image: &MetadataImage, id: OwnerId) -> Result<&Owner, ControlError> {
    match &image.tiers.owner {
        Some(owner) if owner.id == id => Ok(owner),
        _ => outdated(format!("{id} is not the cluster's present owner")),
    }
}

pub fn confirm(image: &MetadataImage, owner: OwnerId, url: &Arc<str>) -> Decided {
    present(image, owner)?;
    if let Some(store) = image.tiers.store.as_ref().filter(|store| store.url != *url) {
        let why = format!(
            "the cluster keeps its objects in {}, and the bucket cannot change. Set remote.log.store.url to that value",
            store.url
        );
        return refuse(ErrorCode::InvalidConfig, why);
    }
    let store = RemoteStore { url: url.clone(), is_owner_written: true };
    Ok(Vec::from_iter(
        image.tiers.confirmed_owner().is_none().then_some(MetadataRecord::RemoteStore { store }),
    ))
}

pub fn adopt(image: &MetadataImage, adoption: &Adoption, wall_ms: i64) -> Decided {
    let Adoption { owner, adopter, newest_point_age_ms, incomplete_partitions } = adoption;
    let adopter = present(image, *adopter)?;
    if owner.cluster_id != adopter.cluster_id {
        let why = format!(
            "owner {} belongs to cluster {}, and only that cluster may delete its objects",
            owner.id, owner.cluster_id
        );
        return refuse(ErrorCode::InconsistentClusterId, why);
    }
    if owner == adopter {
        return refuse(ErrorCode::InvalidRequest, format!("{} is this cluster's present owner", owner.id));
    }
    // The broker also applies the longer time that an owner's interval can demand.
    if let Some(age_ms) = newest_point_age_ms.filter(|age_ms| *age_ms < QUIET_BEFORE_ADOPTION_MS) {
        let why = format!(
            "another cluster with this cluster id wrote a restore point {} s ago. It may still run and need these \
             objects. Stop it, and repeat the command one hour after its last restore point",
            age_ms.max(0) / 1000
        );
        return refuse(ErrorCode::PolicyViolation, why);
    }
    let is_led = |id| image.partition(id).is_some_and(|partition| partition.registration.leader.is_some());
    let leaderless =
        image.all_saved().filter(|(id, _)| !is_led(*id) || image.chain_to_load(*id).is_some()).count();
    let incomplete = leaderless.max(*incomplete_partitions as usize);
    if incomplete > 0 {
        let why = format!(
            "some partitions ({incomplete}) have missing offsets or no reachable leader. The objects of owner {} may \
             be the only copy of those records. Repair the partitions first; `kagami status` names them",
            owner.id
        );
        return refuse(ErrorCode::PolicyViolation, why);
    }
    let record = MetadataRecord::AdoptedOwner { owner: owner.clone(), adopted_ms: wall_ms };
    Ok(Vec::from_iter(image.tiers.adopted_ms(owner).is_none().then_some(record)))
}
