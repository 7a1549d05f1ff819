//! CI runs many more seeds with `simulate`, and the mutations.

use kagami_sim::simulation::tier::run;

#[test]
fn a_tiered_log_keeps_its_invariants_through_elections_cuts_sweeps_and_clones() {
    for seed in 1..=200 {
        assert_eq!(run(seed, None, false).violation, None, "simulate tier --seed {seed}");
    }
}
