use std::collections::BTreeSet;

use super::Operation::*;
use super::audit::{Kind, Line, Repeats};
use super::*;

const ALICE: &str = "User:alice";
const ORDERS: Resource<'static> = Resource::Topic("orders");

fn alice(address: &str) -> Asker<'static> {
    Asker { principal: ALICE, address: address.parse().unwrap() }
}

fn index(all: &[Acl]) -> Acls {
    let mut acls = Acls::default();
    all.iter().for_each(|acl| acls.set(acl.clone(), Origin::operator()));
    acls
}

struct Dice(u64);

impl Dice {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())]
    }

    /// Two of the letters begin with the same byte, so the tree also splits inside a letter.
    fn acl(&mut self) -> Acl {
        let name: String = (0..=self.below(3)).map(|_| self.pick(&['a', 'a', 'a', 'ä', 'ö', '*'])).collect();
        Acl {
            resource_type: self.pick(&[ResourceType::Topic, ResourceType::Topic, ResourceType::Group]),
            name: name.into(),
            pattern: self.pick(Pattern::VALUES),
            principal: self.pick(&[ALICE, "User:bob", "User:*"]).into(),
            host: Host::new(self.pick(&["*", "10.0.0.1", "10.0.0.2"])),
            operation: self.pick(&[All, Read, Write, Describe, AlterConfigs, DescribeConfigs]),
            permission: self.pick(Permission::VALUES),
        }
    }
}

/// The decision for alice at 10.0.0.1 on a topic, without any of the code under test.
fn plain_loop(all: &BTreeSet<Acl>, default: bool, asked: Operation, topic: &str) -> bool {
    let (mut any, mut allowed) = (false, false);
    for acl in all.iter().filter(|acl| acl.resource_type == ResourceType::Topic) {
        let [name, principal, host] = acl.texts();
        let fits = if acl.pattern == Pattern::Prefixed {
            topic.starts_with(name)
        } else {
            name == topic || name == "*"
        };
        any |= fits;
        if !fits || principal == "User:bob" || host == "10.0.0.2" {
            continue;
        }
        let exact = acl.operation == asked || acl.operation == All;
        let included = [(Read, Describe), (Write, Describe), (AlterConfigs, DescribeConfigs)];
        match acl.permission {
            Permission::Deny if exact => return false,
            Permission::Deny => {}
            Permission::Allow => allowed |= exact || included.contains(&(acl.operation, asked)),
        }
    }
    allowed || (default && !any)
}

#[test]
fn case_33_the_index_decides_as_a_plain_loop() {
    let (mut dice, mut acls, mut all) = (Dice(1), Acls::default(), BTreeSet::<Acl>::new());
    let (asker, mut allowed) = (alice("10.0.0.1"), 0);
    let mut old = (acls.clone(), all.clone());
    for step in 0..100_000 {
        if let Some(acl) = all.iter().nth(dice.below(40)).cloned() {
            acls.remove(&acl);
            all.remove(&acl);
        } else {
            let acl = dice.acl();
            acls.set(acl.clone(), Origin::operator());
            all.insert(acl);
        }
        let Acl { name, operation, principal, .. } = dice.acl();
        let default = dice.pick(&[false, true]);
        let policy = Policy { allow_if_no_acl: default, ..Policy::default() };
        let decide = |acls: &Acls| policy.decide(acls, asker, operation, Resource::Topic(&name)).allows();
        let expected = plain_loop(&all, default, operation, &name);
        assert_eq!(decide(&acls), expected, "{operation:?} on {name} with {all:?}");
        allowed += usize::from(expected);
        if step % 20 > 0 {
            continue;
        }
        assert_eq!(decide(&old.0), plain_loop(&old.1, default, operation, &name), "a clone has changed");
        old = (acls.clone(), all.clone());
        let mut topics =
            all.iter().flat_map(|acl| [acl.name.to_string(), format!("{}z", acl.name)]).chain(["z".into()]);
        let any = topics.any(|topic| plain_loop(&all, default, Write, &topic));
        assert_eq!(policy.decide_any_write(&acls, asker).allows(), any, "{all:?}");
        let filter = Filter {
            resource_type: Some(ResourceType::Topic),
            name: Some(name),
            pattern: dice.pick(&[NameFilter::Any, NameFilter::Match, NameFilter::Exact(Pattern::Prefixed)]),
            principal: default.then_some(principal),
            ..Filter::default()
        };
        let mut found: Vec<&Acl> = filter.candidates(&acls).filter(|acl| filter.matches(acl)).collect();
        found.sort();
        assert!(found.into_iter().eq(all.iter().filter(|acl| filter.matches(acl))), "{filter:?}");
    }
    assert!((10_000..90_000).contains(&allowed), "both answers must be common: {allowed}");
}

#[test]
fn case_34_the_other_prefixes_count_after_a_removal() {
    let three = [("o", Read), ("ord", Write), ("order", Alter)].map(|(name, operation)| Acl {
        pattern: Pattern::Prefixed,
        ..Acl::allow(ALICE, operation, Resource::Topic(name))
    });
    for gone in &three {
        let mut acls = index(&three);
        acls.remove(gone);
        for acl in &three {
            assert_eq!(
                Policy::default().decide(&acls, alice("::1"), acl.operation, ORDERS).allows(),
                acl != gone
            );
        }
    }
}

#[test]
fn case_35_hosts_match_by_value() {
    for (host, inside, outside) in [
        ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
        ("10.1.2.3/8", "::ffff:10.0.0.1", "::10.0.0.1"),
        ("2001:db8:0:0:0:0:0:1", "2001:db8::1", "2001:db8::2"),
        ("2001:DB8::/32", "2001:db8::1", "2001:db9::1"),
        ("::1", "0:0:0:0:0:0:0:1", "127.0.0.1"),
        ("::ffff:10.0.0.1", "10.0.0.1", "10.0.0.2"),
    ] {
        let acls = index(&[Acl { host: Host::new(host), ..Acl::allow(ALICE, Read, ORDERS) }]);
        let answers =
            [inside, outside].map(|from| Policy::default().decide(&acls, alice(from), Read, ORDERS).allows());
        assert_eq!(answers, [true, false], "{host}");
    }
}

#[test]
fn the_acls_of_the_cluster_count_for_each_mirror() {
    let (mirror, open) = (Resource::Mirror("dr"), Policy { allow_if_no_acl: true, ..Policy::default() });
    let may = |all: &[Acl]| open.decide(&index(all), alice("::1"), Alter, mirror).allows();
    let (bob, own) =
        (Acl::allow("User:bob", Alter, Resource::Cluster), Acl::allow(ALICE, Alter, Resource::Cluster));
    assert!(may(&[bob.clone(), Acl::allow(ALICE, Alter, mirror)]) && may(&[bob.clone(), own.clone()]));
    assert!(!may(&[bob]) && !may(&[own, Acl::deny(ALICE, Alter, mirror)]));
}

#[test]
fn include_chooses_by_each_field_and_protected_types_need_their_name() {
    let (topic, cluster) = (Acl::allow(ALICE, Read, ORDERS), Acl::allow(ALICE, Read, Resource::Cluster));
    let mirror = Acl::allow(ALICE, Read, Resource::Mirror("dr"));
    for (rules, expected) in [
        ("*", [true, false]),
        ("", [false, false]),
        ("*, cluster", [true, true]),
        ("*;*;*;*;User:a.*", [true, false]),
        ("TOPIC;ord.*;READ;ALLOW;User:alice", [true, false]),
        ("TOPIC;ord, GROUP, *;*;WRITE, *;*;*;DENY, *;*;*;*;User:a", [false, false]),
    ] {
        let include = Include::parse(rules).unwrap();
        assert_eq!(
            [&topic, &cluster].map(|acl| include.admits(acl, &Policy::default())),
            expected,
            "{rules}"
        );
        assert!(!include.admits(&mirror, &Policy::default()));
    }
    for bad in ["TOPICS", "MIRROR", "TOPIC;(", "TOPIC;;READ", "*;*;FLY", "*;*;*;*;*;*", &"*,".repeat(65)] {
        assert!(Include::parse(bad).is_err(), "{bad}");
    }
}

#[test]
fn equal_audit_lines_come_once_a_second_with_their_count() {
    let line = |topic| {
        Line::new(
            Kind::Denied,
            alice("1.2.3.4"),
            None,
            "Produce",
            Write,
            Resource::Topic(topic),
            Rule::DefaultDeny,
        )
    };
    assert_eq!(
        line("a\nb").text(1),
        "Principal = User:alice is Denied operation = WRITE from host = 1.2.3.4 on resource = Topic:LITERAL:a\\nb \
         for request = Produce with resourceRefCount = 1 based on rule DefaultDeny"
    );
    let mut repeats = Repeats::default();
    assert_eq!(repeats.pass(line("a"), 0), [(line("a"), 1)]);
    assert!((1..1_000).all(|now_ms| repeats.pass(line("a"), now_ms).is_empty()));
    assert_eq!(repeats.pass(line("b"), 1_000), [(line("a"), 999), (line("b"), 1)]);
    assert_eq!(repeats.pass(line("a"), 9_000), [(line("a"), 1)]);
}

#[test]
fn threat_denied_names_flood_the_audit_log() {
    let line = |principal: &str, topic: &str| {
        let asker = Asker { principal, ..alice("1.2.3.4") };
        Line::new(Kind::Denied, asker, None, "Produce", Write, Resource::Topic(topic), Rule::DefaultDeny)
    };
    let mut repeats = Repeats::default();
    let written = (0..2_000).flat_map(|number| repeats.pass(line("User:a", &number.to_string()), 0));
    assert_eq!(written.count(), 257);
    assert_eq!(repeats.pass(line("User:b", "t"), 1), [(line("User:b", "t"), 1)]);
    assert_eq!(
        repeats.pass(line("User:a", "t"), 1_000),
        [(line("User:a", "(others)"), 2_000 - 257), (line("User:a", "t"), 1)]
    );
}
