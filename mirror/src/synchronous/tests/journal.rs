use protocol::mirror::commits::{CommitOffset, CommitPart, DecidedCommit, OffsetStamp};

use super::*;
use crate::synchronous::journal::{Arrived, Change, Journal, MIXED_TOPIC_STAYS_MS, MOST_MIXED_TOPICS};

const RETENTION_MS: i64 = 7 * 24 * 3_600_000;
const HOUR_MS: i64 = 3_600_000;

fn first_partition() -> TopicIdPartition {
    TopicIdPartition::new(ORDERS, 0)
}

fn stamp(offset: i64) -> OffsetStamp {
    OffsetStamp { offset, ..Default::default() }
}

/// One record at this offset. The group's offset and its stamp have the same number.
fn commit(offset: i64) -> DecidedCommit {
    let topic_id = ORDERS.0;
    DecidedCommit {
        producer_id: 9,
        written_topics: vec![topic_id],
        parts: vec![CommitPart { topic_id, partition_index: 0, first_offset: offset, last_offset: offset }],
        offsets: vec![CommitOffset {
            group_id: "g".into(),
            topic_id,
            offset,
            stamp: stamp(offset),
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Returns the number of changes.
fn store(journal: &mut Journal, commit: &DecidedCommit, now_ms: i64) -> usize {
    let changes = journal.store(&copy(request(true), None), "dr", commit, now_ms).unwrap();
    changes.into_iter().map(|change| journal.apply(change)).count()
}

/// The last offset of the producer, and the offset of the group.
fn entries(journal: &Journal) -> (Option<i64>, Option<i64>) {
    let part = journal.commits_in(first_partition(), ASSOCIATION).next();
    (part.map(|part| part.last_offset), journal.offsets().next().map(|(.., offset)| offset.offset))
}

fn swept(journal: &Journal, image: &MetadataImage, arrived: &Arrived, now_ms: i64) -> Journal {
    let mut after = journal.clone();
    journal.sweep(image, arrived, now_ms, RETENTION_MS).into_iter().for_each(|change| after.apply(change));
    after
}

#[test]
fn a_commit_that_comes_again_or_late_changes_nothing() {
    let mut journal = Journal::default();
    assert_eq!(store(&mut journal, &commit(20), 0), 2);
    for again in [commit(20), commit(10), DecidedCommit { parts: Vec::new(), ..commit(20) }] {
        assert_eq!(store(&mut journal, &again, 0), 0);
    }
    assert_eq!(store(&mut journal, &commit(30), 0), 2);
    assert_eq!(entries(&journal), (Some(30), Some(30)));
}

#[test]
fn nothing_is_stored_after_a_failover_or_for_another_mirror() {
    let (journal, image) = (Journal::default(), copy(request(true), None));
    assert_eq!(journal.store(&image, "other", &commit(20), 0), None);
    assert_eq!(journal.store(&failed_over(image), "dr", &commit(20), 0), None);
    assert_eq!(journal.store(&copy(SyncRequest::default(), None), "dr", &commit(20), 0), None);
}

#[test]
fn a_later_association_replaces_higher_offsets_and_sweeps_the_rest() {
    let mut journal = Journal::default();
    store(&mut journal, &commit(20), 0);
    let later = Association(ASSOCIATION.0 + 1);
    let mut image = copy(SyncRequest { topics: [(ORDERS, later)].into(), ..request(true) }, None);
    Arc::make_mut(orders(&mut image).mirror.as_mut().unwrap()).association = later;
    assert_eq!(journal.commits_in(first_partition(), later).count(), 0);
    assert_eq!(journal.store(&image, "dr", &commit(10), 0).map(|changes| changes.len()), Some(2));
    assert!(swept(&journal, &image, &Arrived::default(), 0).is_empty());
}

#[test]
fn an_entry_stays_until_its_marker_or_its_offset_has_arrived() {
    let (mut journal, image) = (Journal::default(), copy(request(true), None));
    store(&mut journal, &commit(20), 0);
    let arrived = |stable, stamped, offset| Arrived {
        last_stable_offsets: [(first_partition(), Offset(stable))].into(),
        offsets: [(("g".into(), first_partition()), (stamp(stamped), offset))].into(),
    };
    for (arrived, now_ms, left) in [
        (Arrived::default(), HOUR_MS, (Some(20), Some(20))),
        (arrived(20, 19, 50), HOUR_MS, (Some(20), Some(20))),
        (arrived(20, 20, 19), HOUR_MS, (Some(20), Some(20))),
        (arrived(22, 20, 20), 1_000, (None, Some(20))),
        (arrived(22, 20, 20), HOUR_MS, (None, None)),
        (arrived(20, 21, 0), HOUR_MS, (Some(20), None)),
        (Arrived::default(), RETENTION_MS + 1, (Some(20), None)),
    ] {
        assert_eq!(entries(&swept(&journal, &image, &arrived, now_ms)), left, "{arrived:?} at {now_ms}");
    }
    assert_eq!(swept(&journal, &failed_over(image), &Arrived::default(), HOUR_MS), journal);
}

#[test]
fn mixed_topics_are_bounded_in_number_in_writes_and_in_time() {
    let (mut journal, image) = (Journal::default(), copy(request(true), None));
    let mixed = |count: usize| DecidedCommit {
        mixed_topics: (0..count).map(|index| format!("t{index}").into()).collect(),
        ..Default::default()
    };
    assert_eq!(store(&mut journal, &mixed(MOST_MIXED_TOPICS + 5), 0), MOST_MIXED_TOPICS);
    assert_eq!(store(&mut journal, &mixed(MOST_MIXED_TOPICS + 5), 1_000), 0);
    assert_eq!(store(&mut journal, &mixed(1), HOUR_MS), 1);
    let journal = swept(&journal, &image, &Arrived::default(), MIXED_TOPIC_STAYS_MS + 1);
    assert_eq!(Vec::from_iter(journal.removals()), [Change::MixedTopic { name: "t0".into(), seen_ms: None }]);
}
