//! PURE: whether a client may do an operation on a resource. A decision allocates nothing.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use super::binding::{CLUSTER_NAME, EVERYBODY};
use super::{Acl, Acls, Operation, Pattern, Permission, Resource, ResourceType};

/// What the properties file of a node adds to the ACLs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    pub super_users: Vec<Arc<str>>,
    /// Holds for a resource that no ACL fits.
    pub allow_if_no_acl: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Asker<'a> {
    pub principal: &'a str,
    pub address: IpAddr,
}

/// The rule that decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule<'a> {
    SuperUser,
    Matching(&'a Acl),
    DefaultAllow,
    DefaultDeny,
}

impl Rule<'_> {
    pub fn allows(self) -> bool {
        match self {
            Rule::SuperUser | Rule::DefaultAllow => true,
            Rule::Matching(acl) => acl.permission == Permission::Allow,
            Rule::DefaultDeny => false,
        }
    }
}

impl Policy {
    pub fn is_super_user(&self, principal: &str) -> bool {
        self.super_users.iter().any(|name| &**name == principal)
    }

    /// Whether everybody may do everything, because no ACL fits.
    pub fn is_open(&self, acls: &Acls, resource: Resource<'_>) -> bool {
        let (kind, name) = resource.parts();
        self.allow_if_no_acl && acls.fitting(kind, name).next().is_none()
    }

    pub fn decide<'a>(
        &self,
        acls: &'a Acls,
        asker: Asker<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Rule<'a> {
        if self.is_super_user(asker.principal) {
            return Rule::SuperUser;
        }
        let mut rule = if self.allow_if_no_acl { Rule::DefaultAllow } else { Rule::DefaultDeny };
        let cluster = matches!(resource, Resource::Mirror(_)).then_some(Resource::Cluster);
        for (kind, name) in [resource].into_iter().chain(cluster).map(Resource::parts) {
            for list in acls.fitting(kind, name) {
                match strongest(list, asker, operation) {
                    Some(acl) if acl.permission == Permission::Deny => return Rule::Matching(acl),
                    Some(acl) => rule = Rule::Matching(acl),
                    None if matches!(rule, Rule::DefaultAllow) => rule = Rule::DefaultDeny,
                    None => {}
                }
            }
        }
        rule
    }

    /// Whether a topic can exist that the client may write to.
    pub fn decide_any_write<'a>(&self, acls: &'a Acls, asker: Asker<'_>) -> Rule<'a> {
        // Only the ACLs for all topics fit the empty name.
        let for_all = self.decide(acls, asker, Operation::Write, Resource::Topic(""));
        if for_all != Rule::DefaultDeny {
            return for_all;
        }
        let is_covered = |allowed: &Acl| {
            acls.fitting(ResourceType::Topic, &allowed.name)
                .filter_map(|list| strongest(list, asker, Operation::Write))
                .filter(|acl| acl.permission == Permission::Deny)
                .any(|denied| denied.pattern == Pattern::Prefixed || allowed.pattern == Pattern::Literal)
        };
        let mut own = acls.about_writing(asker.principal).iter().chain(acls.about_writing(EVERYBODY));
        own.find(|acl| {
            acl.permission == Permission::Allow && acl.host.contains(asker.address) && !is_covered(acl)
        })
        .map_or(Rule::DefaultDeny, |acl| Rule::Matching(acl))
    }
}

impl Acls {
    /// The super users, and the users who may act as a node. The names have no prefix `User:`.
    pub fn privileged_users<'a>(&'a self, policy: Option<&'a Policy>) -> BTreeSet<&'a str> {
        let on_cluster = self.fitting(ResourceType::Cluster, CLUSTER_NAME).flatten();
        let of_nodes = on_cluster.filter(|acl| {
            acl.permission == Permission::Allow && acl.fits_operation(Operation::ClusterAction)
        });
        let super_users = policy.into_iter().flat_map(|policy| &policy.super_users);
        let principals = of_nodes.map(|acl| &acl.principal).chain(super_users);
        principals.filter_map(|principal| principal.strip_prefix("User:")).collect()
    }
}

/// A DENY that fits, else an ALLOW that fits.
fn strongest<'a>(list: &'a [Arc<Acl>], asker: Asker<'_>, operation: Operation) -> Option<&'a Acl> {
    let mut allowed = None;
    for principal in [asker.principal, EVERYBODY] {
        let first = list.partition_point(|acl| &*acl.principal < principal);
        let own = list[first..].iter().take_while(|acl| &*acl.principal == principal);
        for acl in own.filter(|acl| acl.fits_operation(operation) && acl.host.contains(asker.address)) {
            match acl.permission {
                Permission::Deny => return Some(acl),
                Permission::Allow => allowed = Some(&**acl),
            }
        }
    }
    allowed
}
