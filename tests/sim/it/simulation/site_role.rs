//! CI runs more seeds with `simulate`.

use kagami_sim::simulation::site_role::{Mutation, run};

#[test]
fn one_site_is_production_or_a_failing_status_names_both() {
    for seed in 1..=100 {
        if let Some(violation) = run(seed, None, false).violation {
            let trace = run(seed, None, true).trace.join("\n");
            panic!("{trace}\n{violation:?}\nsimulate roles --seed {seed}");
        }
    }
}

#[test]
fn the_invariants_find_each_mutation_of_the_roles() {
    let is_found = |mutation| (1..=300).any(|seed| run(seed, Some(mutation), false).violation.is_some());
    let missed = Vec::from_iter(Mutation::ALL.iter().filter(|mutation| !is_found(**mutation)));
    assert!(missed.is_empty(), "not found: {missed:?}");
}
