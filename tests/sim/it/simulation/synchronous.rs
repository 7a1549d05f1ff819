//! CI runs more seeds and the mutations with `simulate`, which also counts the hard situations.

use kagami_sim::simulation::synchronous::{FIRST_STREAM_SEED, run};

#[test]
fn a_copy_that_is_in_sync_has_all_that_its_source_has_shown() {
    for seed in (1..=20).chain(FIRST_STREAM_SEED..FIRST_STREAM_SEED + 5) {
        assert_eq!(run(seed, None, false).violation, None, "simulate --sync-seed {seed} --trace");
    }
}
