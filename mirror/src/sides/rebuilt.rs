//! PURE: a cluster that was rebuilt from a backup has old metadata, and production may have moved since. So its stored
//! role attracts no clients until an operator affirms it (rules.md#rebuilt-claims-nothing). This file also reports a
//! synchronous mode that the rebuild has dropped, and up to when the restored copies are complete.

use common::config::mirror::synchronous::MODE;
use common::ids::{Offset, TopicIdPartition};
use common::metadata::MetadataImage;
use common::metadata::image::TopicImage;
use common::metadata::rebuilt::Rebuilt;
use common::metadata::record::ConfigResourceType;
use common::metadata::roles::{Role, SiteRole};
use common::metadata::synchronous::SyncMode;
use common::words::flag;
use protocol::mirror::describe_mirrors::RebuiltMirror;

use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode};
use crate::sides::role::copies;

/// Whether this role may open a bootstrap listener or send a notice. `None`: the role is not stored.
pub fn may_claim(image: &MetadataImage, role: Option<&SiteRole>) -> bool {
    image.rebuilt.is_none() || role.is_some_and(|role| role.is_affirmed)
}

pub fn awaits_unfence(image: &MetadataImage, role: &SiteRole) -> bool {
    role.role == Role::Production && !may_claim(image, Some(role))
}

/// For a role that an operator has made production. Only a rebuilt cluster is sure to have the level of this field.
pub fn affirmed(image: &MetadataImage, role: SiteRole) -> SiteRole {
    SiteRole { is_affirmed: image.rebuilt.is_some(), ..role }
}

/// The rebuild, if its point had this mirror.
fn origin<'a>(image: &'a MetadataImage, mirror: &str) -> Option<&'a Rebuilt> {
    let created_at = image.mirrors.get(mirror)?.created_at;
    image.rebuilt.as_deref().filter(|rebuilt| created_at <= rebuilt.point_offset)
}

/// Until an operator sets the mode, a hold at the source may belong to the lost cluster, which has the same id.
pub fn awaits_sync_mode(image: &MetadataImage, mirror: &str) -> bool {
    let configs = image.config(ConfigResourceType::Mirror, mirror);
    origin(image, mirror).is_some()
        && !image.synchronous.requests.contains_key(mirror)
        && configs.is_none_or(|configs| !configs.contains_key(MODE))
}

/// A paused mirror refuses the mode, so this reason comes after the resume.
pub fn dropped_sync_mode(image: &MetadataImage, mirror: &str) -> Option<Reason> {
    let mode = image.mirrors.get(mirror)?.mode.dropped_sync_mode;
    let is_due = mode != SyncMode::Off
        && awaits_sync_mode(image, mirror)
        && !image.is_paused(mirror)
        && copies(image, mirror).next().is_some();
    is_due.then(|| {
        let (mirror, mode) = (flag("--mirror", mirror), mode.name());
        Reason::new(ReasonCode::SyncModeDropped, format!("the mode was {mode}"))
            .mended_by(format!("kagami mirror alter {CLUSTER_FLAGS} {mirror} --config {MODE}={mode}"))
    })
}

/// Up to when a partition has its source's records, if it has copied nothing since the point. `log_end` counts only
/// until the partition is writable.
pub fn complete_ms(
    image: &MetadataImage,
    topic: &TopicImage,
    partition: i32,
    log_end: Offset,
) -> Option<i64> {
    let (rebuilt, of) = (image.rebuilt.as_ref()?, topic.mirror.as_ref()?);
    let id = TopicIdPartition::new(topic.id, partition);
    let copied_end = match &image.partition(id)?.mirror.release {
        // The point has the time of the records that clients wrote here.
        Some(release) if release.released_at <= rebuilt.point_offset => return None,
        Some(release) => release.offset?,
        None => log_end,
    };
    let is_as_in_point = of.association.0 <= rebuilt.point_offset.0
        && (of.removed || image.is_paused(&of.mirror))
        && image.lost_chain(id).is_none()
        && copied_end <= image.restored_end(id)?.offset;
    rebuilt.complete_ms.get(&topic.id)?.get(usize::try_from(partition).ok()?)?.filter(|_| is_as_in_point)
}

pub fn described(image: &MetadataImage, mirror: &str, sees: impl Fn(&str) -> bool) -> Option<RebuiltMirror> {
    let (rebuilt, is_waiting) = (origin(image, mirror)?, image.is_paused_by_rebuild(mirror));
    let has_objects = |topic: &TopicImage| {
        let mut ids = (0..).take(topic.partitions.len()).map(|index| TopicIdPartition::new(topic.id, index));
        ids.any(|id| image.tier(id).is_some_and(|tier| tier.has_ranges()))
    };
    let tiered = copies(image, mirror).filter(|topic| is_waiting && has_objects(topic) && sees(&topic.name));
    Some(RebuiltMirror {
        point_ms: rebuilt.point_ms,
        point_id: image.tiers.point(rebuilt.point_offset).map_or(-1, |point| point.offset.0),
        is_waiting,
        tiered_topic: tiered.map(|topic| &*topic.name).min().map(|name| name.to_owned().into()),
    })
}
