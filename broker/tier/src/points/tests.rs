use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::*;
use common::metadata::MetadataImage;
use common::metadata::image::{PartitionImage, TopicImage};
use common::metadata::record::{Cut, CutKind, LeaderRecoveryState, PartitionRegistration};
use common::metadata::tier::{Mark, OpenRun, Owner, PartitionTier, RemoteRange, Run};
use uuid::Uuid;

use super::anchor::{Anchor, Swept};
use super::catalog::{Catalog, derived_id};
use super::format::*;
use super::history::History;
use super::offsets::{Targets, Unfit};
use super::release::{Release, assumed_interval_ms, quiet_time_ms};
use super::sweep::{Needed, Sweep, is_foreign, needs_of};
use crate::paths::{ObjectName, Place};

const ORDERS: TopicId = TopicId(Uuid::from_u128(7));
const RESTORED: TopicId = TopicId(Uuid::from_u128(8));
const EPOCH: LeaderEpoch = LeaderEpoch(4);

fn owner(id: u128) -> Owner {
    Owner { cluster_id: "c".into(), id: OwnerId(Uuid::from_u128(id)) }
}

fn point(of: u128, offset: i64) -> PointName {
    PointName { owner: owner(of), offset: MetadataOffset(offset), term: Term(3) }
}

fn run(of: u128, number: i64) -> Run {
    Run { owner: owner(of), number: RunId(number), term: Term(3) }
}

fn range(number: i64, offsets: Range<i64>) -> RemoteRange {
    RemoteRange { run: run(1, number), from: Offset(offsets.start), end: Offset(offsets.end) }
}

fn summary(topic: Option<(TopicId, i64, i64)>) -> Summary {
    let topics = topic.map(|(id, start, end)| TieredTopic {
        name: "orders".to_owned(),
        id,
        partitions: Vec::from_iter(Some(Offset(start)..Offset(end))),
    });
    let (groups_read_at, silent) = (MetadataOffset(8), vec![(4, BrokerId(2))]);
    Summary {
        written_ms: 1_000,
        groups_read_at,
        silent,
        topics: Vec::from_iter(topics),
        moment: None,
        watch: None,
    }
}

fn group(offset: i64) -> SavedGroup {
    let saved = SavedOffset {
        id: TopicIdPartition::new(ORDERS, 0),
        offset: Offset(offset),
        metadata: "m".to_owned(),
    };
    SavedGroup { id: "g".to_owned(), kind: super::format::GroupKind::Consumer, offsets: vec![saved] }
}

/// Each run with the end of its range.
fn tier(log_start: i64, runs: &[(i64, i64)]) -> PartitionTier {
    let mut tier = PartitionTier::empty(Offset(log_start));
    for (number, end) in runs {
        let last = Offset(end - 1);
        let mark = Mark { base_offset: last, last_offset: last, leader_epoch: EPOCH, crc: 0 };
        tier.append(&run(1, *number), Offset(*end), mark);
    }
    tier
}

/// With one topic of one partition.
fn image(id: TopicId, tier: PartitionTier, cuts: Vec<Cut>) -> MetadataImage {
    let registration = PartitionRegistration {
        replicas: Vec::new(),
        directories: Vec::new(),
        isr: Vec::new(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        adding_replicas: Vec::new(),
        removing_replicas: Vec::new(),
        leader: None,
        leader_epoch: EPOCH,
        partition_epoch: PartitionEpoch(0),
        leader_recovery_state: LeaderRecoveryState::Recovered,
    };
    let mut partition = PartitionImage { registration, mirror: Default::default() };
    partition.mirror.cuts = cuts;
    let partitions = imbl::Vector::unit(Arc::new(partition));
    let topic =
        TopicImage { id, name: "orders".into(), created_at: MetadataOffset(1), partitions, mirror: None };
    let mut image = MetadataImage::default();
    image.topics.by_name.insert(topic.name.clone(), id);
    image.topics.by_id.insert(id, Arc::new(topic));
    image.tiers.partitions.insert(TopicIdPartition::new(id, 0), Arc::new(tier));
    image
}

fn sections_of(bytes: &[u8]) -> Result<Vec<&[u8]>, PointError> {
    let (header, mut sections) = (Header::parse(bytes)?, Vec::new());
    for section in [Section::Summary, Section::Lists, Section::Needs, Section::Snapshot, Section::Groups] {
        let positions = header.positions(section);
        let content = &bytes[positions.start as usize..positions.end as usize];
        header.check(section, content)?;
        sections.push(content);
    }
    Ok(sections)
}

/// Another encoder has made the golden file. Buckets hold such bytes, so it must never change.
#[test]
fn the_bytes_of_a_point_are_fixed_and_no_bit_can_change_unseen() {
    let digits = Vec::from_iter(include_str!("golden-v1.hex").chars().filter_map(|digit| digit.to_digit(16)));
    let golden = Vec::from_iter(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8));
    let (summary, needs, mut groups) = (summary(Some((ORDERS, 5, 500))), vec![range(71, 5..500)], Vec::new());
    let lists = Lists { last_run: Some(RunId(71)), adopted: vec![owner(2)], points: vec![point(1, 6)] };
    group(450).put(&mut groups);
    let sections = [summary.encode(), lists.encode(), encode_needs(&needs), b"snapshot".to_vec(), groups];
    let parts = assemble(&point(1, 9), 1, sections.map(|section| vec![Bytes::from(section)])).unwrap();
    assert_eq!(parts.concat(), golden);

    let (header, mut read) = (Header::parse(&golden).unwrap(), sections_of(&golden).unwrap());
    assert!(header.is_of(&point(1, 9)) && !header.is_of(&point(2, 9)) && !header.is_of(&point(1, 8)));
    assert_eq!((Summary::parse(read[0]), Lists::parse(read[1])), (Ok(summary), Ok(lists)));
    assert_eq!((parse_needs(read[2]), SavedGroup::take(&mut read[4])), (Ok(needs), Ok(group(450))));
    assert!(read[4].is_empty());
    for bit in 0..golden.len() * 8 {
        let mut damaged = golden.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(matches!(sections_of(&damaged), Err(PointError::Damaged(_))), "bit {bit}");
    }

    let mut newer = golden[..HEADER_BYTES - 4].to_vec();
    newer[5] = 3;
    newer.extend(crc_fast::crc32_iscsi(&newer).to_be_bytes());
    assert_eq!(Header::parse(&newer), Err(PointError::Newer(3)));
}

#[test]
fn the_bytes_of_a_moment_are_fixed_and_follow_those_of_an_old_summary() {
    let [first, second] = [0, 1].map(|index| TopicIdPartition::new(ORDERS, index));
    let late = [(first, Some(700)), (second, None)].into();
    let moment = crate::moment::Moment { complete_ms: 990, late, lack_results: [second].into() };
    let (old, id) = (summary(None).encode(), ORDERS.0.into_bytes());
    let late = [&id[..], &[0; 4], &700_i64.to_be_bytes(), &id, &[0, 0, 0, 1], &[0xff; 8]].concat();
    let golden =
        [&old[..], &990_i64.to_be_bytes(), &[0, 0, 0, 2], &late, &[0, 0, 0, 1], &id, &[0, 0, 0, 1]].concat();
    let new = Summary { moment: Some(moment), ..summary(None) };
    assert_eq!(new.encode(), golden);
    assert_eq!(Summary::parse(&golden), Ok(new));
    assert!((old.len() + 1..golden.len()).all(|length| Summary::parse(&golden[..length]).is_err()));
}

#[test]
fn a_point_needs_its_ranges_and_the_runs_of_the_present_leader_epoch() {
    let open = |number, leader_epoch| Some(OpenRun { run: run(1, number), leader_epoch });
    let needs = |epoch| {
        let tier =
            PartitionTier { open_run: open(71, epoch), mend_run: open(72, epoch), ..tier(100, &[(70, 200)]) };
        needs_of(&image(ORDERS, tier, Vec::new()))
    };
    assert_eq!(needs(EPOCH), [range(70, 100..200), range(71, 100..i64::MAX), range(72, 0..i64::MAX)]);
    assert_eq!(needs(LeaderEpoch(3)), [range(70, 100..200)]);
}

#[test]
fn the_sweep_deletes_only_what_no_kept_point_needs_and_what_is_older_than_all_of_them() {
    let kept = [point(1, 50), point(1, 60)];
    let lists = Lists { last_run: Some(RunId(45)), adopted: vec![owner(2)], points: vec![point(1, 40)] };
    let mut sweep = Sweep::new(&owner(1), &kept, lists.clone()).unwrap();
    sweep.needed.add(vec![range(44, 100..200), RemoteRange { run: run(2, 99), ..range(0, 0..10) }]);
    sweep.needed.add(vec![range(44, 300..400), range(44, 150..250)]);
    for (of, number, first, end, is_deleted) in [
        (1, 44, 0, 100, true),
        (1, 44, 0, 101, false),
        (1, 44, 249, 260, false),
        (1, 44, 250, 300, true),
        (1, 44, 400, 500, true),
        (1, 45, 100, 200, true),
        (1, 46, 100, 200, false),
        (2, 99, 0, 10, false),
        (2, 99, 10, 20, true),
        (3, 1, 0, 10, false),
    ] {
        let name = ObjectName {
            batch_bytes: None,
            size_bytes: None,
            first: Offset(first),
            end: Offset(end),
            epoch: EPOCH,
            newest_timestamp_ms: 0,
            crc: 0,
        };
        assert_eq!(
            sweep.deletes(&owner(of), &Place::Log(run(of, number), name)),
            is_deleted,
            "{of} {number} {first}"
        );
    }
    for (of, offset, is_deleted) in
        [(1, 40, true), (1, 50, false), (1, 55, false), (2, 70, true), (3, 1, false)]
    {
        let place = Place::Point(MetadataOffset(offset), Term(3));
        assert_eq!(sweep.deletes(&owner(of), &place), is_deleted, "{of} {offset}");
    }
    assert!(!sweep.deletes(&owner(2), &Place::Owner));

    assert!(Sweep::new(&owner(3), &kept, lists.clone()).is_none(), "a new owner");
    assert!(
        Sweep::new(&owner(1), &kept, Lists { points: Vec::new(), ..lists }).is_none(),
        "the first window"
    );
}

#[test]
fn an_anchor_spares_what_it_needs_and_what_no_sweep_that_keeps_it_covers() {
    let mut needed = Needed::default();
    needed.add(vec![range(44, 100..200)]);
    let anchor = Anchor { offset: MetadataOffset(50), last_run: Some(RunId(45)), needed };
    let adopted = [(owner(2), MetadataOffset(50)), (owner(3), MetadataOffset(51))].into();
    let swept = Swept { own: Some(owner(1)), adopted };
    for (of, number, end, is_spared) in [
        (1, 44, 200, true),
        (1, 44, 201, false),
        (1, 46, 201, true),
        (2, 99, 200, false),
        (3, 1, 200, true),
        (4, 1, 200, true),
    ] {
        let range = RemoteRange { run: run(of, number), ..range(0, 100..end) };
        assert_eq!(anchor.spares(&swept, &range), is_spared, "{of} {number} {end}");
        assert!(anchor.spares(&Swept::default(), &range));
    }
}

fn catalog(points: &[PointName]) -> Catalog {
    let mut catalog = Catalog::default();
    points.iter().for_each(|name| catalog.0.entry(name.owner.clone()).or_default().push((name.clone(), 0)));
    catalog
}

#[test]
fn points_of_two_histories_at_one_offset_get_different_ids() {
    let twin = PointName { term: Term(4), ..point(1, 50) };
    let catalog = catalog(&[point(1, 40), point(1, 50), twin.clone()]);
    let ids = catalog.derived_ids(None);
    assert_eq!(Vec::from_iter(ids.keys()), [&point(1, 50), &twin]);
    assert_eq!((catalog.with_id(50).len(), catalog.with_id(derived_id(&twin))), (2, vec![&twin]));
}

#[test]
fn an_adoption_counts_until_an_owner_that_it_knew_writes_a_point() {
    let release = Release::new(owner(1).id, MetadataOffset(70), &catalog(&[point(1, 60), point(2, 50)]));
    assert!(
        release.holds(&catalog(&[point(1, 80), point(2, 50), point(3, 90)])) && release.holds(&catalog(&[]))
    );
    assert!(!release.holds(&catalog(&[point(2, 50), point(2, 51)])));
    let mut bytes = release.encode().into_bytes();
    assert_eq!(Release::decode(&bytes), Some(release));
    bytes[40] ^= 1;
    assert_eq!(Release::decode(&bytes), None);
}

#[test]
fn an_owner_must_have_missed_three_points_and_an_hour() {
    assert_eq!([300_000, 7_200_000, u64::MAX].map(quiet_time_ms), [3_600_000, 21_600_000, i64::MAX]);
    let assumed =
        [&[0][..], &[0, 900, 1_800], &[0, 900, 90_000]].map(|times| assumed_interval_ms(times, 300));
    assert_eq!(assumed, [300, 900, 900]);
}

#[test]
fn a_point_from_the_future_or_of_another_term_is_foreign() {
    let mut image = MetadataImage::default();
    image.skip_offsets(90, Term(3_000_000_007));
    let found = [(90, 3_000_000_007), (91, 3_000_000_007), (90, 3_000_000_008)]
        .map(|(offset, term)| is_foreign(&image, MetadataOffset(offset), Term(term)));
    assert_eq!(found, [false, true, true]);
}

#[test]
fn the_last_point_before_the_largest_deletion_is_suggested() {
    let told = |now: Option<&MetadataImage>| {
        let mut history = History::new(Some("orders"), 5);
        history.push(&point(1, 1), summary(None));
        history.push(&point(1, 2), summary(Some((ORDERS, 0, 400))));
        history.push(&point(1, 3), summary(Some((ORDERS, 10, 500))));
        history.push_unreadable(&point(1, 4), 0, "lost".to_owned());
        history.push(&point(1, 5), summary(Some((ORDERS, 490, 1_000))));
        let topics = history.finish(now).into_iter().filter_map(|point| point.topic);
        Vec::from_iter(topics.map(|topic| (topic.deleted_afterwards, topic.is_suggested)))
    };
    assert_eq!(told(None), [(10, false), (480, true), (-1, false)]);
    let cut = image(ORDERS, tier(490, &[(70, 900)]), Vec::new());
    assert_eq!(told(Some(&cut)), [(10, false), (480, true), (100, false)]);
    let created_anew = image(RESTORED, tier(490, &[(71, 1_000)]), Vec::new());
    assert_eq!(told(Some(&created_anew)), [(10, false), (480, false), (510, true)]);
}

#[test]
fn a_restored_offset_stays_within_the_records_that_the_topic_shares_with_the_point() {
    let placed = |cuts: Vec<Cut>, id: TopicId, present: PartitionTier, offset: i64| {
        let (snapshot, now) =
            (image(ORDERS, tier(100, &[(70, 200), (71, 500)]), cuts), image(id, present, Vec::new()));
        let (saved, topic): (&TopicImage, &TopicImage) =
            (snapshot.topic("orders").unwrap(), now.topic("orders").unwrap());
        let mut targets = Targets::default();
        targets.add((&snapshot, saved), MetadataOffset(8), (&now, topic)).map(|()| {
            let (group, _) = targets.place(&group(offset)).unwrap();
            assert_eq!((group.offsets[0].id.topic_id, group.offsets[0].metadata.as_str()), (id, "m"));
            group.offsets[0].offset.0
        })
    };
    for (id, present, offset, expected) in [
        (ORDERS, tier(100, &[(70, 200), (71, 900)]), 450, Ok(450)),
        (ORDERS, tier(100, &[(70, 200), (71, 900)]), 700, Ok(500)),
        (ORDERS, tier(470, &[(71, 900)]), 450, Ok(470)),
        // A cut, or `--before`, and then new records.
        (ORDERS, tier(100, &[(70, 200), (71, 300), (80, 900)]), 450, Ok(300)),
        (RESTORED, tier(100, &[(70, 150), (80, 900)]), 450, Ok(150)),
        (ORDERS, tier(500, &[(71, 900)]), 450, Err(Unfit::Unrelated)),
        (RESTORED, tier(0, &[(80, 900)]), 450, Err(Unfit::Unrelated)),
    ] {
        assert_eq!(placed(Vec::new(), id, present.clone(), offset), expected, "{present:?}");
    }
    let cut = |id| Cut {
        id: CutId(id),
        kind: CutKind::Preparing,
        association: None,
        offset: Offset(200),
        leader_epoch: EPOCH,
        broker_id: BrokerId(1),
        directory: DirectoryId::ZERO,
        log_end: None,
    };
    let whole = || tier(100, &[(70, 200), (71, 500)]);
    assert_eq!([8, 9].map(|id| placed(vec![cut(id)], RESTORED, whole(), 450)), [Ok(450), Ok(200)]);
}

#[test]
fn a_partition_with_a_saved_offset_and_no_upload_is_named() {
    let mut now = image(ORDERS, tier(0, &[(71, 500)]), Vec::new());
    let mut topic = TopicImage::clone(now.topic("orders").unwrap());
    let first = topic.partitions[0].clone();
    topic.partitions.push_back(first);
    now.topics.by_id.insert(ORDERS, Arc::new(topic.clone()));
    let mut targets = Targets::default();
    targets.add((&now, &topic), MetadataOffset(8), (&now, &topic)).unwrap();

    let (mut saved, second) = (group(450), TopicIdPartition::new(ORDERS, 1));
    assert!(targets.skipped(&saved).is_empty());
    saved.offsets.push(SavedOffset { id: second, offset: Offset(3), metadata: String::new() });
    assert_eq!(targets.skipped(&saved), [second]);
    assert_eq!(targets.place(&saved).unwrap().0, group(450));
}
