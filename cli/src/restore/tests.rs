use std::collections::BTreeSet;

use common::ids::Offset;
use common::metadata::image::ConfigMap;
use common::metadata::tier::PartitionTier;
use common::metadata::uncopied::UncopiedSettings;
use common::security::acl::{Acl, Acls, Operation, Origin, Resource};
use protocol::record_batch::{BatchBuilder, BatchHeader, NO_TIMESTAMP, check_crc};
use uuid::Uuid;

use super::backup::{Backup, Choice, Position, SavedPartition, SavedTopic};
use super::configs::{self, Overdue};
use super::plan::{Plan, Target, TargetTopic, TopicState, replication_factor};
use super::state::{Directory, Job};
use super::{access, compare, fillers, screen};

fn map(pairs: &[(&str, &str)]) -> ConfigMap {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// The topic orders has the offsets 100 to 199 in 1,000 bytes, and alice may read it.
fn backup() -> Backup {
    let tier = PartitionTier { remote_end: Offset(200), ..PartitionTier::empty(Offset(100)) };
    let orders = SavedTopic {
        name: "orders".to_owned(),
        new_name: "orders".to_owned(),
        replicas: Some(3),
        partitions: vec![SavedPartition { size_bytes: 1_000, ..SavedPartition::of(tier) }],
        ..SavedTopic::default()
    };
    Backup { topics: vec![orders], acls: of_alice(), ..Backup::default() }
}

fn read_by_alice(topic: &str) -> Acl {
    Acl::allow("User:alice", Operation::Read, Resource::Topic(topic))
}

fn of_alice() -> Acls {
    let mut acls = Acls::default();
    acls.set(read_by_alice("orders"), Origin::operator());
    acls
}

/// A live cluster at which the user may do everything.
fn target(there: TargetTopic) -> Target {
    Target {
        flags: "--cluster lyon".to_owned(),
        has_authorizer: true,
        acls: Some(Acls::default()),
        cluster_operations: -1,
        may_pad: true,
        topics: vec![TargetTopic { replicas: 1, ..there }],
        ..Target::default()
    }
}

fn obstacles(target: &Target) -> String {
    Plan::of(&backup(), target, &Choice::default()).obstacles.join("\n")
}

#[test]
fn only_a_topic_that_never_had_a_record_or_that_this_restore_has_begun_gets_records() {
    let existing = |has_had_records| TargetTopic {
        id: Some(Uuid::nil()),
        partitions: 1,
        has_had_records,
        ..TargetTopic::default()
    };
    let begun = |offsets| TargetTopic {
        begun: Some(TopicState { offsets, ..TopicState::default() }),
        ..existing(true)
    };
    for there in [TargetTopic::default(), existing(false), begun(100)] {
        assert_eq!(obstacles(&target(there)), "");
    }
    let refused = [
        (existing(true), "--as orders-restored"),
        (TargetTopic { partitions: 2, ..existing(false) }, "2 partitions"),
        (begun(120), "gained or lost records"),
        (TargetTopic { lacks: vec![Operation::Write], ..TargetTopic::default() }, "lacks WRITE"),
    ];
    for (there, words) in refused {
        let told = obstacles(&target(there));
        assert!(told.contains(words), "{words}: {told}");
    }
}

#[test]
fn a_subscribed_group_or_a_full_disk_stands_in_the_way() {
    let mut busy = Target { free_bytes: Some(999), ..target(TargetTopic::default()) };
    busy.busy_groups.insert("billing".to_owned(), Some(BTreeSet::from(["orders".to_owned()])));
    let told = obstacles(&busy);
    assert!(told.contains("subscribe to orders: billing") && told.contains("Add disks"), "{told}");

    // Kafka does not show what a rebalancing group subscribes to.
    let mut backup = backup();
    let position = Position { topic: 0, partition: 0, offset: 100, metadata: String::new() };
    backup.groups.insert("billing".to_owned(), vec![position]);
    busy.busy_groups = ["billing", "search"].map(|group| (group.to_owned(), None)).into();
    let told = Plan::of(&backup, &busy, &Choice::default()).obstacles.join("\n");
    assert!(told.contains("subscribe to orders: billing."), "{told}");
}

#[test]
fn acls_are_added_only_at_a_target_that_began_without_topics() {
    let (backup, live) = (backup(), target(TargetTopic::default()));
    let plan = Plan::of(&backup, &live, &Choice::default());
    let (commands, text) = (access::commands(&plan), screen::preview(&plan, 0));
    assert!(commands.len() == 1 && commands[0].starts_with("kagami acl add --cluster lyon "), "{commands:?}");
    assert!(!plan.adds_acls && text.contains("may be open to all: orders"), "{text}");

    let empty = Target { began_empty: true, ..target(TargetTopic::default()) };
    let plan = Plan::of(&backup, &empty, &Choice::default());
    assert!(plan.adds_acls && access::commands(&plan).is_empty());
    assert_eq!(plan.last_acls, [read_by_alice("orders")]);
}

#[test]
fn a_new_name_is_closed_before_its_first_record() {
    let mut backup = backup();
    backup.topics[0].new_name = "old".to_owned();
    let live = Target { acls: Some(of_alice()), ..target(TargetTopic::default()) };
    let choice =
        Choice { topics: vec!["orders".to_owned()], new_name: Some("old".to_owned()), ..Choice::default() };
    let plan = Plan::of(&backup, &live, &choice);
    assert_eq!((plan.first_acls, plan.last_acls), (vec![read_by_alice("old")], Vec::new()));
}

#[test]
fn a_compacted_topic_keeps_its_offsets_only_if_it_is_named() {
    let (mut backup, live) = (backup(), target(TargetTopic::default()));
    backup.topics[0].configs = map(&[("cleanup.policy", "compact")]);
    for (topics, keeps) in [(Vec::new(), false), (vec!["orders".to_owned()], true)] {
        let choice = Choice { topics, same_offsets: true, ..Choice::default() };
        assert_eq!(Plan::of(&backup, &live, &choice).topics[0].keeps_offsets, keeps);
    }
}

#[test]
fn replicas_and_their_minimum_fit_the_targets_brokers() {
    let (mut backup, live) = (backup(), target(TargetTopic::default()));
    assert_eq!([1, 5].map(|brokers| replication_factor(&backup.topics[0], brokers)), [1, 3]);
    assert_eq!(replication_factor(&SavedTopic::default(), 5), -1);
    backup.topics[0].configs = map(&[(configs::MIN_ISR, "2")]);
    assert_eq!(
        Plan::of(&backup, &live, &Choice::default()).topics[0].configs,
        map(&[(configs::MIN_ISR, "1")])
    );
}

#[test]
fn overdue_records_stay_if_they_are_most_or_if_a_group_has_not_read_them() {
    let overdue = |young_from: Option<i64>, group_offset: i64, most_bytes: &str| {
        let mut topic = backup().topics.remove(0);
        topic.configs = map(&[(configs::RETENTION_BYTES, most_bytes)]);
        (topic.partitions[0].young_from, topic.partitions[0].group_offsets) =
            (young_from, vec![group_offset]);
        let Overdue { offsets, raises_age, lifts_size } = Overdue::of(&topic);
        (offsets, raises_age, lifts_size)
    };
    assert_eq!(overdue(Some(110), 110, "-1"), (Some(10), false, false));
    assert_eq!(overdue(Some(110), 109, "-1"), (Some(10), true, false));
    assert_eq!(overdue(Some(160), 200, "-1"), (Some(60), true, false));
    assert_eq!(overdue(None, 200, "-1"), (None, true, false));
    assert_eq!(overdue(Some(100), 200, "250"), (Some(75), false, true));
    assert_eq!(configs::raised_retention_ms(&map(&[("retention.ms", "5")]), 1_000, 3_000), 259_202_000);
}

#[test]
fn the_topic_ends_with_the_sources_configs_and_none_that_was_borrowed() {
    let copy = map(&[("retention.ms", "-1"), ("remote.storage.enable", "true"), ("mirror.name", "dr")]);
    let own = map(&[("retention.ms", "5"), ("leader.replication.throttled.replicas", "0:1")]);
    let wanted = configs::of_source(copy, Some(&UncopiedSettings { own, ..UncopiedSettings::default() }));
    let borrowed = configs::borrowed(&ConfigMap::new());
    let changes = configs::giving_back(&wanted, &borrowed, &map(&[("compression.type", "lz4")]));
    assert_eq!(changes.len(), borrowed.len());
    let set: ConfigMap = changes.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
    assert_eq!(set, map(&[("compression.type", "lz4"), ("retention.ms", "5")]));
}

#[test]
fn fillers_take_their_offsets_in_little_space_and_have_no_time() {
    let batch = fillers::batch(10_000).unwrap();
    let header = BatchHeader::parse(&batch).unwrap();
    assert_eq!((header.next_offset(), header.max_timestamp), (10_000, NO_TIMESTAMP));
    assert!(check_crc(&batch).is_ok() && batch.len() < 40_000, "{} bytes", batch.len());
}

#[test]
fn the_comparison_finds_another_value_time_or_offset() {
    let batch = |offset: i64, time_ms: i64, value: &str| {
        BatchBuilder::new().base_offset(offset).record(time_ms, None, Some(value.as_bytes())).build()
    };
    let saved = batch(0, 5, "a");
    assert!(compare::is_same(&saved, &batch(7, 5, "a"), Some(7)));
    for other in [batch(7, 5, "b"), batch(7, 6, "a"), batch(8, 5, "a")] {
        assert!(!compare::is_same(&saved, &other, Some(7)));
    }
}

#[test]
fn one_restore_at_a_time_uses_a_directory_and_removes_only_its_own_files() {
    let given = tempfile::tempdir().unwrap();
    std::fs::write(given.path().join("notes"), "").unwrap();
    let directory = Directory::new(Some(given.path()), "id", &Choice::default());
    let (cluster_id, owner) = ("id".to_owned(), "owner".to_owned());
    let job =
        Job { cluster_id, choice: Choice::default(), owner, point: 7, began_empty: true, producer_id: 1 };
    let _lock = directory.begin(&job, None).unwrap();
    assert!(directory.begin(&job, None).is_err());
    assert_eq!(directory.job().unwrap().map(|job| job.point), Some(7));
    directory.remove().unwrap();
    assert_eq!(std::fs::read_dir(given.path()).unwrap().count(), 1);
}
