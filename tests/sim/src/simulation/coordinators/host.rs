//! One partition with its shard, under leaders that come and go. Checks C2, C8 and C10 for every kind of shard.

use std::cell::{Cell, RefCell};
use std::fmt::Debug;
use std::rc::Rc;
use std::sync::Arc;

use broker_coordinator::serving::{Serving, Settled, Turn};
use broker_coordinator::{At, CoordinatorError, Event, Outcome, Responder, Shard};
use broker_groups::group::GroupShard;
use broker_groups::share::state::StateShard;
use broker_groups::transaction::TransactionShard;
use broker_log::{AppendOrigin, ProducerState};
use broker_replica::permits::{Intent, Permit, Permits, TransactionStep};
use common::ids::*;
use common::metadata::MetadataDelta;
use protocol::ErrorCode;

use super::Mutation;
use super::log::{Log, producer_batch};
use super::world::{Reply, UNKNOWN, World};

const WRITE_TIMEOUT_MS: i64 = 2_000;
const LONGEST_TURN_MS: i64 = 150;
const TURN_EVENTS: usize = 64;
const WALL_CLOCK_MS: i64 = 1_700_000_000_000;

pub trait Hosted: Shard + PartialEq {
    /// `None`: the topic is compacted.
    fn pruned_before(&self) -> Option<i64> {
        None
    }
}

impl Hosted for GroupShard {}

impl Hosted for TransactionShard {}

impl Hosted for StateShard {
    fn pruned_before(&self) -> Option<i64> {
        Some(self.first_needed())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Replicas {
    Follow,
    Lag,
    TooFew,
}

pub struct Host<S: Hosted> {
    world: Rc<World>,
    name: &'static str,
    pub log: RefCell<Log>,
    pub epoch: Cell<i32>,
    /// No fault strikes this partition for now.
    pub is_spared: Cell<bool>,
    /// How long the shard itself may keep a caller waiting.
    pub holds_callers_ms: Cell<i64>,
    high_watermark: Cell<usize>,
    replicas: Cell<Replicas>,
    skew_ms: Cell<i64>,
    serving: RefCell<Serving<S>>,
    committed: RefCell<Arc<S>>,
    producers: RefCell<ProducerState>,
    permits: RefCell<Permits>,
}

impl<S: Hosted> Host<S> {
    pub fn start(world: &Rc<World>, name: &'static str) -> Rc<Host<S>> {
        let host = Rc::new(Host {
            world: world.clone(),
            name,
            log: RefCell::default(),
            epoch: Cell::new(0),
            is_spared: Cell::new(false),
            holds_callers_ms: Cell::new(0),
            high_watermark: Cell::new(0),
            replicas: Cell::new(Replicas::Follow),
            skew_ms: Cell::new(0),
            serving: RefCell::new(Serving::new(
                S::default(),
                S::Soft::default(),
                Offset(0),
                WRITE_TIMEOUT_MS,
            )),
            committed: RefCell::default(),
            producers: RefCell::new(ProducerState::at(Offset(0))),
            permits: RefCell::default(),
        });
        let (running, faults) = (host.clone(), world.between(1, 10) as u32);
        world.spawn(async move {
            loop {
                running.take_turn();
                running.strike(faults);
                running.replicate();
                running.world.pause(LONGEST_TURN_MS).await;
            }
        });
        host
    }

    pub fn committed(&self) -> Arc<S> {
        self.committed.borrow().clone()
    }

    /// The state at the log's end, committed or not.
    pub fn appended(&self) -> S {
        self.append();
        let mut seen = S::default();
        self.serving.borrow_mut().run(&self.turn(), |state, _, _| {
            seen = state.clone();
            Outcome::default()
        });
        seen
    }

    /// `run`, from the other side of the network.
    pub async fn ask<R: Debug + Send + 'static>(
        self: &Rc<Self>,
        operation: impl Fn(&S, &mut S::Soft, &mut At<'_, S::Timer>, Responder<R>) -> Outcome + 'static,
    ) -> Reply<R> {
        let host = self.clone();
        self.world.call(async move || host.run(&operation).await).await
    }

    pub async fn run<R: Debug + Send + 'static>(
        &self,
        operation: impl FnOnce(&S, &mut S::Soft, &mut At<'_, S::Timer>, Responder<R>) -> Outcome,
    ) -> Reply<R> {
        let (world, name) = (&self.world, self.name);
        let (caller, answered) = Responder::new();
        let (begin_ms, seen) = (world.now_ms(), self.log.borrow().end());
        self.serving.borrow_mut().run(&self.turn(), |state, soft, at| operation(state, soft, at, caller));
        // Otherwise the next operations share the batch.
        if self.serving.borrow().is_full() || world.chance(500) {
            self.append();
        }
        let answer = answered.wait().await;
        world.note(format_args!("{name}, asked at {begin_ms}: {answer:?}"));
        let is_safe = answer.is_err() || seen <= self.high_watermark.get();
        world.check("C10", is_safe, format_args!("{name} answers before offset {seen} is committed"));
        let waited_ms = world.now_ms() - begin_ms;
        let limit_ms = self.holds_callers_ms.get() + WRITE_TIMEOUT_MS + 2 * LONGEST_TURN_MS;
        world.check("C8", waited_ms <= limit_ms, format_args!("{name} answers after {waited_ms} ms"));
        answer.map_err(|error| if let CoordinatorError::Refused(code) = error { code } else { UNKNOWN })
    }

    pub fn tell(&self, delta: MetadataDelta) {
        self.serving.borrow_mut().tell(Event::Metadata(Arc::new(delta)));
        self.run_events(Serving::next_event);
    }

    pub fn permit(&self, intent: Intent) -> Reply<Permit> {
        let (producers, epoch) = (self.producers.borrow(), LeaderEpoch(self.epoch.get()));
        let given = self.permits.borrow_mut().give(intent, producers.get(intent.producer.id), epoch);
        given.map_err(|_| ErrorCode::InvalidProducerEpoch)
    }

    pub fn open_transactions(&self) -> Vec<ProducerId> {
        self.producers.borrow().open_transactions().map(|(_, id)| id).collect()
    }

    fn turn(&self) -> Turn {
        let steady_ms = self.world.now_ms();
        let now_ms = WALL_CLOCK_MS + steady_ms + self.skew_ms.get();
        Turn { now_ms, steady_ms, image: self.world.image(), most_bytes: 1 << 20 }
    }

    fn take_turn(&self) {
        if !self.world.has(Mutation::WritesNeverTimeOut) {
            self.serving.borrow_mut().expire(self.world.now_ms());
        }
        self.run_events(Serving::next_event);
        self.run_events(Serving::next_due);
        self.append();
    }

    fn run_events(&self, next: impl Fn(&mut Serving<S>, i64) -> Option<Event<S::Timer>>) {
        let mut serving = self.serving.borrow_mut();
        for _ in 0..TURN_EVENTS {
            let Some(event) = next(&mut serving, self.world.now_ms()) else { return };
            let skips_load = [Mutation::LoadStartsNoSessions, Mutation::LoadIgnoresWriter];
            if !(matches!(event, Event::Loaded) && skips_load.into_iter().any(|it| self.world.has(it))) {
                serving.run_event(&self.turn(), event, Box::new(drop));
            }
        }
    }

    pub fn append(&self) {
        let mut serving = self.serving.borrow_mut();
        while let Some((batch, step)) = serving.batch() {
            let mut log = self.log.borrow_mut();
            let admitted = self.admit(step, log.end());
            if admitted.is_ok() {
                log.append(&batch, step);
            }
            self.world.note(format_args!(
                "{} appends up to {}: {step:?}, {admitted:?}",
                self.name,
                log.end()
            ));
            let is_hidden = self.world.has(Mutation::RefusedRecordsStay);
            let told = if is_hidden { Ok(()) } else { admitted };
            let fits = serving.appended(&self.turn(), told.map(|()| Offset(log.end() as i64)));
            assert!(fits || is_hidden, "the log has no other writer");
        }
        serving.take_settled().into_iter().for_each(Settled::send);
    }

    fn admit(&self, step: Option<TransactionStep>, offset: usize) -> Result<(), CoordinatorError> {
        if self.replicas.get() == Replicas::TooFew {
            return Err(CoordinatorError::NotEnoughReplicas);
        }
        let Some(step) = step else { return Ok(()) };
        let (mut producers, mut permits) = (self.producers.borrow_mut(), self.permits.borrow_mut());
        let batch = producer_batch(&step, offset);
        permits
            .check(&step, producers.get(batch.producer_id), LeaderEpoch(self.epoch.get()))
            .and_then(|()| Ok(producers.check(&batch, AppendOrigin::Coordinator)?))
            .map_err(|failure| CoordinatorError::Refused(failure.code()))?;
        producers.apply(&batch);
        if !self.world.has(Mutation::PermitOutlivesMarker) {
            permits.appended(&step);
        }
        Ok(())
    }

    /// How much of the log another replica has.
    fn follower_end(&self) -> usize {
        let log = self.log.borrow();
        let part = self.world.between(self.high_watermark.get() as i64, log.end() as i64);
        if self.world.fault(400) { log.border(part as usize) } else { log.end() }
    }

    fn replicate(&self) {
        if self.replicas.get() == Replicas::Follow {
            self.high_watermark.set(self.follower_end());
        }
        let is_early = self.world.has(Mutation::AnswerDoesNotWait);
        let end = if is_early { self.log.borrow().end() } else { self.high_watermark.get() };
        let mut serving = self.serving.borrow_mut();
        if let Some(state) = serving.committed(Offset(end as i64)) {
            self.committed.replace(state);
        }
        serving.take_settled().into_iter().for_each(Settled::send);
    }

    fn strike(&self, thousandths: u32) {
        let world = &self.world;
        // A new leader matters most while records are in flight.
        let weight = if self.high_watermark.get() < self.log.borrow().end() { 3 } else { 1 };
        if self.is_spared.get() || !world.has_faults() || world.chance(50) {
            self.replicas.set(Replicas::Follow);
        } else if world.chance(weight * thousandths) {
            self.replicas.set(if world.chance(500) { Replicas::Lag } else { Replicas::TooFew });
        } else if world.chance(weight * thousandths / 2) {
            self.fail_over();
        } else if world.chance(1) {
            self.skew_clock();
        }
    }

    fn skew_clock(&self) {
        self.skew_ms.set(self.world.between(-100_000, 100_000) >> self.world.between(0, 8));
    }

    /// The next leader may lack what was not committed, has another clock, and loads a cleaned log.
    pub fn fail_over(&self) {
        let (world, name) = (&self.world, self.name);
        let (in_memory, end) = (self.appended(), self.follower_end());
        let mut log = self.log.borrow_mut();
        let mut whole: S = log.load(0..log.end());
        world.check("C2", whole == in_memory, format_args!("{name} has another state than its log"));
        world.note(format_args!("{name} gets a new leader with {end} of {} records", log.end()));
        if end < log.end() {
            log.0.truncate(end);
            whole = log.load(0..end);
        }
        let loaded: S = log.load(self.cleaned(&log, &whole));
        world.check("C2", loaded == whole, format_args!("the cleaned log of {name} gives another state"));
        self.producers.replace(log.producers());
        self.high_watermark.set(end);
        self.epoch.set(self.epoch.get() + 1);
        self.skew_clock();
        self.committed.replace(Arc::new(loaded.clone()));
        self.serving.replace(Serving::new(loaded, S::Soft::default(), Offset(end as i64), WRITE_TIMEOUT_MS));
        self.run_events(Serving::next_event);
    }

    fn cleaned(&self, log: &Log, state: &S) -> Vec<usize> {
        let world = &self.world;
        if world.has(Mutation::LoadStopsEarly) {
            return (0..log.end().saturating_sub(1)).collect();
        }
        if let Some(first) = state.pruned_before() {
            // The last record stays, because the state knows where its log ends.
            let first = (first as usize).min(log.end().saturating_sub(1));
            return (first + usize::from(world.has(Mutation::PruningTakesSnapshot))..log.end()).collect();
        }
        let from = if world.chance(500) { 0 } else { world.between(0, log.end() as i64) as usize };
        let is_blind = world.has(Mutation::CleanerIgnoresTransactions);
        log.compacted(from, |offset| if is_blind { Some(true) } else { log.counts(offset) })
    }
}
