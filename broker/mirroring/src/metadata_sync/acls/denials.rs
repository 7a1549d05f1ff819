//! PURE: the ACLs of this cluster that would refuse a client which the source accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use common::config::mirror::acls::needs_no_acl;
use common::config::mirror::{GROUPS_EXCLUDE, MirrorGroups};
use common::security::acl::{
    Acl, Acls, Asker, Include, Operation, Origin, Pattern, Permission, Policy, Resource, ResourceType,
};
use kagami_mirror::compatibility::access::clients::indexed;
use kagami_mirror::compatibility::access::rules::{is_application, sample_name};
use kagami_mirror::reason::Reason;

use super::differences::refuses_client;
use super::plan::fitting;
use crate::metadata_sync::findings::bounded;

const EVERYBODY: &str = "User:*";

/// What the applications of one mirror use.
pub struct Scope<'a> {
    pub topics: &'a BTreeSet<&'a str>,
    pub mirror_configs: &'a BTreeMap<String, String>,
    pub mirror_principal: &'a str,
    pub include: &'a Include,
    /// Kafka does not tell its own policy, so this one stands for both clusters.
    pub policy: &'a Policy,
}

impl Scope<'_> {
    pub fn reasons(&self, here: &Acls, listed: impl Iterator<Item = Acl>) -> Vec<Reason> {
        let denials = here.iter().filter(|(acl, origin)| self.can_meet_application(acl, origin));
        let mut denials = BTreeSet::from_iter(denials.map(|(acl, _)| acl));
        let listed = if denials.is_empty() { Vec::new() } else { Vec::from_iter(listed) };
        for acl in &listed {
            denials.remove(acl);
        }
        if denials.is_empty() {
            return Vec::new();
        }
        let (mut source, mut grants) = (Acls::default(), BTreeMap::<&str, Vec<&Acl>>::new());
        for acl in listed.iter().filter(|acl| acl.check().is_ok()) {
            source.set(acl.clone(), Origin::operator());
            if acl.permission == Permission::Allow {
                grants.entry(&*acl.principal).or_default().push(acl);
            }
        }
        let groups = CopiedGroups::of(self.mirror_configs);
        bounded(denials.into_iter().filter_map(|denial| {
            let lists = match &*denial.principal {
                EVERYBODY => Vec::from_iter(grants.values()),
                one => Vec::from_iter(grants.get(one).into_iter().chain(grants.get(EVERYBODY))),
            };
            let granted = lists.into_iter().flatten().filter_map(|grant| overlap(denial, grant));
            let mut parts = granted.chain(self.policy.allow_if_no_acl.then(|| denial.clone()));
            let refused = parts.find(|part| {
                self.is_application(&part.principal)
                    && (self.include.matches(denial) || self.include.matches(part))
                    && self.is_allowed(&source, part, groups.as_ref())
            })?;
            Some(refuses_client(denial, &refused.principal))
        }))
    }

    /// An ACL of this cluster that closes a resource which the source opens to everybody. Nothing tells who uses it.
    pub fn undecided<'a>(&self, here: &'a Acls, listed: impl Iterator<Item = Acl>) -> Option<&'a Acl> {
        if !self.policy.allow_if_no_acl {
            return None;
        }
        let (source, groups) = (indexed(listed), CopiedGroups::of(self.mirror_configs));
        let is_open = |resource: Resource<'_>| {
            self.policy.is_open(&source, resource) && !needs_no_acl(self.mirror_configs, resource.parts().1)
        };
        let mut own = here.iter().map(|(acl, _)| acl).filter(|acl| source.origin(acl).is_none());
        own.find(|acl| self.covers_any(acl, groups.as_ref(), is_open))
    }

    fn can_meet_application(&self, acl: &Acl, origin: &Origin) -> bool {
        // The source has denied the mirror for a while, and the copy of that ACL awaits its deletion.
        let is_of_mirror = !origin.operator && *acl.principal == *self.mirror_principal;
        let is_used = || match acl.resource_type {
            ResourceType::Topic => fitting(acl, self.topics).next().is_some(),
            other => matches!(other, ResourceType::Group | ResourceType::TransactionalId),
        };
        acl.permission == Permission::Deny
            && !is_of_mirror
            && self.is_application(&acl.principal)
            && is_used()
    }

    fn is_application(&self, principal: &str) -> bool {
        is_application(principal, self.mirror_configs, self.policy)
    }

    /// Whether the source allows a request that `denial` covers.
    fn is_allowed(&self, source: &Acls, denial: &Acl, groups: Option<&CopiedGroups>) -> bool {
        let address = denial.host.first_address().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let asker = Asker { principal: &denial.principal, address };
        let allows = |resource: Resource<'_>| {
            denial.resource_type.operations().iter().any(|operation| {
                [Operation::All, *operation].contains(&denial.operation)
                    && self.policy.decide(source, asker, *operation, resource).allows()
            })
        };
        !denial.host.contains_nobody() && self.covers_any(denial, groups, allows)
    }

    /// Whether `holds` is true of a resource that the ACL covers and that the mirror's applications may use.
    fn covers_any(
        &self,
        acl: &Acl,
        groups: Option<&CopiedGroups>,
        holds: impl Fn(Resource<'_>) -> bool,
    ) -> bool {
        let name = &sample_name(acl);
        let is_pattern = **name != *acl.name;
        match acl.resource_type {
            ResourceType::Topic => fitting(acl, self.topics).any(|name| holds(Resource::Topic(name))),
            ResourceType::Group => {
                groups.is_none_or(|groups| groups.may_have(name, is_pattern)) && holds(Resource::Group(name))
            }
            ResourceType::TransactionalId => holds(Resource::TransactionalId(name)),
            _ => false,
        }
    }
}

struct CopiedGroups {
    chosen: MirrorGroups,
    not_excluded: MirrorGroups,
}

impl CopiedGroups {
    fn of(configs: &BTreeMap<String, String>) -> Option<CopiedGroups> {
        let mut exclusion = configs.clone();
        exclusion.retain(|key, _| key == GROUPS_EXCLUDE);
        Some(CopiedGroups {
            chosen: MirrorGroups::from_values(configs).ok()?,
            not_excluded: MirrorGroups::from_values(&exclusion).ok()?,
        })
    }

    /// One name cannot show that `mirror.groups.include` chooses no group of a pattern.
    fn may_have(&self, name: &str, is_pattern: bool) -> bool {
        match is_pattern {
            true => !self.chosen.is_off() && self.not_excluded.is_chosen(name),
            false => self.chosen.is_chosen(name),
        }
    }
}

/// The part of `denial` that `grant` can cover. Their principals overlap.
fn overlap(denial: &Acl, grant: &Acl) -> Option<Acl> {
    if denial.resource_type != grant.resource_type {
        return None;
    }
    let narrower = |covers: fn(&Acl, &Acl) -> bool| match covers(denial, grant) {
        true => Some(grant),
        false => covers(grant, denial).then_some(denial),
    };
    let named = narrower(|wide, narrow| {
        wide.fits_name("")
            || (wide.fits_name(&narrow.name)
                && (wide.pattern == Pattern::Prefixed || narrow.pattern == Pattern::Literal))
    })?;
    let placed = narrower(|wide, narrow| {
        wide.host == narrow.host || narrow.host.first_address().is_some_and(|first| wide.host.contains(first))
    })?;
    let operation = match (denial.operation, grant.operation) {
        (Operation::All, granted) => granted,
        // Other permissions imply these two.
        (denied @ (Operation::Describe | Operation::DescribeConfigs), _) | (denied, Operation::All) => denied,
        (denied, granted) => (denied == granted).then_some(denied)?,
    };
    let principal = if &*denial.principal == EVERYBODY { &grant.principal } else { &denial.principal };
    Some(Acl {
        principal: principal.clone(),
        host: placed.host.clone(),
        operation,
        permission: Permission::Deny,
        ..named.clone()
    })
}

#[cfg(test)]
mod tests {
    use common::config::mirror::acls::MirrorAcls;
    use common::security::acl::Host;
    use kagami_mirror::compatibility::access::rules::NO_CLIENT;

    use super::Operation::{All, Describe, Read, Write};
    use super::Resource::{Group, Topic, TransactionalId};
    use super::*;

    fn prefixed(acl: Acl) -> Acl {
        Acl { pattern: Pattern::Prefixed, ..acl }
    }

    fn from(host: &str, acl: Acl) -> Acl {
        Acl { host: Host::new(host), ..acl }
    }

    fn fails(acl: &Acl, origin: Origin, config: &str) -> bool {
        let source = [
            Acl::allow("User:shop", Read, Topic("*")),
            Acl::allow("User:mirror", Read, Topic("*")),
            Acl::deny("User:shop", All, Topic("salaries")),
            from("10.0.0.0/8", Acl::allow("User:web", Write, Topic("orders"))),
            prefixed(Acl::allow(EVERYBODY, Read, Group("shop-"))),
            Acl::allow("User:shop", All, TransactionalId("pay")),
        ];
        let configs = BTreeMap::from_iter(
            config.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        let mut here = Acls::default();
        here.set(acl.clone(), origin);
        let scope = Scope {
            topics: &BTreeSet::from(["orders", "salaries"]),
            mirror_configs: &configs,
            mirror_principal: "User:mirror",
            include: &MirrorAcls::of(&configs).unwrap().include,
            policy: &Policy::default(),
        };
        !scope.reasons(&here, source.into_iter()).is_empty()
    }

    #[test]
    fn a_denial_fails_only_if_it_takes_away_what_the_source_allows() {
        for (acl, is_harmful) in [
            (Acl::deny("User:shop", Read, Topic("orders")), true),
            (Acl::deny("User:shop", Describe, Topic("orders")), true),
            (Acl::deny(EVERYBODY, Write, Topic("*")), true),
            (from("10.1.1.1", Acl::deny("User:web", All, Topic("orders"))), true),
            (prefixed(Acl::deny("User:web", Read, Group("s"))), true),
            (Acl::deny(EVERYBODY, Write, TransactionalId("*")), true),
            (Acl::allow("User:eve", Read, Topic("orders")), false),
            (Acl::deny("User:eve", Read, Topic("orders")), false),
            (Acl::deny("User:shop", Write, Topic("orders")), false),
            (Acl::deny("User:shop", Read, Topic("salaries")), false),
            (Acl::deny("User:shop", Read, Topic("local")), false),
            (Acl::deny("User:shop", Read, Group("local")), false),
            (from("192.0.2.1", Acl::deny("User:web", All, Topic("orders"))), false),
            (prefixed(Acl::deny(EVERYBODY, All, Topic("__"))), false),
            (Acl::deny(NO_CLIENT, All, Group("shop-1")), false),
        ] {
            assert_eq!(fails(&acl, Origin::operator(), ""), is_harmful, "{acl}");
        }
    }

    #[test]
    fn the_filters_of_the_mirror_exempt_an_intended_denial() {
        let acl = Acl::deny("User:shop", Read, Group("*"));
        for (config, is_harmful) in [
            ("mirror.users.exclude=shop", false),
            ("mirror.groups.exclude=shop-.*", false),
            ("mirror.acl.include=*;*;*;ALLOW", false),
            ("mirror.acl.include=GROUP;shop-.*", true),
            ("mirror.groups.include=shop-[0-9]", true),
        ] {
            assert_eq!(fails(&acl, Origin::operator(), config), is_harmful, "{config}");
        }
    }

    #[test]
    fn a_copy_that_awaits_its_deletion_fails_unless_it_denies_the_mirror() {
        for (principal, is_harmful) in [("User:shop", true), ("User:mirror", false)] {
            let origin = Origin { operator: false, mirrors: vec!["dr".into()], revoked: Vec::new() };
            assert_eq!(fails(&Acl::deny(principal, Read, Topic("orders")), origin, ""), is_harmful);
        }
    }
}
