//! Random histories of one share group: lost answers, late requests, refused appends, clocks that jump, and new
//! coordinators that load a compacted log.

use std::collections::{BTreeSet, HashMap};

use proptest::prelude::*;

use super::*;

const MEMBERS: [&str; 3] = ["a", "b", "c"];

/// What a client knows.
#[derive(Clone, Debug, Default)]
struct Member {
    epoch: i32,
    partitions: Vec<i32>,
}

impl Member {
    fn beat(&mut self, id: &str, coordinator: &mut Coordinator) {
        match coordinator.beat(id, self.epoch) {
            Ok((epoch, partitions)) => {
                assert!(epoch >= self.epoch, "C4");
                *self = Member { epoch, partitions: partitions.unwrap_or(self.partitions.clone()) };
            }
            Err(ErrorCode::CoordinatorNotAvailable) => {}
            Err(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) => *self = Member::default(),
            Err(other) => panic!("{other:?} ends a consumer"),
        }
    }
}

/// The loader has read the first records before the cleaner came.
fn compacted(log: &[CoordinatorRecord], from: usize) -> Vec<CoordinatorRecord> {
    let last: HashMap<_, _> = log.iter().enumerate().map(|(at, record)| (&record.key[..], at)).collect();
    let kept = log.iter().enumerate().filter(|(at, record)| *at < from || last[&record.key[..]] == *at);
    kept.map(|(_, record)| record.clone()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn after_any_history_all_partitions_are_read(steps in prop::collection::vec((0..18u8, 0..60usize), 0..60)) {
        let mut coordinator = Coordinator::new(Vec::new());
        let mut members = vec![Member::default(); MEMBERS.len()];
        let mut partitions = 2;
        for (step, number) in steps {
            let (id, member) = (MEMBERS[number % 3], &mut members[number % 3]);
            match step {
                0 => {
                    let before = coordinator.group();
                    coordinator.fail_over(compacted(&coordinator.leader.log, number));
                    prop_assert_eq!(coordinator.group(), before, "C2");
                }
                1 => coordinator.leader.refuses = number < 20,
                2 => coordinator.leader.now_ms += (number as i64 - 30) * 10_000,
                3 => coordinator.leader.wait_ms(number as i64 * 1_000),
                4 => member.clone().beat(id, &mut coordinator),
                5 => drop(coordinator.beat(id, -1)),
                6 => drop(coordinator.finish(&failure())),
                7 | 8 => drop(coordinator.finish(&Report::default())),
                9 => coordinator.work = coordinator.alter().into_iter().collect(),
                10 => coordinator.work = coordinator.step(|draft| draft.delete_offsets(|_| true)).into_iter().collect(),
                11 => {
                    if coordinator.step(|draft| draft.delete()).is_ok() {
                        prop_assert_eq!(coordinator.group(), None);
                    }
                }
                12 => {
                    partitions += 1;
                    coordinator.leader.image = image(topic_id(1), &vec![(ME, 0); partitions]);
                }
                _ => member.beat(id, &mut coordinator),
            }
            let group = coordinator.step(|draft| Ok(draft.group.clone())).unwrap();
            prop_assert!(group.members.keys().eq(group.currents.keys()));
            prop_assert_eq!(group.subscribers.values().sum::<usize>(), group.members.len());
            let ready: Vec<_> = group.partitions.ready(topic_id(1)).map(|id| id.partition).collect();
            for current in group.currents.values() {
                prop_assert!(group.epoch.is_some() && current.epoch <= group.epoch(), "C4, C9");
                prop_assert!(current.assigned.iter().flat_map(|topic| &topic.partitions).all(|at| ready.contains(at)));
            }
        }
        coordinator.leader.refuses = false;
        for _ in 0..16 {
            coordinator.finish(&Report::default());
            MEMBERS.iter().zip(&mut members).for_each(|(id, member)| member.beat(id, &mut coordinator));
        }
        let read: BTreeSet<_> = members.iter().flat_map(|member| &member.partitions).collect();
        prop_assert_eq!(read.len(), partitions);
        prop_assert!(members.iter().all(|member| !member.partitions.is_empty()));
        prop_assert_eq!(coordinator.step(|draft| Ok(draft.group.clone())).ok(), coordinator.group(), "C2");
    }
}
