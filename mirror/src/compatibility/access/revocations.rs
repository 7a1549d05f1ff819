//! PURE: the permissions that the source has revoked, and that this cluster still grants (ADR 184).
//!
//! The ACL sync deletes a copy only after a delay, and a change of sides ends that sync. So the sync stores each
//! *revocation*, an ALLOW that two listings of the source have lacked, and the change of sides applies them.
//!
//! Invariant: no resource is opened, and most of the ALLOWs go only if an operator has asked for that.

use common::config::mirror::acls::MirrorAcls;
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use common::security::acl::{Acl, Origin, Permission, Policy};
use common::words::count;

use super::siblings::Siblings;
use crate::reason::acl_command::removal;
use crate::reason::{Reason, ReasonCode};
use crate::sides::role::copies;

pub const MOST_OF_THE_ACLS: &str = "The removals are most of the ACLs, which may be a mistake";
const OPENS_RESOURCE: &str =
    "Its resource would be open to all users without it, so first add another ACL there";
pub const DECIDE: &str = "To apply all that may be applied, give --carry-deletions-and-acls. To leave them, give \
                          --no-carry-deletions-and-acls";

pub fn is_most(removed: usize, allows: usize) -> bool {
    2 * removed > allows
}

#[derive(Debug, Default)]
pub struct Revocations {
    due: Vec<(Acl, Origin)>,
    /// Each with the reason.
    pub left: Vec<(Acl, &'static str)>,
}

impl Revocations {
    pub fn of(
        image: &MetadataImage,
        mirror: &str,
        policy: Option<&Policy>,
        may_remove_most: bool,
    ) -> Revocations {
        let configs = image.config(ConfigResourceType::Mirror, mirror);
        let config = configs.and_then(|configs| MirrorAcls::of(configs).ok());
        let Some((config, policy)) = config.zip(policy) else { return Revocations::default() };
        let allows = || {
            image
                .acls
                .iter()
                .filter(|(acl, origin)| acl.permission == Permission::Allow && origin.has_mirror(mirror))
        };
        let mut revoked = Vec::from_iter(allows().filter(|(acl, origin)| {
            origin.is_revoked_for(mirror) && !origin.operator && config.include.admits(acl, policy)
        }));
        if revoked.is_empty() {
            return Revocations::default();
        }
        let is_mistake = !may_remove_most && is_most(revoked.len(), allows().count());
        let (siblings, mut after) = (Siblings::of(image, mirror, Some(policy)), image.acls.clone());
        revoked.retain(|(acl, _)| !siblings.may_need_acl(acl));
        revoked.iter().for_each(|(acl, _)| after.remove(acl));
        let mut found = Revocations::default();
        for (acl, origin) in revoked {
            if is_mistake {
                found.left.push((acl.clone(), MOST_OF_THE_ACLS));
            } else if policy.allow_if_no_acl && !after.close_resources_of(acl) {
                found.left.push((acl.clone(), OPENS_RESOURCE));
            } else {
                // A mirror of another source may still have the ACL from there.
                let mut origin = origin.clone();
                for names in [&mut origin.mirrors, &mut origin.revoked] {
                    names.retain(|name| **name != *mirror && !siblings.contains(name));
                }
                found.due.push((acl.clone(), origin));
            }
        }
        found
    }

    pub fn records(self) -> Vec<MetadataRecord> {
        let record = |(acl, origin): (Acl, Origin)| match origin == Origin::default() {
            true => MetadataRecord::RemoveAcl { acl },
            false => MetadataRecord::Acl { acl, origin },
        };
        self.due.into_iter().map(record).collect()
    }

    /// For a switchover whose operator has not decided. It names no ACL, for which the client may lack the permission.
    pub fn refusal(&self) -> Option<Reason> {
        let (_, why) = self.left.first()?;
        let left = count(self.left.len(), "ACL");
        let detail = format!(
            "the source has deleted {left} that this cluster would keep, as the status shows. {why}. {DECIDE}"
        );
        Some(Reason::new(ReasonCode::Refused, detail))
    }
}

/// For the status, before and after a change of sides.
pub fn reasons(image: &MetadataImage, mirror: &str, policy: Option<&Policy>) -> Vec<Reason> {
    let Revocations { due, left } = Revocations::of(image, mirror, policy, false);
    let is_copying = copies(image, mirror).next().is_some();
    let (code, fate) = match is_copying {
        true => (ReasonCode::RemovedAtSource, "An operator's failover or a switchover removes it"),
        false => (ReasonCode::AclsDiffer, "It stays in force, because the mirror no longer copies ACLs"),
    };
    let reason =
        |code, acl: &Acl, detail: String| Reason { command: removal(acl), ..Reason::new(code, detail) };
    let revoked = left.iter().map(|(acl, why)| (acl, *why)).chain(due.iter().map(|(acl, _)| (acl, fate)));
    let revoked =
        revoked.map(|(acl, why)| reason(code, acl, format!("the source has deleted the ACL {acl}. {why}")));
    let has_returned = |acl: &&Acl| {
        let origin = image.acls.origin(acl).filter(|_| is_copying && acl.permission == Permission::Allow);
        origin.is_some_and(|origin| origin.has_mirror(mirror) && !origin.operator)
    };
    let returned = image.deleted_here.acls_of(mirror).filter(has_returned).map(|acl| {
        let detail =
            format!("the ACL {acl} was deleted in this cluster, and has come back. Remove it at the source");
        Reason::new(ReasonCode::AclsDiffer, detail)
    });
    revoked.chain(returned).collect()
}

#[cfg(test)]
mod tests {
    use common::security::acl::{Operation, Resource};

    use super::*;

    /// Each user may read the topic that has the first letter of its name. The source has revoked `revoked`.
    fn outcome(users: &str, revoked: &str, allow_if_no_acl: bool, may_remove_most: bool) -> [usize; 2] {
        let mut image = MetadataImage::default();
        let resource = common::metadata::record::ConfigResource {
            resource_type: ConfigResourceType::Mirror,
            name: "m".into(),
        };
        image.configs.insert(resource, Default::default());
        for user in users.split(' ') {
            let acl = Acl::allow(&format!("User:{user}"), Operation::Read, Resource::Topic(&user[..1]));
            let revoked = Vec::from_iter(revoked.contains(user).then(|| "m".into()));
            image.acls.set(acl, Origin { operator: user.ends_with('!'), mirrors: vec!["m".into()], revoked });
        }
        let policy = Policy { allow_if_no_acl, ..Default::default() };
        let found = Revocations::of(&image, "m", Some(&policy), may_remove_most);
        [found.due.len(), found.left.len()]
    }

    #[test]
    fn no_revocation_opens_a_resource_and_most_acls_go_only_if_asked() {
        assert_eq!(outcome("a1 a2 b1 b2", "a1 a2", false, false), [2, 0]);
        assert_eq!(outcome("a1 a2 b1 b2", "a1 a2 b1", false, false), [0, 3]);
        assert_eq!(outcome("a1 a2 b1 b2", "a1 a2 b1", false, true), [3, 0]);
        assert_eq!(outcome("a1 a2 b1 b2", "a1 a2 b1", true, true), [1, 2], "nothing else closes the topic a");
        assert_eq!(outcome("a1! a2 b1 b2", "a1!", false, true), [0, 0], "an operator has created it too");
    }
}
