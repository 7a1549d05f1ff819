//! Automatic failover with a witness (ADR 149). `kagami_mirror::synchronous::witness` has the decisions. This is a
//! model of a strict mirror between two sites, each with a quorum, two brokers and one replicated partition.
//!
//! A seed is a row of episodes, and each begins and ends with an armed pair. A scene places its faults, and knows which
//! site must serve. A storm mixes all faults with the commands of an operator.

mod broker;
mod controller;
mod coordinator;
mod faults;
mod handover;
mod leader;
mod mutation;
mod network;
mod operator;
mod oracle;
mod scenes;
mod site;
mod store;

use std::fmt::Arguments;

use common::metadata::witness::{Mode, Term};
use kagami_mirror::synchronous::witness::standby::Finding;

use super::Outcome;
use super::catalog::Report;
use super::random::Random;
use super::world::Violation;
pub use mutation::Mutation;
use network::Network;
use operator::Operation;
use oracle::{Event, Oracle};
use site::{Node, Site};
use store::Store;

const TICK_MS: i64 = 100;
const EPISODES: usize = 3;

type Checked<T = ()> = Result<T, Violation>;

struct World {
    random: Random,
    mutation: Option<Mutation>,
    outcome: Outcome,
    traces: bool,
    /// The true time, which no rule sees.
    now_ms: i64,
    sites: [Site; 2],
    /// It changes with a failback, and not with the failover before it.
    source: usize,
    network: Network,
    store: Store,
    oracle: Oracle,
    operation: Option<Operation>,
    finding: Option<Finding>,
    has_producers: bool,
    /// No offset sync ends.
    has_open_transaction: bool,
    is_stormy: bool,
    /// The last id of a record, an epoch or a generation.
    serial: u32,
}

impl World {
    fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn standby(&self) -> usize {
        1 - self.source
    }

    fn next_serial(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    fn fresh_term(&mut self) -> Term {
        Term(self.random.number().into())
    }

    fn any<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len())]
    }

    fn trace(&mut self, what: Arguments<'_>) {
        self.outcome.trace.extend(self.traces.then(|| format!("{:>7} {what}", self.now_ms)));
    }

    fn tick(&mut self) -> Checked {
        self.now_ms += TICK_MS;
        self.outcome.steps += 1;
        if self.is_stormy {
            self.break_or_repair_something();
        }
        Node::ALL.into_iter().for_each(|node| self.advance_clock(node));
        self.deliver();
        (0..2).for_each(|site| self.elect(site));
        self.advance_operation();
        Node::ALL.into_iter().for_each(|node| self.tick_broker(node));
        self.check_state();
        self.outcome.violation.take().map_or(Ok(()), Err)
    }

    /// Returns whether the condition came true in time.
    fn wait(&mut self, limit_ms: i64, mut is_done: impl FnMut(&World) -> bool) -> Checked<bool> {
        let end_ms = self.now_ms + limit_ms;
        while !is_done(self) {
            if self.now_ms >= end_ms {
                return Ok(false);
            }
            self.tick()?;
        }
        Ok(true)
    }

    fn pass(&mut self, duration_ms: i64) -> Checked {
        self.wait(duration_ms, |_| false).map(drop)
    }

    fn pass_up_to(&mut self, limit_ms: i64) -> Checked {
        let duration_ms = self.random.between(0, limit_ms);
        self.pass(duration_ms)
    }

    fn play(&mut self) -> Checked {
        let timeout_ms = self.any(&[2_000, 2_000, 2_000, 5_000, 10_000]);
        self.configure(Mode::On, timeout_ms);
        self.recover()?;
        for _ in 0..EPISODES {
            self.has_producers = self.random.chance(700);
            self.pass_up_to(1_000)?;
            if self.random.chance(400) { self.storm() } else { self.scene() }?;
            self.recover()?;
        }
        Ok(())
    }
}

pub fn run(seed: u64, mutation: Option<Mutation>, traces: bool) -> Report {
    let mut random = Random::new(seed);
    let mut world = World {
        sites: [false, true].map(|is_copy| Site::new(is_copy, &mut random)),
        random,
        mutation,
        outcome: Outcome { seed, steps: 0, simulated_ms: 0, violation: None, trace: Vec::new() },
        traces,
        now_ms: 0,
        source: 0,
        network: Network::default(),
        store: Store::default(),
        oracle: Oracle::default(),
        operation: None,
        finding: None,
        has_producers: true,
        has_open_transaction: false,
        is_stormy: false,
        serial: 0,
    };
    let violation = world.play().err();
    let counts = Event::ALL.map(|event| (format!("{event:?}"), world.count(event).min(1))).into();
    Report { outcome: Outcome { violation, simulated_ms: world.now_ms, ..world.outcome }, counts }
}
