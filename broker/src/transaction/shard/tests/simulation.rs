//! Producers fight over one transactional id. Requests and markers come late or twice, answers get lost, appends are
//! refused, and leaders change. A new leader has another clock, and may find a compacted log.
//!
//! The run checks C2, C8 and C11 to C13 of docs/coordinators.md.

use std::collections::BTreeMap;

use super::*;
use crate::coordinator::testing::leader::Answered;

const CLIENTS: usize = 2;

#[derive(Clone, Copy, Debug)]
enum Ask {
    Init(Option<Producer>),
    /// The leader of this partition adds the partition, and appends when the answer comes.
    Write(Producer, i32),
    End(Producer, Ending),
}

type Pending = Answered<Result<Option<Producer>, TransactionError>>;

struct World {
    random: u64,
    leader: Leader<TransactionShard>,
    /// What the finisher sees.
    committed: Arc<TransactionShard>,
    next_producer_id: i64,
    held: [Option<Producer>; CLIENTS],
    sent: Vec<(usize, Ask)>,
    pending: Vec<(usize, Ask, Pending)>,
    /// Every decision that a finisher has seen.
    seen: Vec<Arc<Entry>>,
    owners: BTreeMap<Producer, usize>,
    /// By the id and the epoch of a transaction: what a client or a partition was told.
    endings: BTreeMap<Producer, Ending>,
    /// By partition and producer id: the highest epoch, and whether a transaction is open.
    logs: BTreeMap<(i32, i64), (i16, bool)>,
}

impl World {
    fn new(seed: u64) -> World {
        let log = log_of(empty(producer(0, Producer::LAST_EPOCH - (seed % 8) as i16)));
        World {
            random: seed,
            committed: Arc::new(replayed(&log)),
            leader: Leader::new(log, BATCH_BYTES),
            next_producer_id: 0,
            held: [None; CLIENTS],
            sent: Vec::new(),
            pending: Vec::new(),
            seen: Vec::new(),
            owners: BTreeMap::new(),
            endings: BTreeMap::new(),
            logs: BTreeMap::new(),
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) as usize % limit
    }

    /// The index of one of the last items of a list.
    fn recent(&mut self, length: usize) -> usize {
        length - 1 - self.below(length.min(8))
    }

    fn step(&mut self) {
        self.leader.refuses = self.below(15) == 0;
        match self.below(24) {
            0..=6 => self.ask(),
            7 if !self.sent.is_empty() => {
                let index = self.recent(self.sent.len());
                self.deliver(self.sent[index]);
            }
            8 if !self.seen.is_empty() => {
                let index = self.recent(self.seen.len());
                self.finish(&self.seen[index].clone(), usize::MAX);
            }
            9..=12 => {
                let markers = self.below(5);
                self.finish_prepared(markers);
            }
            13 => self.pass(4_000),
            14 => self.fail_over(),
            _ => {
                let more = self.below(4);
                self.commit(self.leader.high_watermark + more);
            }
        }
    }

    fn ask(&mut self) {
        let client = usize::from(self.below(8) == 0);
        let ask = match (self.held[client], self.below(10)) {
            (held @ None, _) | (held, 0) => Ask::Init(held),
            (Some(held), 1) => Ask::End(held, Abort),
            (Some(held), 2..=4) => Ask::End(held, Commit),
            (Some(held), number) => Ask::Write(held, number as i32 % 3),
        };
        self.sent.push((client, ask));
        self.deliver((client, ask));
    }

    fn deliver(&mut self, (client, ask): (usize, Ask)) {
        self.next_producer_id += 1;
        let new = Some(self.next_producer_id);
        let answered = self.leader.run(|shard, _, at, caller| {
            shard.step(&id(), new, at, caller, |known, given| match ask {
                Ask::Init(held) => steps::init(known, held, TIMEOUT_MS, given),
                Ask::Write(held, index) => {
                    Ok((steps::add(known, held, &partitions([index]), 2, given)?.0, None))
                }
                Ask::End(held, ending) => {
                    steps::end(known, held, ending, 2, given).map(|(change, next)| (change, Some(next)))
                }
            })
        });
        self.pending.push((client, ask, answered));
    }

    fn commit(&mut self, up_to: usize) {
        self.leader.append();
        if let Some(now) = self.leader.commit(up_to) {
            if let (Some(before), Some(now)) = (self.committed.get(&id()), now.get(&id())) {
                assert!(before.producer <= now.producer, "C11: {before:?} became {now:?}");
            }
            let newest = &self.leader.log[..self.leader.high_watermark];
            if newest.len() == self.leader.log.len() {
                let compacted = replayed::<TransactionShard>(&newest[newest.len() - 1..]);
                assert_eq!(now.get(&id()), compacted.get(&id()), "C2");
                assert_eq!(now.prepared.len(), compacted.prepared.len(), "C2");
            }
            self.committed = now;
        }
        for (client, ask, mut answered) in std::mem::take(&mut self.pending) {
            match answer(&mut answered) {
                None => self.pending.push((client, ask, answered)),
                Some(Ok(Ok(next))) => self.hear(client, ask, next),
                Some(Ok(Err(TransactionError::Fenced | TransactionError::UnknownProducer))) => {
                    self.held[client] = None
                }
                Some(_) => {}
            }
        }
        self.check_open_transactions();
    }

    fn hear(&mut self, client: usize, ask: Ask, next: Option<Producer>) {
        match ask {
            Ask::Init(_) => {}
            Ask::End(held, ending) => self.note_ending(held, ending),
            Ask::Write(held, index) => {
                let log = self.logs.entry((index, held.id)).or_default();
                assert!(!log.1 || log.0 >= held.epoch, "C12: {held:?} writes before the last marker");
                *log = (*log).max((held.epoch, true));
            }
        }
        let Some(next) = next else { return };
        assert!((0..=Producer::LAST_EPOCH).contains(&next.epoch), "C11: {next:?}");
        assert_eq!(*self.owners.entry(next).or_insert(client), client, "C11: two clients have {next:?}");
        let is_lost = self.below(6) == 0;
        if !is_lost {
            self.held[client] = self.held[client].max(Some(next));
        }
    }

    fn note_ending(&mut self, of: Producer, ending: Ending) {
        assert_eq!(*self.endings.entry(of).or_insert(ending), ending, "C12: {of:?} has two endings");
    }

    fn check_open_transactions(&self) {
        for ((index, owner), _) in self.logs.iter().filter(|(_, (_, is_open))| *is_open) {
            let known = self.committed.get(&id()).expect("C13: the id of an open transaction has expired");
            let is_known = known.producer.id == *owner && known.partitions.is_superset(&partitions([*index]));
            assert!(is_known, "C13: {owner} is open in partition {index}, and the coordinator has {known:?}");
        }
    }

    fn finish_prepared(&mut self, markers: usize) {
        let committed = self.committed.clone();
        for entry in committed.prepared_from(Offset(0)) {
            self.seen.push(entry.clone());
            self.finish(entry, markers);
        }
    }

    /// Only so many markers arrive.
    fn finish(&mut self, entry: &Entry, markers: usize) {
        let Transaction { producer: marker, status, ref partitions, .. } = entry.transaction;
        let Status::Prepare(ending) = status else { panic!("{entry:?} is not decided") };
        for (_, index) in partitions.iter().take(markers) {
            let (epoch, is_open) = *self.logs.entry((*index, marker.id)).or_default();
            if marker.epoch > epoch {
                self.logs.insert((*index, marker.id), (marker.epoch, false));
                if is_open {
                    self.note_ending(Producer { epoch, ..marker }, ending);
                }
            }
        }
        if markers >= partitions.len() {
            drop(self.leader.run(|shard, _, at, caller| shard.complete(entry, at, caller)));
        }
    }

    fn pass(&mut self, passed_ms: i64) {
        self.leader.wait_ms(passed_ms);
        for deadline in [Deadline::Timeout, Deadline::Expiry { after_ms: 9_000 }] {
            drop(self.leader.run(|shard, _, at, caller| {
                shard.step(&id(), None, at, caller, |known, given| deadline.enforce(known, given))
            }));
        }
    }

    fn fail_over(&mut self) {
        let safe = self.leader.high_watermark;
        let (compacted, end) = (self.below(safe), safe + self.below(self.leader.log.len() - safe + 1));
        let now_ms = self.leader.now_ms + self.below(20_000) as i64 - 10_000;
        self.leader = Leader::new(self.leader.log[compacted..end].to_vec(), BATCH_BYTES);
        self.leader.now_ms = now_ms;
        self.committed = Arc::new(replayed(&self.leader.log));
        self.commit(0);
        assert!(self.pending.is_empty(), "C8: a request outlives its leader");
    }

    /// No client asks any more, and no fault comes.
    fn heal(&mut self) {
        self.leader.refuses = false;
        self.pass(1_000_000);
        self.commit(usize::MAX);
        self.finish_prepared(usize::MAX);
        self.commit(usize::MAX);
        assert!(self.committed.prepared.is_empty() && self.pending.is_empty());
        assert!(self.logs.values().all(|(_, is_open)| !is_open), "C13: {:?}", self.logs);
    }
}

#[test]
fn the_invariants_hold_under_faults() {
    let endings = |seed| {
        let mut world = World::new(seed);
        (0..500).for_each(|_| world.step());
        world.heal();
        world.endings
    };
    let named =
        |seed: u64| std::panic::catch_unwind(|| endings(seed)).unwrap_or_else(|_| panic!("seed {seed}"));
    let all: Vec<(Producer, Ending)> = (0..300).flat_map(named).collect();
    for ending in [Commit, Abort] {
        assert!(all.iter().filter(|(_, found)| *found == ending).count() > 300, "too few of {ending:?}");
        assert!(
            all.contains(&(producer(0, Producer::LAST_EPOCH), ending)),
            "no {ending:?} at the last epoch"
        );
    }
}
