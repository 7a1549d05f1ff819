//! CI runs more seeds, and the mutations, with `simulate`.

use kagami_sim::simulation::synchronous::{Situation, run_and_watch};

#[test]
fn a_synchronous_mirror_keeps_its_promise_in_each_hard_situation() {
    let mut reached = Vec::new();
    for seed in 1..=200 {
        let (outcome, situations) = run_and_watch(seed, None, false);
        assert_eq!(outcome.violation, None, "simulate --sync-seed {seed} --trace");
        reached.extend(situations);
    }
    for situation in Situation::ALL {
        let seeds = reached.iter().filter(|one| *one == situation).count();
        assert!(seeds >= 3, "only {seeds} seeds reach {situation:?}");
    }
}
