use protocol::mirror::commits::SettledTransactions;
use protocol::mirror::cut_detail::OpenTransaction;
use protocol::mirror::describe_mirrors::PartitionDetail;
use protocol::mirror::failover_report::Doubt;
use protocol::mirror::transactions::CopiedCommit;

use super::claim::{Moment, SyncFacts};
use super::*;

fn whole(topic: &str, partition: i32) -> PartitionFacts {
    PartitionFacts {
        topic: topic.to_owned(),
        partition,
        broker: Some(1),
        end_offset: Some(10),
        missing: Some(0),
        complete_ms: Some(5_000),
        cut: Some(CutDetail::default()),
        commits: Some(Vec::new()),
    }
}

fn done(partitions: Vec<PartitionFacts>) -> Facts {
    Facts { partitions, sync: SyncFacts { moment: Moment::Done, ..Default::default() }, ..Default::default() }
}

fn claim(mixed: Option<&[&'static str]>) -> Option<FailoverClaim> {
    let transactions = mixed.map(|topics| SettledTransactions {
        committed: 1,
        aborted: 0,
        mixed_topics: Some(topics.iter().map(|topic| StrBytes::from_static_str(topic)).collect()),
        groups_in_use: Vec::new(),
    });
    Some(FailoverClaim {
        nothing_lost: true,
        sync_topics: vec!["orders".into()],
        transactions,
        covers_patterns: false,
        needs_witness: false,
    })
}

#[test]
fn what_clients_wrote_and_what_was_truncated_do_not_change_what_is_missing() {
    let cut = Some(CutDetail { first_offset: 7, records: 3, offsets: 3, ..Default::default() });
    let before = PartitionDetail { source_offset: 14, destination_offset: 10, cut, ..Default::default() };
    let after =
        PartitionDetail { writable: true, last_mirrored_offset: 7, destination_offset: 99, ..before.clone() };
    for told in [before, after] {
        let facts = PartitionFacts::of("t", &told, 0);
        assert_eq!((facts.end_offset, facts.missing), (Some(7), Some(4)));
    }
}

#[test]
fn the_report_of_50_000_partitions_is_short_and_counts_them_all() {
    let open_transactions = vec![OpenTransaction { producer_id: 7, records: 2, began_ms: 0 }];
    let cut = CutDetail { records: 2, offsets: 2, open_transactions, ..Default::default() };
    let lagging = |index| PartitionFacts {
        missing: Some(3),
        commits: Some(vec![CopiedCommit::default(); 11]),
        cut: Some(if index == 49_999 { cut.clone() } else { CutDetail::default() }),
        ..whole(&format!("topic-{}", index / 10), index % 10)
    };
    let report = compose(&done((0..50_000).map(lagging).collect()));
    assert_eq!((report.topics.named.len(), report.topics.more), (1_000, 4_000));
    assert_eq!((report.affected.len(), report.more_affected), (1_000, 49_000));
    assert_eq!(report.affected[0].truncated, 2, "the partition with a salvage file comes first");
    assert_eq!((report.records.missing, report.truncation.truncated.transactions), (150_000, 1));
    assert_eq!((report.torn.as_deref().map(shown::commits_in), report.more_torn), (Some(10_000), 540_000));
}

#[test]
fn a_claim_stands_only_at_a_moment_that_proves_it() {
    use Moment::*;
    for (moment, mixed, no_settle, doubt) in [
        (Done, None, false, None),
        (Before, None, false, None),
        (Preview, Some(&[][..]), false, None),
        (Preview, None, false, Some(Doubt::SettlingUnknown)),
        (Preview, Some(&[][..]), true, Some(Doubt::NotSettled)),
        (Unfinished, Some(&[][..]), false, Some(Doubt::NotWaitedFor)),
    ] {
        let found = conclude(&SyncFacts { told: claim(mixed), moment, no_settle, ..Default::default() }, &[]);
        assert_eq!((!found.nothing_lost()).then_some(found.doubt), doubt, "{moment:?}");
    }
}

#[test]
fn only_a_true_claim_without_mixed_topics_rules_out_torn_transactions() {
    let unread = PartitionFacts { commits: None, missing: Some(5), ..whole("orders", 0) };
    for (mixed, is_known) in [(None, false), (Some(&["logs"][..]), false), (Some(&[][..]), true)] {
        let mut facts = done(vec![unread.clone(), whole("logs", 0)]);
        facts.sync.told = claim(mixed);
        let report = compose(&facts);
        assert_eq!(report.torn.is_some(), is_known, "{mixed:?}");
        assert_eq!((report.records.partitions, report.records.missing), (1, 0), "the claim covers orders");
    }
}

#[test]
fn a_transaction_that_the_settling_may_commit_is_not_called_aborted() {
    let open_transactions = vec![OpenTransaction { producer_id: 7, records: 2, began_ms: 0 }];
    let cut =
        Some(CutDetail { records: 5, offsets: 5, stays: true, open_transactions, ..Default::default() });
    let mut facts = done(vec![PartitionFacts { cut, ..whole("orders", 0) }]);
    assert_eq!(compose(&facts).truncation.aborted.records, 2);
    (facts.sync.told, facts.sync.topics) = (claim(Some(&[])), ["orders".to_owned()].into());
    assert_eq!(compose(&facts).truncation.aborted.records, 0);
}
