use uuid::Uuid;

use super::*;
use crate::moment::Moment;

const ORDERS: TopicId = TopicId(Uuid::from_u128(7));
const WEEK: Retention = Retention { ms: 604_800_000, bytes: i64::MAX };
const SECOND: Retention = Retention { ms: 1_000, bytes: i64::MAX };
const INTERVAL_MS: i64 = 300_000;

/// The points of one topic with one partition. Each is named after its place, and the first has the name 0.
struct Row {
    name: &'static str,
    retention: Retention,
    counts: Option<RecordCounts>,
    has_caught_up: bool,
    has_shortened: bool,
    points: Vec<Summary>,
    oldest_listed: i64,
    /// The last whole point of each alarm.
    alarms: Vec<i64>,
}

impl Row {
    fn new(name: &'static str) -> Row {
        Row {
            name,
            retention: WEEK,
            counts: None,
            has_caught_up: true,
            has_shortened: false,
            points: Vec::new(),
            oldest_listed: 0,
            alarms: Vec::new(),
        }
    }

    /// Only the retention `WEEK` would have kept the records that are removed, unless they are `overdue`.
    fn point_with(&mut self, offsets: Range<i64>, overdue: i64) -> &mut Row {
        let Row { retention, counts, has_caught_up, .. } = *self;
        let watched =
            WatchedTopic { retention, former: None, counts, has_caught_up, is_deleted_at_source: false };
        let partitions = Vec::from_iter(Some(Offset(offsets.start)..Offset(offsets.end)));
        let mut next = Summary {
            written_ms: self.points.len() as i64 * INTERVAL_MS,
            groups_read_at: MetadataOffset(0),
            silent: Vec::new(),
            topics: vec![TieredTopic { name: self.name.to_owned(), id: ORDERS, partitions }],
            moment: Some(Moment::default()),
            watch: Some(Watch { topics: vec![watched], losses: Vec::new() }),
        };
        if let Some(previous) = self.points.last() {
            let previous_point = MetadataOffset(self.points.len() as i64 - 1);
            let (renewed, has_shortened) = (&HashSet::new(), self.has_shortened);
            let comparison = Comparison { previous_point, previous, next: &next, renewed, has_shortened };
            let removals = comparison.removals().into_iter().filter(|it| it.retention == WEEK);
            let early = removals.map(|it| (ORDERS, length(&it.offsets) - overdue)).collect();
            let (watch, new) = comparison.conclude(&early, |point| point.0 >= self.oldest_listed);
            self.alarms.extend(new.iter().map(|wipe| wipe.whole_point.0));
            next.watch = Some(watch);
        }
        assert_eq!(Summary::parse(&next.encode()).as_ref(), Ok(&next));
        self.points.push(next);
        self
    }

    fn points(&mut self, all: impl IntoIterator<Item = (i64, i64)>) -> &mut Row {
        all.into_iter().fold(self, |row, (start, end)| row.point_with(start..end, 0))
    }

    /// Each point with its new values and tombstones.
    fn writes(&mut self, all: impl IntoIterator<Item = (u64, u64)>) -> &mut Row {
        for (values, tombstones) in all {
            let counts = self.counts.unwrap_or_default().plus(RecordCounts {
                records: values + tombstones,
                values,
                tombstones,
                keys: None,
            });
            self.counts = Some(counts);
            self.point_with(0..(counts.values + counts.tombstones) as i64, 0);
        }
        self
    }

    /// Each point with the keys that have a value. It shows no tombstone.
    fn keys(&mut self, all: impl IntoIterator<Item = u64>) -> &mut Row {
        for keys in all {
            self.counts = Some(RecordCounts { records: 10_000, keys: Some(keys), ..RecordCounts::default() });
            self.point_with(0..10_000, 0);
        }
        self
    }

    fn standing(&self) -> Vec<i64> {
        let watch = self.points.last().and_then(|point| point.watch.as_ref()).unwrap();
        watch.wipes().map(|wipe| wipe.whole_point.0).collect()
    }
}

#[test]
fn a_wipe_that_takes_several_points_raises_one_alarm_that_ends_with_the_point_before_it() {
    let mut row = Row::new("orders");
    row.points([(0, 80), (0, 90), (30, 91), (30, 92), (60, 93), (93, 94), (93, 95)]);
    assert_eq!((&row.alarms, row.standing()), (&vec![1], vec![1]));
    row.oldest_listed = 2;
    assert_eq!(row.points([(93, 96)]).standing(), [0; 0]);
}

#[test]
fn a_small_deletion_is_no_wipe_and_does_not_make_a_later_alarm_name_an_old_point() {
    assert_eq!(Row::new("orders").points([(0, 100), (50, 100)]).alarms, [0; 0]);
    assert_eq!(Row::new("orders").points([(0, 100), (5, 100), (5, 110), (110, 110)]).alarms, [2]);
    let idle_for_an_hour = [(0, 100)].into_iter().chain([(30, 100); 14]);
    assert_eq!(Row::new("orders").points(idle_for_an_hour).points([(60, 100)]).alarms, [0; 0]);
}

#[test]
fn overdue_records_and_repartition_topics_raise_nothing() {
    assert_eq!(Row::new("orders").points([(0, 100)]).point_with(100..100, 100).alarms, [0; 0]);
    assert_eq!(Row::new("orders").points([(0, 100)]).point_with(100..100, 70).alarms, [0]);
    for name in ["count-all-repartition", "shop-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic"] {
        assert_eq!(Row::new(name).points([(0, 100), (100, 100)]).alarms, [0; 0]);
    }
}

#[test]
fn a_former_retention_counts_only_for_the_records_of_its_time() {
    for (end_at_change, alarms) in [(100, vec![20]), (10, vec![]), (0, vec![])] {
        let mut row = Row::new("orders");
        row.points([(0, end_at_change)]).retention = SECOND;
        assert_eq!(row.points([(0, 100); 20]).points([(100, 100), (100, 200), (200, 200)]).alarms, alarms);
    }
}

#[test]
fn each_wipe_of_a_topic_raises_an_alarm_and_the_oldest_and_the_newest_ones_stand() {
    let mut row = Row::new("orders");
    row.points(
        (0..5).flat_map(|turn| [(turn * 100, turn * 100 + 100), (turn * 100 + 100, turn * 100 + 100)]),
    );
    assert_eq!((&row.alarms, row.standing()), (&vec![0, 2, 4, 6, 8], vec![0, 6, 8]));
}

#[test]
fn a_wipe_does_not_swallow_the_next_one() {
    assert_eq!(Row::new("orders").points([(0, 100), (100, 150), (150, 150)]).alarms, [0, 1]);
    assert_eq!(Row::new("orders").points([(0, 100), (60, 100), (60, 101), (101, 101)]).alarms, [0, 2]);
}

#[test]
fn keys_that_vanish_raise_an_alarm_without_any_tombstone_unless_the_topic_is_a_changelog() {
    assert_eq!(Row::new("table").keys([100, 100, 0]).alarms, [1]);
    assert_eq!(Row::new("table").keys([100, 80, 59]).alarms, [0]);
    assert_eq!(Row::new("table").keys([100, 61, 100, 70]).alarms, [0; 0]);
    assert_eq!(Row::new("shop-sessions-changelog").keys([100, 0]).alarms, [0; 0]);
}

#[test]
fn what_the_operator_gives_up_is_no_wipe_now_or_later() {
    let mut row = Row::new("orders");
    row.points([(0, 100)]);
    (row.retention, row.has_shortened) = (SECOND, true);
    row.points([(60, 100)]).has_shortened = false;
    assert_eq!(row.points([(100, 100)]).alarms, [0; 0]);
}

#[test]
fn only_tombstones_for_about_half_of_a_log_that_are_not_replaced_raise_an_alarm() {
    for (writes, alarms) in [
        (vec![(100, 0), (0, 0), (0, 1), (0, 45), (0, 54)], vec![1]),
        (vec![(100, 0), (0, 39)], vec![]),
        (vec![(100, 0), (500, 500), (0, 100), (100, 0)], vec![]),
        (vec![(2, 0), (0, 2)], vec![]),
    ] {
        assert_eq!(Row::new("table").writes(writes.clone()).alarms, alarms, "{writes:?}");
    }
    let mut first_copy = Row { has_caught_up: false, ..Row::new("table") };
    assert_eq!(first_copy.writes([(100, 0), (0, 100)]).alarms, [0; 0]);
}

#[test]
fn the_bytes_of_a_watch_are_fixed() {
    let counts = Some(RecordCounts { records: 1, values: 2, tombstones: 3, keys: None });
    let topic = WatchedTopic {
        retention: SECOND,
        former: Some((WEEK, 9)),
        counts,
        has_caught_up: true,
        is_deleted_at_source: false,
    };
    let loss = Loss {
        topic: "t".to_owned(),
        topic_id: ORDERS,
        cause: Cause::Tombstones,
        whole_point: MetadataOffset(4),
        whole_point_ms: 5,
        size: 6,
        balance: 7,
        risen_ms: 8,
        is_wipe: false,
    };
    let numbers = |all: &[i64]| Vec::from_iter(all.iter().flat_map(|number| number.to_be_bytes()));
    let (one, id) = (vec![0, 0, 0, 1], ORDERS.0.into_bytes().to_vec());
    let topics = [
        one.clone(),
        numbers(&[1_000, i64::MAX]),
        vec![1],
        numbers(&[604_800_000, i64::MAX, 9]),
        vec![1],
        numbers(&[1, 2, 3]),
        vec![1, 0],
    ];
    let losses = [one.clone(), one, b"t".to_vec(), id, vec![1], numbers(&[4, 5, 6, 7, 8]), vec![0]];
    let mut bytes = Vec::new();
    Watch { topics: vec![topic], losses: vec![loss] }.put(&mut bytes);
    assert_eq!(bytes, [topics.concat(), losses.concat()].concat());
}
