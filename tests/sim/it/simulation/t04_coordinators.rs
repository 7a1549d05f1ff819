//! CI runs many more seeds, and all mutations, with `simulate`; see docs/development/testing.md.

use kagami_sim::simulation::coordinators::{Mutation, run};

#[test]
fn seeds_hold() {
    for seed in 1..=24 {
        assert_eq!(run(seed, None, false).violation, None, "simulate coordinators --seed {seed}");
    }
}

#[test]
fn each_workload_runs_the_same_way_twice() {
    for seed in 1..=9 {
        assert!(run(seed, None, true).trace == run(seed, None, true).trace, "seed {seed}");
    }
}

#[test]
fn each_rule_of_c17_finds_its_mutation() {
    for (mutation, detail) in
        [(Mutation::BytesGoUncounted, "bytes a second"), (Mutation::MuteLastsWholeWindows, "muted for")]
    {
        let found = run(1, Some(mutation), false).violation;
        assert!(found.as_ref().is_some_and(|found| found.detail.contains(detail)), "{mutation:?}: {found:?}");
    }
}

#[test]
fn each_invariant_has_a_mutation() {
    for name in (1..=21).map(|number| format!("C{number}")) {
        assert!(Mutation::ALL.iter().any(|mutation| mutation.invariant() == name), "{name}");
    }
}
