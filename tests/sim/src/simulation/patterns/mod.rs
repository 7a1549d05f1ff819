//! Topics come and go at paris while berlin copies them by a pattern (ADR 91). Each seed has a switchover, and a strict
//! mirror with a failover, a failback and a return. The images, the controller's records and the drivers' decisions are
//! the product's. Each topic has one partition, and a log is only its end offset.

mod sites;
mod strict;
mod switchover;

use super::Outcome;
use super::mutation::mutations;
use super::random::Random;
use super::world::Violation;

mutations! {
    /// rules.md#patterns-are-covered: the fence takes the fitting topics that have come since the start
    FenceKeepsFirstList,
    /// rules.md#patterns-are-covered: a fitting topic that is created behind the fence takes no writes
    FenceSkipsNewTopics,
    /// rules.md#patterns-are-covered: a topic that joins gives the fence a new version
    NewTopicKeepsFenceVersion,
    /// rules.md#patterns-are-covered: the copy follows the list of the source
    CopyKeepsFirstList,
    /// rules.md#patterns-are-covered: the seal takes only the topics that the copy has confirmed
    SealTakesUnconfirmedTopics,
    /// rules.md#patterns-are-covered: a topic that came too late takes writes after the switchover
    WaitingFenceStays,
    /// rules.md#patterns-are-covered: a deleted topic leaves the switchover
    DeletedTopicHoldsUpSwitchover,
    /// rules.md#patterns-are-covered: a pattern stops no topic without the operator's permission
    FenceIgnoresPermission,
    /// rules.md#patterns-are-covered: a pattern takes over no topic without the operator's permission
    TakeOverIgnoresPermission,
    /// rules.md#patterns-are-covered: the old site remembers that it has become the copy
    RejoinIsForgotten,
    /// rules.md#patterns-are-covered: a strict hold takes a fitting topic in the batch that creates it
    HoldSkipsNewTopics,
    /// rules.md#patterns-are-covered: it takes no topic without the permissions of the mirror's user
    HoldIgnoresPermission,
    /// rules.md#patterns-are-covered: the claim covers the patterns only with the permissions on all fitting names
    ClaimIgnoresPermission,
    /// rules.md#patterns-are-covered: a new request keeps the topics that the copy does not know yet
    RequestFreesNewTopics,
    /// rules.md#patterns-are-covered: the copy frees a topic that it will not take
    DeclinedTopicWaits,
    /// rules.md#patterns-are-covered: the copy gives up its claim before it frees a topic
    DeclinesUnderClaim,
    /// rules.md#patterns-are-covered: a standby keeps the hold of a topic that production lacks
    HoldEndsAtFailback,
    /// rules.md#patterns-are-covered: the copy tells of the topics that it has deleted after its failover
    DeletionIsNotTold,
    /// rules.md#patterns-are-covered: that hold ends when the site is production again
    HoldOutlivesReturn,
}

struct Seed {
    random: Random,
    mutation: Option<Mutation>,
    outcome: Outcome,
    traces: bool,
}

impl Seed {
    fn is(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    fn now_ms(&self) -> i64 {
        self.outcome.simulated_ms
    }

    fn pass_time(&mut self) {
        self.outcome.steps += 1;
        self.outcome.simulated_ms += self.random.between(0, 100);
    }

    fn note(&mut self, line: impl FnOnce() -> String) {
        if self.traces {
            let line = format!("{:>7} {}", self.now_ms(), line());
            self.outcome.trace.push(line);
        }
    }
}

pub fn run(seed: u64, mutation: Option<Mutation>, traces: bool) -> Outcome {
    let outcome = Outcome { seed, steps: 0, simulated_ms: 0, violation: None, trace: Vec::new() };
    let mut seed = Seed { random: Random::new(seed), mutation, outcome, traces };
    let violation = switchover::play(&mut seed).and_then(|()| strict::play(&mut seed)).err();
    Outcome { violation, ..seed.outcome }
}

/// `what` is mostly the name of a topic.
fn require(holds: bool, rule: &'static str, what: &str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(Violation { rule, detail: what.to_owned() }) }
}
