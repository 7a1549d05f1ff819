use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::*;

const GB: u64 = 1_000_000_000;

fn broker(id: i32, rack: &str) -> Broker {
    let (rack, free_bytes) = (Some(rack.to_owned()), Some(1_000_000 * GB));
    Broker { id, rack, is_registered: true, is_running: true, is_drained: false, free_bytes }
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
        assert!((2..=4).contains(&now.iter().filter(|one| one.replicas[0] == id).count()), "{now:?}");
    }
    assert_eq!(plan(&brokers, &now, Goal::Balance), Plan::default());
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
        (Broker { free_bytes: Some(GB), ..spare.clone() }, one.clone(), Obstacle::NoRoom),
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
            free_bytes: Some(seeded.below(30) * GB),
            ..broker(id, &seeded.below(racks).to_string())
        };
        let brokers: Vec<Broker> = (1..=count as i32).map(one).collect();
        let of = |id: &i32| &brokers[*id as usize - 1];
        let racks_of = |replicas: &[i32]| BTreeSet::from_iter(replicas.iter().map(|id| &of(id).rack)).len();
        let partitions = seeded.partitions(60, count - 1, 1 + seed as usize % 3);
        for goal in [Goal::Drain(1), Goal::Balance] {
            let made = plan(&brokers, &partitions, goal);
            let mut arriving: BTreeMap<i32, u64> = BTreeMap::new();
            for one in &made.moves {
                let old = &partitions[one.partition];
                assert_eq!(BTreeSet::from_iter(&one.replicas).len(), old.replicas.len(), "seed {seed}");
                let keeps_racks = racks_of(&one.replicas) >= racks_of(&old.replicas);
                assert!(keeps_racks || made.fewer_racks.contains(&one.partition), "seed {seed}");
                for id in one.replicas.iter().filter(|id| !old.replicas.contains(id)) {
                    assert!(of(id).is_running && !of(id).is_drained, "seed {seed}");
                    *arriving.entry(*id).or_default() += old.bytes.unwrap();
                }
                assert!(
                    goal == Goal::Balance || (old.replicas.contains(&1) && one.new_replicas == 1),
                    "seed {seed}"
                );
            }
            assert!(arriving.iter().all(|(id, bytes)| Some(*bytes) < of(id).free_bytes), "seed {seed}");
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
