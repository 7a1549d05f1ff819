//! CI runs many more seeds with `simulate`.

use kagami_sim::simulation::direction::{Mutation, run};

#[test]
fn a_failback_passes_exactly_from_a_successor() {
    for seed in 1..=200 {
        assert_eq!(run(seed, None, false).violation, None, "simulate direction --seed {seed}");
    }
}

#[test]
fn the_invariants_find_each_false_direction() {
    for &mutation in Mutation::ALL {
        assert!((1..=200).any(|seed| run(seed, Some(mutation), false).violation.is_some()), "{mutation:?}");
    }
}
