//! CI runs more seeds with `simulate`.

use kagami_sim::simulation::patterns::{Mutation, run};

#[test]
fn no_topic_that_comes_or_goes_is_left_behind_unseen() {
    for seed in 1..=50 {
        assert_eq!(run(seed, None, false).violation, None, "simulate patterns --seed {seed}");
    }
}

#[test]
fn the_invariants_find_each_mutation_of_the_patterns() {
    for &mutation in Mutation::ALL {
        assert!((1..=400).any(|seed| run(seed, Some(mutation), false).violation.is_some()), "{mutation:?}");
    }
}
