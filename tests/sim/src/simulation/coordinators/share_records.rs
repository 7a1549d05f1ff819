//! C16: members acquire and acknowledge records at the changing leaders of one partition. The leaders keep their
//! windows at a share coordinator. A former leader goes on until that coordinator refuses its write.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;

use broker_coordinator::share_states::ShareKey;
use broker_groups::group::answered;
use broker_groups::share::delivery::Verdict;
use broker_groups::share::delivery::window::{Rules, Window};
use broker_groups::share::state::{Operation, StateShard};
use common::ids::TopicIdPartition;
use common::metadata::record::{MetadataRecord, PartitionChange};
use futures::lock::Mutex;
use protocol::messages::share_group_state::{Initialize, Read, Write};

use super::Mutation;
use super::host::Host;
use super::world::{BROKER, GROUP, Reply, TOPIC_ID, World};

const END: i64 = 300;
const BATCH_RECORDS: i64 = 4;
const UPDATES_PER_SNAPSHOT: i32 = 3;
const RULES: Rules = Rules {
    lock_ms: 4_000,
    delivery_limit: 3,
    most_in_flight: 30,
    allows_renewal: false,
    has_dead_letter_topic: false,
    read_committed: false,
};

pub async fn ask<Q: Operation>(states: &Rc<Host<StateShard>>, question: Q) -> Reply<Q::Answer> {
    let key =
        ShareKey { group: GROUP.into(), partition: TopicIdPartition::new(TOPIC_ID, question.partition()) };
    let asked = states.ask(move |shard, _, at, caller| {
        shard.operate(at, UPDATES_PER_SNAPSHOT, &key, question.clone(), caller)
    });
    asked.await?.map_err(|why| why.code)
}

struct Delivery {
    world: Rc<World>,
    states: Rc<Host<StateShard>>,
    rules: Rules,
    /// By offset: the lowest leader epoch under which the end of the record was confirmed.
    confirmed: RefCell<BTreeMap<i64, i32>>,
    /// A member has finished these records, or has got their last delivery.
    settled: RefCell<BTreeSet<i64>>,
    /// The highest start offset that the share coordinator has confirmed.
    stored_start: Cell<i64>,
}

struct Leader {
    all: Rc<Delivery>,
    epoch: i32,
    window: RefCell<Window>,
    /// By offset: when the lock ends.
    locks: RefCell<BTreeMap<i64, i64>>,
    /// A leader has one write in flight.
    writing: Mutex<()>,
}

pub async fn run(world: Rc<World>) {
    let states: Rc<Host<StateShard>> = Host::start(&world, "states");
    let delivery_limit = if world.has(Mutation::DeliveriesHaveNoLimit) { 100 } else { RULES.delivery_limit };
    let (confirmed, settled, stored_start) = Default::default();
    let rules = Rules { delivery_limit, ..RULES };
    let all = Rc::new(Delivery { world: world.clone(), states, rules, confirmed, settled, stored_start });
    let newest = Rc::new(RefCell::new(all.elect().await));
    for member in ["a", "b", "c"] {
        world.spawn(consume(world.clone(), newest.clone(), member));
    }
    while world.has_faults() {
        world.pause(12_000).await;
        if world.chance(600) {
            newest.replace(all.elect().await);
            continue;
        }
        let renewed = all.states.run(|shard, _, at, caller| {
            let mut outcome = answered(caller, ());
            outcome.records = shard.renew(at, i64::MAX);
            outcome
        });
        // The former snapshot serves as well.
        let _ = renewed.await;
    }
    world.expect("progress", "all records have come to an end", 0, || all.stored_start.get() == END).await;
    let skipped = (0..END).find(|offset| !all.settled.borrow().contains(offset));
    world.check("C16", skipped.is_none(), format_args!("the group has skipped {skipped:?}"));
}

async fn consume(world: Rc<World>, newest: Rc<RefCell<Rc<Leader>>>, member: &'static str) {
    let mut leader = newest.borrow().clone();
    loop {
        world.pause(1_500).await;
        if world.chance(400) {
            leader = newest.borrow().clone();
        }
        let there = leader.clone();
        for offsets in world.call(async move || Ok(there.acquire(member))).await.unwrap_or_default() {
            world.pause(if world.fault(50) { 8_000 } else { 500 }).await;
            let verdict = [Verdict::Accept, Verdict::Release, Verdict::Reject][world.between(0, 2) as usize];
            let there = leader.clone();
            // After an error the records come again.
            let _ = world.call(async move || there.acknowledge(member, offsets.clone(), verdict).await).await;
        }
        // Locks that have ended are changes too. The next write repeats a failed write.
        let _ = leader.store().await;
    }
}

impl Delivery {
    async fn elect(self: &Rc<Self>) -> Rc<Leader> {
        let world = &self.world;
        let change = PartitionChange { leader: Some(Some(BROKER)), ..PartitionChange::default() };
        self.states.tell(world.apply(MetadataRecord::PartitionChange {
            topic_id: TOPIC_ID,
            partition: 0,
            change,
        }));
        let (epoch, least) = (world.leader_epoch(), self.stored_start.get());
        let state = loop {
            // Only the first request may have an effect.
            drop(ask(&self.states, Initialize::default()).await);
            match ask(&self.states, Read { partition: 0, leader_epoch: epoch }).await {
                Ok(state) => break state,
                Err(_) => world.pause(500).await,
            }
        };
        let mut next = state.start_offset;
        let is_ordered = state.batches.iter().all(|batch| {
            let from = std::mem::replace(&mut next, batch.last_offset + 1);
            from <= batch.first_offset && (batch.first_offset..END).contains(&batch.last_offset)
        });
        world.check(
            "C16",
            is_ordered && state.start_offset >= least,
            format_args!("{state:?} follows {least}"),
        );
        self.stored_start.set(state.start_offset);
        let window = RefCell::new(Window::load(state.start_offset, &state.batches, &self.rules));
        Rc::new(Leader {
            all: self.clone(),
            epoch,
            window,
            locks: RefCell::default(),
            writing: Mutex::new(()),
        })
    }
}

impl Leader {
    fn acquire(&self, member: &str) -> Vec<Range<i64>> {
        let Delivery { world, rules, confirmed, settled, .. } = &*self.all;
        let (mut window, now_ms) = (self.window.borrow_mut(), world.now_ms());
        window.expire(rules, now_ms + if world.has(Mutation::LocksEndEarly) { 1_000 } else { 0 });
        let mut fetch = window.begin(&member.into(), world.between(1, 8), world.chance(500), rules, now_ms);
        while let Some(from) = window.next_offset(&mut fetch).filter(|from| *from < END) {
            let base = from - from % BATCH_RECORDS;
            window.offer(&mut fetch, base..base + BATCH_RECORDS);
        }
        let runs = window.finish(fetch);
        world.note(format_args!("leader {} gives {member} {runs:?}", self.epoch));
        for run in &runs {
            world.check(
                "C16",
                run.delivery_count <= RULES.delivery_limit,
                format_args!("too often: {run:?}"),
            );
            for offset in run.first_offset..=run.last_offset {
                let former = self.locks.borrow_mut().insert(offset, now_ms + i64::from(RULES.lock_ms));
                world.check("C16", former <= Some(now_ms), format_args!("{offset} has two holders"));
                let is_open = confirmed.borrow().get(&offset).is_none_or(|epoch| *epoch > self.epoch);
                world.check("C16", is_open, format_args!("{offset} comes again after its end was confirmed"));
                settled.borrow_mut().extend((run.delivery_count == RULES.delivery_limit).then_some(offset));
            }
        }
        runs.iter().map(|run| run.first_offset..run.last_offset + 1).collect()
    }

    async fn acknowledge(&self, member: &str, offsets: Range<i64>, verdict: Verdict) -> Reply<()> {
        let Delivery { world, rules, confirmed, settled, .. } = &*self.all;
        let said = [(offsets.clone(), verdict)];
        self.window
            .borrow_mut()
            .acknowledge(&member.into(), &said, rules, world.now_ms())
            .map_err(|why| why.code())?;
        offsets.clone().for_each(|offset| _ = self.locks.borrow_mut().remove(&offset));
        let finished = offsets.filter(|_| verdict != Verdict::Release);
        settled.borrow_mut().extend(finished.clone());
        let stored = self.store().await;
        if stored.is_ok() || world.has(Mutation::FailedWriteIsConfirmed) {
            for offset in finished {
                let mut confirmed = confirmed.borrow_mut();
                let epoch = confirmed.entry(offset).or_insert(self.epoch);
                *epoch = self.epoch.min(*epoch);
            }
        }
        stored
    }

    async fn store(&self) -> Reply<()> {
        let (all, _writing) = (&self.all, self.writing.lock().await);
        let Some(changes) = self.window.borrow_mut().take_changes() else { return Ok(()) };
        let write = Write {
            leader_epoch: if all.world.has(Mutation::DeposedLeaderStoresState) { -1 } else { self.epoch },
            start_offset: changes.start_offset,
            delivery_complete_count: changes.finished,
            batches: changes.batches,
            ..Write::default()
        };
        ask(&all.states, write).await.inspect_err(|_| self.window.borrow_mut().write_failed())?;
        all.stored_start.set(all.stored_start.get().max(changes.start_offset));
        Ok(())
    }
}
