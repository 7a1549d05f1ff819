//! PURE: whether the clients of one cluster could authenticate at the other, and would be allowed the same (ADR 154).
//!
//! The comparison runs from the source to its standby, and from the standby to Kafka before production goes back. A
//! *client* is a super user of the source, or a principal that may read or write one of the topics, or only a copied
//! group. A listener of its cluster must be able to authenticate it. An ACL names no mechanism, so each method that
//! could give the principal its name must also work at the other cluster. What is missing there is a *gap*.
//!
//! Kafka hides its super users, its PLAIN users and the CAs that it trusts. So a gap is *proven* only if the ACLs and
//! the listeners leave no other reading. Each other gap is a doubt, and fails nothing.

mod authentication;
mod findings;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use common::config::mirror::MirrorGroups;
use common::config::mirror::users::is_excluded;
use common::metadata::MetadataImage;
use common::metadata::access::{ClientGap, GapCause};
use common::metadata::image::ConfigMap;
use common::security::acl::{
    Acl, Acls, Asker, EVERYBODY, Operation, Origin, Permission, Policy, Resource, ResourceType, WILDCARD,
};

use self::authentication::{ANONYMOUS, lacks, may_offer_scram};
pub use self::findings::before_return;
pub(super) use self::findings::{at_standby, remaining};
use super::NAMED;
use super::admission::Admission;
use super::rules::sample_name;
use super::users::{LONGEST_NAME_BYTES, Topics, fitting};

/// A standby keeps so many gaps, and the proven ones first.
const MOST_STORED: usize = 300;
/// Pairs of an ACL and a topic. Beyond them, each ACL is tried only on the first of its topics.
const MOST_TRIED: usize = 2_000_000;

#[derive(Clone, Copy)]
pub struct Side<'a> {
    pub admission: &'a Admission,
    /// `None`: they are hidden.
    pub scram_users: Option<&'a BTreeSet<String>>,
    /// `None`: there is no authorizer.
    pub acls: Option<&'a Acls>,
}

pub struct Comparison<'a> {
    /// The clients run here now.
    pub from: Side<'a>,
    pub to: Side<'a>,
    pub topics: &'a Topics,
    /// The mirror's configs. They may be sealed.
    pub configs: &'a ConfigMap,
    pub mirror_principal: &'a str,
    /// Whether another step brings this ACL to the other cluster, or reports that it cannot.
    pub is_carried: &'a dyn Fn(&Acl) -> bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Direction {
    /// Other checks name the missing SCRAM users of the topics, and compare the rules that need no ACL.
    ToStandby,
    /// The administrators of the standby have no work at Kafka.
    BackToKafka,
}

pub fn scram_users(image: &MetadataImage) -> BTreeSet<String> {
    image.scram.iter().map(|(_, user, _)| user.to_string()).collect()
}

/// Leaves out the ACLs that no cluster of Kagami could have.
pub fn indexed(listed: impl IntoIterator<Item = Acl>) -> Acls {
    let mut acls = Acls::default();
    // In this order, each ACL goes to the end of its list.
    for acl in BTreeSet::from_iter(listed.into_iter().filter(|acl| acl.check().is_ok())) {
        acls.set(acl, Origin::operator());
    }
    acls
}

/// Kafka's mapping rules are not known. The usual rules keep only the common name, with or without `CN=`.
pub(crate) fn is_same_user(principal: &str, own: &str) -> bool {
    let (name, own) = (principal.trim_start_matches("User:"), own.trim_start_matches("User:"));
    let mut own_names = own.split(',').filter_map(|part| part.trim().strip_prefix("CN=")).chain([own]);
    let common_name = name.strip_prefix("CN=").unwrap_or(name);
    let is_subject = own.contains('=');
    own_names
        .any(|own| own.eq_ignore_ascii_case(name) || (is_subject && own.eq_ignore_ascii_case(common_name)))
}

fn only_create(acl: &Acl, resource: Resource<'_>) -> Acl {
    Acl {
        host: acl.host.clone(),
        permission: acl.permission,
        ..Acl::allow(&acl.principal, Operation::Create, resource)
    }
}

impl<'a> Side<'a> {
    /// The ACLs that allow something, by principal.
    fn grants(self) -> BTreeMap<&'a str, Vec<&'a Acl>> {
        let mut grants = BTreeMap::<&str, Vec<&Acl>>::new();
        for (acl, _) in self.acls.into_iter().flat_map(|acls| acls.iter()) {
            if acl.permission == Permission::Allow {
                grants.entry(&*acl.principal).or_default().push(acl);
            }
        }
        grants
    }

    /// Whether the holder of `grant` may do this, from the first address that `grant` names.
    fn allows(self, policy: &Policy, grant: &Acl, operation: Operation, resource: Resource<'_>) -> bool {
        let address = grant.host.first_address().unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        let asker = Asker { principal: &grant.principal, address };
        self.acls.is_none_or(|acls| policy.decide(acls, asker, operation, resource).allows())
    }
}

/// What a comparison works out once for all principals.
struct Prepared {
    /// The policy of the cluster to which the clients move.
    policy: Policy,
    groups: Option<MirrorGroups>,
    topics_per_acl: usize,
}

impl Prepared {
    /// For an ACL on groups.
    fn copies_group(&self, grant: &Acl) -> bool {
        let is_pattern = grant.fits_name(&format!("{}\0", grant.name));
        let is_copied =
            |groups: &MirrorGroups| if is_pattern { !groups.is_off() } else { groups.is_chosen(&grant.name) };
        self.groups.as_ref().is_none_or(is_copied)
    }

    /// A mirror copies all groups by default. So a principal that uses other topics belongs to another team.
    fn may_use_only_groups(&self, grants: &[&Acl]) -> bool {
        const USES: [Operation; 3] = [Operation::All, Operation::Read, Operation::Write];
        let using = || grants.iter().filter(|grant| USES.contains(&grant.operation));
        using().all(|grant| grant.resource_type != ResourceType::Topic)
            && using().any(|grant| grant.resource_type == ResourceType::Group && self.copies_group(grant))
    }
}

impl Comparison<'_> {
    /// For a standby. `users_missing` names its missing SCRAM users, together with their mechanisms. If it offers no
    /// SCRAM, these gaps stay, so that `mechanism_missing` can name the users.
    pub fn gaps_of_standby(&self) -> Vec<ClientGap> {
        let (of_scram, mut gaps): (Vec<ClientGap>, Vec<ClientGap>) =
            self.gaps(Direction::ToStandby).into_iter().partition(|gap| gap.cause == GapCause::ScramUser);
        gaps.extend(of_scram);
        gaps.truncate(MOST_STORED);
        gaps
    }

    /// The proven ones come first.
    fn gaps(&self, direction: Direction) -> Vec<ClientGap> {
        let (from, to) = (self.from, self.to);
        let are_users_compared = direction == Direction::ToStandby && may_offer_scram(to);
        let (grants, granted_there) = (from.grants(), to.grants());
        let prepared = Prepared {
            policy: Policy {
                super_users: to.admission.super_users.clone().unwrap_or_default(),
                allow_if_no_acl: to.admission.allows_everyone == Some(true),
            },
            groups: MirrorGroups::from_values(self.configs).ok(),
            topics_per_acl: MOST_TRIED / from.acls.map_or(1, |acls| acls.count().clamp(1, MOST_TRIED)),
        };
        let open = self.open_topics();
        let admits_everybody =
            !open.is_empty() || grants.get(EVERYBODY).is_some_and(|own| self.may_use_topic(own, &prepared));
        let nodes = from.acls.map(|acls| acls.privileged_users(None)).unwrap_or_default();
        let mut names =
            BTreeSet::from_iter(grants.keys().filter_map(|principal| principal.strip_prefix("User:")));
        names.extend(
            from.scram_users.into_iter().chain(&from.admission.plain_users).flatten().map(String::as_str),
        );
        names.extend(from.admission.super_users.iter().flatten().filter_map(|it| it.strip_prefix("User:")));
        names.extend([WILDCARD, ANONYMOUS]);

        let mut gaps = Vec::new();
        for name in names.into_iter().filter(|name| name.len() <= LONGEST_NAME_BYTES) {
            let principal = Arc::<str>::from(format!("User:{name}"));
            let is_mirror = is_same_user(&principal, self.mirror_principal);
            // Other clients share the principal of a mirror without credentials.
            if is_excluded(self.configs, name) || (is_mirror && name != ANONYMOUS) {
                continue;
            }
            let own = grants.get(&*principal).map_or(&[][..], Vec::as_slice);
            let has_own_acl = self.may_use_topic(own, &prepared);
            let is_super_user = name != WILDCARD && from.acls.is_some() && from.admission.is_super_user(name);
            if is_super_user && !has_own_acl && direction == Direction::BackToKafka {
                continue;
            }
            let is_named_there = granted_there.contains_key(&*principal);
            let mut add = |cause, acl, is_proven| {
                gaps.push(ClientGap { principal: principal.clone(), cause, acl, is_proven });
            };
            let uses_topic = has_own_acl || admits_everybody;
            let is_client =
                uses_topic || is_super_user || (name != WILDCARD && prepared.may_use_only_groups(own));
            // An ACL for everybody also serves the clients that have their own ACLs on the topics.
            if !is_client && name != WILDCARD && self.is_of_other_team(own) {
                continue;
            }
            let Some(lacking) = lacks(name, from, to, is_named_there) else { continue };
            // A user who may act as a node is probably a broker or an administrator.
            let is_application = has_own_acl && !is_mirror && !nodes.contains(name);
            let is_named = |cause: GapCause| {
                are_users_compared
                    && cause == GapCause::ScramUser
                    && (has_own_acl || (uses_topic && !is_super_user))
            };
            for lack in lacking.into_iter().filter(|lack| is_client && !is_named(lack.cause)) {
                add(lack.cause, None, lack.is_proven && is_application);
            }
            for grant in own.iter().copied().filter(|grant| self.is_lost(grant, &prepared)) {
                if grant.resource_type != ResourceType::Cluster {
                    // The operator has chosen the rules that leave this ACL out.
                    add(GapCause::Acl, Some(grant.clone()), false);
                } else if is_client || name == WILDCARD {
                    // CREATE on the cluster also creates mirrors, which no client without credentials may do.
                    let is_public = [WILDCARD, ANONYMOUS].contains(&name);
                    // An ACL on all topics would close those that the clients use without one.
                    if is_public && !open.is_empty() && !prepared.policy.allow_if_no_acl {
                        add(GapCause::CreateTopics, None, is_application);
                        continue;
                    }
                    let resource = if is_public { Resource::Topic(WILDCARD) } else { Resource::Cluster };
                    for denial in self.missing_denials_of_create(grant, resource) {
                        add(GapCause::CreateTopics, Some(denial), is_application);
                    }
                    add(GapCause::CreateTopics, Some(only_create(grant, resource)), is_application);
                }
            }
        }
        if direction == Direction::BackToKafka
            && to.acls.is_some()
            && to.admission.allows_everyone == Some(false)
            && !is_excluded(self.configs, WILDCARD)
        {
            gaps.extend(self.closed_topics(&open));
        }
        gaps.sort_by_key(|gap| (!gap.is_proven, gap.cause));
        gaps
    }

    /// The DENY ACLs that limit `grant`. Without them, the advised ACL would allow more than it does at its cluster.
    /// One more than a command holds is enough to show that there are too many.
    fn missing_denials_of_create(&self, grant: &Acl, resource: Resource<'_>) -> Vec<Acl> {
        let limits = |acl: &&Acl| {
            let (denied, granted) = (&*acl.principal, &*grant.principal);
            (acl.resource_type, acl.permission) == (ResourceType::Cluster, Permission::Deny)
                && [Operation::All, Operation::Create].contains(&acl.operation)
                && (denied == granted || [denied, granted].contains(&EVERYBODY))
        };
        let all = self.from.acls.into_iter().flat_map(|acls| acls.iter()).map(|(acl, _)| acl);
        all.filter(limits)
            .map(|acl| only_create(acl, resource))
            .filter(|acl| self.to.acls.is_some_and(|acls| acls.origin(acl).is_none()))
            .take(NAMED + 1)
            .collect()
    }

    /// The topics that need no ACL, or may need none. Without an authorizer that is `*`.
    fn open_topics(&self) -> Vec<&str> {
        let Some(acls) = self.from.acls else { return vec![WILDCARD] };
        let policy = Policy {
            allow_if_no_acl: self.from.admission.allows_everyone != Some(false),
            ..Policy::default()
        };
        self.topics
            .iter()
            .map(|name| &**name)
            .filter(|name| policy.is_open(acls, Resource::Topic(name)))
            .collect()
    }

    /// Nothing tells who uses an open topic, so these gaps are not proven.
    fn closed_topics(&self, open: &[&str]) -> Vec<ClientGap> {
        let gap = |topic: &str| {
            let (resource, closed) = (Resource::Topic(topic), Policy::default());
            let acl = Acl::allow(EVERYBODY, Operation::All, resource);
            let stays_open = [Operation::Read, Operation::Write]
                .into_iter()
                .all(|it| self.to.allows(&closed, &acl, it, resource));
            (!stays_open).then(|| ClientGap {
                principal: EVERYBODY.into(),
                cause: if self.from.acls.is_some() { GapCause::OpenTopic } else { GapCause::NoAuthorizer },
                is_proven: false,
                acl: Some(acl),
            })
        };
        open.iter().copied().filter_map(gap).collect()
    }

    /// Whether the principal has ACLs on topics, and none on one of the mirror's.
    fn is_of_other_team(&self, grants: &[&Acl]) -> bool {
        let mut on_topics =
            grants.iter().filter(|grant| grant.resource_type == ResourceType::Topic).peekable();
        on_topics.peek().is_some() && on_topics.all(|grant| fitting(grant, self.topics).next().is_none())
    }

    fn may_use_topic(&self, grants: &[&Acl], prepared: &Prepared) -> bool {
        let closed = Policy::default();
        grants.iter().filter(|grant| grant.resource_type == ResourceType::Topic).any(|grant| {
            fitting(grant, self.topics).take(prepared.topics_per_acl).any(|topic| {
                let allows = |operation| self.from.allows(&closed, grant, operation, Resource::Topic(topic));
                allows(Operation::Read) || allows(Operation::Write)
            })
        })
    }

    /// Whether `grant` allows a request that the other cluster would refuse.
    fn is_lost(&self, grant: &Acl, prepared: &Prepared) -> bool {
        if self.to.acls.is_none_or(|acls| acls.origin(grant).is_some()) || (self.is_carried)(grant) {
            return false;
        }
        let closed = Policy::default();
        let is_refused = |operation: Operation, resource: Resource<'_>| {
            grant.fits_operation(operation)
                && self.from.allows(&closed, grant, operation, resource)
                && !self.to.allows(&prepared.policy, grant, operation, resource)
        };
        let differs_on = |resource: Resource<'_>| {
            grant.resource_type.operations().iter().any(|it| is_refused(*it, resource))
        };
        let name = &sample_name(grant);
        match grant.resource_type {
            ResourceType::Topic => fitting(grant, self.topics)
                .take(prepared.topics_per_acl)
                .any(|topic| differs_on(Resource::Topic(topic))),
            ResourceType::Group => prepared.copies_group(grant) && differs_on(Resource::Group(name)),
            ResourceType::TransactionalId => differs_on(Resource::TransactionalId(name)),
            // The other operations on the cluster belong to administrators and nodes (ADR 33). CREATE on all topics
            // serves an application as well.
            ResourceType::Cluster => {
                is_refused(Operation::Create, Resource::Cluster)
                    && !self.to.allows(&prepared.policy, grant, Operation::Create, Resource::Topic(WILDCARD))
            }
            _ => false,
        }
    }
}
