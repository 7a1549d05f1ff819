//! Runs many seeds of a simulation on several threads.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use super::Outcome;
use super::catalog::{Model, Mutant, NO_PANIC, Report, Simulation};

/// A rare mutation can pass a full run, so a search goes further.
const SEARCHED_FULL_RUNS: u64 = 20;
const MOST_ATTEMPTS: u64 = 20_000;

#[derive(Default)]
pub struct Totals {
    pub steps: u64,
    pub simulated_ms: i64,
    pub counts: BTreeMap<String, u64>,
    /// In the order of their seeds.
    pub failed: Vec<Outcome>,
}

pub fn run_seeds(model: &Model, seeds: Range<u64>, jobs: usize) -> Totals {
    let totals = Mutex::new(Totals::default());
    first_to_break(seeds, jobs, |seed| {
        let Report { outcome, counts } = model.run(seed, false);
        let mut totals = totals.lock().unwrap_or_else(PoisonError::into_inner);
        totals.steps += outcome.steps;
        totals.simulated_ms += outcome.simulated_ms;
        for (name, count) in counts {
            *totals.counts.entry(name).or_default() += count;
        }
        totals.failed.extend(outcome.violation.is_some().then_some(outcome));
        ControlFlow::Continue(())
    });
    let mut totals = totals.into_inner().unwrap_or_else(PoisonError::into_inner);
    totals.failed.sort_by_key(|outcome| outcome.seed);
    totals
}

/// The stored seed, if it still catches the mutant. Otherwise the first seed that does.
pub fn catching_seed(
    simulation: &Simulation,
    mutant: &Mutant,
    stored: Option<u64>,
    jobs: usize,
) -> Option<u64> {
    // A seed that panics, or that also fails with the rule in place, says nothing about the rule.
    let catches = |seed| {
        mutant.model.run(seed, false).outcome.violation.is_some_and(|violation| violation.rule != NO_PANIC)
            && simulation.intact.run(seed, false).outcome.violation.is_none()
    };
    stored.filter(|seed| catches(*seed)).or_else(|| {
        let attempts = (simulation.seeds * SEARCHED_FULL_RUNS).min(MOST_ATTEMPTS);
        let attempt = first_to_break(1..attempts + 1, jobs, |attempt| {
            if catches((mutant.seed_of_attempt)(attempt)) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        });
        attempt.map(&mutant.seed_of_attempt)
    })
}

/// The lowest number at which `work` breaks. The order in which the threads finish does not change it.
fn first_to_break(
    numbers: Range<u64>,
    jobs: usize,
    work: impl Fn(u64) -> ControlFlow<()> + Sync,
) -> Option<u64> {
    let (next, end) = (AtomicU64::new(numbers.start), AtomicU64::new(numbers.end));
    let take = || Some(next.fetch_add(1, Ordering::Relaxed)).filter(|it| *it < end.load(Ordering::Relaxed));
    std::thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                if let Some(number) = std::iter::from_fn(take).find(|number| work(*number).is_break()) {
                    end.fetch_min(number, Ordering::Relaxed);
                }
            });
        }
    });
    Some(end.into_inner()).filter(|first| *first < numbers.end)
}
