//! PURE: the ACLs that differ between the clusters after a round, in words for the operator.

use common::config::mirror::acls::SOURCE_ALLOWS_EVERYONE;
use common::security::acl::{Acl, Pattern, Permission, ResourceType, WILDCARD};
use kagami_mirror::compatibility::access::rules::NO_CLIENT;
use kagami_mirror::reason::acl_command::{command, removal};
use kagami_mirror::reason::{Reason, ReasonCode};

/// An operator may have added the ACL for a client of this cluster, so no command removes it. After a failback it can
/// also be the original of an ACL whose copy somebody has deleted. Nothing tells the two apart.
pub fn only_here(acl: &Acl) -> Reason {
    Reason::new(ReasonCode::RemovedAtSource, format!("only this cluster has the ACL {acl}"))
}

/// The source allows `principal` a request that the ACL denies.
pub fn refuses_client(acl: &Acl, principal: &str) -> Reason {
    let detail = format!("the source accepts {principal}, but this cluster has the ACL {acl}");
    // A switchover or a drill of other topics may go on.
    let is_of_one_topic =
        (acl.resource_type, acl.pattern) == (ResourceType::Topic, Pattern::Literal) && *acl.name != *WILDCARD;
    let topic = is_of_one_topic.then(|| acl.name.clone());
    Reason { topic, command: removal(acl), ..Reason::new(ReasonCode::StandbyDenies, detail) }
}

pub fn may_refuse_client(acl: &Acl) -> Reason {
    let detail = format!(
        "only this cluster has the ACL {acl}. It may refuse a client that needs no ACL at the source"
    );
    Reason::new(ReasonCode::AclsDiffer, detail)
}

/// The mirror has copied the ACL, and the source no longer lists it.
pub fn deleted_at_source(acl: &Acl) -> Reason {
    let reason = Reason::new(ReasonCode::RemovedAtSource, format!("the source has deleted the ACL {acl}"));
    Reason { command: removal(acl), ..reason }
}

/// No delay ends this difference, so it has a code that `status` shows.
pub fn outlives_source(acl: &Acl) -> Reason {
    let detail = format!(
        "the source has deleted the ACL {acl}. It stays in force in this cluster, where an operator has created it"
    );
    Reason { command: removal(acl), ..Reason::new(ReasonCode::AclsDiffer, detail) }
}

pub fn kept_for_sibling(acl: &Acl) -> Reason {
    let detail = format!(
        "the source has deleted the ACL {acl}. It stays in force, because clients of another mirror's topics may need it"
    );
    Reason { command: removal(acl), ..Reason::new(ReasonCode::AclsDiffer, detail) }
}

/// The mirror does not copy such an ACL back, because it cannot tell a loss from a deletion.
pub fn lost_here(acl: &Acl) -> Reason {
    let detail = format!(
        "the source has {acl} from this cluster, which lacks it. Add it to this cluster, or remove it at the source"
    );
    Reason { command: command("add", acl), ..Reason::new(ReasonCode::AclsNotCopied, detail) }
}

/// Kafka does not tell its value of that key.
pub fn open_by_default(is_hidden: bool) -> Reason {
    let detail =
        "allow.everyone.if.no.acl.found opens each resource without an ACL here, and the source may close it";
    let advice =
        format!(". If the source has the same value, set {SOURCE_ALLOWS_EVERYONE}=true on the mirror");
    Reason::new(ReasonCode::NotChecked, format!("{detail}{}", if is_hidden { &advice } else { "" }))
}

/// The command gives nobody a right, because the source has chosen the ACL (ADR 33).
pub fn allows_more(skipped: &Acl) -> Reason {
    // `kagami acl add` takes only principals of the type User.
    let for_nobody = Acl { principal: NO_CLIENT.into(), ..skipped.placeholder() };
    let denies = skipped.permission == Permission::Deny;
    let closing = denies.then(|| command("add", skipped)).flatten().or_else(|| command("add", &for_nobody));
    Reason {
        command: closing,
        ..Reason::new(ReasonCode::ResourceOpen, format!("the mirror skips {skipped}"))
    }
}
