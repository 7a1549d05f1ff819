//! remove: the older name of the failover. It asks no question, and waits only with `--wait`.

use clap::Args;
use kagami_mirror::status::failover_report::shown::sentence;
use serde_json::json;
use tokio::time::Instant;

use super::choice::MirrorChoice;
use super::selection::Selection;
use super::wait::wait_until;
use super::{cuts, failover};
use crate::admin::history::{Command, Ended};
use crate::failure::Failure;
use crate::target::AnyTarget;
use crate::{output, words};

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror remove --cluster berlin --mirror dr --all --wait",
    "kagami mirror remove --cluster berlin --mirror dr --topic orders --dry-run"
))]
pub struct RemoveArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// A topic of the mirror, or a regular expression over whole names; may be repeated. A name that exists means
    /// exactly that topic.
    #[arg(long, value_name = "REGEX", num_args = 1.., required_unless_present = "all")]
    topic: Vec<String>,
    /// All topics of the mirror.
    #[arg(long, conflicts_with = "topic")]
    all: bool,
    /// Wait until every partition is writable.
    #[arg(long)]
    wait: bool,
    /// Show what would be missing and what would be cut, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

pub async fn remove(arguments: RemoveArguments) -> Result<(), Failure> {
    let selection = if arguments.all { Selection::all() } else { Selection::lenient(&arguments.topic)? };
    let (mut session, began) = (arguments.target.session()?, Instant::now());
    let mirror = arguments.mirror.name(&mut session).await?;
    let command = Command::new("remove");
    let before = match arguments.dry_run {
        true => failover::preview(&mut session, &mirror, &selection).await?,
        false => failover::begin(&mut session, &mirror, &selection, &command).await?,
    };
    let topics = words::count(before.topics.len(), "topic");
    let value = json!({ "removed": before.topics, "missing": before.missing.as_value() });
    if arguments.dry_run {
        output::fields(json!({ "past_retention": before.past_retention_value() }));
        println!("{}", cuts::lines(&before.rows(&before.source())));
        return output::done(
            &format!("Would remove {topics} from mirror {mirror}. Nothing was changed."),
            value,
        );
    }
    before.missing.lines().iter().for_each(|line| println!("{line}"));
    if let Some(row) = before.patterns_row(&before.source()) {
        println!("{}", cuts::lines(&[row]));
    }
    if arguments.wait {
        let waited =
            wait_until(&mut session, &mirror, &before.topics, before.wanted(), output::is_json()).await;
        let ended = if waited.is_ok() { Ended::Done } else { Ended::TimedOut };
        command.ended(&mut session, &mirror, ended, began.elapsed(), &sentence(&before.report())).await;
        waited?;
    }
    output::done(&format!("Removed {topics} from mirror {mirror}."), value)
}
