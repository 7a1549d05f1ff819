//! The flags of `kagami mirror switchover`.

use std::time::Duration;

use clap::Args;
use cli_support::mirror::choice::MirrorChoice;
use cli_support::target::{FromTarget, ServerTarget};

use crate::mirror::older::OlderConsent;

#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror switchover --cluster berlin --from paris --dry-run",
    "kagami mirror switchover --cluster berlin --from paris --max-pause 10s --move-clients"
))]
pub struct SwitchoverArguments {
    #[command(flatten)]
    pub target: ServerTarget,
    #[command(flatten)]
    pub source: FromTarget,
    #[command(flatten)]
    pub choice: MirrorChoice,
    /// The longest pause for producers. If the copy has not caught up by then, the source accepts writes again.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = max_pause)]
    pub max_pause: Duration,
    /// For 10 minutes the old source tells its clients to look up their bootstrap address again.
    #[arg(long)]
    pub move_clients: bool,
    /// Confirm that you have stopped all producers. Needed if the mirror cannot fence the source (block its writes),
    /// for example at Apache Kafka with read-only credentials.
    #[arg(long, conflicts_with = "move_clients")]
    pub writers_stopped: bool,
    /// From Apache Kafka: block producers that still run. Their writes fail, and some clients do not notice that. To
    /// Apache Kafka: go on although consumers still run. They can skip or repeat records.
    #[arg(long, conflicts_with_all = ["writers_stopped", "cancel"])]
    pub force: bool,
    /// Cancel an interrupted switchover: the source accepts writes again, and this cluster stays the copy.
    #[arg(long, conflicts_with_all = ["move_clients", "writers_stopped"])]
    pub cancel: bool,
    #[command(flatten)]
    pub older: OlderConsent,
    /// Delete records at the old source even if a broker cannot save them to salvage files first: the older records,
    /// or on the way to Apache Kafka those that Kafka lacks.
    #[arg(long)]
    pub no_salvage: bool,
    /// Apply the revocations of ACLs even if they are most of the ACLs. To Apache Kafka: also delete the records and
    /// groups there that were deleted at the Kagami cluster, shorten retentions, and add ACLs.
    #[arg(long, conflicts_with = "cancel")]
    pub carry_deletions_and_acls: bool,
    /// Apply no deletion and no revocation, and name them. With neither flag, the switchover applies the revocations,
    /// and refuses if a revoked permission or a deleted record would come back.
    #[arg(long, conflicts_with_all = ["carry_deletions_and_acls", "cancel"])]
    pub no_carry_deletions_and_acls: bool,
    /// Switch over although the copy fails the readiness check.
    #[arg(long)]
    pub accept_differences: bool,
    /// Make the checks, show the steps, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
}

fn max_pause(text: &str) -> Result<Duration, String> {
    let pause = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    let allowed = Duration::from_secs(1)..=Duration::from_secs(3_600);
    if allowed.contains(&pause) { Ok(pause) } else { Err("give a time between 1s and 1h".to_owned()) }
}
