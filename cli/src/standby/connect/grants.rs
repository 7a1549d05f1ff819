//! PURE: the ACLs that a standby's file allows its mirrors' user, and how Kafka's ACLs differ (ADR 142).

use std::collections::{BTreeMap, BTreeSet};

use common::config::mirror::topics::{EXCLUDE, INCLUDE, StandingPatterns, expressions};
use common::names::{OFFSETS_TOPIC, is_brokers_own, is_valid_topic_name};
use common::security::acl::{Acl, Operation, Pattern, Permission, Resource, ResourceType, WILDCARD};
use common::words;

use super::scope::{Fit, Scope, fits};
use crate::standby::file::Grant;

/// Each ACL, with the word of `allow` that asks for it.
pub type Wanted = BTreeMap<Acl, Grant>;

impl Grant {
    pub const ALL: [Grant; 4] = [Grant::Copy, Grant::Fence, Grant::Failback, Grant::Padding];

    pub fn word(self) -> &'static str {
        match self {
            Grant::Copy => "copy",
            Grant::Fence => "fence",
            Grant::Failback => "failback",
            Grant::Padding => "padding",
        }
    }
}

/// What the mirrors of a file copy.
#[derive(Default)]
pub struct Coverage {
    mirrors: Vec<String>,
    copied: BTreeSet<Scope>,
    /// Kafka hides a topic that the mirror may not describe, so nobody would notice that a new one is not copied.
    watched: BTreeSet<Scope>,
    /// The expressions whose later topics need new ACLs.
    pub inexact: BTreeSet<String>,
}

impl Coverage {
    pub fn add_mirror(&mut self, mirror: &str, configs: &BTreeMap<String, String>, topics: &BTreeSet<&str>) {
        self.mirrors.push(mirror.to_owned());
        let list = |key: &str| configs.get(key).map_or("", String::as_str);
        for expression in expressions(list(INCLUDE)) {
            for fit in fits(expression) {
                match fit {
                    Fit::Exactly(scope) => self.copied.insert(scope),
                    Fit::Within(scope) => {
                        self.inexact.insert(expression.to_owned());
                        self.watched.insert(scope)
                    }
                };
            }
        }
        if let Some(patterns) = StandingPatterns::parse(list(INCLUDE), list(EXCLUDE)) {
            topics.iter().filter(|name| patterns.fits(name)).for_each(|name| self.add_topic(name));
        }
    }

    pub fn add_topic(&mut self, name: &str) {
        let scope = Scope::Name(name.to_owned());
        // A source that calls a topic `*` must not get an ACL for all topics.
        if is_valid_topic_name(name) && !is_covered(&self.copied, &scope) {
            self.copied.insert(scope);
        }
    }

    /// A Kagami source copies back by itself, so the mirror's user needs nothing for a failback.
    pub fn wanted(&self, principal: &str, allow: &[Grant], is_kagami: bool) -> Wanted {
        use Operation::{Alter, AlterConfigs, Create, Describe, DescribeConfigs, Read, Write};
        let on = |operation: Operation, resource: Resource<'_>| Acl::allow(principal, operation, resource);
        let mut wanted = Wanted::new();
        for grant in BTreeSet::from_iter(allow.iter().copied()) {
            let (on_topics, mut acls): (&[Operation], Vec<Acl>) = match grant {
                Grant::Copy => {
                    let fixed = [
                        on(Describe, Resource::Cluster),
                        on(DescribeConfigs, Resource::Cluster),
                        on(Describe, Resource::Group(WILDCARD)),
                        on(DescribeConfigs, Resource::Group(WILDCARD)),
                        on(Read, Resource::Topic(OFFSETS_TOPIC)),
                    ];
                    let watch = on(Describe, Resource::Topic(WILDCARD));
                    (
                        &[Read, DescribeConfigs],
                        self.watched.iter().map(|scope| scope.apply(&watch)).chain(fixed).collect(),
                    )
                }
                Grant::Fence => {
                    let mirrors = self.mirrors.iter().filter(|_| is_kagami);
                    (&[AlterConfigs], mirrors.map(|name| on(Alter, Resource::Mirror(name))).collect())
                }
                Grant::Failback | Grant::Padding if is_kagami => continue,
                Grant::Failback => {
                    (&[Write, Create, Alter, AlterConfigs], vec![on(Read, Resource::Group(WILDCARD))])
                }
                Grant::Padding => (&[], vec![on(Alter, Resource::Cluster)]),
            };
            for operation in on_topics {
                let acl = on(*operation, Resource::Topic(WILDCARD));
                acls.extend(self.copied.iter().map(|scope| scope.apply(&acl)));
            }
            for acl in acls {
                wanted.entry(acl).or_insert(grant);
            }
        }
        wanted
    }
}

fn is_covered(scopes: &BTreeSet<Scope>, scope: &Scope) -> bool {
    scopes.contains(scope) || scopes.range(Scope::ALL..).any(|prefix| prefix.contains(scope))
}

fn closed_by(existing: &BTreeSet<Acl>) -> BTreeMap<ResourceType, BTreeSet<Scope>> {
    let mut closed = BTreeMap::<ResourceType, BTreeSet<Scope>>::new();
    for acl in existing {
        closed.entry(acl.resource_type).or_default().insert(Scope::of_acl(acl));
        if acl.resource_type == ResourceType::Cluster {
            closed.entry(ResourceType::Mirror).or_default().insert(Scope::ALL);
        }
    }
    closed
}

/// For a Kafka with `allow.everyone.if.no.acl.found=true`. The first ACL on a resource would lock all other clients
/// out of it, so only the resources that have an ACL already get one. The mirror may use the others anyway.
pub fn without_first_acls(wanted: Wanted, existing: &BTreeSet<Acl>) -> Wanted {
    let closed = closed_by(existing);
    let mut narrowed = Wanted::new();
    for (acl, grant) in wanted {
        let (Some(closed), scope) = (closed.get(&acl.resource_type), Scope::of_acl(&acl)) else { continue };
        if is_covered(closed, &scope) {
            narrowed.insert(acl, grant);
        } else {
            narrowed.extend(
                closed.iter().filter(|inner| scope.contains(inner)).map(|inner| (inner.apply(&acl), grant)),
            );
        }
    }
    narrowed
}

/// For the same Kafka. A resource that loses its last ACL would be open to all clients.
pub fn without_last_acls(doomed: &[Acl], existing: &BTreeSet<Acl>) -> Vec<Acl> {
    let staying = existing - &BTreeSet::from_iter(doomed.iter().cloned());
    let closed = closed_by(&staying);
    let stays_closed = |acl: &&Acl| {
        closed.get(&acl.resource_type).is_some_and(|scopes| is_covered(scopes, &Scope::of_acl(acl)))
    };
    doomed.iter().filter(stays_closed).cloned().collect()
}

/// The ACLs of the principal that some file could have asked for, and this file does not. Others, such as a DENY or
/// DELETE, are a person's work.
pub fn surplus(principal: &str, wanted: &Wanted, existing: &BTreeSet<Acl>, is_kagami: bool) -> Vec<Acl> {
    let all = BTreeSet::from([Scope::ALL]);
    let widest = Coverage {
        mirrors: vec![WILDCARD.to_owned()],
        copied: all.clone(),
        watched: all,
        ..Coverage::default()
    };
    let possible = widest.wanted(principal, &Grant::ALL, is_kagami);
    let own = existing.iter().filter(|acl| &*acl.principal == principal && !wanted.contains_key(acl));
    // No pattern has asked for the brokers' own names, such as those that a synchronous mirror needs.
    own.filter(|acl| {
        possible.contains_key(acl)
            || (!is_brokers_own(&acl.name) && possible.contains_key(&Scope::ALL.apply(acl)))
    })
    .cloned()
    .collect()
}

/// The DENY ACLs that take away a part of what is wanted.
pub fn denials<'a>(wanted: &Wanted, existing: &'a BTreeSet<Acl>) -> Vec<&'a Acl> {
    let hits = |denial: &Acl, acl: &Acl| {
        (denial.principal == acl.principal || &*denial.principal == "User:*")
            && denial.resource_type == acl.resource_type
            && [acl.operation, Operation::All].contains(&denial.operation)
            && (denial.fits_name(&acl.name) || acl.fits_name(&denial.name))
    };
    let all = existing.iter().filter(|acl| acl.permission == Permission::Deny);
    all.filter(|denial| wanted.keys().any(|acl| hits(denial, acl))).collect()
}

/// One text for each resource, such as `READ, DESCRIBE_CONFIGS on topic orders`. The ACLs are sorted.
pub fn describe(acls: &[Acl]) -> Vec<String> {
    let resource = |acl: &Acl| {
        let kind = acl.resource_type.name().to_lowercase();
        match acl.pattern {
            _ if acl.resource_type == ResourceType::Cluster => "the cluster".to_owned(),
            Pattern::Literal if &*acl.name == WILDCARD => format!("all {kind}s"),
            Pattern::Literal => format!("{kind} {}", words::quoted(&acl.name)),
            Pattern::Prefixed => format!("{kind}s that begin with {}", words::quoted(&acl.name)),
        }
    };
    let text = |same: &[Acl]| {
        format!(
            "{} on {}",
            Vec::from_iter(same.iter().map(|acl| acl.operation.name())).join(", "),
            resource(&same[0])
        )
    };
    acls.chunk_by(|one, next| resource(one) == resource(next)).map(text).collect()
}

#[cfg(test)]
mod tests {
    use common::security::acl::Host;

    use super::*;

    const MIRROR: &str = "User:m";

    fn wanted(include: &str, allow: &[Grant]) -> Wanted {
        let configs =
            [(INCLUDE, include), (EXCLUDE, "eu-9")].map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mut coverage = Coverage::default();
        coverage.add_mirror("dr", &configs.into(), &["eu-1", "eu-9", "eu-secret", "*"].into());
        coverage.wanted(MIRROR, allow, false)
    }

    fn texts(wanted: Wanted) -> Vec<String> {
        describe(&Vec::from_iter(wanted.into_keys()))
    }

    #[test]
    fn copying_changes_nothing_and_reads_only_the_matching_topics() {
        let expected = [
            "READ on topic __consumer_offsets",
            "DESCRIBE on topics that begin with eu-",
            "READ, DESCRIBE_CONFIGS on topic eu-1",
            "READ, DESCRIBE_CONFIGS on topics that begin with pay",
            "DESCRIBE, DESCRIBE_CONFIGS on all groups",
            "DESCRIBE, DESCRIBE_CONFIGS on the cluster",
        ];
        assert_eq!(texts(wanted("eu-[0-9]+,pay.*", &[Grant::Copy])), expected);
        assert!(wanted(".?", &[Grant::Fence]).is_empty());
    }

    #[test]
    fn a_withdrawn_grant_is_surplus_and_a_persons_acl_is_not() {
        let before = wanted("a", &[Grant::Copy, Grant::Failback, Grant::Padding]);
        let write = Acl::allow(MIRROR, Operation::Write, Resource::Topic("b"));
        let by_hand = [
            Acl { operation: Operation::Delete, ..write.clone() },
            Acl { permission: Permission::Deny, ..write.clone() },
            Acl { host: Host::new("10.0.0.1"), ..write.clone() },
            Acl { principal: "User:shop".into(), ..write },
        ];
        let existing = before.into_keys().chain(by_hand).collect();
        let found = surplus(MIRROR, &wanted("a", &[Grant::Copy, Grant::Fence]), &existing, false);
        assert_eq!(
            describe(&found),
            ["WRITE, CREATE, ALTER on topic a", "READ on all groups", "ALTER on the cluster"]
        );
    }

    #[test]
    fn an_open_resource_never_gets_its_first_acl() {
        let read = |resource| Acl::allow("User:shop", Operation::Read, resource);
        let wide = Scope::Prefix("p".into()).apply(&read(Resource::Topic("")));
        let existing =
            [read(Resource::Topic("eu-1")), read(Resource::Topic("other")), read(Resource::Group("g")), wide];
        let expected = [
            "READ, DESCRIBE_CONFIGS on topic eu-1",
            "READ, DESCRIBE_CONFIGS on topics that begin with pay",
            "DESCRIBE, DESCRIBE_CONFIGS on group g",
        ];
        assert_eq!(
            texts(without_first_acls(wanted("eu-.*,pay.*", &[Grant::Copy]), &existing.into())),
            expected
        );
    }

    #[test]
    fn a_closed_resource_never_loses_its_last_acl() {
        let read = |principal, topic| Acl::allow(principal, Operation::Read, Resource::Topic(topic));
        let existing = [read(MIRROR, "a"), read(MIRROR, "b"), read("User:shop", "b")];
        assert_eq!(without_last_acls(&existing[..2], &existing.clone().into()), [read(MIRROR, "b")]);
    }

    #[test]
    fn only_a_deny_that_hits_the_mirror_is_named() {
        let deny = |principal, topic| Acl::deny(principal, Operation::All, Resource::Topic(topic));
        let existing = [deny("User:*", "eu-1"), deny("User:*", "other"), deny("User:shop", "eu-1")].into();
        assert_eq!(denials(&wanted("eu-.*", &[Grant::Copy]), &existing), [&deny("User:*", "eu-1")]);
    }
}
