//! `simulate`: runs seeds of the deterministic simulations, of the machines, the coordinators and the quorum, prints
//! each seed that fails and how to replay it, and with `--mutations` shows that they find each safety rule that
//! is taken out.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![allow(clippy::disallowed_methods)]

#[path = "simulate/quorum.rs"]
mod quorum;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use clap::Parser;
use kagami_sim::simulation::{
    Mutation, Outcome, Run, coordinators, direction, patterns, push, readiness, site_role, synchronous,
    third_site, tier, verbs,
};

const SYNC_SEEDS: u64 = 300;
/// Of `SYNC_SEEDS`, at least so many must reach each hard situation.
const SEEDS_IN_SITUATION: u64 = 3;

#[derive(Clone, Debug, Parser)]
struct Options {
    /// How many seeds.
    #[arg(long, default_value_t = 20_000)]
    seeds: u64,
    #[arg(long, default_value_t = 1)]
    first_seed: u64,
    /// Only this one.
    #[arg(long)]
    seed: Option<u64>,
    /// Prints what happens in it.
    #[arg(long)]
    trace: bool,
    /// Events of a seed before the world heals.
    #[arg(long, default_value_t = 3_000)]
    steps: u64,
    /// Seeds until the time is up, instead of a number of them.
    #[arg(long)]
    minutes: Option<f64>,
    /// With one safety rule taken out.
    #[arg(long)]
    mutation: Option<String>,
    /// Each safety rule in turn: all must be found.
    #[arg(long)]
    mutations: bool,
    #[arg(long, default_value_t = 2)]
    jobs: usize,
    /// How many seeds with switchovers, pauses and drills.
    #[arg(long, default_value_t = 1_000)]
    verb_seeds: u64,
    /// How many seeds of the coordinators.
    #[arg(long, default_value_t = 2_000)]
    coordinator_seeds: u64,
    /// Only this one of the coordinators.
    #[arg(long)]
    coordinator_seed: Option<u64>,
    /// How many seeds of the verdict on readiness.
    #[arg(long, default_value_t = 2_000)]
    readiness_seeds: u64,
    /// Only this one of the verdict on readiness.
    #[arg(long)]
    readiness_seed: Option<u64>,
    /// How many seeds of the direction of a failback.
    #[arg(long, default_value_t = 2_000)]
    direction_seeds: u64,
    /// Only this one of the direction of a failback.
    #[arg(long)]
    direction_seed: Option<u64>,
    /// How many seeds of a third site.
    #[arg(long, default_value_t = 2_000)]
    third_site_seeds: u64,
    /// Only this one of a third site.
    #[arg(long)]
    third_site_seed: Option<u64>,
    /// How many seeds in which topics come and go under a pattern.
    #[arg(long, default_value_t = 400)]
    pattern_seeds: u64,
    /// Only this one of those.
    #[arg(long)]
    pattern_seed: Option<u64>,
    /// How many seeds of the roles of sites.
    #[arg(long, default_value_t = 300)]
    role_seeds: u64,
    /// Only this one of the roles.
    #[arg(long)]
    role_seed: Option<u64>,
    /// Only the seeds of the roles, or with `--mutations` only their mutations.
    #[arg(long)]
    only_roles: bool,
    /// How many seeds of a push to Apache Kafka.
    #[arg(long, default_value_t = 500)]
    push_seeds: u64,
    /// Only this one of a push.
    #[arg(long)]
    push_seed: Option<u64>,
    /// Only the seeds of a push.
    #[arg(long)]
    only_push: bool,
    /// How many seeds of synchronous mirrors.
    #[arg(long, default_value_t = SYNC_SEEDS)]
    sync_seeds: u64,
    /// Only this one of synchronous mirrors.
    #[arg(long)]
    sync_seed: Option<u64>,
    /// Only the seeds of synchronous mirrors, or with `--mutations` only their mutations.
    #[arg(long)]
    only_sync: bool,
    /// How many seeds of logs with a tier in a bucket.
    #[arg(long, default_value_t = 10_000)]
    tier_seeds: u64,
    /// Only this one of those.
    #[arg(long)]
    tier_seed: Option<u64>,
    /// Only the seeds of the tier, or with `--mutations` only their mutations.
    #[arg(long)]
    only_tier: bool,
    /// How many seeds of the quorum, after the others.
    #[arg(long, default_value_t = 500)]
    quorum_seeds: u64,
    /// Only this one of the quorum.
    #[arg(long)]
    quorum_seed: Option<u64>,
}

impl Options {
    fn of_verbs(&self) -> Options {
        Options {
            seeds: self.verb_seeds,
            first_seed: verbs::FIRST_SEED + self.first_seed,
            minutes: None,
            ..self.clone()
        }
    }

    fn of_direction(&self) -> Options {
        Options { seeds: self.direction_seeds, minutes: None, ..self.clone() }
    }

    fn of_third_site(&self) -> Options {
        Options { seeds: self.third_site_seeds, minutes: None, ..self.clone() }
    }

    fn of_patterns(&self) -> Options {
        Options { seeds: self.pattern_seeds, minutes: None, ..self.clone() }
    }

    fn of_roles(&self) -> Options {
        Options { seeds: self.role_seeds, minutes: None, ..self.clone() }
    }

    fn of_push(&self) -> Options {
        Options { seeds: self.push_seeds, minutes: None, ..self.clone() }
    }

    fn of_sync(&self) -> Options {
        Options { seeds: self.sync_seeds, minutes: None, ..self.clone() }
    }

    fn of_tier(&self) -> Options {
        Options { seeds: self.tier_seeds, minutes: None, ..self.clone() }
    }

    fn of_readiness(&self) -> Options {
        Options { seeds: self.readiness_seeds, minutes: None, ..self.clone() }
    }

    fn of_coordinators(&self) -> Options {
        Options { seeds: self.coordinator_seeds, minutes: None, ..self.clone() }
    }
}

type RunSeed<'a> = &'a (dyn Fn(u64) -> Outcome + Sync);

#[derive(Default)]
struct Totals {
    seeds: AtomicU64,
    steps: AtomicU64,
    simulated_ms: AtomicU64,
    failed: Mutex<Vec<Outcome>>,
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn main() -> anyhow::Result<()> {
    let options = Options::parse();
    if let Some(seed) = options.quorum_seed {
        return quorum::replay(seed, options.mutation.as_deref(), options.trace);
    }
    if let Some(mutation) = options.mutation.as_deref().and_then(quorum::mutation) {
        return quorum::search(options.quorum_seeds, options.jobs, Some(mutation));
    }
    let of_direction = options.mutation.as_deref().and_then(direction::Mutation::named);
    if let Some(seed) = options.direction_seed {
        return show(&direction::run(seed, of_direction, options.trace));
    }
    if of_direction.is_some() {
        return check_direction(&options, of_direction);
    }
    let of_third_site = options.mutation.as_deref().and_then(third_site::Mutation::named);
    if let Some(seed) = options.third_site_seed {
        return show(&third_site::run(seed, of_third_site, options.trace));
    }
    if of_third_site.is_some() {
        return check_third_site(&options, of_third_site);
    }
    let of_patterns = options.mutation.as_deref().and_then(patterns::Mutation::named);
    if let Some(seed) = options.pattern_seed {
        return show(&patterns::run(seed, of_patterns, options.trace));
    }
    if of_patterns.is_some() {
        return check_patterns(&options, of_patterns);
    }
    let of_roles = options.mutation.as_deref().and_then(site_role::Mutation::named);
    if let Some(seed) = options.role_seed {
        return show(&site_role::run(seed, of_roles, options.trace));
    }
    if options.only_roles && options.mutations {
        let missed = find_role_mutations(&options)?;
        anyhow::ensure!(missed.is_empty(), "not found: {}", missed.join(", "));
        return Ok(());
    }
    if of_roles.is_some() || options.only_roles {
        return check_roles(&options, of_roles);
    }
    let of_push = options.mutation.as_deref().and_then(push::Mutation::named);
    if let Some(seed) = options.push_seed {
        return show(&push::run(seed, of_push, options.trace));
    }
    if of_push.is_some() || options.only_push {
        return check_push(&options, of_push);
    }
    let of_sync = options.mutation.as_deref().and_then(synchronous::Mutation::named);
    if let Some(seed) = options.sync_seed {
        return show(&synchronous::run(seed, of_sync, options.trace));
    }
    if options.only_sync && options.mutations {
        let missed = find_sync_mutations(&options)?;
        anyhow::ensure!(missed.is_empty(), "not found: {}", missed.join(", "));
        return Ok(());
    }
    if of_sync.is_some() || options.only_sync {
        return check_sync(&options, of_sync);
    }
    let of_tier = options.mutation.as_deref().and_then(tier::Mutation::named);
    if let Some(seed) = options.tier_seed {
        return show(&tier::run(seed, of_tier, options.trace));
    }
    if options.only_tier && options.mutations {
        let missed = find_tier_mutations(&options)?;
        anyhow::ensure!(missed.is_empty(), "not found: {}", missed.join(", "));
        return Ok(());
    }
    if of_tier.is_some() || options.only_tier {
        return check_tier(&options, of_tier);
    }
    let of_coordinators = options.mutation.as_deref().and_then(coordinators::Mutation::named);
    let of_readiness = options.mutation.as_deref().and_then(readiness::Mutation::named);
    let mutation =
        match options.mutation.as_ref().filter(|_| of_coordinators.is_none() && of_readiness.is_none()) {
            Some(name) => Some(Mutation::named(name).ok_or_else(|| anyhow::anyhow!("no mutation '{name}'"))?),
            None => None,
        };
    if let Some(seed) = options.coordinator_seed {
        return show(&coordinators::run(seed, of_coordinators, options.trace));
    }
    if let Some(seed) = options.readiness_seed {
        return show(&readiness::run(seed, of_readiness, options.trace));
    }
    if let Some(seed) = options.seed {
        return show(&Run { mutation, trace: options.trace, ..Run::of(seed, options.steps) }.go());
    }
    if options.mutations {
        return find_mutations(&options);
    }
    if of_readiness.is_some() {
        return check_readiness(&options, of_readiness);
    }
    if of_coordinators.is_none() {
        let run = |seed| Run { mutation, ..Run::of(seed, options.steps) }.go();
        let replay = format!("--steps {} --seed", options.steps);
        if !mutation.is_some_and(Mutation::needs_verbs) {
            check_seeds(&options, &run, &replay)?;
        }
        print!("verbs: ");
        check_seeds(&options.of_verbs(), &run, &replay)?;
    }
    if mutation.is_none() {
        print!("coordinators: ");
        let run = |seed| coordinators::run(seed, of_coordinators, false);
        check_seeds(&options.of_coordinators(), &run, "--coordinator-seed")?;
    }
    if options.mutation.is_some() {
        return Ok(());
    }
    check_readiness(&options, None)?;
    check_direction(&options, None)?;
    check_third_site(&options, None)?;
    check_patterns(&options, None)?;
    check_roles(&options, None)?;
    check_push(&options, None)?;
    check_sync(&options, None)?;
    check_tier(&options, None)?;
    quorum::search(options.quorum_seeds, options.jobs, None)
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn check_direction(options: &Options, mutation: Option<direction::Mutation>) -> anyhow::Result<()> {
    print!("direction: ");
    check_seeds(&options.of_direction(), &|seed| direction::run(seed, mutation, false), "--direction-seed")
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn check_third_site(options: &Options, mutation: Option<third_site::Mutation>) -> anyhow::Result<()> {
    print!("third site: ");
    check_seeds(&options.of_third_site(), &|seed| third_site::run(seed, mutation, false), "--third-site-seed")
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn check_patterns(options: &Options, mutation: Option<patterns::Mutation>) -> anyhow::Result<()> {
    print!("patterns: ");
    check_seeds(&options.of_patterns(), &|seed| patterns::run(seed, mutation, false), "--pattern-seed")
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn check_roles(options: &Options, mutation: Option<site_role::Mutation>) -> anyhow::Result<()> {
    print!("roles: ");
    check_seeds(&options.of_roles(), &|seed| site_role::run(seed, mutation, false), "--role-seed")
}

fn find_role_mutations(options: &Options) -> anyhow::Result<Vec<&'static str>> {
    let mut missed = Vec::new();
    for &mutation in site_role::Mutation::ALL {
        let run = |seed| site_role::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_roles(), &run, mutation.name(), mutation.rule())?);
    }
    Ok(missed)
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn check_push(options: &Options, mutation: Option<push::Mutation>) -> anyhow::Result<()> {
    print!("push: ");
    check_seeds(&options.of_push(), &|seed| push::run(seed, mutation, false), "--push-seed")
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn check_sync(options: &Options, mutation: Option<synchronous::Mutation>) -> anyhow::Result<()> {
    print!("synchronous: ");
    let counts = Vec::from_iter(synchronous::Situation::ALL.iter().map(|it| (it, AtomicU64::new(0))));
    let run = |seed| {
        let (outcome, reached) = synchronous::run_and_watch(seed, mutation, false);
        for (situation, count) in &counts {
            count.fetch_add(u64::from(reached.contains(*situation)), Ordering::Relaxed);
        }
        outcome
    };
    let checked = check_seeds(&options.of_sync(), &run, "--sync-seed");
    println!("  seeds in each situation: {counts:?}");
    checked?;
    let rare =
        Vec::from_iter(counts.iter().filter(|(_, count)| count.load(Ordering::Relaxed) < SEEDS_IN_SITUATION));
    anyhow::ensure!(rare.is_empty() || options.sync_seeds < SYNC_SEEDS, "too few seeds reach {rare:?}");
    print!("synchronous streams: ");
    let run = |seed| synchronous::run(synchronous::FIRST_STREAM_SEED + seed, mutation, false);
    check_seeds(&Options { seeds: options.sync_seeds.div_ceil(3), ..options.of_sync() }, &run, "--sync-seed")
}

fn find_sync_mutations(options: &Options) -> anyhow::Result<Vec<&'static str>> {
    let mut missed = Vec::new();
    for &mutation in synchronous::Mutation::ALL {
        let run = |attempt| synchronous::run(mutation.seed(attempt), Some(mutation), false);
        missed.extend(find(&options.of_sync(), &run, mutation.name(), mutation.rule())?);
    }
    Ok(missed)
}

#[allow(clippy::print_stdout)] // what it finds is its output
fn check_tier(options: &Options, mutation: Option<tier::Mutation>) -> anyhow::Result<()> {
    print!("tier: ");
    check_seeds(&options.of_tier(), &|seed| tier::run(seed, mutation, false), "--tier-seed")
}

fn find_tier_mutations(options: &Options) -> anyhow::Result<Vec<&'static str>> {
    let mut missed = Vec::new();
    for &mutation in tier::Mutation::ALL {
        let run = |seed| tier::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_tier(), &run, mutation.name(), mutation.rule())?);
    }
    Ok(missed)
}

#[allow(clippy::print_stdout)]
fn check_readiness(options: &Options, mutation: Option<readiness::Mutation>) -> anyhow::Result<()> {
    print!("readiness: ");
    check_seeds(&options.of_readiness(), &|seed| readiness::run(seed, mutation, false), "--readiness-seed")
}

#[allow(clippy::print_stdout)]
fn show(outcome: &Outcome) -> anyhow::Result<()> {
    outcome.trace.iter().for_each(|line| println!("{line}"));
    println!(
        "seed {}: {} steps, {:.1} s simulated",
        outcome.seed,
        outcome.steps,
        outcome.simulated_ms as f64 / 1e3
    );
    anyhow::ensure!(outcome.violation.is_none(), "{}", describe(outcome));
    Ok(())
}

/// `replay` holds the arguments that stand before the number of a seed.
#[allow(clippy::print_stdout)]
fn check_seeds(options: &Options, run: RunSeed<'_>, replay: &str) -> anyhow::Result<()> {
    let totals = search(options, run, usize::MAX);
    let failed = totals.failed.lock().map_err(|_| anyhow::anyhow!("a job panicked"))?;
    let mutated = options.mutation.as_ref().map_or_else(String::new, |name| format!(" --mutation {name}"));
    for outcome in failed.iter() {
        println!("{}", describe(outcome));
        println!("  replay: target/release/simulate {replay} {} --trace{mutated}", outcome.seed);
    }
    anyhow::ensure!(failed.is_empty(), "{} seeds failed", failed.len());
    Ok(())
}

fn describe(outcome: &Outcome) -> String {
    match &outcome.violation {
        Some(violation) => format!("seed {}: {}: {}", outcome.seed, violation.rule, violation.detail),
        None => format!("seed {} holds", outcome.seed),
    }
}

#[allow(clippy::print_stdout)]
fn find_mutations(options: &Options) -> anyhow::Result<()> {
    let mut missed = Vec::new();
    for &mutation in Mutation::ALL {
        let run = |seed| Run { mutation: Some(mutation), ..Run::of(seed, options.steps) }.go();
        let first_seed =
            if mutation.needs_verbs() { options.of_verbs().first_seed } else { options.first_seed };
        missed.extend(find(
            &Options { minutes: None, first_seed, ..options.clone() },
            &run,
            mutation.name(),
            mutation.rule(),
        )?);
    }
    for &mutation in coordinators::Mutation::ALL {
        let run = |seed| coordinators::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_coordinators(), &run, mutation.name(), mutation.rule())?);
    }
    for &mutation in readiness::Mutation::ALL {
        let run = |seed| readiness::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_readiness(), &run, mutation.name(), mutation.rule())?);
    }
    for &mutation in direction::Mutation::ALL {
        let run = |seed| direction::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_direction(), &run, mutation.name(), mutation.rule())?);
    }
    for &mutation in third_site::Mutation::ALL {
        let run = |seed| third_site::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_third_site(), &run, mutation.name(), mutation.rule())?);
    }
    for &mutation in patterns::Mutation::ALL {
        let run = |seed| patterns::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_patterns(), &run, mutation.name(), mutation.rule())?);
    }
    for &mutation in push::Mutation::ALL {
        let run = |seed| push::run(seed, Some(mutation), false);
        missed.extend(find(&options.of_push(), &run, mutation.name(), mutation.rule())?);
    }
    missed.extend(find_role_mutations(options)?);
    missed.extend(find_sync_mutations(options)?);
    missed.extend(find_tier_mutations(options)?);
    missed.extend(quorum::find_mutations(options.quorum_seeds, options.jobs)?);
    anyhow::ensure!(missed.is_empty(), "not found: {}", missed.join(", "));
    println!(
        "all {} mutations found",
        Mutation::ALL.len()
            + coordinators::Mutation::ALL.len()
            + readiness::Mutation::ALL.len()
            + direction::Mutation::ALL.len()
            + third_site::Mutation::ALL.len()
            + patterns::Mutation::ALL.len()
            + site_role::Mutation::ALL.len()
            + push::Mutation::ALL.len()
            + synchronous::Mutation::ALL.len()
            + tier::Mutation::ALL.len()
            + quorum::mutations()
    );
    Ok(())
}

/// Gives the name of the mutation if no seed finds the mutation.
#[allow(clippy::print_stdout)]
fn find<'a>(
    options: &Options,
    run: RunSeed<'_>,
    name: &'a str,
    rule: &str,
) -> anyhow::Result<Option<&'a str>> {
    let begun = Instant::now();
    let totals = search(options, run, 1);
    let failed = totals.failed.lock().map_err(|_| anyhow::anyhow!("a job panicked"))?;
    let (seeds, seconds) = (totals.seeds.load(Ordering::Relaxed), begun.elapsed().as_secs_f64());
    let Some(Outcome { seed, violation: Some(violation), .. }) = failed.first() else {
        println!("{name:<26} NOT FOUND in {seeds} seeds: {rule}");
        return Ok(Some(name));
    };
    println!("{name:<26} found by seed {seed:<6} ({seeds} seeds, {seconds:.1} s): {}", violation.rule);
    Ok(None)
}

/// Runs seeds on some threads until there are enough, the time is up, or `most` have failed.
#[allow(clippy::print_stdout)]
fn search(options: &Options, run: RunSeed<'_>, most: usize) -> Arc<Totals> {
    let totals = Arc::new(Totals::default());
    let next = AtomicU64::new(options.first_seed);
    let enough = AtomicBool::new(false);
    let begun = Instant::now();
    let limit = options.minutes.map(|minutes| Duration::from_secs_f64(minutes * 60.0));
    std::thread::scope(|scope| {
        for _ in 0..options.jobs.max(1) {
            scope.spawn(|| {
                while !enough.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let over = match limit {
                        Some(limit) => begun.elapsed() >= limit,
                        None => seed >= options.first_seed + options.seeds,
                    };
                    if over {
                        return;
                    }
                    let outcome = run(seed);
                    totals.seeds.fetch_add(1, Ordering::Relaxed);
                    totals.steps.fetch_add(outcome.steps, Ordering::Relaxed);
                    totals.simulated_ms.fetch_add(outcome.simulated_ms.unsigned_abs(), Ordering::Relaxed);
                    if outcome.violation.is_some()
                        && let Ok(mut failed) = totals.failed.lock()
                    {
                        failed.push(outcome);
                        if failed.len() >= most {
                            enough.store(true, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    if most == usize::MAX {
        let seconds = begun.elapsed().as_secs_f64();
        let steps = totals.steps.load(Ordering::Relaxed);
        println!(
            "{} seeds, {steps} steps, {:.1} simulated hours in {seconds:.0} s ({:.0} steps/s on {} threads)",
            totals.seeds.load(Ordering::Relaxed),
            totals.simulated_ms.load(Ordering::Relaxed) as f64 / 3.6e6,
            steps as f64 / seconds.max(1e-3),
            options.jobs,
        );
    }
    totals
}
