//! CI runs more seeds, and all mutations, with `simulate`.

use kagami_sim::simulation::witness::{Mutation, run};

#[test]
fn the_witness_lets_exactly_one_site_go_on() {
    for seed in 1..=100 {
        assert_eq!(run(seed, None, false).outcome.violation, None, "simulate witness --seed {seed}");
    }
}

#[test]
fn each_invariant_of_the_witness_can_fail() {
    for (invariant, mutation) in [
        ("I1", Mutation::TermFollowsFailover),
        ("I2", Mutation::UnsyncWaitsOutWindow),
        ("I3", Mutation::ManualFailoverNeedsNoWin),
        ("I4", Mutation::OnlyLeadersAreAsked),
        ("I5", Mutation::IntentLastsForTerm),
        ("I6", Mutation::SpentTermStays),
    ] {
        let mut violations =
            (1..=2_000).filter_map(|seed| run(seed, Some(mutation), false).outcome.violation);
        assert!(violations.any(|violation| violation.rule.starts_with(invariant)), "{mutation:?}");
    }
}
