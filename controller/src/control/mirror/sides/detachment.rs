//! `failover --detach` makes copies writable without claiming production, for example to seed a staging cluster. A
//! detached mirror only reads its source, so it refuses switchovers and failbacks to Apache Kafka (ADR 123).

use common::config::mirror::synchronous::{configs_for_off, mode_of};
use common::metadata::detachment::Detachment;
use common::metadata::fences::FenceStage;
use common::metadata::mirror_mode::MirrorMode;
use common::metadata::operations::{Kind, MirrorOperation};
use common::metadata::roles::Role;
use common::metadata::synchronous::SyncMode;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::{Reason, ReasonCode, Refusal};
use kagami_mirror::sides::role::role_of;
use protocol::ErrorCode;

use crate::control::mirror::lookup::{copied, known};

/// Whether this kind of operation fences another cluster, writes to it, or hands production to it.
pub fn affects_source(kind: Kind) -> bool {
    use Kind::*;
    match kind {
        SwitchoverSource | SwitchoverCopy | SwitchoverFromKafka | FailbackToKafka | SwitchoverToKafka => true,
        Add | Failover | Drill | Undo | Failback | Resume | Alter | ChangeSource | Unfence | CancelPush => {
            false
        }
    }
}

pub fn require_allowed(image: &MetadataImage, operation: &MirrorOperation) -> Result<(), Refusal> {
    if affects_source(operation.kind) && image.is_detached(&operation.mirror) {
        let why = "it only reads its source, so it cannot switch over or push to Kafka";
        return Err(Reason::new(ReasonCode::Detached, why).into());
    }
    Ok(())
}

/// A detached mirror could no longer take back what it has asked of its source.
fn require_nothing_at_source(image: &MetadataImage, mirror: &str) -> Result<(), Refusal> {
    let request = image.synchronous.requests.get(mirror);
    if mode_of(image, mirror) != SyncMode::Off || request.is_some_and(|request| !request.leaving.is_empty()) {
        let off = configs_for_off(image, mirror, " and ");
        let why = format!(
            "the producers at the source would keep waiting for this cluster. Set {off} on the mirror, wait \
             until the source has accepted that, and then detach"
        );
        return Err(Reason::new(ReasonCode::TopicIsSynchronous, why).into());
    }
    let mut running = image.operations.running().filter(|one| *one.mirror == *mirror && !one.validate_only);
    if running.any(|one| affects_source(one.kind))
        || copied(image, mirror).any(|topic| image.fence_stage(topic.id) == Some(FenceStage::Expected))
        || image.pushes_of(mirror).any(|(_, push)| push.is_running())
    {
        let why = "a switchover or a push of this mirror has not ended. Cancel it, and then detach";
        return Err(Reason::new(ReasonCode::OperationConflict, why).into());
    }
    if role_of(image, mirror).is_some_and(|role| role.role != Role::Standby)
        || image.fence_orders.get(mirror).is_some_and(|order| !order.topics.is_empty())
        || image.borrowed.of_mirror(mirror).next().is_some()
    {
        let why = "this cluster has already claimed production, or has fenced the source. Undo that failover, and \
                   then detach";
        return Err(Refusal::new(ErrorCode::InvalidRequest, why));
    }
    Ok(())
}

/// The record that detaches the mirror, for the end of the batch that has the records of its `failover`.
pub fn detach(
    image: &MetadataImage,
    mirror: &str,
    failover: &[MetadataRecord],
) -> Result<Option<MetadataRecord>, Refusal> {
    if image.is_detached(mirror) {
        return Ok(None);
    }
    require_nothing_at_source(image, mirror)?;
    let mirror = known(image, mirror)?;
    let newest = failover.iter().rev().find_map(|record| match record {
        MetadataRecord::MirrorMode { mode, .. } => Some(mode),
        _ => None,
    });
    let mode =
        MirrorMode { detachment: Some(Detachment::Failover), ..newest.unwrap_or(&mirror.mode).clone() };
    Ok(Some(MetadataRecord::MirrorMode { name: mirror.name.clone(), mode }))
}
