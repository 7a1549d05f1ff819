//! CI runs many more seeds with `simulate`.

use kagami_sim::simulation::readiness::{ERASURE_IS_SEEN, HISTORY_STAYS, Mutation, READY_IS_COMPLETE, run};

#[test]
fn a_ready_copy_is_complete_whatever_the_broker_defaults_are() {
    for seed in 1..=50 {
        assert_eq!(run(seed, None, false).violation, None, "simulate readiness --seed {seed}");
    }
}

#[test]
fn the_invariant_finds_each_false_verdict() {
    for &mutation in Mutation::ALL {
        let found = (1..=200).find_map(|seed| run(seed, Some(mutation), false).violation);
        let rule = match mutation {
            Mutation::OwnRetentionFollowsExpiry => HISTORY_STAYS,
            Mutation::OnlyFormerCopiesRecordErasures => ERASURE_IS_SEEN,
            _ => READY_IS_COMPLETE,
        };
        assert_eq!(found.map(|found| found.rule), Some(rule), "{mutation:?}");
    }
}
