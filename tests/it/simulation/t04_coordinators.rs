//! CI runs many more seeds, and all mutations, with `simulate`; see docs/development/simulation.md.

use kagami_tests::simulation::coordinators::{Mutation, run};

#[test]
fn seeds_hold() {
    for seed in 1..=24 {
        assert_eq!(run(seed, None, false).violation, None, "simulate --coordinator-seed {seed} --trace");
    }
}

#[test]
fn each_workload_runs_the_same_way_twice() {
    for seed in 1..=8 {
        assert!(run(seed, None, true).trace == run(seed, None, true).trace, "seed {seed}");
    }
}

/// C17 is about quotas, which have no shard.
#[test]
fn each_invariant_of_shards_has_a_mutation() {
    for name in (1..=20).filter(|number| *number != 17).map(|number| format!("C{number}")) {
        assert!(Mutation::ALL.iter().any(|mutation| mutation.invariant() == name), "{name}");
    }
}
