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

/// In this seed, a failover overtakes the PREPARING cut of one partition, and a second failback follows.
#[test]
fn a_second_failback_brings_no_ended_hold_back() {
    assert_eq!(run(252_335_251, Transfer::Stream, None, false).0.violation, None);
}
