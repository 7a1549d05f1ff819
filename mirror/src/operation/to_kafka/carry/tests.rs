use common::config::topic::copying::ConfigPlan;
use common::ids::Offset;
use common::metadata::record::OffsetRange;
use common::security::acl::{Acl, Operation, Origin, Pattern, Resource};
use protocol::mirror::push_state::Stretch;

use super::super::Log;
use super::super::preview::Preview;
use super::acls::{Mention, effect_on_others, may_concern_mirror, mention, why_not_new};
use super::configs::{names_excluded, stricter_keys};
use super::records::Sides;
use super::{Difference, Item, Left, Plan};
use crate::sides::borrowed_configs::Shown;

/// Both logs were equal below offset 20. Gives the new log start at Kafka, and the log start that is only named.
fn deletion(never_had: i64, tail: i64, kafka_start: i64, start: i64) -> (Option<i64>, Option<i64>) {
    let map = vec![Stretch { from: 20, to: 40, shift: tail }];
    let log = Log { start, start_at_kafka: kafka_start, shared_offset: 20, map };
    let sides = Sides::new(0, &log, never_had, 20..20 + tail);
    (sides.deletable(), sides.blocked())
}

#[test]
fn a_deletion_moves_by_the_shift_and_ends_before_the_tail() {
    assert_eq!(deletion(0, 0, 0, 30), (Some(30), None));
    assert_eq!(deletion(0, 5, 0, 12), (Some(12), None));
    assert_eq!(deletion(0, 5, 0, 20), (Some(20), None));
    assert_eq!(deletion(0, 5, 0, 30), (Some(20), Some(35)));
    assert_eq!(deletion(0, 5, 22, 30), (None, Some(35)));
    assert_eq!(deletion(0, 5, 25, 30), (Some(35), None), "Kafka has deleted its tail itself");
    assert_eq!(deletion(0, 5, 35, 30), (None, None));
}

#[test]
fn records_before_the_start_point_are_not_deleted() {
    assert_eq!(deletion(10, 0, 0, 10), (None, None));
    assert_eq!(deletion(10, 0, 0, 11), (None, Some(11)));
    assert_eq!(deletion(10, 0, 10, 11), (Some(11), None));
}

#[test]
fn with_separate_retentions_only_requested_deletions_count() {
    let log = Log { start: 15, start_at_kafka: 0, shared_offset: 20, map: Vec::new() };
    let deletion = |requested: Option<(i64, i64)>| {
        let requested = requested.map(|(from, end)| OffsetRange { from: Offset(from), end: Offset(end) });
        let sides = Sides::new(0, &log, 0, 20..20).only_requested(&log, requested);
        (sides.deletable(), sides.blocked())
    };
    assert_eq!(deletion(None), (None, None));
    assert_eq!(deletion(Some((0, 10))), (Some(10), None));
    assert_eq!(deletion(Some((5, 10))), (None, Some(10)));
}

#[test]
fn the_tail_of_an_earlier_failback_is_not_deleted() {
    let map = vec![Stretch { from: 20, to: 30, shift: 0 }, Stretch { from: 30, to: 40, shift: 2 }];
    let sides = Sides::new(0, &Log { start: 35, start_at_kafka: 0, shared_offset: 20, map }, 0, 42..42);
    assert_eq!((sides.deletable(), sides.blocked()), (Some(30), Some(37)));
}

#[test]
fn a_key_needs_consent_also_if_it_deletes_more_only_without_the_others() {
    let own = [("cleanup.policy", "delete"), ("retention.ms", "9000")];
    let there = Shown { own: own.map(|(key, value)| (key.into(), value.into())).into(), ..Shown::default() };
    let stricter = |changes: &[(&str, &str)]| {
        let changes = changes.iter().map(|(key, value)| ((*key).into(), Some((*value).into()))).collect();
        Vec::from_iter(stricter_keys(&there, ConfigPlan { changes, ..ConfigPlan::default() }))
    };
    assert_eq!(stricter(&[("retention.ms", "-1"), ("segment.ms", "5")]), [""; 0]);
    assert_eq!(stricter(&[("retention.ms", "10")]), ["retention.ms"]);
    assert_eq!(
        stricter(&[("cleanup.policy", "compact"), ("retention.ms", "10")]),
        ["cleanup.policy", "retention.ms"]
    );
}

#[test]
fn no_acl_changes_what_the_mirror_itself_may_do() {
    let (read, topic) = (Operation::Read, Resource::Topic("t"));
    for (acl, is_added, own, concerns) in [
        (Acl::allow("User:app", read, topic), true, "User:mirror", false),
        (Acl::allow("User:mirror", read, topic), true, "User:mirror", true),
        (Acl::allow("User:mirror", read, topic), false, "User:CN=Mirror,O=shop", true),
        (Acl::allow("User:*", read, topic), true, "User:mirror", false),
        (Acl::allow("User:*", read, topic), false, "User:mirror", true),
        (Acl::deny("User:*", read, topic), true, "User:mirror", true),
        (Acl::allow("User:app", read, topic), true, "User:NAME_AT_THE_SOURCE", true),
    ] {
        assert_eq!(may_concern_mirror(&acl, is_added, own), concerns, "{acl}, {is_added}, {own}");
    }
}

#[test]
fn a_removal_is_offered_only_after_a_deletion_here_and_never_for_the_mirrors_user() {
    for (user, is_added, is_deleted_here, wanted) in [
        ("User:copier", false, false, Mention::Omitted),
        ("User:copier", false, true, Mention::Remark),
        ("User:copier", true, false, Mention::Remark),
        ("User:app", false, false, Mention::Remark),
        ("User:app", false, true, Mention::Change),
        ("User:app", true, false, Mention::Change),
    ] {
        let acl = Acl::allow(user, Operation::Write, Resource::Topic("t"));
        let shown = mention(&acl, is_added, is_deleted_here, "User:copier");
        assert_eq!(shown, wanted, "{acl}, {is_added}, {is_deleted_here}");
    }
}

#[test]
fn no_acl_is_the_first_or_the_last_on_its_resource_at_kafka() {
    let literal = |user, topic| Acl::allow(user, Operation::Read, Resource::Topic(topic));
    let prefixed = |user, topic| Acl { pattern: Pattern::Prefixed, ..literal(user, topic) };
    let (app, gone, stays) = ("User:app", "User:gone", "User:stays");
    for (acl, is_added, there, is_left) in [
        (literal(app, "orders"), true, vec![], true),
        (literal(app, "orders"), true, vec![literal(stays, "other")], true),
        (literal(app, "orders"), true, vec![Acl::allow(stays, Operation::Read, Resource::Group("*"))], true),
        (literal(app, "orders"), true, vec![literal(gone, "orders")], false),
        (literal(app, "orders"), true, vec![prefixed(stays, "ord")], false),
        (prefixed(app, "orders"), true, vec![literal(stays, "orders")], true),
        (prefixed(app, "orders"), true, vec![literal(stays, "*")], false),
        (literal(gone, "orders"), false, vec![literal(gone, "orders"), prefixed(gone, "ord")], true),
        (literal(gone, "orders"), false, vec![literal(gone, "orders"), literal(stays, "orders")], false),
    ] {
        let there = there.into_iter().collect();
        let left = effect_on_others(&acl, is_added, &there, |other| *other.principal == *gone);
        assert_eq!(left.is_some(), is_left, "{acl}, {is_added}, {there:?}");
    }
}

#[test]
fn an_acl_that_kafka_has_had_is_never_added_there_again() {
    let is_new = |operator, mirrors: &[&str]| {
        let origin = Origin {
            operator,
            mirrors: mirrors.iter().map(|name| (*name).into()).collect(),
            revoked: Vec::new(),
        };
        why_not_new(&origin, "dr").is_none()
    };
    assert!(is_new(true, &[]) && is_new(true, &["other"]));
    assert!(!is_new(true, &["dr"]) && !is_new(false, &["dr"]) && !is_new(false, &["other"]));
}

#[test]
fn an_excluded_key_is_named_only_if_it_is_set_here_and_deletes_no_more() {
    let own = [("cleanup.policy", "delete"), ("retention.ms", "9000")];
    let there = Shown { own: own.map(|(key, value)| (key.into(), value.into())).into(), ..Shown::default() };
    assert!(names_excluded(&there, "retention.ms", Some("-1"), true));
    assert!(!names_excluded(&there, "retention.ms", Some("-1"), false));
    assert!(!names_excluded(&there, "retention.ms", Some("10"), true));
}

#[test]
fn a_difference_that_stays_is_named_with_its_command() {
    let config = Difference::Config { topic: "t".into(), key: "retention.ms", value: None };
    let acl = Difference::Acl {
        acl: Acl::allow("User:app", Operation::Read, Resource::Topic("t")),
        is_added: true,
    };
    for (difference, code) in [(config, "not_carried_over"), (acl, "acls_differ")] {
        let left = Some(Left::NeedsConsent);
        let item = Item {
            difference,
            text: String::new(),
            needs_consent: true,
            mirror_lacks_permission: false,
            left,
        };
        let mut preview = Preview::default();
        preview.tools.bootstrap = "paris:9092".to_owned();
        Plan { items: vec![item], ..Plan::default() }.show(&mut preview);
        let told = preview.finished().notes.remove(0).reason;
        assert_eq!((told.code.as_str(), told.fails, told.command.is_some()), (code, false, true));
    }
}
