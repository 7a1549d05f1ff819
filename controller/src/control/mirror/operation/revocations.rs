//! A change of sides applies the revocations of the source in its own batch (ADR 184).

use common::metadata::MetadataRecord;
use common::metadata::acls::REVOCATIONS_LEVEL;
use common::metadata::operations::{Kind, MirrorOperation};
use common::security::acl::{Operation, Resource};
use common::words::count;
use kagami_mirror::compatibility::access::revocations::Revocations;
use kagami_mirror::reason::Refusal;
use kagami_mirror::synchronous::witness::ACTOR;
use protocol::ErrorCode;

use super::context::Deciding;
use crate::control::mirror::history;
use crate::control::mirror::permissions::May;
use crate::control::mirror::sides::coverage::is_at_copy;

fn of(deciding: &Deciding<'_>, operation: &MirrorOperation, may_remove_most: bool) -> Revocations {
    Revocations::of(deciding.image, &operation.mirror, deciding.settings.acl.policy.as_ref(), may_remove_most)
}

/// Below that level no switchover asks for a decision, and the log cannot store this one.
pub(super) fn drop_unsupported(deciding: &Deciding<'_>, operation: &mut MirrorOperation) {
    let takes_choice = is_at_copy(operation) || operation.kind == Kind::SwitchoverToKafka;
    operation.consent.leave_deletions_and_acls &=
        takes_choice && deciding.image.metadata_level() >= REVOCATIONS_LEVEL;
}

/// A switchover to this cluster keeps no revoked permission, unless the operator has decided so.
pub(super) fn admit(
    deciding: &Deciding<'_>,
    operation: &MirrorOperation,
    may: May<'_>,
) -> Result<(), Refusal> {
    if !is_at_copy(operation) || operation.consent.leave_deletions_and_acls {
        return Ok(());
    }
    match of(deciding, operation, false).refusal() {
        Some(reason) if !operation.consent.carry_deletions_and_acls => Err(reason.into()),
        Some(_) if !may(Operation::Alter, Resource::Cluster) => Err(Refusal::new(
            ErrorCode::ClusterAuthorizationFailed,
            "removing these ACLs needs ALTER on the cluster",
        )),
        _ => Ok(()),
    }
}

/// `changes` make the topics of the operation writable.
pub(super) fn apply(deciding: &Deciding<'_>, operation: &MirrorOperation, changes: &mut Vec<MetadataRecord>) {
    let is_operators_failover = operation.kind == Kind::Failover
        && operation.principal != ACTOR
        && !operation.options.detach
        && !deciding.image.is_detached(&operation.mirror);
    let consent = &operation.consent;
    if operation.validate_only
        || consent.leave_deletions_and_acls
        || !(is_operators_failover || is_at_copy(operation))
    {
        return;
    }
    let removals = of(deciding, operation, consent.carry_deletions_and_acls).records();
    if !removals.is_empty() {
        history::note_consent(
            changes,
            &format!("removes {} that the source had deleted", count(removals.len(), "ACL")),
        );
        changes.extend(removals);
    }
}
