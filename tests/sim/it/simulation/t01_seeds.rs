//! CI runs many more with `simulate`; see docs/development/testing.md.

use kagami_sim::simulation::{Mutation, Run};

#[test]
fn seeds_hold() {
    for (name, with_verbs, seeds) in [("mirrors", false, 60), ("verbs", true, 6)] {
        for seed in 1..=seeds {
            let outcome = Run { with_verbs, ..Run::of(seed, 3_000) }.go();
            assert_eq!(outcome.violation, None, "simulate {name} --seed {seed}");
        }
    }
}

/// In this seed, chance alone restores a source while the leader of its copy is away with an unreplicated tail.
#[test]
fn a_former_leader_keeps_no_batch_that_a_restored_source_has_replaced() {
    let run = Run::of(123_014_792, 3_000);
    assert_eq!(run.go().violation, None);
    let violation = Run { mutation: Some(Mutation::CopiedTailIsNotCompared), ..run }.go().violation;
    assert!(violation.is_some(), "the seed no longer reaches that situation");
}

#[test]
fn a_leader_may_copy_its_lost_batches_again_while_a_follower_compares() {
    assert_eq!(Run::of(193_972_681, 3_000).go().violation, None);
}

#[test]
fn the_same_seed_runs_the_same_way() {
    let traced = || Run { trace: true, ..Run::of(7, 1_000) }.go();
    let (first, second) = (traced(), traced());
    assert_eq!(first.trace, second.trace);
    assert_eq!(first.steps, second.steps);
}

/// A simulation that finds nothing proves nothing.
#[test]
fn a_rule_that_is_taken_out_is_missed() {
    for mutation in [Mutation::HighWatermarkDoesNotWait, Mutation::ReadOnlyIsWritable] {
        let found = (1..=300).any(|seed| {
            let run = Run { mutation: Some(mutation), ..Run::of(seed, 1_500) };
            run.go().violation.is_some()
        });
        assert!(found, "{}", mutation.name());
    }
}

#[test]
fn a_broken_pause_and_a_broken_drill_are_found() {
    for (mutation, rule) in
        [(Mutation::PauseIsIgnored, "#pauses-and-drills"), (Mutation::DrillIsNotMarked, "#one-writable-side")]
    {
        assert!(mutation.needs_verbs(), "{}", mutation.name());
        let found = (1..=300).any(|seed| {
            let run = Run { mutation: Some(mutation), with_verbs: true, ..Run::of(seed, 3_000) };
            run.go().violation.is_some_and(|violation| violation.rule.contains(rule))
        });
        assert!(found, "{}", mutation.name());
    }
}
