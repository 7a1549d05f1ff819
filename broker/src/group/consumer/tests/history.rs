//! Random histories of one group with clients of both protocols. The invariants are those of docs/coordinators.md.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::migration::{Reader, owned_by};
use super::*;

const READERS: usize = 3;

#[derive(Clone, Debug)]
enum Step {
    Work(usize),
    AnswerLost(usize),
    /// Any earlier request arrives once more.
    Late(usize),
    Restart {
        reader: usize,
        leaves: bool,
        is_classic: bool,
    },
    Wait(i64),
    Refuse(bool),
    Replicate(bool),
    /// The next leader has another clock, and the log is compacted from an offset on.
    FailOver {
        skew_ms: i64,
        compacted_from: usize,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let restart = (0..READERS, any::<bool>(), prop::bool::weighted(0.4));
    let step = prop_oneof![
        100 => (0..READERS).prop_map(Step::Work),
        10 => (0..READERS).prop_map(Step::AnswerLost),
        1 => any::<usize>().prop_map(Step::Late),
        10 => restart.prop_map(|(reader, leaves, is_classic)| Step::Restart { reader, leaves, is_classic }),
        20 => (0..9_000_i64).prop_map(Step::Wait),
        8 => prop::bool::weighted(0.25).prop_map(Step::Refuse),
        8 => prop::bool::weighted(0.75).prop_map(Step::Replicate),
        4 => (-500_000..500_000_i64, 0..40_usize)
            .prop_map(|(skew_ms, compacted_from)| Step::FailOver { skew_ms, compacted_from }),
    ];
    prop::collection::vec(step, 0..200)
}

/// The cleaner has overtaken a load at `from`. A log that is clean from its start has lost its tombstones too.
fn compacted(log: &[CoordinatorRecord], from: usize) -> Vec<CoordinatorRecord> {
    let last: BTreeMap<_, _> = log.iter().enumerate().map(|(offset, record)| (&record.key, offset)).collect();
    let kept = log.iter().enumerate().filter(|(offset, record)| {
        *offset < from || last[&record.key] == *offset && (from > 0 || record.value.is_some())
    });
    kept.map(|(_, record)| record.clone()).collect()
}

struct History {
    coordinator: Coordinator,
    readers: Vec<Reader>,
    started: u32,
    sent: Vec<Request>,
    /// A late request can say that a client has given up what the client got afterwards. The protocol cannot tell.
    had_late_request: bool,
    committed: ConsumerGroup,
}

impl History {
    fn step(&mut self, step: &Step) {
        let coordinator = &mut self.coordinator;
        match *step {
            Step::AnswerLost(reader) if !self.readers[reader].is_classic => {
                let _ = coordinator.send(self.readers[reader].request());
            }
            Step::Work(reader) | Step::AnswerLost(reader) => {
                let reader = &mut self.readers[reader];
                self.sent.extend((!reader.is_classic).then(|| reader.request()));
                reader.step(coordinator);
            }
            Step::Late(_) if self.sent.is_empty() => {}
            Step::Late(which) => {
                self.had_late_request = true;
                let _ = coordinator.send(self.sent[which % self.sent.len()].clone());
            }
            Step::Restart { reader, leaves, is_classic } => {
                self.started += 1;
                let former =
                    std::mem::replace(&mut self.readers[reader], Reader::new(self.started, is_classic));
                if leaves {
                    former.leave(coordinator);
                }
            }
            Step::Wait(passed_ms) => coordinator.wait_ms(passed_ms),
            Step::Refuse(refuses) => coordinator.leader.refuses = refuses,
            Step::Replicate(commits) => coordinator.commits = commits,
            Step::FailOver { skew_ms, compacted_from } => {
                for from in [0, compacted_from, usize::MAX] {
                    let loaded: GroupShard = replayed(&compacted(&coordinator.leader.log, from));
                    coordinator.look(|shard, _, _| {
                        assert_eq!(shard.consumer_group(GROUP), loaded.consumer_group(GROUP), "C2");
                        assert_eq!(shard.stored(GROUP), loaded.stored(GROUP), "C2");
                    });
                }
                let leader = &mut coordinator.leader;
                leader.log = compacted(&leader.log[..leader.high_watermark], compacted_from);
                (leader.high_watermark, leader.now_ms) = (leader.log.len(), leader.now_ms + skew_ms);
                coordinator.fail_over();
            }
        }
        self.check();
    }

    fn check(&mut self) {
        let coordinator = &mut self.coordinator;
        coordinator.look(|shard, _, _| {
            assert!(shard.consumer_group(GROUP).is_none() || shard.stored(GROUP).is_none(), "C9");
        });
        let group = coordinator.group();
        assert!(!group.members.is_empty() || group.head.epoch == group.target.epoch, "C4");
        let mut held = Partitions::new();
        for (id, member) in &group.members {
            let current = &member.current;
            assert!(current.epoch <= group.head.epoch, "C4");
            let before = self.committed.members.get(id).map(|before| &before.current);
            assert!(before.is_none_or(|before| before.epoch <= current.epoch), "C4");
            for partition in current.assigned.keys().chain(current.revoking.keys()) {
                assert!(held.insert(*partition), "C3: {group:?}");
                if let Some(before) = before.filter(|before| before.epoch < current.epoch) {
                    let is_taken = coordinator.may_commit(committer(id, before.epoch), partition.1).is_ok();
                    assert!(!is_taken || before.held_since(*partition).is_some(), "C6");
                }
            }
        }
        let is_committed = coordinator.leader.high_watermark == coordinator.leader.log.len();
        if is_committed && !self.had_late_request {
            // A client that was removed may read on, but can commit nothing.
            owned_by(self.readers.iter().filter(|reader| {
                group
                    .members
                    .get(reader.id.as_str())
                    .is_some_and(|member| member.is_classic() == reader.is_classic)
            }));
        }
        self.committed = if is_committed { group } else { ConsumerGroup::default() };
    }

    fn work(&mut self, rounds: usize) {
        for _ in 0..rounds {
            (0..READERS).for_each(|reader| self.step(&Step::Work(reader)));
            self.step(&Step::Wait(3_000));
        }
    }
}

proptest! {
    /// When the faults end, the clients share all partitions. After the clients have gone, the group is empty.
    #[test]
    fn invariants_hold_under_faults(steps in steps()) {
        let mut history = History {
            coordinator: Coordinator::with(&[]),
            readers: vec![Reader::new(0, false), Reader::new(1, false), Reader::new(2, true)],
            started: 2,
            sent: Vec::new(),
            had_late_request: false,
            committed: ConsumerGroup::default(),
        };
        steps.iter().chain(&[Step::Refuse(false), Step::Replicate(true)]).for_each(|step| history.step(step));
        history.work(40);
        prop_assert_eq!(owned_by(&history.readers), ALL);
        history.step(&Step::FailOver { skew_ms: 0, compacted_from: 0 });
        let records = history.coordinator.leader.log.len();
        history.coordinator.set_topic("other", 2, 1);
        history.work(2);
        prop_assert_eq!(history.coordinator.leader.log.len(), records, "C7");
        (0..3).for_each(|_| history.step(&Step::Wait(SESSION_MS)));
        prop_assert!(history.coordinator.look(|shard, soft, _| !shard.has_members(soft, GROUP) && soft.consumers.is_empty()));
    }
}
