//! Deterministic simulation of the quorum: openraft with the product's store, state machine, snapshots and rules of
//! membership, on disks, a network, clocks and a scheduler that come from a seed. One thread runs all voters, so the
//! same seed always runs the same way. `run` plays one seed, and `oracle` checks it. See docs/development/testing.md.

mod addresses;
mod copies;
mod disk;
mod executor;
mod faults;
mod handler;
mod machine;
mod mutation;
mod network;
mod node;
mod oracle;
mod pings;
mod profile;
mod random;
mod run;
mod runtime;
mod workload;
mod world;

pub use mutation::Mutation;
pub use oracle::{Counts, Violation};
pub use run::{Outcome, Run};

use crate::term::Term;
use crate::type_config::{LeaderId, Payload};
use openraft::impls::BasicNode;

openraft::declare_raft_types!(
    pub(crate) Simulated:
        D = Payload,
        R = (),
        NodeId = crate::config::VoterId,
        Node = BasicNode,
        Term = Term,
        LeaderId = LeaderId,
        AsyncRuntime = runtime::SimulatedRuntime,
);

thread_local! {
    /// [`Mutation::TermsComeAgain`]
    static TERMS_COME_AGAIN: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Where a simulation runs on this thread, the random part of a term comes from its seed.
pub(crate) fn draw() -> Option<u64> {
    let drawn = executor::try_random(random::Random::number)?;
    Some(if TERMS_COME_AGAIN.get() { 0 } else { drawn })
}

type SimulatedRaft = crate::type_config::Raft<Simulated>;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Short: `simulate` runs the long ones.
    fn run(seed: u64) -> Run {
        Run { faults: Some(Duration::from_secs(2)), ..Run::of(seed) }
    }

    #[test]
    fn a_seed_holds_and_always_runs_the_same_way() {
        let first = Run { trace: true, ..run(5) }.go();
        assert!(first.violation.is_none(), "{:?}", first.violation);
        assert!(first.counts.commits > 20, "{:?}", first.counts);
        let second = Run { trace: true, ..run(5) }.go();
        assert_eq!(first.trace, second.trace);
        assert_eq!((first.digest, first.steps), (second.digest, second.steps));
    }

    /// One of two voters crashes before it has answered the last entries, and no write follows them.
    #[test]
    fn an_idle_leader_notices_that_its_stream_to_a_restarted_voter_is_dead() {
        let outcome = Run::of(3_064_724).go();
        assert!(outcome.violation.is_none(), "{:?}", outcome.violation);
    }

    #[test]
    fn a_rule_that_is_taken_out_is_found() {
        let outcome = Run { mutation: Some(Mutation::VoteNotDurable), ..run(1) }.go();
        let violation = outcome.violation.expect("a violation");
        assert_eq!(violation.rule, "a vote is durable before it is answered");
    }
}
