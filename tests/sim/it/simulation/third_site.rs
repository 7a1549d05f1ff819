//! CI runs many more seeds with `simulate`.

use kagami_sim::simulation::third_site::{Mutation, run};

#[test]
fn a_third_site_keeps_what_is_shared_and_gets_nothing_of_a_test() {
    for seed in 1..=500 {
        assert_eq!(run(seed, None, false).violation, None, "simulate third-site --seed {seed}");
    }
}

#[test]
fn the_invariants_find_each_mutation_of_a_third_site() {
    for &mutation in Mutation::ALL {
        assert!((1..=500).any(|seed| run(seed, Some(mutation), false).violation.is_some()), "{mutation:?}");
    }
}
