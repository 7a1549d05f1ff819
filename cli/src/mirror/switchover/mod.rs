//! switchover: source and copy change roles, and no acknowledged record is lost (docs/run/switchover.md).

mod acls;
mod cancel;
mod check;
mod configs;
mod earlier;
mod fenced;
mod finish;
mod halves;
mod left_behind;
mod pair;
mod readiness;
mod starts;
mod stranded;
mod survey;
mod unfence;
mod writers_stopped;

use std::time::Duration;

use clap::Args;
use common::process::fault;
use serde_json::json;

pub use self::check::copies_groups;
use self::halves::Found;
use self::pair::Pair;
use self::survey::Progress;
pub use self::unfence::{UnfenceArguments, unfence};
use super::choice::MirrorChoice;
use super::older::OlderConsent;
use crate::admin::history::newest_number;
use crate::failure::Failure;
use crate::target::{FromTarget, ServerTarget};
use crate::{interrupt, output};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror switchover --cluster berlin --from paris --dry-run",
    "kagami mirror switchover --cluster berlin --from paris --max-pause 10s --move-clients"
))]
pub struct SwitchoverArguments {
    #[command(flatten)]
    target: ServerTarget,
    #[command(flatten)]
    source: FromTarget,
    #[command(flatten)]
    choice: MirrorChoice,
    /// If the copy has not caught up after this time, the source takes writes again.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = max_pause)]
    max_pause: Duration,
    /// For 10 minutes the old source tells its clients to look up their bootstrap address again.
    #[arg(long)]
    move_clients: bool,
    /// You have stopped all writers. For a source without a fence, such as Apache Kafka.
    #[arg(long, conflicts_with = "move_clients")]
    writers_stopped: bool,
    /// Give up an interrupted switchover: the source takes writes again, and this cluster stays the copy.
    #[arg(long, conflicts_with_all = ["move_clients", "writers_stopped"])]
    cancel: bool,
    #[command(flatten)]
    older: OlderConsent,
    /// If a broker of the old source cannot save the older records, it deletes them all the same.
    #[arg(long, requires = "delete_older_records")]
    no_salvage: bool,
    /// Change sides although the copy is not ready.
    #[arg(long)]
    accept_differences: bool,
    /// Make the checks, show the steps, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for the name.
    #[arg(long)]
    yes: bool,
}

fn max_pause(text: &str) -> Result<Duration, String> {
    let pause = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    let allowed = Duration::from_secs(1)..=Duration::from_secs(3_600);
    if allowed.contains(&pause) { Ok(pause) } else { Err("give a time between 1s and 1h".to_owned()) }
}

pub async fn switchover(arguments: SwitchoverArguments) -> Result<(), Failure> {
    output::fields(json!({ "steps_done": 0, "pause_ms": null, "reverse_mirror": null }));
    let mut pair = Box::pin(Pair::open(arguments)).await?;
    if pair.arguments.cancel {
        return Box::pin(cancel::cancel(&mut pair)).await;
    }
    if pair.arguments.writers_stopped {
        return Box::pin(writers_stopped::switch(&mut pair)).await;
    }
    pair.source_history_seen = newest_number(&mut pair.source).await;
    // The survey takes a drill for a failover, and would advise a failback.
    check::require_normal_mode(&mut pair.copy, &pair.mirror).await?;
    let (progress, topics) = Box::pin(survey::survey(&mut pair)).await?;
    let found = Box::pin(halves::find(&mut pair)).await?;
    // The command itself ends a switchover that has begun without operations, or whose last step has failed.
    let (is_stored, mut progress) = match found {
        Found::Running(_) => (true, progress.max(Progress::Fenced)),
        _ => (found != Found::NoLevel && progress == Progress::NotBegun, progress),
    };
    let stranded = Box::pin(stranded::find(&mut pair)).await?;
    let way_back = Box::pin(check::check(&mut pair, progress, &topics)).await?;
    if pair.arguments.dry_run {
        check::show_steps(&pair, progress, &topics);
        return stranded::require_none(&pair, &stranded);
    }
    // These topics get a message of their own.
    pair.known_to_stay.extend(stranded.values().flatten().cloned());
    let mut interrupts = interrupt::take_over();
    if is_stored && progress == Progress::NotBegun {
        // Another command may have done all steps during step 1.
        progress = Box::pin(survey::survey(&mut pair)).await?.0;
    }
    if is_stored && progress != Progress::Reversed {
        Box::pin(halves::run(&mut pair, found, &topics, &way_back, &mut interrupts)).await?;
        return stranded::require_none(&pair, &stranded);
    }
    let mut paused_at = None;
    if progress < Progress::TakenOver {
        paused_at = Box::pin(fenced::hand_over(&mut pair, progress, &topics, &mut interrupts)).await?;
    } else {
        step_done(2, DONE_BEFORE).await;
        step_done(3, DONE_BEFORE).await;
    }
    let finished = Box::pin(async {
        let pause = finish::await_release(&mut pair, &topics, paused_at).await?;
        Box::pin(finish::reverse(&mut pair, &topics, &way_back, pause)).await
    });
    fenced::despite(&mut interrupts, finished).await?;
    stranded::require_none(&pair, &stranded)
}

const DONE_BEFORE: &str = "an earlier command has done this";

fn show_step(number: usize, result: &str, detail: &str) {
    let name = ["check", "fence", "drain", "hand over", "reverse"][number - 1];
    println!("{number} {name:<10} {result:<3} {detail}");
}

async fn step_done(number: usize, detail: &str) {
    show_step(number, "ok", detail);
    output::fields(json!({ "steps_done": number }));
    fault::point("switchover.step", number).await;
}
