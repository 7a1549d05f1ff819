//! PURE: whether this cluster admits the clients that need no ACL at the source (ADR 185).
//!
//! A source has three such rules: it has no authorizer, it allows everyone if a resource has no ACL, or it has super
//! users. Nothing shows all that these clients use. So each rule is a *doubt* until this cluster's rules admit them to
//! each resource, or the operator has taken them out of the check.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use common::config::mirror::acls::{
    INCLUDE, SOURCE_ALLOWS_EVERYONE, SOURCE_SUPER_USERS, needs_no_acl, source_allows_everyone,
    source_super_users,
};
use common::config::mirror::users::is_excluded;
use common::metadata::access::SourceRules;
use common::metadata::image::ConfigMap;
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::security::acl::{
    Acl, Acls, Asker, EVERYBODY, Include, Operation, Permission, Policy, Resource, ResourceType, WILDCARD,
};
use common::words::flag;

use super::admission::Admission;
use super::users::{LONGEST_NAME_BYTES, Topics, fitting};
use super::{NAMED, pasteable};
use crate::reason::acl_command::command;
use crate::reason::{CLUSTER_FLAGS, Reason, ReasonCode};

/// The principal of an ACL that only closes its resource.
pub const NO_CLIENT: &str = "User:skipped-by-mirror";
/// The source chooses the number of its super users.
const MOST_STORED: usize = 1_000;

/// What the source has not told in this survey stays as it was `before`.
pub fn surveyed(
    source: &Admission,
    has_authorizer: Option<bool>,
    here: &Policy,
    before: Option<&SourceRules>,
) -> SourceRules {
    let has_authorizer = has_authorizer.unwrap_or(before.is_none_or(|rules| rules.has_authorizer));
    if let Some(before) = before.filter(|_| source.methods.is_none()) {
        return SourceRules { has_authorizer, ..before.clone() };
    }
    let is_kept = |user: &&Arc<str>| user.len() <= LONGEST_NAME_BYTES && !here.is_super_user(user);
    let super_users = source.super_users.as_ref();
    let super_users = super_users.map(|all| all.iter().filter(is_kept).take(MOST_STORED).cloned().collect());
    SourceRules { has_authorizer, allows_everyone: source.allows_everyone, super_users }
}

/// Whether a DENY for this principal can refuse an application.
pub fn is_application(principal: &str, configs: &ConfigMap, policy: &Policy) -> bool {
    let is_needed = |user: &str| principal == EVERYBODY || !is_excluded(configs, user);
    principal.strip_prefix("User:").is_some_and(is_needed)
        && ![NO_CLIENT, "User:closed-by-restore"].contains(&principal)
        && !policy.is_super_user(principal)
}

#[derive(Debug, PartialEq)]
pub enum Doubt {
    HiddenSuperUsers,
    HiddenAllowEveryone,
    /// This cluster needs `allow.everyone.if.no.acl.found`, after these ACLs.
    AllowsEveryone(Vec<Acl>),
    /// That key would also open the resources whose ACLs the mirror leaves out.
    AllowsEveryoneWithoutAcls,
    /// The source allows the principal everything: a super user, or `User:*` without an authorizer. The `acls` do so in
    /// this cluster, but none overrides the `denial`.
    Refused {
        principal: Arc<str>,
        acls: Vec<Acl>,
        denial: Option<Acl>,
    },
}

/// This cluster, which has an authorizer.
pub struct Rules<'a> {
    pub acls: &'a Acls,
    pub policy: &'a Policy,
    /// Those that the mirror copies.
    pub topics: &'a Topics,
    /// The mirror's configs. They may be sealed.
    pub configs: &'a ConfigMap,
}

impl Rules<'_> {
    pub fn doubts(&self, source: &SourceRules) -> Vec<Doubt> {
        if !source.has_authorizer {
            return Vec::from_iter(self.refusal(EVERYBODY, self.policy.allow_if_no_acl));
        }
        let super_users = source.super_users.clone().or_else(|| source_super_users(self.configs));
        let allows_everyone = source.allows_everyone.or(source_allows_everyone(self.configs));
        let lacks_default = allows_everyone != Some(false)
            && !self.policy.allow_if_no_acl
            && self.refusal(EVERYBODY, false).is_some();
        let mut doubts = Vec::from_iter(super_users.is_none().then_some(Doubt::HiddenSuperUsers));
        if lacks_default && allows_everyone.is_none() {
            // The advice for the super users depends on the answer.
            doubts.push(Doubt::HiddenAllowEveryone);
            return doubts;
        }
        doubts.extend(lacks_default.then(|| self.allowing_everyone()));
        let is_open = lacks_default || self.policy.allow_if_no_acl;
        // In `super.users`, `User:*` is one name, but in an ACL it is everybody.
        let named = super_users.iter().flatten().filter(|user| ***user != *EVERYBODY);
        doubts.extend(named.filter_map(|user| self.refusal(user, is_open)).take(NAMED));
        doubts
    }

    fn allowing_everyone(&self) -> Doubt {
        if self.configs.get(INCLUDE).is_some_and(|rules| !Include::items(rules).contains(&WILDCARD)) {
            return Doubt::AllowsEveryoneWithoutAcls;
        }
        // An ACL on the cluster also closes each mirror.
        let closing = [Resource::Cluster, Resource::Topic(MIRROR_STATE_TOPIC)]
            .map(|resource| Acl::deny(NO_CLIENT, Operation::All, resource));
        Doubt::AllowsEveryone(closing.into_iter().filter(|acl| self.acls.origin(acl).is_none()).collect())
    }

    /// `None`: the principal may do everything with each resource. `is_open`: a resource without an ACL is open, or
    /// will be.
    fn refusal(&self, principal: &str, is_open: bool) -> Option<Doubt> {
        if is_excluded(self.configs, principal.strip_prefix("User:")?) || self.policy.is_super_user(principal)
        {
            return None;
        }
        let existing = || self.acls.iter().map(|(acl, _)| acl);
        let denies = |acl: &&Acl| {
            acl.permission == Permission::Deny
                && (*acl.principal == *principal || [principal, &acl.principal].contains(&EVERYBODY))
                && !acl.host.contains_nobody()
                && is_application(&acl.principal, self.configs, self.policy)
                && self.is_checked(acl)
        };
        let denial = existing().find(denies).cloned();

        let [topics, groups, ids] = [Resource::Topic, Resource::Group, Resource::TransactionalId];
        let on_all = [topics, groups, ids].map(|kind| Acl::allow(principal, Operation::All, kind(WILDCARD)));
        // An ACL on `*` would close the open resources to all other users. So only the closed ones get an ACL.
        let on_closed = existing().filter(|_| is_open).map(|acl| Acl {
            resource_type: acl.resource_type,
            pattern: acl.pattern,
            name: acl.name.clone(),
            ..on_all[0].clone()
        });
        let policy = Policy { allow_if_no_acl: is_open, ..Policy::default() };
        let mut lacking = BTreeSet::from_iter(on_closed.chain(on_all.clone()));
        lacking.retain(|acl| self.is_checked(acl) && !self.has_effect_of(acl, &policy));
        if lacking.is_empty() && denial.is_none() {
            return None;
        }
        let acls = if principal == EVERYBODY && !lacking.is_empty() {
            let own_state = Acl::deny(EVERYBODY, Operation::All, Resource::Topic(MIRROR_STATE_TOPIC));
            Vec::from_iter([own_state].into_iter().chain(on_all))
        } else {
            Vec::from_iter(lacking)
        };
        let acls = acls.into_iter().filter(|acl| self.acls.origin(acl).is_none()).take(NAMED).collect();
        Some(Doubt::Refused { principal: principal.into(), acls, denial })
    }

    /// Whether the ACL covers a resource that applications may use.
    fn is_checked(&self, acl: &Acl) -> bool {
        let is_needed = |name: &str| !needs_no_acl(self.configs, name);
        match acl.resource_type {
            // A mirror can get further topics at any time.
            ResourceType::Topic if !acl.is_for_all_names() => {
                fitting(acl, self.topics).any(|it| is_needed(it))
            }
            kind => kind.is_about_data() && is_needed(&sample_name(acl)),
        }
    }

    fn has_effect_of(&self, grant: &Acl, policy: &Policy) -> bool {
        let name = sample_name(grant);
        let resource = match grant.resource_type {
            ResourceType::Topic => Resource::Topic(&name),
            ResourceType::Group => Resource::Group(&name),
            _ => Resource::TransactionalId(&name),
        };
        let asker = Asker { principal: &grant.principal, address: Ipv4Addr::UNSPECIFIED.into() };
        let mut operations = grant.resource_type.operations().iter();
        operations.all(|operation| policy.decide(self.acls, asker, *operation, resource).allows())
    }
}

/// The name of a literal ACL. For a prefix or a wildcard it is one that no ACL has, and so stands for all its names.
pub fn sample_name(acl: &Acl) -> String {
    Some(format!("{}\0", acl.name))
        .filter(|longer| acl.fits_name(longer))
        .unwrap_or_else(|| acl.name.to_string())
}

impl Doubt {
    pub fn reason(&self, mirror: &str) -> Reason {
        // No placeholder is a valid value, so a line that is pasted unchanged ends no doubt.
        let question = |hidden: &str, key: &str, placeholder: &str| {
            let (mirror, config) =
                (flag("--mirror", mirror), flag("--config", &format!("{key}={placeholder}")));
            Reason::new(ReasonCode::SourceRulesHidden, hidden)
                .mended_by(format!("kagami mirror alter {CLUSTER_FLAGS} {mirror} {config}"))
        };
        let adding = |acls: &[Acl]| {
            let lines = Vec::from_iter(acls.iter().filter_map(|acl| command("add", acl)));
            (!lines.is_empty()).then(|| lines.join(" && "))
        };
        match self {
            Doubt::HiddenSuperUsers => question(
                "its super.users. Give them as Kafka does, such as User:admin;User:connect, or give none",
                SOURCE_SUPER_USERS,
                "PRINCIPAL;PRINCIPAL",
            ),
            Doubt::HiddenAllowEveryone => question(
                "its allow.everyone.if.no.acl.found. Give true or false",
                SOURCE_ALLOWS_EVERYONE,
                "VALUE",
            ),
            Doubt::AllowsEveryone(closing) => {
                Reason { command: adding(closing), ..Reason::new(ReasonCode::SourceAllowsEveryone, "") }
            }
            Doubt::AllowsEveryoneWithoutAcls => Reason::new(
                ReasonCode::ClientsInDoubt,
                format!(
                    "the source admits User:* to each resource without an ACL. This cluster could do so safely only \
                     if it had all ACLs of the source, and {INCLUDE} leaves some out"
                ),
            ),
            Doubt::Refused { principal, acls, denial } => {
                let rule = match &**principal {
                    EVERYBODY => "the source has no authorizer, so it allows User:* everything".to_owned(),
                    user => format!("{} is a super user of the source", pasteable(user)),
                };
                let denial = denial.iter().map(|acl| {
                    format!(". No ACL overrides this cluster's {acl}, and only super.users would")
                });
                let detail = rule + &String::from_iter(denial);
                Reason { command: adding(acls), ..Reason::new(ReasonCode::UsedWithoutAcl, detail) }
            }
        }
    }
}
