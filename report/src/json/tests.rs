use kagami_mirror::status::failover_report::claim::{Moment, SyncFacts};
use kagami_mirror::status::failover_report::compose;
use kagami_mirror::status::failover_report::facts::{Facts, PartitionFacts};
use kagami_mirror::status::failover_report::shown::sentence;
use protocol::mirror::cut_detail::CutDetail;
use protocol::mirror::describe_mirrors::AclReport;
use protocol::mirror::mirror_commands;
use serde_json::{Value, json};

use super::{AclSync, FailoverReport, HistoryEntry};

#[test]
fn one_partition_that_nobody_has_told_of_makes_every_total_unknown() {
    let whole = PartitionFacts {
        topic: "t".to_owned(),
        partition: 0,
        broker: Some(1),
        end_offset: Some(10),
        missing: Some(0),
        complete_ms: Some(5_000),
        cut: Some(CutDetail::default()),
        commits: Some(Vec::new()),
    };
    let done = |partitions| Facts {
        partitions,
        sync: SyncFacts { moment: Moment::Done, ..Default::default() },
        ..Default::default()
    };
    let totals = |facts: Facts| {
        let value = Value::from(FailoverReport::of(&compose(&facts)));
        ["/records/complete_up_to", "/records/reported_missing", "/truncated/records", "/possibly_torn"]
            .map(|path| value.pointer(path).cloned().expect(path))
    };
    assert_eq!(
        totals(done(vec![whole.clone()])),
        [json!("1970-01-01T00:00:05.000Z"), json!(0), json!(0), json!([])]
    );
    let untold = done(vec![whole, PartitionFacts { partition: 1, ..Default::default() }]);
    assert_eq!(sentence(&compose(&untold)), "not known");
    assert!(totals(untold).iter().all(Value::is_null));
    assert!(totals(done(Vec::new()))[1].is_null());
}

#[test]
fn the_json_of_an_entry_names_the_peer_of_a_fence() {
    for (peer, shown) in [("berlin", json!("berlin")), ("", Value::Null)] {
        let entry = mirror_commands::HistoryEntry { peer_cluster_id: peer.into(), ..Default::default() };
        assert_eq!(Value::from(HistoryEntry::of(&entry)).get("peer_cluster_id"), Some(&shown));
    }
}

#[test]
fn acls_keep_the_fields_of_the_first_release() {
    let value =
        Value::from(AclSync::of(&AclReport { round: Some(Default::default()), ..Default::default() }));
    assert!(value.get("obstacle").is_some(), "{value}");
    let names =
        "ended_ms_ago copied skipped came_from_here only_here left_for_later to_delete named_to_delete";
    for name in names.split_whitespace() {
        assert!(value["round"].get(name).is_some(), "no {name} in {value}");
    }
}
