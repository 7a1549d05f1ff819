//! A failover can make the old source refuse writes once it is reachable. This stores the fences at the old
//! source, and the progress at the new site. `kagami_mirror::sides::source_fence` decides (ADR 90).

use std::collections::HashSet;

use common::ids::BrokerEpoch;
use common::metadata::borrowed::Purpose;
use common::metadata::operations::MirrorOperation;
use common::metadata::{MetadataImage, MetadataRecord};
use common::words::count;
use kagami_mirror::sides::borrowed_configs::give_back;
use kagami_mirror::sides::source_fence::{due_at_kafka, order, receiving};
use protocol::mirror::borrowed::{BorrowAction, BorrowChange};
use protocol::mirror::{AlterSiteRoleRequest, AlterSiteRoleResponse, ControlMirrorRequest};

use crate::control::mirror::history::{self, Asker};
use crate::control::mirror::permissions::May;
use crate::control::mirror::to_kafka::borrowed_configs;
use crate::control::result::ControlError;

#[cfg(test)]
mod tests;

/// At the old source. Adds the answer to `response`.
pub fn at_source(
    image: &MetadataImage,
    request: &AlterSiteRoleRequest,
    (asker, may): (&Asker, May<'_>),
    wall_ms: i64,
    response: &mut AlterSiteRoleResponse,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let Some(asked) = request.fence.as_ref().filter(|_| !request.validate_only) else {
        return Ok(Vec::new());
    };
    let (mut records, answer) = receiving::judge(image, (request, asked), may, wall_ms)
        .map_err(|refusal| ControlError::new(refusal.code, refusal.reason.detail))?;
    if !records.is_empty() {
        let detail =
            format!("topics fenced for cluster {}: {}", request.peer_cluster_id.as_str(), answer.fenced);
        let mirror = response.answer.mirror_name.as_str();
        records.push(history::done(image, asker, wall_ms, mirror, "fence-source", detail));
    }
    response.fence = Some(answer);
    Ok(records)
}

/// For an undo, and for a failover that asks for no fence. It needs no answer of the source.
pub fn withdraw(
    image: &MetadataImage,
    operation: &MirrorOperation,
    asker: &Asker,
    wall_ms: i64,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let Some((order, topics)) = order::withdrawn(image, operation).filter(|_| !operation.validate_only)
    else {
        return Ok(Vec::new());
    };
    let mirror = &*operation.mirror;
    let give_back = |topic: &&str| BorrowChange { purpose: Purpose::PermanentFence, ..give_back(topic) };
    let changes = Vec::from_iter(topics.iter().map(give_back));
    let mut records = borrowed_configs::change(image, mirror, &changes, wall_ms)?;
    records.push(order);
    // The entry must not be mistaken for that of the operation, which has its own result.
    let asker = Asker { note: Default::default(), ..asker.clone() };
    let detail = format!("withdrew the pending fence of {}", count(topics.len(), "topic"));
    records.push(history::done(image, &asker, wall_ms, mirror, "fence-source", detail));
    Ok(records)
}

/// What a broker of the new site reports. It borrows only configs that are still due, because an undo or a failback
/// may have come since it read them.
pub fn noted(
    image: &MetadataImage,
    mut request: ControlMirrorRequest,
    wall_ms: i64,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let mirror = request.mirror_name.as_str();
    let Some((report, known)) = request.fence.as_ref().zip(image.fence_orders.get(mirror)) else {
        return Ok(Vec::new());
    };
    let due = due_at_kafka(image, mirror, known, BrokerEpoch(report.broker_epoch));
    let due: HashSet<&str> = due.map(|topic| &*topic.name).collect();
    request.borrow.retain(|change| {
        (change.action, change.purpose) == (BorrowAction::Take, Purpose::PermanentFence)
            && due.contains(change.topic.as_str())
    });
    let mut records = borrowed_configs::change(image, mirror, &request.borrow, wall_ms)?;
    records.extend(order::reported(image, mirror, report));
    Ok(records)
}
