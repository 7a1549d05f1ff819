//! A source and a copy with different broker defaults, over weeks (docs/development/testing.md#simulation).
//!
//! `log.rs` and `settings.rs` are one site. `pair.rs` has the events and the verdict, and `oracle.rs` the invariant.
//! `history.rs` has a second pair, whose copy has its own retention.

mod history;
mod log;
mod oracle;
mod pair;
mod settings;

use super::Outcome;
use super::mutation::mutations;
use super::random::Random;
use super::world::Violation;
use pair::{Event, Pair};

pub const READY_IS_COMPLETE: &str = "a ready copy has each record that its source serves";
pub const HISTORY_STAYS: &str = "a copy with its own retention keeps what has only expired at its source";
pub const ERASURE_IS_SEEN: &str = "such a copy follows each erasure, names it, or says that it cannot";
const BECOMES_READY: &str = "after the last fault the copy becomes ready";
const STEPS: usize = 200;

mutations! {
    /// a copy takes the values in force at the source, and not only those that the topic sets
    SourceDefaultsAreIgnored,
    /// the defaults of each broker of the copy count
    OneBrokersDefaultsCount,
    /// a copy that begins above its source is not ready
    OnlyLogEndsAreJudged,
    /// a lag that was measured long ago does not count
    OldLagCounts,
    /// a copy owes each record from its start point on
    StartPointExcusesLaterLosses,
    /// a copy with its own retention does not take its source's log start
    OwnRetentionFollowsExpiry,
    /// a source records DeleteRecords in each partition
    OnlyFormerCopiesRecordErasures,
}

pub fn run(seed: u64, mutation: Option<Mutation>, trace: bool) -> Outcome {
    let mut random = Random::new(seed);
    let events = Vec::from_iter((0..STEPS).map(|_| Event::random(&mut random)));
    let mut pair = Pair::new(random, mutation);
    let mut outcome = Outcome { seed, steps: 0, simulated_ms: 0, violation: None, trace: Vec::new() };
    outcome.trace.extend(trace.then(|| pair.describe_settings()));
    let mut is_ready = false;
    for event in events.into_iter().chain(Event::HEALING) {
        pair.handle(event);
        (outcome.steps, outcome.simulated_ms) = (outcome.steps + 1, pair.now_ms);
        let verdict = pair.verdict();
        outcome.trace.extend(trace.then(|| {
            let codes = Vec::from_iter(verdict.iter().map(|reason| reason.code.as_str()));
            format!("{:>12} {event:?}: source {}, copy {} {codes:?}", pair.now_ms, pair.source, pair.copy)
        }));
        is_ready = verdict.iter().all(|reason| !reason.fails);
        if is_ready && let Some(record) = oracle::missing_record(&pair) {
            let detail = format!("the copy lacks {record:?}; {}", pair.describe_settings());
            return Outcome { violation: Some(Violation { rule: READY_IS_COMPLETE, detail }), ..outcome };
        }
    }
    let violation =
        (!is_ready).then(|| Violation { rule: BECOMES_READY, detail: format!("{:?}", pair.verdict()) });
    Outcome { violation: violation.or_else(|| history::run(seed, mutation)), ..outcome }
}
