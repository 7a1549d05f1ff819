//! `kagami mirror history`: who has changed a mirror, when, and with what result, and the reports of failovers.

use clap::Args;
use cli_support::admin::history::{COLUMNS, read_with_reports};
use cli_support::failure::Failure;
use cli_support::mirror::choice::NameArgument;
use cli_support::output;
use cli_support::target::AnyTarget;
use common::metadata::commands::CommandResult;
use kagami_mirror::status::failover_report::shown::reports_in;
use kagami_report::json;

use crate::mirror::failover::{screen, source_at};

/// Show who changed a mirror, when, and with what result. The cluster keeps the newest 1,000 commands.
#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror history --cluster berlin",
    "kagami mirror history --cluster berlin --mirror dr --reports"
))]
pub struct HistoryArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    argument: NameArgument,
    /// Show only this mirror. The name of a deleted mirror works too.
    #[arg(long, value_name = "NAME")]
    mirror: Option<String>,
    /// Also print the reports of failovers and drills.
    #[arg(long)]
    reports: bool,
}

pub async fn run(arguments: HistoryArguments) -> Result<(), Failure> {
    let entries = read_with_reports(
        &mut arguments.target.session()?,
        arguments.argument.name.as_deref().or(arguments.mirror.as_deref()),
    )
    .await?;
    if output::is_json() {
        return output::print_json(
            &entries.iter().map(|entry| json::HistoryEntry::of(&entry.told)).collect(),
        );
    }
    output::print_table(&COLUMNS, entries.iter().map(|entry| entry.cells().into()).collect());
    if entries.iter().any(|entry| &*entry.told.result == CommandResult::Accepted.word()) {
        println!("accepted: the cluster has taken the command, and has not seen its end.");
    }
    for report in reports_in(entries.iter().map(|entry| &entry.told)).filter(|_| arguments.reports) {
        println!("\n{}", screen::report(report, &source_at(report.source_bootstrap.as_deref())));
    }
    for report in entries.iter().filter_map(|entry| entry.report.as_ref()).filter(|_| arguments.reports) {
        println!("\n{report}");
    }
    Ok(())
}
