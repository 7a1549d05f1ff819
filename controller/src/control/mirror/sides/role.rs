//! Stores whether this cluster is production, the standby or superseded: after a change such as a failover, on
//! AlterSiteRole, and on a broker's report. `kagami_mirror::sides::role` decides (ADR 89).

use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::sides::role::exchange::{Circumstances, Judged, judge};
use kagami_mirror::sides::role::{asking, change, listener, lookup, role_of};
use protocol::mirror::roles::RoleAction;
use protocol::mirror::{AlterSiteRoleRequest, AlterSiteRoleResponse, ControlMirrorRequest};

use crate::control::mirror::history::{self, Asker};
use crate::control::mirror::lookup::{copied_or_pending, replayed};
use crate::control::mirror::topics::pause_and_drill::resume;
use crate::control::result::{ControlError, ControllerResult};

#[cfg(test)]
mod addition_tests;

/// The records that belong in one batch with `records`. `image` is the image before that batch.
pub fn follow(image: &MetadataImage, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    if !change::may_change(image, records) {
        return Vec::new();
    }
    // The writer refuses records that do not fit.
    replayed(image, records).map(|after| change::follow(image, &after, records)).unwrap_or_default()
}

pub fn alter_role(
    image: &MetadataImage,
    request: &AlterSiteRoleRequest,
    circumstances: &Circumstances<'_>,
    asker: &Asker,
    wall_ms: i64,
) -> Result<ControllerResult<AlterSiteRoleResponse>, ControlError> {
    // A late repetition must not overrule the notice of a later failover.
    let look = (request.action == RoleAction::Overrule && history::is_retry(image, asker))
        .then(|| AlterSiteRoleRequest { action: RoleAction::Look, ..request.clone() });
    let request = look.as_ref().unwrap_or(request);
    let Judged { record, mut response } = judge(image, request, circumstances)
        .map_err(|refusal| ControlError::new(refusal.code, refusal.reason.detail))?;
    let mut records = Vec::from_iter(record);
    if request.action == RoleAction::Overrule && !records.is_empty() {
        let (mirror, detail) = (response.answer.mirror_name.as_str(), "makes this cluster production again");
        records.push(history::done(image, asker, wall_ms, mirror, "overrule", detail));
        records.extend(resume_idle_mirrors(image, request, asker, wall_ms)?);
        history::renumber(image, &mut records);
    }
    records.extend(super::source_fence::at_source(
        image,
        request,
        (asker, circumstances.may),
        wall_ms,
        &mut response,
    )?);
    Ok(ControllerResult::new(records, response))
}

/// Ends the pause of a rebuild for the pair's mirrors. One that has copies needs a resume, which counts its loss.
fn resume_idle_mirrors(
    image: &MetadataImage,
    request: &AlterSiteRoleRequest,
    asker: &Asker,
    wall_ms: i64,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let (pair, mut records) = (lookup::of_request(image, request).role, Vec::new());
    for mirror in image.mirrors.keys().filter(|mirror| image.is_paused_by_rebuild(mirror)) {
        let is_of_pair = role_of(image, mirror).is_some_and(|role| role.key() == pair.key());
        if is_of_pair && copied_or_pending(image, mirror).next().is_none() {
            records.extend(resume(image, asker, wall_ms, mirror)?);
        }
    }
    Ok(records)
}

/// What a broker has heard from a source, or knows of a listener.
pub fn noted(image: &MetadataImage, report: ControlMirrorRequest) -> Vec<MetadataRecord> {
    match (report.heard, report.listener) {
        (Some(heard), _) => asking::store(image, &report.mirror_name, heard),
        (None, facts) => Vec::from_iter(facts.and_then(|facts| listener::records(image, &facts))),
    }
}

#[cfg(test)]
#[path = "role_tests.rs"]
mod tests;
