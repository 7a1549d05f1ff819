//! `simulate` runs seeds of the deterministic simulations, and tells how to replay each seed that fails.

// What it finds is its output.
#![allow(clippy::print_stdout)]

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::builder::PossibleValuesParser;
use clap::{Parser, value_parser};
use kagami_sim::simulation::Outcome;
use kagami_sim::simulation::catalog::{self, Simulation};
use kagami_sim::simulation::search::{catching_seed, run_seeds};

/// Runs the deterministic simulations. docs/development/testing.md describes them.
#[derive(Parser)]
struct Options {
    /// The simulations to run [default: all].
    #[arg(value_parser = PossibleValuesParser::new(catalog::all().iter().map(|it| it.name)))]
    names: Vec<String>,
    /// Run this share of the seeds of a full run.
    #[arg(long, default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    percent: u32,
    /// Begin at this seed.
    #[arg(long, default_value_t = 1)]
    first_seed: u32,
    /// Begin further runs, with the next seeds, until this time is over.
    #[arg(long, default_value_t = 0)]
    minutes: u32,
    /// Replay this seed of one simulation, and print what happens in it.
    #[arg(long, conflicts_with_all = ["percent", "first_seed", "minutes", "mutations"])]
    seed: Option<u64>,
    /// Take this safety rule out of the replay.
    #[arg(long, requires = "seed")]
    mutation: Option<String>,
    /// Take out each safety rule in turn, and find a seed that catches that.
    #[arg(long, conflicts_with_all = ["percent", "first_seed", "minutes"])]
    mutations: bool,
    /// Try the seeds of this file first, and store there what a search finds.
    #[arg(long, requires = "mutations", value_name = "FILE")]
    stored_seeds: Option<PathBuf>,
    /// The number of threads.
    #[arg(long, default_value = "2")]
    jobs: NonZeroUsize,
}

/// By the names of the simulation and of the mutation.
type StoredSeeds = BTreeMap<String, BTreeMap<String, u64>>;

fn main() -> Result<()> {
    let options = Options::parse();
    let mut chosen = catalog::all();
    chosen.retain(|it| options.names.is_empty() || options.names.iter().any(|name| name == it.name));
    match (options.seed, &chosen[..]) {
        (Some(seed), [simulation]) => replay(simulation, seed, options.mutation.as_deref()),
        (Some(_), _) => bail!("--seed needs the name of one simulation, as in `simulate mirrors --seed 7`"),
        _ if options.mutations => {
            catch_mutations(&chosen, options.stored_seeds.as_deref(), options.jobs.get())
        }
        _ => check(&chosen, &options),
    }
}

fn replay(simulation: &Simulation, seed: u64, mutation: Option<&str>) -> Result<()> {
    let mutant = mutation.map(|name| {
        simulation.mutants.iter().find(|it| it.name.eq_ignore_ascii_case(name)).with_context(|| {
            let names = Vec::from_iter(simulation.mutants.iter().map(|it| it.name)).join(", ");
            format!("{} has no mutation '{name}'. It has {names}", simulation.name)
        })
    });
    let outcome = mutant.transpose()?.map_or(&simulation.intact, |it| &it.model).run(seed, true).outcome;
    outcome.trace.iter().for_each(|line| println!("{line}"));
    println!("seed {seed}: {} steps, {:.1} s simulated", outcome.steps, outcome.simulated_ms as f64 / 1e3);
    ensure!(outcome.violation.is_none(), "{}", describe(&outcome));
    Ok(())
}

fn check(chosen: &[Simulation], options: &Options) -> Result<()> {
    let (begun, limit) = (Instant::now(), Duration::from_secs(u64::from(options.minutes) * 60));
    for run in (0..).take_while(|run| *run == 0 || begun.elapsed() < limit) {
        let mut failed = Vec::new();
        for simulation in chosen {
            let count = (simulation.seeds * u64::from(options.percent)).div_ceil(100);
            let first = u64::from(options.first_seed) + run * count;
            if !seeds_hold(simulation, first..first + count, options.jobs.get()) {
                failed.push(simulation.name);
            }
        }
        ensure!(failed.is_empty(), "these simulations failed: {}", failed.join(", "));
    }
    Ok(())
}

fn seeds_hold(simulation: &Simulation, seeds: Range<u64>, jobs: usize) -> bool {
    let (name, begun) = (simulation.name, Instant::now());
    let totals = run_seeds(&simulation.intact, seeds.clone(), jobs);
    println!(
        "{name}: seeds {} to {}, {} steps, {:.1} simulated hours in {:.0} s",
        seeds.start,
        seeds.end - 1,
        totals.steps,
        totals.simulated_ms as f64 / 3.6e6,
        begun.elapsed().as_secs_f64(),
    );
    if !totals.counts.is_empty() {
        let counts = Vec::from_iter(totals.counts.iter().map(|(what, count)| format!("{count} {what}")));
        println!("  reached: {}", counts.join(", "));
    }
    let program = std::env::args().next().unwrap_or_default();
    for outcome in &totals.failed {
        println!("  {}\n    replay: {program} {name} --seed {}", describe(outcome), outcome.seed);
    }
    let is_full_run = seeds.contains(&1) && seeds.contains(&simulation.seeds);
    let rare = Vec::from_iter(
        totals.counts.iter().filter(|(_, count)| is_full_run && **count < simulation.least_count),
    );
    for (what, count) in &rare {
        println!("  only {count} seeds reach {what}, and {} must", simulation.least_count);
    }
    totals.failed.is_empty() && rare.is_empty()
}

fn describe(outcome: &Outcome) -> String {
    match &outcome.violation {
        Some(violation) => format!("seed {}: {}: {}", outcome.seed, violation.rule, violation.detail),
        None => format!("seed {} holds", outcome.seed),
    }
}

fn catch_mutations(chosen: &[Simulation], file: Option<&Path>, jobs: usize) -> Result<()> {
    let read = |file: &Path| anyhow::Ok(serde_json::from_slice::<StoredSeeds>(&std::fs::read(file)?)?);
    let stored = file.map(|file| read(file).with_context(|| format!("cannot read {}", file.display())));
    let stored = stored.transpose()?.unwrap_or_default();
    let (mut found, mut missed) = (stored.clone(), Vec::new());
    for simulation in chosen {
        let (before, mut seeds) = (found.remove(simulation.name).unwrap_or_default(), BTreeMap::new());
        for mutant in &simulation.mutants {
            let (name, known) =
                (format!("{} {}", simulation.name, mutant.name), before.get(mutant.name).copied());
            let seed = catching_seed(simulation, mutant, known, jobs);
            match seed {
                Some(_) if seed == known => {}
                Some(seed) => println!("{name}: caught by seed {seed}"),
                None => missed.push(format!("{name} ({})", mutant.rule)),
            }
            seeds.extend(seed.or(known).map(|seed| (mutant.name.to_owned(), seed)));
        }
        found.insert(simulation.name.to_owned(), seeds);
    }
    if let Some(file) = file.filter(|_| found != stored) {
        std::fs::write(file, serde_json::to_string_pretty(&found)? + "\n")?;
        println!("{} has changed. Commit it, so that the next run needs no search.", file.display());
    }
    ensure!(missed.is_empty(), "no seed catches these mutations:\n{}", missed.join("\n"));
    println!("all {} mutations are caught", chosen.iter().map(|it| it.mutants.len()).sum::<usize>());
    Ok(())
}
