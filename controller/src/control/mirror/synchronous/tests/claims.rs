use std::sync::Arc;

use common::metadata::synchronous::InSync;
use common::metadata::witness::{Agreement, Folder, Held, Mode, Offer, Settings, Term};
use kagami_mirror::synchronous::witness::claims::Side;
use kagami_mirror::synchronous::witness::manual::Claimed;

use super::operators::{admit_failover, admit_unsync, risk_of_failover};
use super::*;

const ON: Agreement =
    Agreement { term: Term(7), settings: Settings { mode: Mode::On, folder: Folder(1), timeout_ms: 2_000 } };

fn standby() -> Cluster {
    let mut copy = Cluster::in_sync("strict");
    let witness = Some(Offer { agreement: ON, ..Default::default() });
    let request = SyncRequest { witness, ..copy.request().clone() };
    let proof = InSync { witness: Some(ON), ..InSync::clone(&copy.0.synchronous.in_sync["m"]) };
    copy.0.synchronous.requests.insert("m".into(), Arc::new(request));
    copy.0.synchronous.in_sync.insert("m".into(), Arc::new(proof));
    copy
}

fn source(is_restored: bool) -> Cluster {
    let mut source = Cluster::holding(SyncMode::Strict);
    let hold = SyncHold { witness: Some(Held { agreement: ON, is_restored }), ..source.hold().clone() };
    replay(&mut source.0, vec![MetadataRecord::SyncHold { hold: Arc::new(hold) }]);
    source
}

fn is_risky(copy: &Cluster, topic: &str, claimed: Claimed) -> bool {
    risk_of_failover(&copy.0, "m", [topic].into_iter(), claimed).is_some()
}

#[test]
fn only_a_win_of_the_proven_term_spares_synchronous_topics_the_consent() {
    let (mut copy, win) = (standby(), Some((ON.term, Side::Standby)));
    assert!(!is_risky(&copy, "a", win) && !is_risky(&copy, "c", None));
    for claimed in [None, Some((ON.term, Side::Source)), Some((Term(6), Side::Standby))] {
        assert!(is_risky(&copy, "a", claimed), "{claimed:?}");
    }
    copy.0.synchronous.in_sync.remove("m");
    assert!(is_risky(&copy, "a", win));
}

#[test]
fn a_failover_without_a_win_keeps_its_proof_only_for_the_settling() {
    let (mut copy, mut records) = (standby(), Vec::new());
    let topic = common::metadata::operations::OperationTopic { name: "a".into(), ..Default::default() };
    let mut asked = MirrorOperation { mirror: "m".into(), topics: vec![topic], ..Default::default() };
    asked.consent.two_writers = true;
    admit_failover(&copy.0, &mut asked, None, &mut records).unwrap();
    copy.commit(records);
    assert_eq!((copy.claim().0, copy.proven().as_str()), (false, "ab"));
}

#[test]
fn unsync_claims_nothing_without_the_permission_or_at_a_restored_source() {
    for (is_restored, may, claim) in [(false, true, Some(ON)), (false, false, None), (true, true, None)] {
        let (source, request) = (source(is_restored), asking(HoldAction::Delete, None));
        assert_eq!(claim_of_request(&source.0, &request, &Asker::default(), &|_, _| may), claim);
    }
}

#[test]
fn only_an_unsync_that_overrules_a_possible_failover_outranks_its_notice() {
    for (winner, generation) in [(Some(Side::Standby), Some(2)), (None, Some(2)), (Some(Side::Source), None)]
    {
        let mut source = source(false);
        let request = AlterSyncHoldRequest { despite_failover: 1, ..asking(HoldAction::Lift, None) };
        let claimed = winner.map(|side| (ON.term, side));
        let decided =
            alter_claimed_hold(&source.0, &request, &Asker::default(), 0, &|_, _| true, claimed).unwrap();
        replay(&mut source.0, decided.records);
        let role = source.0.roles.of_remote("peer", "dr");
        assert_eq!(role.map(|role| role.generation), generation, "{winner:?}");
    }
}

#[test]
fn a_win_of_an_older_term_grants_no_lift() {
    let (source, request) = (source(false), asking(HoldAction::Lift, None));
    let granted = |term| admit_unsync(source.hold(), &request, Some((term, Side::Source))).ok();
    assert_eq!((granted(ON.term), granted(Term(6))), (Some(true), None));
}
