//! The time of one check of rights, in this process.

use std::hint::black_box;
use std::time::Instant;

use common::security::acl::{Acl, Acls, Asker, Operation, Origin, Pattern, Policy, Resource};
use serde_json::{Value, json};

use crate::Run;

/// Each topic has 5 users. Every fifth topic has its ACLs through a prefix.
pub fn checks(run: &Run) -> Value {
    let (count, checks) = (run.scaled(100_000) as usize, run.scaled(2_000_000) as usize);
    let topic = |number: usize| format!("team-{}.service-{}.events", number / 5 % 200, number / 5);
    let user = |number: usize| format!("User:application-{}", number % 5_000);
    let mut acls = Acls::default();
    let began = Instant::now();
    for number in 0..count {
        let mut acl = Acl::allow(&user(number), Operation::Write, Resource::Topic(&topic(number)));
        if number % 25 < 5 {
            (acl.pattern, acl.name) = (Pattern::Prefixed, topic(number).trim_end_matches("events").into());
        }
        acls.set(acl, Origin::operator());
    }
    let load_ms = began.elapsed().as_millis() as u64;
    let policy =
        Policy { super_users: vec!["User:admin".into(), "User:broker".into()], allow_if_no_acl: false };
    // Few different questions stay in the processor's cache. Many questions jump all over the index.
    let measure = |different: usize, operation| {
        let numbers = (0..different).map(|index| index * 7_919 % count);
        let questions: Vec<_> = numbers.map(|number| (user(number), topic(number))).collect();
        let began = Instant::now();
        let answers = questions.iter().cycle().take(checks).filter(|(principal, topic)| {
            let asker = Asker { principal, address: [10, 0, 0, 1].into() };
            policy.decide(black_box(&acls), asker, operation, Resource::Topic(topic)).allows()
        });
        let allowed = answers.count();
        json!({"ns a check": began.elapsed().as_nanos() as u64 / checks as u64, "allowed": allowed, "checks": checks})
    };
    json!({
        "acls": acls.count(),
        "load ms": load_ms,
        "100 questions, allowed": measure(100, Operation::Write),
        "100 questions, denied": measure(100, Operation::Read),
        "a question for each ACL": measure(count, Operation::Write),
    })
}
