//! When a sync period begins and ends, and which mirrors may have one.

use common::config::mirror::synchronous::AUTOMATIC_FAILOVER;
use common::metadata::witness::{Agreement, Folder, Mode, Offer, Settings, Term};
use kagami_mirror::synchronous::witness::sync_period::needs_anchor;

use super::*;

const ON: Settings = Settings { mode: Mode::On, folder: Folder(9), timeout_ms: 10_000 };

fn offer(copy: &Cluster) -> Offer {
    copy.request().witness.unwrap()
}

fn standby() -> Cluster {
    let mut copy = Cluster::in_sync("strict");
    copy.commit(vec![config(AUTOMATIC_FAILOVER, "on")]);
    assert_eq!(copy.request().witness, None);
    copy.tell(SyncReport::Anchored { request_id: copy.request().id, folder: ON.folder });
    assert_eq!((offer(&copy).agreement.settings, copy.proven().as_str()), (ON, ""));
    copy.prove();
    copy
}

fn offered(id: i64, term: u128, replaces: Option<Term>) -> WantedHold {
    let offer = Offer { agreement: Agreement { term: Term(term), settings: ON }, replaces, was_on: false };
    WantedHold { witness: Some(offer.to_wire()), ..wanted(id, SyncMode::Strict, &["c"]) }
}

/// It holds `c` under the request 10, in the sync period 1.
fn source() -> Cluster {
    let mut source = Cluster::new();
    assert_eq!(source.ask(offered(10, 1, None)), ErrorCode::None);
    source
}

fn recovery() -> MetadataRecord {
    MetadataRecord::ForgetWriterChains { since: MetadataOffset(1) }
}

/// Empty: the mirror may have these configs.
fn refusal(cluster: &Cluster, mirror: &str, configs: &[(&str, &str)]) -> String {
    let records = Vec::from_iter(configs.iter().map(|(key, value)| MetadataRecord::Config {
        resource: ConfigResource { resource_type: ConfigResourceType::Mirror, name: mirror.into() },
        key: key.to_string(),
        value: Some(value.to_string()),
    }));
    let checked = config_checks::check(&cluster.0, mirror, &records, &|_, _| true);
    checked.err().map(|error| error.message).unwrap_or_default()
}

#[test]
fn the_standby_stores_how_often_its_source_has_stopped_waiting() {
    let mut copy = standby();
    // The proof ends before the first lift is reported, as after a crash.
    copy.tell(SyncReport::Spent { request_id: copy.request().id });
    for (lift, count) in [(40, 1), (40, 1), (41, 2), (42, 2)] {
        copy.tell(SyncReport::Lifted { request_id: copy.request().id, lift });
        assert_eq!(copy.request().recent_lifts, count, "after lift {lift}");
    }
    copy.tell(SyncReport::LiftsExpired { request_id: copy.request().id });
    assert_eq!(copy.request().recent_lifts, 0);
}

#[test]
fn a_term_and_its_proof_end_together() {
    let endings: [fn(&mut Cluster); 6] = [
        |copy| copy.commit(vec![config(TIMEOUT_MS, "3000")]),
        |copy| copy.commit(vec![config(AUTOMATIC_FAILOVER, "observe")]),
        |copy| copy.commit(vec![config(TOPICS, "c")]),
        |copy| copy.commit(vec![recovery()]),
        |copy| copy.tell(SyncReport::Lifted { request_id: copy.request().id, lift: 40 }),
        |copy| copy.tell(SyncReport::Spent { request_id: copy.request().id }),
    ];
    for end in endings {
        let mut copy = standby();
        let before = offer(&copy).agreement.term;
        end(&mut copy);
        let Offer { agreement, replaces, .. } = offer(&copy);
        assert_ne!(agreement.term, before);
        assert_eq!(
            (replaces, agreement.settings.folder, copy.proven().as_str()),
            (Some(before), ON.folder, "")
        );
    }
}

#[test]
fn a_new_topic_and_a_second_anchor_keep_the_term_and_the_proof() {
    let mut copy = standby();
    let before = offer(&copy);
    copy.commit(vec![named("c", "m")]);
    copy.tell(SyncReport::Anchored { request_id: copy.request().id, folder: Folder(10) });
    assert_eq!((offer(&copy), copy.0.synchronous.in_sync["m"].witness), (before, Some(before.agreement)));
}

#[test]
fn off_counts_once_the_source_has_accepted_it_and_forgets_the_folder() {
    let mut copy = standby();
    copy.commit(vec![config(AUTOMATIC_FAILOVER, "off")]);
    assert!(offer(&copy).source_may_lift() && copy.proven().is_empty());
    copy.prove();
    assert!(!offer(&copy).source_may_lift());
    copy.commit(vec![config(AUTOMATIC_FAILOVER, "on")]);
    assert!(needs_anchor(&copy.0, "m"));
}

#[test]
fn after_a_failover_only_an_undo_starts_a_term() {
    let mut copy = standby();
    let before = offer(&copy).agreement;
    copy.fail_over();
    copy.tell(SyncReport::Spent { request_id: copy.request().id });
    assert_eq!(copy.proven(), "ab");
    copy.commit(vec![config(TIMEOUT_MS, "3000"), recovery()]);
    copy.commit(vec![named("a", "m")]);
    assert_eq!(offer(&copy).agreement, before);
    copy.commit(vec![named("b", "m")]);
    assert_ne!(offer(&copy).agreement.term, before.term);
    assert_eq!(offer(&copy).agreement.settings, Settings { timeout_ms: 3_000, ..ON });
}

#[test]
fn a_copy_that_has_forgotten_its_witness_names_the_term_of_the_source() {
    let mut copy = Cluster::new();
    copy.tell(SyncReport::HoldLost { request_id: None, hold_id: Some(10), term: Some(Term(1)) });
    assert!(offer(&copy).source_may_lift());
    let mut source = source();
    assert_eq!(
        source.ask(kagami_mirror::synchronous::step::wanted(&copy.0, "m", copy.request())),
        ErrorCode::None
    );
    assert_eq!(source.hold().agreement(), None);
}

#[test]
fn a_higher_id_does_not_replace_a_term_that_it_does_not_name() {
    let mut source = source();
    for late in [offered(11, 3, Some(Term(2))), offered(11, 3, None), wanted(11, SyncMode::Strict, &["c"])] {
        assert_eq!(source.ask(late), ErrorCode::InvalidUpdateVersion);
    }
    assert_eq!(source.ask(offered(11, 1, None)), ErrorCode::None);
    assert_eq!(source.ask(offered(12, 2, Some(Term(1)))), ErrorCode::None);
    assert_eq!(source.hold().agreement(), Some(Agreement { term: Term(2), settings: ON }));
}

#[test]
fn a_restored_or_separated_source_loses_its_term_and_its_lift() {
    for event in [recovery(), MetadataRecord::Cluster { cluster_id: "new".into() }] {
        let mut source = source();
        let lift = Some(common::metadata::synchronous::Lift { id: 5, is_forced: false, is_granted: true });
        source.commit(vec![hold::stored(SyncHold { lift, ..source.hold().clone() })]);
        source.commit(vec![event]);
        let held = source.hold().witness.unwrap();
        assert!(held.is_restored && source.hold().lift.is_none());
        assert_eq!(source.ask(offered(11, 2, Some(Term(1)))), ErrorCode::InvalidUpdateVersion);
        assert_eq!(source.ask(offered(11, 2, Some(held.agreement.term))), ErrorCode::None);
        assert!(!source.hold().witness.unwrap().is_restored);
    }
}

#[test]
fn both_sites_need_a_strict_mirror_a_long_timeout_and_level_5() {
    let copy = standby();
    assert!(refusal(&copy, "m", &[(MODE, "fallback")]).contains("needs mirror.sync.mode=strict"));
    assert!(refusal(&copy, "m", &[(TIMEOUT_MS, "1999")]).contains("at least 2000"));
    assert_eq!(refusal(&copy, "m", &[(TIMEOUT_MS, "1999"), (AUTOMATIC_FAILOVER, "observe")]), "");
    assert_eq!(refusal(&copy, "m", &[(MODE, "off"), (AUTOMATIC_FAILOVER, "off")]), "");

    let (mut cluster, mut hasty) = (Cluster::new(), offered(10, 1, None));
    hasty.witness.as_mut().unwrap().timeout_ms = 0;
    for unfit in [hasty, WantedHold { mode: SyncMode::Fallback, ..offered(10, 1, None) }] {
        assert_eq!(cluster.ask(unfit), ErrorCode::InvalidRequest);
    }
}

#[test]
fn both_sites_refuse_a_second_pair_but_not_the_reverse_mirror() {
    let on = [(MODE, "strict"), (AUTOMATIC_FAILOVER, "on")];
    let (mut copy, mut source) = (standby(), source());
    for site in [&mut copy, &mut source] {
        add_mirror(&mut site.0, "second", Some("third"));
        assert!(refusal(site, "second", &on).contains("second pair"));
        assert_eq!(refusal(site, "second", &[(MODE, "strict"), (AUTOMATIC_FAILOVER, "observe")]), "");
        let hold = WantedHold { topics: Vec::new(), ..offered(0, 0, None) };
        let trial = AlterSyncHoldRequest {
            copy_cluster_id: "third".into(),
            validate_only: true,
            ..asking(HoldAction::Request, Some(hold))
        };
        assert_eq!(site.call(&trial, &|_, _| true), ErrorCode::InvalidRequest);
    }
    assert_eq!(refusal(&source, "m", &on), "");
    assert_eq!(copy.ask(offered(10, 1, None)), ErrorCode::InvalidRequest);
    copy.fail_over();
    assert_eq!(copy.ask(offered(10, 1, None)), ErrorCode::None);
}

#[test]
fn a_new_standby_replaces_a_lost_one_whose_hold_is_deleted() {
    let mut source = source();
    let lift = Some(common::metadata::synchronous::Lift { id: 5, is_forced: false, is_granted: true });
    source.commit(vec![hold::stored(SyncHold { lift, ..source.hold().clone() })]);
    let of_new = AlterSyncHoldRequest {
        copy_cluster_id: "third".into(),
        validate_only: true,
        ..asking(HoldAction::Request, Some(WantedHold { topics: Vec::new(), ..offered(0, 0, None) }))
    };
    let refused = alter_hold(&source.0, &of_new, &Asker::default(), 0, &|_, _| true);
    assert!(refused.is_err_and(|error| error.message.contains("unsync --force --delete")));
    assert_eq!(source.call(&asking(HoldAction::Delete, None), &|_, _| true), ErrorCode::None);
    assert_eq!(source.call(&of_new, &|_, _| true), ErrorCode::None);
}
