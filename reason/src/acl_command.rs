//! PURE: the `kagami acl` commands that a finding suggests.

use common::security::acl::{Acl, EVERYBODY, Permission, ResourceType};
use common::words::quoted;

use crate::CLUSTER_FLAGS;

/// The source chooses the texts of an ACL, and must not fill a report with them.
const LONGEST_WORD_BYTES: usize = 512;

/// A client may still need the ACL, so the command only shows what it would remove.
pub fn removal(acl: &Acl) -> Option<String> {
    command("remove", acl).map(|line| line + " --dry-run")
}

/// `None`: the command cannot name this ACL, or would let everybody change the cluster.
pub fn command(verb: &str, acl: &Acl) -> Option<String> {
    acl.check().ok()?;
    let gives_power = verb == "add"
        && acl.permission == Permission::Allow
        && acl.resource_type.is_administered_by(acl.operation);
    if gives_power && *acl.principal == *EVERYBODY { None } else { line(verb, acl) }
}

fn line(verb: &str, acl: &Acl) -> Option<String> {
    let can_be_shown = |word: &str| word.len() <= LONGEST_WORD_BYTES && !word.contains(char::is_control);
    let [name, principal, host] = acl.texts().map(|word| can_be_shown(word).then(|| quoted(word)));
    let resource = match acl.resource_type {
        ResourceType::Topic => format!("--topic={}", name?),
        ResourceType::Group => format!("--group={}", name?),
        ResourceType::TransactionalId => format!("--transactional-id={}", name?),
        ResourceType::Cluster => "--cluster".to_owned(),
        _ => return None,
    };
    Some(format!(
        "kagami acl {verb} {CLUSTER_FLAGS} {resource} --pattern={} --principal={} --host={} --operation={} \
         --permission={}",
        acl.pattern.name(),
        principal?,
        host?,
        acl.operation.name(),
        acl.permission.name(),
    ))
}
