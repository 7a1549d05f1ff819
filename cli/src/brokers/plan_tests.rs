use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::*;

const GB: u64 = 1_000_000_000;

fn broker(id: i32, rack: &str) -> Broker {
    let (rack, room_bytes) = (Some(rack.to_owned()), vec![1_000_000 * GB]);
    Broker { id, rack, is_registered: true, is_running: true, is_drained: false, room_bytes }
}

fn partition(index: i32, replicas: &[i32], bytes: u64) -> Partition {
    let (topic, leader) = ("orders".to_owned(), replicas.first().copied());
    Partition { topic, index, replicas: replicas.to_vec(), leader, bytes: Some(bytes), is_moving: false }
}

fn after(partitions: &[Partition], plan: &Plan) -> Vec<Partition> {
    let mut partitions = partitions.to_vec();
    for one in &plan.moves {
        partitions[one.partition].replicas.clone_from(&one.replicas);
    }
    partitions
}

fn held(partitions: &[Partition], id: i32) -> usize {
    partitions.iter().filter(|partition| partition.replicas.contains(&id)).count()
}

fn led(partitions: &[Partition], id: i32) -> usize {
    partitions.iter().filter(|partition| partition.replicas[0] == id).count()
}

struct Seeded(u64);

impl Seeded {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 24) % bound
    }

    fn partitions(&mut self, count: i32, brokers: u64, factor: usize) -> Vec<Partition> {
        let one = |index| {
            let mut replicas = Vec::new();
            while replicas.len() < factor {
                let id = self.below(brokers) as i32 + 1;
                replicas.extend((!replicas.contains(&id)).then_some(id));
            }
            partition(index, &replicas, self.below(3) * self.below(GB))
        };
        (0..count).map(one).collect()
    }
}

#[test]
fn a_new_broker_gets_its_share_and_no_more() {
    let brokers = [1, 2, 3, 4].map(|id| broker(id, "a"));
    let partitions: Vec<Partition> = (0..12).map(|index| partition(index, &[1, 2, 3], GB)).collect();
    let made = plan(&brokers, &partitions, Goal::Balance);
    assert_eq!(made.moves.iter().map(|one| one.bytes).sum::<u64>(), 9 * GB);
    let now = after(&partitions, &made);
    for id in 1..=4 {
        assert_eq!(held(&now, id), 9);
        assert_eq!(led(&now, id), 3);
    }
    assert_eq!(plan(&brokers, &now, Goal::Balance), Plan::default());
}

#[test]
fn a_balance_spreads_the_replicas_and_the_leaders_of_each_topic() {
    let brokers = [1, 2, 3, 4].map(|id| broker(id, "a"));
    for seed in 0..60 {
        let (mut seeded, factor) = (Seeded(seed), 1 + seed as i32 % 3);
        let mut partitions = Vec::new();
        for topic in ["orders", "payments", "clicks"] {
            let bytes = seeded.below(3) * seeded.below(GB);
            partitions.extend((0..12).map(|index| {
                let replicas = Vec::from_iter((0..factor).map(|slot| 1 + (index + slot) % 3));
                Partition {
                    topic: topic.to_owned(),
                    ..partition(index, &replicas, bytes + seeded.below(1_000))
                }
            }));
        }
        let made = plan(&brokers, &partitions, Goal::Balance);
        assert!(
            made.moves.iter().flat_map(|one| &one.new_replicas).all(|new| new.broker == 4),
            "seed {seed}"
        );
        let now = after(&partitions, &made);
        for topic in now.chunks(12) {
            let shares = [1, 2, 3, 4].map(|id| (held(topic, id), led(topic, id)));
            assert_eq!(shares, [(3 * factor as usize, 3); 4], "seed {seed}");
        }
        assert_eq!(plan(&brokers, &now, Goal::Balance), Plan::default(), "seed {seed}");
    }
}

#[test]
fn a_leader_reaches_an_idle_broker_through_a_third_one() {
    let brokers = [1, 2, 3].map(|id| broker(id, "a"));
    let partitions = [partition(0, &[1, 2], 0), partition(1, &[1, 2], 0), partition(2, &[2, 3], 0)];
    let without_room = brokers.map(|one| Broker { room_bytes: vec![0], ..one });
    let now = after(&partitions, &plan(&without_room, &partitions, Goal::Balance));
    assert_eq!([1, 2, 3].map(|id| led(&now, id)), [1, 1, 1]);
}

#[test]
fn a_drain_does_not_put_a_whole_topic_on_the_emptiest_broker() {
    let mut partitions = Vec::from_iter((0..4).map(|index| partition(index, &[1], GB)));
    partitions.push(Partition { topic: "archive".to_owned(), ..partition(0, &[2], 10 * GB) });
    let now = after(&partitions, &plan(&[1, 2, 3].map(|id| broker(id, "a")), &partitions, Goal::Drain(1)));
    assert_eq!([2, 3].map(|id| held(&now[..4], id)), [2, 2]);
}

#[test]
fn counts_are_evened_out_with_the_smallest_replicas() {
    let mut partitions = vec![partition(0, &[1], GB), partition(1, &[2], GB)];
    partitions.extend((2..6).map(|index| partition(index, &[1], index as u64)));
    let made = plan(&[broker(1, "a"), broker(2, "a")], &partitions, Goal::Balance);
    assert_eq!(Vec::from_iter(made.moves.iter().map(|one| one.bytes)), [2, 3]);
}

#[test]
fn a_new_broker_relieves_only_its_rack_if_each_rack_has_one_replica() {
    let brokers = [broker(1, "a"), broker(2, "b"), broker(3, "c"), broker(4, "a")];
    let partitions: Vec<Partition> = (0..12).map(|index| partition(index, &[1, 2, 3], GB)).collect();
    let now = after(&partitions, &plan(&brokers, &partitions, Goal::Balance));
    assert_eq!([1, 2, 3, 4].map(|id| held(&now, id)), [6, 12, 12, 6]);
}

#[test]
fn a_drain_names_what_keeps_a_replica_and_gives_up_a_rack_only_if_none_is_left() {
    let drain = |last: Broker, one: Partition| {
        plan(&[broker(1, "a"), broker(2, "b"), broker(3, "b"), last], &[one], Goal::Drain(1))
    };
    let (spare, one) = (broker(4, "a"), partition(0, &[1, 2], GB));
    assert_eq!(drain(spare.clone(), one.clone()).moves[0].replicas, [4, 2]);
    for (last, one, obstacle) in [
        (Broker { room_bytes: vec![GB, GB], ..spare.clone() }, one.clone(), Obstacle::NoRoom),
        (Broker { is_running: false, ..spare.clone() }, one.clone(), Obstacle::NoBroker),
        (spare.clone(), Partition { leader: None, ..one.clone() }, Obstacle::NoLeader),
        (spare.clone(), Partition { bytes: None, ..one.clone() }, Obstacle::UnknownSize),
    ] {
        assert_eq!(drain(last, one), Plan { stuck: vec![(0, obstacle)], ..Plan::default() });
    }
    let made = drain(Broker { is_drained: true, ..spare }, one);
    assert_eq!(made.moves[0].replicas, [3, 2]);
    assert_eq!(made.fewer_racks, [0]);
}

#[test]
fn each_plan_keeps_replication_factors_racks_and_free_space() {
    let mut moves = 0;
    for seed in 0..300 {
        let mut seeded = Seeded(seed);
        let (count, racks) = (4 + seeded.below(5), 1 + seeded.below(4));
        let one = |id| Broker {
            is_running: seeded.below(8) > 0,
            is_drained: seeded.below(10) == 0,
            room_bytes: (0..=seeded.below(3)).map(|_| seeded.below(10) * GB).collect(),
            ..broker(id, &seeded.below(racks).to_string())
        };
        let brokers: Vec<Broker> = (1..=count as i32).map(one).collect();
        let of = |id: &i32| &brokers[*id as usize - 1];
        let racks_of = |replicas: &[i32]| BTreeSet::from_iter(replicas.iter().map(|id| &of(id).rack)).len();
        let partitions = seeded.partitions(60, count - 1, 1 + seed as usize % 3);
        for goal in [Goal::Drain(1), Goal::Balance] {
            let made = plan(&brokers, &partitions, goal);
            let mut arriving: BTreeMap<(i32, usize), u64> = BTreeMap::new();
            for one in &made.moves {
                let old = &partitions[one.partition];
                assert_eq!(BTreeSet::from_iter(&one.replicas).len(), old.replicas.len(), "seed {seed}");
                let keeps_racks = racks_of(&one.replicas) >= racks_of(&old.replicas);
                assert!(keeps_racks || made.fewer_racks.contains(&one.partition), "seed {seed}");
                for id in one.replicas.iter().filter(|id| !old.replicas.contains(id)) {
                    assert!(of(id).is_running && !of(id).is_drained, "seed {seed}");
                    let new = one.new_replicas.iter().find(|new| new.broker == *id).unwrap();
                    *arriving.entry((*id, new.disk)).or_default() += old.bytes.unwrap();
                }
                assert!(
                    goal == Goal::Balance || (old.replicas.contains(&1) && one.new_replicas.len() == 1),
                    "seed {seed}"
                );
            }
            assert!(
                arriving.iter().all(|((id, disk), bytes)| *bytes < of(id).room_bytes[*disk]),
                "seed {seed}"
            );
            assert!(
                goal == Goal::Balance || held(&after(&partitions, &made), 1) == made.stuck.len(),
                "seed {seed}"
            );
            moves += made.moves.len();
        }
    }
    assert!(moves > 1_000, "{moves}");
}

#[test]
fn fifty_thousand_partitions_are_planned_within_seconds() {
    let brokers: Vec<Broker> = (1..=12).map(|id| broker(id, &(id % 3).to_string())).collect();
    let partitions = Seeded(1).partitions(50_000, 9, 3);
    let began = Instant::now();
    let balanced = after(&partitions, &plan(&brokers, &partitions, Goal::Balance));
    let drained = after(&partitions, &plan(&brokers, &partitions, Goal::Drain(1)));
    // The bound is for a build without optimisation on a busy machine.
    assert!(began.elapsed() < Duration::from_secs(60), "{:?}", began.elapsed());
    assert!(held(&balanced, 12) > 5_000 && held(&drained, 1) == 0);
}
