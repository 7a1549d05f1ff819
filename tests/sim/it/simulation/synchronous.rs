//! CI runs more seeds and the mutations with `simulate`, which also counts the hard situations.

use kagami_sim::simulation::synchronous::{Transfer, run};

#[test]
fn a_copy_that_is_in_sync_has_all_that_its_source_has_shown() {
    for (name, transfer, seeds) in
        [("synchronous", Transfer::Fetch, 20), ("synchronous-stream", Transfer::Stream, 5)]
    {
        for seed in 1..=seeds {
            assert_eq!(run(seed, transfer, None, false).0.violation, None, "simulate {name} --seed {seed}");
        }
    }
}
