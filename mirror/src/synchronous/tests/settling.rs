use std::collections::BTreeMap;

use common::metadata::record::{ConfigResource, ConfigResourceType, Cut, CutKind};
use protocol::mirror::commits::{
    CommitOffset, CommitPart, DecidedCommit, PartitionTransactions, TransactionRange,
};

use super::super::journal::{Arrived, Journal};
use super::super::settling::{Plan, Settlement, are_stopped, groups_of, plan, to_settle, unsettled};
use super::*;

const AUDIT: TopicId = TopicId(Uuid::from_bytes([2; 16]));

fn partition(image: &mut MetadataImage, index: usize) -> &mut PartitionImage {
    Arc::make_mut(&mut orders(image).partitions[index])
}

fn cut(kind: CutKind) -> Option<Cut> {
    Some(Cut {
        id: CutId(4),
        kind,
        association: Some(ASSOCIATION),
        offset: Offset(0),
        leader_epoch: LeaderEpoch(0),
        broker_id: BrokerId(1),
        directory: DirectoryId::ZERO,
        log_end: None,
    })
}

fn copying() -> MetadataImage {
    let mut image = copy(request(true), Some(ID));
    image.topics.by_name.insert("orders".into(), ORDERS);
    (0..2).for_each(|index| partition(&mut image, index).mirror.preparing_cut = cut(CutKind::Preparing));
    image
}

fn stopped(image: MetadataImage) -> MetadataImage {
    let mut image = failed_over(image);
    (0..2).for_each(|index| partition(&mut image, index).mirror.stopping_cut = cut(CutKind::Stopping));
    image
}

fn range(producer_id: i64, first_offset: i64, last_offset: i64) -> TransactionRange {
    TransactionRange { producer_id, first_offset, last_offset }
}

/// Producer 1 has committed the offsets 10 to 12 of both partitions, with an offset of group `g`.
fn journal(image: &MetadataImage, written: &[TopicId], mixed: &[&'static str]) -> Journal {
    let part = |partition_index| CommitPart {
        topic_id: ORDERS.0,
        partition_index,
        first_offset: 10,
        last_offset: 12,
    };
    let offset = CommitOffset { group_id: "g".into(), topic_id: ORDERS.0, offset: 5, ..Default::default() };
    let commit = DecidedCommit {
        producer_id: 1,
        written_topics: written.iter().map(|id| id.0).collect(),
        parts: vec![part(0), part(1)],
        offsets: vec![offset],
        mixed_topics: mixed.iter().map(|name| (*name).into()).collect(),
        ..Default::default()
    };
    let mut journal = Journal::default();
    for change in Journal::default().store(image, "dr", &commit, 0).unwrap() {
        journal.apply(change);
    }
    journal
}

/// `open` has an item for each leader that has answered.
fn plan_with(image: &MetadataImage, journal: &Journal, open: &[&[TransactionRange]]) -> Plan {
    let told = Vec::from_iter((0..).zip(open).map(|(partition_index, open)| PartitionTransactions {
        topic_id: ORDERS.0,
        partition_index,
        leader_epoch: 0,
        open: open.to_vec(),
        ..Default::default()
    }));
    plan(image, "dr", &to_settle(image, "dr"), journal, &told)
}

fn planned(image: &MetadataImage, open: &[&[TransactionRange]]) -> Plan {
    plan_with(image, &journal(&copying(), &[ORDERS], &[]), open)
}

fn partitions_with_commits(plan: &Plan) -> Vec<i32> {
    plan.settlement.topics[&ORDERS].commits.keys().copied().collect()
}

fn counts(plan: &Plan) -> (i32, i32) {
    (plan.settlement.transactions.committed, plan.settlement.transactions.aborted)
}

#[test]
fn only_the_transaction_that_the_journal_has_commits() {
    let image = stopped(copying());
    let (next_of_producer, of_another) = (range(1, 14, 15), range(2, 11, 12));
    let plan = planned(&image, &[&[range(1, 10, 12), of_another], &[next_of_producer]]);
    assert_eq!(plan.settlement.topics[&ORDERS].commits, BTreeMap::from([(0, vec![range(1, 10, 12)])]));
    assert_eq!((counts(&plan), plan.silent), ((1, 2), None));
    let without_first_batch = planned(&image, &[&[range(1, 12, 12)], &[range(1, 10, 12)]]);
    assert_eq!(
        (partitions_with_commits(&without_first_batch), counts(&without_first_batch)),
        (vec![0, 1], (1, 0))
    );
}

#[test]
fn a_partition_without_a_cut_or_an_answer_gets_all_commits_of_the_journal() {
    let mut image = stopped(copying());
    assert!(partitions_with_commits(&planned(&image, &[&[], &[]])).is_empty());
    let second = Some(TopicIdPartition::new(ORDERS, 1));
    let silent = planned(&image, &[&[]]);
    assert_eq!(
        (partitions_with_commits(&silent), counts(&silent), silent.silent),
        (vec![1], (-1, -1), second)
    );

    partition(&mut image, 1).mirror.stopping_cut = None;
    assert!(!are_stopped(&unsettled(&image, "dr")));
    assert_eq!(partitions_with_commits(&planned(&image, &[&[], &[]])), [1]);

    partition(&mut image, 1).registration.leader_epoch = LeaderEpoch(1);
    assert_eq!(planned(&image, &[&[], &[]]).silent, second, "that answer is of a deposed leader");

    partition(&mut image, 1).registration.leader = None;
    let leaderless = planned(&image, &[&[]]);
    assert!(are_stopped(&unsettled(&image, "dr")));
    assert_eq!((partitions_with_commits(&leaderless), leaderless.silent), (vec![1], None));
}

#[test]
fn offsets_need_the_proof_and_a_journal_that_can_be_read() {
    let mut image = stopped(copying());
    let open: [&[TransactionRange]; 2] = [&[range(1, 10, 12)], &[]];
    let mut plan = planned(&image, &open);
    assert_eq!(plan.offsets["g"][0].1.offset, 5);
    plan.note_unreadable_record();
    assert!(plan.offsets.is_empty() && !plan.settlement.topics[&ORDERS].is_complete);

    // As after a recovery of the quorum, which may have lost a settlement. Groups may have gone on here since then.
    image.synchronous.in_sync.clear();
    let plan = planned(&image, &open);
    assert_eq!((plan.offsets.len(), partitions_with_commits(&plan)), (0, vec![0]));
}

#[test]
fn commits_are_recorded_before_an_offset_is_written() {
    let mut image = stopped(copying());
    assert_eq!(planned(&image, &[&[], &[]]).first_step(&image), None, "all markers are here");
    let plan = planned(&image, &[&[range(1, 10, 12)], &[]]);
    let first = plan.first_step(&image).unwrap();
    assert_eq!(Settlement::from_bytes(&first.to_bytes()).as_ref(), Some(&first));
    assert_eq!(Settlement::from_bytes(&first.to_bytes()[1..]), None);
    image.settlements.topics.insert(ORDERS, Arc::new(first.topics[&ORDERS].clone()));
    assert_eq!((plan.first_step(&image), unsettled(&image, "dr").len()), (None, 1));
    image.settlements.topics.insert(ORDERS, Arc::new(plan.settlement.topics[&ORDERS].clone()));
    assert!(unsettled(&image, "dr").is_empty());
}

#[test]
fn the_journal_of_a_partition_that_is_not_released_outlives_the_settlement() {
    let mut image = stopped(copying());
    let settled = planned(&image, &[&[]]).settlement.topics[&ORDERS].clone();
    image.settlements.topics.insert(ORDERS, Arc::new(settled));
    assert_eq!(journal(&copying(), &[ORDERS], &[]).sweep(&image, &Arrived::default(), 0, 1_000), []);
}

#[test]
fn a_topic_that_still_joins_is_named_as_mixed_because_it_holds_offsets_back() {
    let mut image = copying();
    let audit = TopicImage { id: AUDIT, name: "audit".into(), ..orders(&mut image).clone() };
    image.topics.by_id.insert(AUDIT, Arc::new(audit));
    Arc::make_mut(image.synchronous.requests.get_mut("dr").unwrap()).topics.insert(AUDIT, ASSOCIATION);
    let plan = plan_with(&image, &journal(&image, &[ORDERS, AUDIT], &["clicks", "orders"]), &[]);
    assert!(plan.offsets.is_empty());
    assert_eq!(plan.settlement.transactions.mixed_topics, Some(vec!["audit".into(), "clicks".into()]));
}

#[test]
fn the_choice_of_groups_needs_no_other_key_of_the_mirror() {
    let mut image = copying();
    let values = [("mirror.groups.exclude", "test"), ("security.protocol", "unusable")];
    let values = values.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let resource = ConfigResource { resource_type: ConfigResourceType::Mirror, name: "dr".into() };
    image.configs.insert(resource, Arc::new(values.collect()));
    let groups = groups_of(&image, "dr").unwrap();
    assert!(groups.is_chosen("g") && !groups.is_chosen("test"));
}
