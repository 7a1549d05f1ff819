use common::metadata::operations::MirrorOperation;
use kagami_mirror::operation::dry_run::{Preview, counts};
use protocol::ErrorCode;
use protocol::messages::TopicName;
use protocol::mirror::cut_detail::CutDetail;
use protocol::mirror::plan_mirror::{PlannedPartition, PlannedTopic};

use super::*;
use crate::status::command::Access;

fn kept() -> PlannedPartition {
    PlannedPartition { records_to_delete: 0, older_records: 0, records_to_copy: 1, ..Default::default() }
}

fn topic(name: &'static str, partitions: Vec<PlannedPartition>) -> PlannedTopic {
    PlannedTopic { name: TopicName(name.into()), partitions, ..Default::default() }
}

fn preview(kind: Kind, plan: Vec<PlannedTopic>) -> Preview {
    Preview::of(&MirrorOperation { kind, ..Default::default() }, plan)
}

fn codes(preview: &Preview) -> Vec<&str> {
    preview.summary.reasons.iter().map(|one| one.reason.code.as_str()).collect()
}

#[test]
fn a_sum_is_known_only_if_each_partition_is_counted() {
    let cut = Some(CutDetail { records: 4, oldest_ms: 7, newest_ms: 9, ..Default::default() });
    let mut partitions = vec![kept(), PlannedPartition { records_to_delete: 5, cut, ..kept() }];
    let numbers = |partitions: &[PlannedPartition]| {
        let sums = counts(&topic("a", partitions.to_vec()));
        [sums.cut_offsets, sums.cut_records, sums.oldest_ms, sums.to_copy, sums.retained_records]
    };
    assert_eq!(numbers(&partitions), [5, 4, 7, 2, 0]);
    partitions.push(PlannedPartition { records_to_delete: 2, ..kept() });
    assert_eq!(numbers(&partitions), [7, -1, 7, 3, 0]);
    partitions.push(PlannedPartition::default());
    assert_eq!(numbers(&partitions), [-1, -1, 7, -1, -1]);
}

#[test]
fn an_add_that_would_wait_is_one_obstacle_with_one_remedy() {
    let waits = PlannedPartition { reason_code: "source_differs".into(), ..Default::default() };
    let silent = PlannedPartition { error_code: ErrorCode::NetworkException.code(), ..Default::default() };
    let plan = vec![topic("a", vec![silent]), topic("b", vec![waits.clone()]), topic("c", vec![waits])];
    let found = preview(Kind::Add, plan);
    assert_eq!(codes(&found), ["source_differs", "source_differs", "source_silent"]);
    assert!(found.may_change());
    let told = findings(Kind::Add, "dr", found.obstacles());
    let access = Access { flags: "--cluster berlin".into(), ..Access::default() };
    let remedy = "kagami mirror add --cluster berlin --mirror dr --topic b c --recopy --delete-local-records --dry-run";
    assert_eq!((told.len(), told[0].remedy[0].line(&access).as_str()), (2, remedy));
}

#[test]
fn only_an_add_without_a_consent_may_wait_for_a_read_only_source() {
    let waits =
        PlannedPartition { reason_code: "read_only_source".into(), older_records: 0, ..Default::default() };
    let plan = || vec![topic("a", vec![waits.clone()])];
    assert!(codes(&preview(Kind::Add, plan())).is_empty());
    assert_eq!(codes(&preview(Kind::Undo, plan())), ["read_only_source"]);
    let mut cutting = MirrorOperation { kind: Kind::Add, ..Default::default() };
    cutting.consent.delete_local_records = true;
    assert_eq!(codes(&Preview::of(&cutting, plan())), ["read_only_source"]);
}

#[test]
fn a_log_that_lacks_records_stops_an_undo_but_no_add() {
    let plan = || vec![topic("a", vec![PlannedPartition { lacks_records: true, ..kept() }])];
    assert_eq!(codes(&preview(Kind::Undo, plan())), ["needs_recopy"]);
    assert!(codes(&preview(Kind::Add, plan())).is_empty());
}

#[test]
fn a_failover_that_may_have_outlasted_the_tombstones_gets_a_warning() {
    for (tombstones_stay_ms, failed_over_ms_ago, warns) in
        [(100, 99, false), (100, 100, true), (100, -1, true), (-1, 1_000, false), (-1, -1, false)]
    {
        let planned = topic("t", vec![PlannedPartition { tombstones_stay_ms, ..kept() }]);
        let found = preview(Kind::Undo, vec![PlannedTopic { failed_over_ms_ago, ..planned }]);
        assert_eq!(
            codes(&found) == ["tombstones_expired"],
            warns,
            "{tombstones_stay_ms} {failed_over_ms_ago}"
        );
        assert_eq!(found.obstacles().count(), 0);
    }
}

#[test]
fn a_copy_that_will_lack_the_oldest_records_gets_a_warning() {
    let plan = vec![topic("t", vec![PlannedPartition { uncopied_records: 10, ..kept() }])];
    assert_eq!(codes(&preview(Kind::Undo, plan)), ["oldest_not_copied"]);
}
