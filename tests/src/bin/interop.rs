//! `interop [NAME-REGEX] [--slow | --for OCCASION] [--jobs N] [--passed DIR] [--list]`: runs the scenarios of
//! `kagami_tests::interop` against the daemons beside this program. Exit 1 where any failed.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![allow(clippy::disallowed_methods)]
// Its output is what it prints.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use clap::{Parser, ValueEnum};
use futures::future::join_all;
use kagami_tests::foreign;
use kagami_tests::interop::{Machine, Occasion, Scenario};
use regex::Regex;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Parser)]
#[command(about = "Runs Kagami against real Apache Kafka and stock clients")]
struct Arguments {
    /// Which scenarios: a regular expression found in their names.
    #[arg(default_value = ".")]
    name: Regex,
    /// The scenarios of all occasions, and not only of `change` and `release`.
    #[arg(long)]
    slow: bool,
    /// Only the scenarios that run for this occasion.
    #[arg(long = "for", conflicts_with = "slow")]
    occasion: Option<Occasion>,
    /// Scenarios that run at a time. A scenario that needs the whole machine always runs alone.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Skip each scenario that has a file in this folder, and create the file of each scenario that passes.
    #[arg(long, value_name = "DIR")]
    passed: Option<PathBuf>,
    /// Name the scenarios and end.
    #[arg(long)]
    list: bool,
}

fn main() -> Result<ExitCode> {
    let arguments = Arguments::parse();
    let occasions = match arguments.occasion {
        Some(occasion) => vec![occasion],
        None if arguments.slow => Occasion::value_variants().to_vec(),
        None => vec![Occasion::Change, Occasion::Release],
    };
    let mut chosen = Vec::from_iter(occasions.into_iter().flat_map(Occasion::scenarios));
    chosen.retain(|scenario| arguments.name.is_match(scenario.name));
    if chosen.is_empty() {
        bail!("no scenario is named like {}", arguments.name);
    }
    if arguments.list {
        for scenario in chosen {
            println!("{:<20} {}", scenario.name, scenario.about);
        }
        return Ok(ExitCode::SUCCESS);
    }
    if let Some(folder) = &arguments.passed {
        fs::create_dir_all(folder).with_context(|| format!("cannot create {}", folder.display()))?;
        for scenario in chosen.extract_if(.., |scenario| folder.join(scenario.name).exists()) {
            println!("passed before: {}", scenario.name);
        }
    }
    // A scenario blocks a thread while it starts or kills a process, and so does each of its cases.
    let threads = 4 * usize::from(arguments.jobs);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    runtime.block_on(run(chosen, arguments.jobs, arguments.passed.as_deref()))
}

async fn run(chosen: Vec<Scenario>, jobs: u8, passed: Option<&Path>) -> Result<ExitCode> {
    foreign::prepare().await?;
    let count = chosen.len();
    let (shared, alone) = chosen.into_iter().partition(|scenario| scenario.machine == Machine::Shared);
    let mut failed = Vec::new();
    for (scenarios, jobs) in [(shared, jobs), (alone, 1)] {
        let queue = RefCell::new(scenarios);
        for outcome in join_all((0..jobs).map(|_| run_queued(&queue, jobs, passed))).await {
            failed.extend(outcome?);
        }
    }
    println!("interop: {} passed, {} failed", count - failed.len(), failed.len());
    failed.iter().for_each(|name| println!("  {name}"));
    Ok(if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// One of `jobs` that share the queue and the processors. Returns the names of the scenarios that failed.
async fn run_queued(
    queue: &RefCell<VecDeque<Scenario>>,
    jobs: u8,
    passed: Option<&Path>,
) -> Result<Vec<&'static str>> {
    let mut failed = Vec::new();
    for scenario in std::iter::from_fn(|| queue.borrow_mut().pop_front()) {
        eprintln!("-- {}: {}", scenario.name, scenario.about);
        let begin = Instant::now();
        let outcome = run_one(&scenario, scenario.limit * u32::from(jobs)).await;
        match outcome.inspect_err(|_| queue.borrow_mut().clear())? {
            Ok(()) => {
                println!("ok {} ({:.1} s)", scenario.name, begin.elapsed().as_secs_f64());
                if let Some(file) = passed.map(|folder| folder.join(scenario.name)) {
                    fs::write(&file, "").with_context(|| format!("cannot write {}", file.display()))?;
                }
            }
            Err(error) => {
                failed.push(scenario.name);
                println!("FAIL {}: {}", scenario.name, format!("{error:#}").replace('\n', " "));
            }
        }
    }
    Ok(failed)
}

/// The scenario's own result inside; an error of its own when this program was told to end. The scenario is
/// always unwound, so that what it started ends with it.
async fn run_one(scenario: &Scenario, limit: Duration) -> Result<Result<()>> {
    let mut task = tokio::spawn(scenario.run());
    let mut terminate = signal(SignalKind::terminate()).context("SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("SIGINT")?;
    let outcome = tokio::select! {
        joined = &mut task => match joined {
            Ok(outcome) => return Ok(outcome),
            Err(error) => return Ok(Err(anyhow!("it panicked: {error}"))),
        },
        () = tokio::time::sleep(limit) => Ok(Err(anyhow!("not done within {limit:?}"))),
        _ = terminate.recv() => Err(anyhow!("terminated")),
        _ = interrupt.recv() => Err(anyhow!("interrupted")),
    };
    task.abort();
    // Resolves once its values are dropped.
    let _ = task.await;
    outcome
}
