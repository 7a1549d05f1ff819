use super::*;
use crate::control::testing::*;
use common::metadata::record::{ConfigResourceType, LeaderRecoveryState};

const NOT_YET: Waiting = Waiting { may_lose: false, has_waited: false };
const WAITED: Waiting = Waiting { has_waited: true, ..NOT_YET };
const MAY_LOSE: Waiting = Waiting { may_lose: true, ..WAITED };

/// Three replicas without a leader: `known` were in sync last, the first of them led.
fn leaderless(known: &[i32]) -> PartitionRegistration {
    PartitionRegistration { last_known_elr: ids(known), ..registration(&[1, 2, 3], &[], None) }
}

/// A log from 0 to `end`; `epochs`: with their beginnings.
fn log(epochs: &[(i32, i64)], end: i64) -> ToldLog {
    let epochs: Vec<_> = epochs.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), Offset(*start))).collect();
    let batch_epoch = epochs.last().map_or(LeaderEpoch::UNKNOWN, |last| last.0);
    let end = LogEnd { batch_epoch, log_end: Offset(end) };
    ToldLog { end, log_start: Offset(0), epochs, is_new: false }
}

/// The replicas that are not named are away.
fn chosen_among(known: &[i32], named: &[(i32, Standing<'_>)], waiting: Waiting) -> Option<i32> {
    let standing = |broker: i32| named.iter().find(|one| one.0 == broker).map_or(Standing::Away, |one| one.1);
    let replicas = [1, 2, 3].map(|broker| (BrokerId(broker), standing(broker)));
    choose(&leaderless(known), &replicas, waiting).map(|broker| broker.0)
}

fn chosen_of(known: &[i32], replicas: &[(i32, ToldLog)], waiting: Waiting) -> Option<i32> {
    let told: Vec<_> = replicas.iter().map(|(broker, log)| (*broker, Standing::Told(log))).collect();
    chosen_among(known, &told, waiting)
}

/// Broker, epoch of all its batches, log end; an epoch of -9: it has not told.
fn chosen(known: &[i32], replicas: &[(i32, i32, i64)], waiting: Waiting) -> Option<i32> {
    let logs: Vec<_> = replicas
        .iter()
        .map(|(broker, epoch, end)| (*broker, *epoch != -9, log(&[(*epoch, 0)], *end)))
        .collect();
    let named: Vec<_> = logs
        .iter()
        .map(|(broker, has_told, log)| {
            (*broker, if *has_told { Standing::Told(log) } else { Standing::Silent })
        })
        .collect();
    chosen_among(known, &named, waiting)
}

#[test]
fn the_replica_with_most_leads_once_all_that_count_have_told() {
    let all = [(1, 4, 90), (2, 4, 100), (3, 4, 100)];
    assert_eq!(chosen(&[3, 2], &all, NOT_YET), Some(3), "the last leader, of two that have the same");
    assert_eq!(chosen(&[3, 2], &[(1, 4, 90), (2, 4, 100), (3, 4, 60)], NOT_YET), Some(2), "3 lost its power");
    assert_eq!(chosen(&[3], &[(1, 4, 90), (2, 4, 70), (3, 4, 60)], NOT_YET), Some(1), "and 1 lagged less");
    // 1 is unfenced, and has not told yet.
    assert_eq!(chosen(&[3, 2], &[(1, -9, 0), (2, 4, 100), (3, 4, 100)], NOT_YET), None);
    assert_eq!(chosen(&[3, 2], &[(1, -9, 0), (2, 4, 100), (3, 4, 100)], WAITED), Some(3));
}

#[test]
fn the_witnesses_are_waited_for_and_where_losses_are_allowed_for_a_moment_only() {
    for (replicas, not_yet, waited, may_lose) in [
        (&[(1, 4, 90), (2, 4, 100)][..], None, None, Some(2)),
        (&[(3, 4, 100)][..], None, None, Some(3)),
        (&[][..], None, None, None),
    ] {
        assert_eq!(chosen(&[3, 2], replicas, NOT_YET), not_yet, "{replicas:?}");
        assert_eq!(chosen(&[3, 2], replicas, WAITED), waited, "{replicas:?}");
        assert_eq!(chosen(&[3, 2], replicas, MAY_LOSE), may_lose, "{replicas:?}");
    }
}

/// r1 leads, writes b at 0 and dies uncopied. r2 leads next, writes nothing, and commits its older d at 0 with r3.
#[test]
fn counterexample_33_a_newer_batch_that_was_never_committed_does_not_count() {
    assert_eq!(chosen(&[2, 3], &[(1, 1, 1), (2, 0, 1), (3, 0, 1)], NOT_YET), Some(2));
    assert_eq!(chosen(&[2, 3], &[(1, 1, 1), (3, 0, 1)], MAY_LOSE), Some(3));
    // Only when nobody else is there.
    assert_eq!(chosen(&[2, 3], &[(1, 1, 1)], MAY_LOSE), Some(1));
}

/// 3 led last, was alone in the ISR, and comes back with an older copy of its disk, or without one.
#[test]
fn a_replica_that_has_all_of_the_last_leaders_log_and_more_is_preferred() {
    let full = || log(&[(2, 0), (4, 60)], 100);
    for restored in [log(&[(2, 0)], 40), log(&[], 0), ToldLog { is_new: true, ..log(&[], 0) }] {
        let replicas = [(1, full()), (2, log(&[(2, 0), (4, 60)], 90)), (3, restored.clone())];
        assert_eq!(chosen_of(&[3], &replicas, NOT_YET), Some(1), "{restored:?}");
    }
    // Retention has passed the place where the older copy ends.
    let trimmed = ToldLog { log_start: Offset(60), ..log(&[(4, 60)], 100) };
    assert_eq!(chosen_of(&[3], &[(1, trimmed), (3, log(&[(2, 0)], 40))], NOT_YET), Some(1));
    // The other one has parted below: what it has was undone.
    let parted = log(&[(2, 0), (3, 30)], 100);
    assert_eq!(chosen_of(&[3], &[(1, parted), (3, log(&[(2, 0)], 40))], NOT_YET), Some(3));
}

#[test]
fn an_empty_log_in_the_place_of_a_lost_one_leads_only_when_all_have_told() {
    let lost = || ToldLog { is_new: true, ..log(&[], 0) };
    assert_eq!(chosen_of(&[3], &[(3, lost())], WAITED), None, "1 and 2 may have all of it");
    assert_eq!(chosen_of(&[3], &[(3, lost())], MAY_LOSE), Some(3));
    assert_eq!(chosen_of(&[3], &[(1, lost()), (2, lost()), (3, lost())], NOT_YET), Some(3));
    assert_eq!(chosen_of(&[3], &[(3, log(&[], 0))], NOT_YET), Some(3), "it was empty before");
}

#[test]
fn a_log_that_has_lost_records_does_not_win_because_its_epoch_is_too_old_to_be_told() {
    let shortened = ToldLog { is_new: true, ..log(&[(0, 0)], 10) };
    let intact = || log(&[(5, 14), (68, 77)], 78);
    assert_eq!(chosen_of(&[3], &[(1, intact()), (2, intact()), (3, shortened)], WAITED), Some(1));
}

/// 2 has everything, and is away for longer than a moment; 1 led last, and has lost its tail with its power.
#[test]
fn an_eligible_replica_that_is_away_is_not_passed_over() {
    let mut image = with_brokers(&[1, 2]);
    let epoch = image.brokers[&BrokerId(2)].broker_epoch;
    replay(&mut image, vec![fence(2, epoch.0, true)]);
    let waits = PartitionRegistration { elr: ids(&[2]), ..leaderless(&[1]) };
    add_topic(&mut image, "t", topic_id(1), vec![waits]);
    let mut log_ends = LogEnds::default();
    told(&image, &mut log_ends, 1, (4, 50), 0);
    assert_eq!(log_ends.elect(&image, &settings(), 99_000), vec![]);
    let mut without = image.clone();
    replay(
        &mut without,
        vec![MetadataRecord::UnregisterBroker { broker_id: BrokerId(2), broker_epoch: epoch }],
    );
    assert_eq!(
        log_ends.elect(&without, &settings(), 99_000).len(),
        1,
        "it never comes back as an eligible one"
    );
    set_config(&mut image, ConfigResourceType::Topic, "t", "unclean.leader.election.enable", Some("true"));
    assert_eq!(log_ends.elect(&image, &settings(), 99_000).len(), 1);
}

fn told(image: &MetadataImage, log_ends: &mut LogEnds, broker: i32, end: (i32, i64), now_ms: u64) {
    let id = TopicIdPartition::new(topic_id(1), 0);
    let broker_epoch = image.brokers[&BrokerId(broker)].broker_epoch;
    let leader_epoch = image.partition(id).unwrap().registration.leader_epoch;
    let sender = Sender { broker_id: BrokerId(broker), broker_epoch };
    let told = ToldLogEnd { id, leader_epoch, log: log(&[(end.0, 0)], end.1) };
    log_ends.take(image, sender, &[told], now_ms).unwrap();
}

#[test]
fn an_election_waits_for_its_time_and_is_an_unclean_one() {
    let id = TopicIdPartition::new(topic_id(1), 0);
    let mut image = with_brokers(&[1, 2]);
    add_topic(&mut image, "t", topic_id(1), vec![leaderless(&[3, 2])]);
    let mut log_ends = LogEnds::default();
    told(&image, &mut log_ends, 1, (4, 90), 1_000);
    told(&image, &mut log_ends, 2, (4, 95), 1_500);
    let elect =
        |image: &MetadataImage, log_ends: &mut LogEnds, now_ms| log_ends.elect(image, &settings(), now_ms);
    assert_eq!(elect(&image, &mut log_ends, 1_000 + PATIENCE_MS), vec![], "3 led last, and is away");
    set_config(&mut image, ConfigResourceType::Topic, "t", "unclean.leader.election.enable", Some("true"));
    assert_eq!(elect(&image, &mut log_ends, 999 + PATIENCE_MS), vec![]);
    let records = elect(&image, &mut log_ends, 1_000 + PATIENCE_MS);
    assert_eq!(log_ends.newest(&image, id), Some(BrokerId(2)));
    replay(&mut image, records);
    let now = &image.partition(id).unwrap().registration;
    assert_eq!((now.leader, now.isr.clone()), (Some(BrokerId(2)), ids(&[2])));
    assert_eq!(now.leader_recovery_state, LeaderRecoveryState::Recovering);
    assert_eq!(elect(&image, &mut log_ends, 99_000), vec![]);
    assert!(log_ends.is_empty());
}

#[test]
fn what_an_earlier_process_has_told_does_not_count() {
    let mut image = with_brokers(&[3]);
    add_topic(&mut image, "t", topic_id(1), vec![leaderless(&[3])]);
    let mut log_ends = LogEnds::default();
    told(&image, &mut log_ends, 3, (4, 90), 0);
    let mut again = image.clone();
    replay(&mut again, vec![register(3, None)]);
    let epoch = again.brokers[&BrokerId(3)].broker_epoch;
    replay(&mut again, vec![fence(3, epoch.0, false)]);
    assert_eq!(log_ends.elect(&again, &settings(), 99_000), vec![]);
    assert_eq!(log_ends.elect(&image, &settings(), 0).len(), 1);
}

/// 1 led last, has lost its tail, and is back for long. 2 has everything. Its registration takes it out of the ELR.
#[test]
fn a_witness_that_has_registered_anew_is_waited_for_until_it_tells() {
    let mut image = with_brokers(&[1, 2]);
    add_topic(&mut image, "t", topic_id(1), vec![leaderless(&[1, 2])]);
    let mut log_ends = LogEnds::default();
    told(&image, &mut log_ends, 1, (4, 10), 0);
    replay(&mut image, vec![register(2, None)]);
    assert_eq!(log_ends.elect(&image, &settings(), 99_000), vec![], "2 is still fenced");
    let epoch = image.brokers[&BrokerId(2)].broker_epoch;
    replay(&mut image, vec![fence(2, epoch.0, false)]);
    assert_eq!(log_ends.elect(&image, &settings(), 99_000), vec![], "2 has not told");
    told(&image, &mut log_ends, 2, (4, 110), 99_000);
    let records = log_ends.elect(&image, &settings(), 99_000);
    replay(&mut image, records);
    let partition = image.partition(TopicIdPartition::new(topic_id(1), 0)).unwrap();
    assert_eq!(partition.registration.leader, Some(BrokerId(2)));
}

/// 2 runs, but has refused its damaged log.
#[test]
fn a_running_witness_that_never_tells_is_given_up_a_minute_after_its_return() {
    let mut image = with_brokers(&[1, 2]);
    add_topic(&mut image, "t", topic_id(1), vec![leaderless(&[1, 2])]);
    let epoch = image.brokers[&BrokerId(2)].broker_epoch;
    let mut log_ends = LogEnds::default();
    told(&image, &mut log_ends, 1, (4, 10), 0);
    assert_eq!(log_ends.elect(&image, &settings(), 0), vec![]);
    replay(&mut image, vec![fence(2, epoch.0, true)]);
    assert_eq!(log_ends.elect(&image, &settings(), 99_000), vec![], "2 is away");
    replay(&mut image, vec![fence(2, epoch.0, false)]);
    assert_eq!(log_ends.elect(&image, &settings(), 100_000), vec![]);
    assert_eq!(log_ends.elect(&image, &settings(), 99_999 + SILENCE_MS), vec![]);
    assert_eq!(log_ends.elect(&image, &settings(), 100_000 + SILENCE_MS).len(), 1);
}

#[test]
fn silence_is_not_given_up_in_the_last_leader_or_after_a_known_loss() {
    let whole = log(&[(4, 0)], 100);
    let marked = ToldLog { is_new: true, ..whole.clone() };
    assert_eq!(chosen_among(&[1, 2], &[(1, Standing::Mute), (2, Standing::Told(&whole))], WAITED), None);
    let named = [(1, Standing::Told(&marked)), (2, Standing::Mute), (3, Standing::Told(&whole))];
    assert_eq!(chosen_among(&[1, 2], &named, WAITED), None);
}

#[test]
fn a_marked_log_that_equals_an_unmarked_witness_does_not_need_all_replicas() {
    let whole = log(&[(4, 0)], 100);
    let marked = ToldLog { is_new: true, ..whole.clone() };
    assert_eq!(chosen_of(&[1, 2], &[(1, whole), (2, marked.clone())], WAITED), Some(1));
    assert_eq!(chosen_of(&[1, 2], &[(1, marked.clone()), (2, marked)], WAITED), None);
}

/// What has become of a replica of a partition with 110 acknowledged records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Intact,
    /// In a power failure. The broker does not know it.
    TailLost,
    SegmentLost,
    FolderLost,
    /// By DeleteRecords.
    Emptied,
    Stale,
    /// Stale, with many records that were never committed.
    Parted,
}

impl Fate {
    /// The log, and how far it has the acknowledged records or knows them to be deleted.
    fn log(self) -> (ToldLog, i64) {
        let up_to = |end| log(&[(2, 0), (4, 10)], end);
        match self {
            Fate::Intact => (up_to(110), 110),
            Fate::TailLost => (up_to(50), 50),
            Fate::SegmentLost => (ToldLog { is_new: true, ..up_to(30) }, 30),
            Fate::FolderLost => (ToldLog { is_new: true, ..log(&[], 0) }, 0),
            Fate::Emptied => (ToldLog { log_start: Offset(110), ..log(&[], 110) }, 110),
            Fate::Stale => (log(&[(2, 0)], 10), 10),
            Fate::Parted => (log(&[(2, 0), (3, 10)], 200), 10),
        }
    }
}

fn triples<T: Copy>(of: &[T]) -> Vec<[T; 3]> {
    let count = of.len();
    (0..count.pow(3)).map(|n| [of[n % count], of[n / count % count], of[n / count / count]]).collect()
}

/// `choose` has no memory. So these moments are all that any order and timing of the returns can bring about.
fn check_every_moment(known: &[i32], fates: [Fate; 3]) {
    let logs = fates.map(Fate::log);
    let of = |broker: i32| &logs[broker as usize - 1];
    // If all witnesses know of their loss, the others count too. But then nothing tells which of them has parted.
    let all_count = known.iter().all(|witness| of(*witness).0.is_new) && !fates.contains(&Fate::Parted);
    let counted: &[i32] = if all_count { &[1, 2, 3] } else { known };
    for steps in triples(&[0, 1, 2, 3]) {
        let step = |broker: i32| steps[broker as usize - 1];
        // The controller gives a mute log up, unless it is the last leader's or all replicas count.
        let is_given_up = |broker: i32| step(broker) == 3 && broker != known[0] && !all_count;
        let usable = counted.iter().filter(|broker| !is_given_up(**broker));
        let kept = usable.map(|broker| of(*broker).1).max().unwrap();
        let has_told_no_loss = |witness: &i32| step(*witness) == 2 && !of(*witness).0.is_new;
        let is_due = steps == [2; 3]
            || (steps.iter().all(|step| *step >= 2)
                && known.iter().all(|witness| is_given_up(*witness) || has_told_no_loss(witness)));
        let named = [1, 2, 3].map(|broker: i32| {
            let way_back = [Standing::Away, Standing::Silent, Standing::Told(&of(broker).0), Standing::Mute];
            (broker, way_back[step(broker)])
        });
        for waiting in [NOT_YET, WAITED] {
            match chosen_among(known, &named, waiting) {
                Some(leader) => assert!(of(leader).1 >= kept, "{leader}: {known:?} {fates:?} {steps:?}"),
                None => assert!(!is_due, "all are back: {known:?} {fates:?} {steps:?}"),
            }
        }
        assert_eq!(chosen_among(known, &named, MAY_LOSE).is_some(), steps.contains(&2));
    }
}

#[test]
fn no_election_loses_what_a_witness_still_holds_and_one_comes_when_all_are_back() {
    use Fate::*;
    for known in [&[3][..], &[1], &[3, 2], &[1, 3], &[2, 3, 1]] {
        for fates in triples(&[Intact, TailLost, SegmentLost, FolderLost, Emptied, Stale, Parted]) {
            // A witness had all committed records, so it has not parted below them.
            if known.iter().all(|witness| fates[*witness as usize - 1] != Parted) {
                check_every_moment(known, fates);
            }
        }
    }
}
