//! PURE: topics become writable. A failover has no check, because nothing may hold it up.

use protocol::mirror::PlanMirrorRequest;

use super::{Observed, Stop, plan_of, require_none};
use crate::metadata::operations::MirrorOperation;
use crate::mirror::reason::Refusal;

/// A drill begins only if the source would allow its undo.
pub(super) fn check_way_back(operation: &MirrorOperation, seen: &Observed) -> Result<(), Stop> {
    let topics = operation.topics.iter().map(|topic| topic.name.as_str());
    let plan = seen.planned(PlanMirrorRequest { drill: true, ..plan_of(operation, topics) })?;
    require_none(plan.iter().filter_map(Refusal::of_planned_topic))
}
