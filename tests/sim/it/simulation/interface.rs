//! The program `simulate`, and its search for seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use kagami_sim::simulation::Outcome;
use kagami_sim::simulation::catalog::{self, Model, Mutant, NO_PANIC, Simulation};
use kagami_sim::simulation::search::{catching_seed, run_seeds};
use kagami_sim::simulation::world::Violation;

type StoredSeeds = BTreeMap<String, BTreeMap<String, u64>>;

const PANICKING_SEED: u64 = 2;

fn failing_at(seeds: &'static [u64]) -> Model {
    Model::new(|seed, _| {
        assert_ne!(seed, PANICKING_SEED);
        let violation = seeds.contains(&seed).then(|| Violation { rule: "a rule", detail: String::new() });
        Outcome { seed, steps: 1, simulated_ms: 1, violation, trace: Vec::new() }
    })
}

fn search(intact: &'static [u64], mutated: &'static [u64], stored: Option<u64>) -> Option<u64> {
    let intact = failing_at(intact);
    let simulation = Simulation { name: "", seeds: 10, least_count: 0, intact, mutants: Vec::new() };
    let mutant =
        Mutant { name: "", rule: "", model: failing_at(mutated), seed_of_attempt: Box::new(|it| it) };
    catching_seed(&simulation, &mutant, stored, 2)
}

fn simulate(line: &str) -> (bool, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_simulate")).args(line.split(' ')).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn a_search_runs_only_if_the_stored_seed_no_longer_catches_its_mutation() {
    assert_eq!(search(&[], &[4, 5, 77], Some(77)), Some(77));
    assert_eq!(search(&[], &[4, 5], Some(77)), Some(4));
    assert_eq!(search(&[], &[], Some(77)), None);
}

#[test]
fn a_seed_that_fails_without_the_mutation_does_not_catch_it() {
    assert_eq!(search(&[4], &[4, 10], Some(4)), Some(10));
}

#[test]
fn a_panic_is_reported_with_its_seed_and_the_other_seeds_still_run() {
    let failed = run_seeds(&failing_at(&[9, 10]), 1..10, 2).failed;
    let failed = Vec::from_iter(failed.into_iter().map(|it| (it.seed, it.violation.unwrap().rule)));
    assert_eq!(failed, [(PANICKING_SEED, NO_PANIC), (9, "a rule")]);
}

#[test]
fn a_share_of_the_seeds_begins_at_the_first_seed() {
    let (passed, output) = simulate("third-site --percent 1 --first-seed 501");
    assert!(passed && output.starts_with("third-site: seeds 501 to 520,"), "{output}");
    assert_eq!(output.lines().count(), 1, "{output}");
}

#[test]
fn a_seed_that_was_found_is_stored_and_replays_its_mutation() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, r#"{"push": {"Kept": 7}, "third-site": {"Removed": 1}}"#).unwrap();
    let line = format!("third-site --mutations --stored-seeds {}", file.path().display());
    for searches in [true, false] {
        let (passed, output) = simulate(&line);
        assert!(passed && output.contains("caught by seed") == searches, "{output}");
    }
    let stored: StoredSeeds = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    assert!(stored["push"]["Kept"] == 7 && !stored["third-site"].contains_key("Removed"), "{stored:?}");
    let (mutation, seed) = stored["third-site"].first_key_value().unwrap();
    assert!(simulate(&format!("third-site --seed {seed}")).0);
    let (passed, output) = simulate(&format!("third-site --seed {seed} --mutation {mutation}"));
    assert!(!passed && output.contains(&format!("Error: seed {seed}: ")), "{output}");
}

#[test]
fn each_mutation_has_a_stored_seed() {
    let file = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/mutation-seeds.json")).unwrap();
    let mut stored: StoredSeeds = serde_json::from_slice(&file).unwrap();
    for Simulation { name, mutants, .. } in catalog::all() {
        assert_eq!(
            BTreeSet::from_iter(stored.remove(name).unwrap_or_default().into_keys()),
            BTreeSet::from_iter(mutants.iter().map(|mutant| mutant.name.to_owned())),
            "run `simulate {name} --mutations --stored-seeds tests/sim/mutation-seeds.json`"
        );
    }
}
