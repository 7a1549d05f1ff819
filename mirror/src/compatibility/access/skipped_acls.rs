//! PURE: names the ACLs of the source that a mirror does not copy although no operator has left them out, such as a
//! console's DESCRIBE on the cluster. The source chooses these ACLs, so few of them get a command (ADR 33).

use std::collections::BTreeSet;

use common::config::mirror::users::is_excluded;
use common::metadata::image::ConfigMap;
use common::security::acl::{
    ANONYMOUS, Acl, Acls, EVERYBODY, Include, Operation, Permission, Policy, ResourceType,
};

use super::clients::is_same_user;
use crate::reason::acl_command::command;
use crate::reason::{Reason, ReasonCode};

/// This cluster.
pub struct Check<'a> {
    pub acls: &'a Acls,
    pub policy: &'a Policy,
    /// The mirror's configs. They may be sealed.
    pub configs: &'a ConfigMap,
    pub mirror_principal: &'a str,
}

/// `skipped` has all ACLs of the source that the mirror does not copy.
pub fn reasons(skipped: &[Acl], include: &Include, here: &Check<'_>) -> Vec<Reason> {
    let on_cluster = |permission| {
        skipped
            .iter()
            .filter(move |acl| (acl.resource_type, acl.permission) == (ResourceType::Cluster, permission))
    };
    let of_brokers = on_cluster(Permission::Allow).filter(|acl| acl.operation == Operation::ClusterAction);
    let brokers = BTreeSet::from_iter(of_brokers.map(|acl| &*acl.principal));
    let missing_denials = on_cluster(Permission::Deny).filter(|acl| here.acls.origin(acl).is_none());
    let denied = BTreeSet::from_iter(missing_denials.map(|acl| &*acl.principal));
    let is_named = |acl: &&Acl| {
        let principal = &*acl.principal;
        (!acl.resource_type.is_about_data() || include.matches(acl))
            && !acl.is_placeholder()
            && here.acls.origin(acl).is_none()
            && !brokers.contains(principal)
            && !here.policy.is_super_user(principal)
            && !is_same_user(principal, here.mirror_principal)
            && !is_excluded(here.configs, principal.trim_start_matches("User:"))
    };
    let may_be_advised = |acl: &Acl| {
        let principal = &*acl.principal;
        // Without the source's DENY, the ACL would allow more than it does at the source.
        let is_limited = denied.contains(principal)
            || denied.contains(EVERYBODY)
            || (principal == EVERYBODY && !denied.is_empty());
        let is_harmless = match acl.operation {
            Operation::Describe | Operation::DescribeConfigs => true,
            Operation::Create => principal != ANONYMOUS,
            _ => false,
        };
        (acl.resource_type, acl.permission) == (ResourceType::Cluster, Permission::Allow)
            && is_harmless
            && !is_limited
    };
    let mut reasons = Vec::from_iter(skipped.iter().filter(is_named).map(|acl| Reason {
        command: command("add", acl).filter(|_| may_be_advised(acl)),
        ..Reason::new(ReasonCode::AclsSkipped, acl.to_string())
    }));
    // A status shows only the first few.
    reasons.sort_by_key(|reason| reason.command.is_none());
    reasons
}

#[cfg(test)]
mod tests {
    use common::security::acl::Operation::{All, Alter, ClusterAction, Create, Describe, Read};
    use common::security::acl::Resource;

    use super::*;

    /// For each named ACL, whether it has a command.
    fn advised(skipped: &[Acl]) -> Vec<bool> {
        let here = Check {
            acls: &Acls::default(),
            policy: &Policy { super_users: vec!["User:root".into()], allow_if_no_acl: false },
            configs: &ConfigMap::from([("mirror.users.exclude".to_owned(), "admin".to_owned())]),
            mirror_principal: "User:mirror",
        };
        let found = reasons(skipped, &Include::parse("GROUP").unwrap(), &here);
        found.iter().map(|reason| reason.command.is_some()).collect()
    }

    #[test]
    fn the_acls_of_tools_are_named_and_no_command_makes_an_administrator() {
        let of = |user: &str, operation| Acl::allow(&format!("User:{user}"), operation, Resource::Cluster);
        let unnamed = [
            of("broker", ClusterAction),
            of("broker", Alter),
            of("mirror", Describe),
            of("admin", All),
            of("root", All),
            Acl::allow("User:shop", Read, Resource::Topic("left-out-by-the-rules")),
        ];
        assert!(advised(&unnamed).is_empty());
        assert_eq!(advised(&[of("ui", Describe), of("ui", Create), of("*", Describe)]), [true; 3]);
        assert_eq!(
            advised(&[of("ui", All), of("ui", Alter), of("*", Create), of("ANONYMOUS", Create)]),
            [false; 4]
        );
        let denial = Acl::deny("User:guest", Describe, Resource::Cluster);
        assert_eq!(advised(&[of("*", Describe), denial, of("ui", Describe)]), [true, false, false]);
    }
}
