//! CI runs many more seeds with `simulate`.

use kagami_sim::simulation::push::{Mutation, run};

#[test]
fn a_push_keeps_its_invariants_through_kills_zombies_and_strays() {
    for seed in 1..=50 {
        assert_eq!(run(seed, None, false).violation, None, "simulate push --seed {seed}");
    }
}

#[test]
fn the_invariants_find_each_rule_that_a_push_leaves_out() {
    for &mutation in Mutation::ALL {
        assert!((1..=1_000).any(|seed| run(seed, Some(mutation), false).violation.is_some()), "{mutation:?}");
    }
}
