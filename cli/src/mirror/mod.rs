//! `kagami mirror`: the subcommands (*verbs*) that create mirrors, add topics, show their state, and move production.
//!
//! A *mirror* keeps read-only *copies* of a *source* cluster's topics. A *failover* makes them writable, and a *drill*
//! is a failover for a test. A *failback* makes the old source the copy, in a *reverse mirror*. A *switchover* swaps
//! the roles without loss. Each of these is a *change of sides*, which the cluster stores and finishes as an
//! *operation*. A *cut* truncates a log, a *release* makes a partition writable, and a *fence* makes a source refuse
//! writes. A *round* is one pass of copying group offsets or ACLs. *Patterns* choose the topics to copy. A *consent* is
//! a flag or an answer that accepts a loss of records.

mod acls;
mod add;
pub mod apply;
mod change;
pub mod clients;
pub mod create;
pub mod cuts;
mod describe;
mod drill;
pub mod exclusion;
pub mod failover;
mod group_offsets;
mod history;
pub mod history_order;
pub mod missing;
mod older;
mod pair;
pub mod pause;
mod plan;
mod preflight;
mod preview;
pub mod purposes;
pub mod rejoin;
mod results;
mod resumption;
mod reverse;
mod round_trip;
mod several;
mod swapped;
pub mod switchover;
mod synchronous;
mod unsync;
mod wait;

use clap::Subcommand;
use cli_support::failure::Failure;
use cli_support::target::AnyTarget;

#[derive(Subcommand)]
pub enum MirrorCommand {
    /// Check a source cluster, and create a mirror that copies from it.
    Create(create::CreateArguments),
    /// Change a mirror's configs: rotate a password, correct an address.
    Alter(change::AlterArguments),
    /// Start copying topics from the source.
    Add(add::AddArguments),
    /// Create and alter the mirrors that a TOML file describes. Other mirrors and configs stay as they are.
    Apply(apply::ApplyArguments),
    /// Stop copying, and make the topics writable at this cluster. --undo reverses a failover.
    Failover(failover::verb::FailoverArguments),
    /// After a failover, make the old source a copy of the cluster that took over. Run it against the old source.
    /// Records that only the old source has are saved to salvage files and truncated. If the old source is Apache
    /// Kafka, the other cluster pushes its records to Kafka, and nothing is truncated.
    Failback(rejoin::failback::FailbackArguments),
    /// After a failover between two other clusters, let a mirror copy from the cluster that took over. The copies keep
    /// the records that both clusters have. Records that only this cluster has are saved to salvage files and
    /// truncated.
    ChangeSource(rejoin::change_source::ChangeSourceArguments),
    Drill(drill::DrillArguments),
    Pause(pause::PauseArguments),
    Resume(pause::ResumeArguments),
    History(history::HistoryArguments),
    /// Delete a mirror after all its topics were failed over. The topics and their records stay.
    Delete(change::DeleteArguments),
    /// Move production to this cluster while the source is running. The source becomes the copy, and no acknowledged
    /// record is lost.
    Switchover(pair::SwitchoverArguments),
    /// Make a source production again after the other cluster was lost. This lifts the fence of a switchover (the block
    /// on its writes), or overrules the notice of a failover.
    Unfence(switchover::UnfenceArguments),
    /// Let the source of a synchronous mirror acknowledge writes without waiting for a copy that is lost. Run it
    /// against the source.
    Unsync(unsync::UnsyncArguments),
    Verify(crate::verify::VerifyCommand),
    /// List the mirrors.
    #[command(after_help = examples!(
        "kagami mirror list --cluster berlin",
        "kagami mirror list --bootstrap-server berlin-1:9092 -o json",
    ))]
    List {
        #[command(flatten)]
        target: AnyTarget,
    },
    /// Show the state, the offsets and the lag of each mirrored partition.
    #[command(after_help = examples!(
        "kagami mirror describe --cluster berlin",
        "kagami mirror describe dr --cluster berlin --topic 'orders-.*' --watch",
    ))]
    Describe {
        #[command(flatten)]
        target: AnyTarget,
        /// The mirror. All mirrors when absent.
        name: Option<String>,
        /// The same as NAME.
        #[arg(long, conflicts_with = "name")]
        mirror: Option<String>,
        /// A topic, or a regular expression over whole topic names.
        #[arg(long, value_name = "REGEX")]
        topic: Option<String>,
        /// Repeat every second until interrupted.
        #[arg(long)]
        watch: bool,
    },
}

pub async fn run(command: MirrorCommand) -> Result<(), Failure> {
    match command {
        MirrorCommand::Drill(arguments) => Box::pin(drill::run(arguments)).await,
        MirrorCommand::Pause(arguments) => pause::run_pause(arguments).await,
        MirrorCommand::Resume(arguments) => pause::run_resume(arguments).await,
        MirrorCommand::History(arguments) => history::run(arguments).await,
        MirrorCommand::Create(arguments) => create::run(arguments).await,
        MirrorCommand::Alter(arguments) => change::alter(arguments).await,
        MirrorCommand::Add(arguments) => add::run(arguments).await,
        MirrorCommand::Apply(arguments) => apply::run(arguments).await,
        MirrorCommand::Verify(command) => crate::verify::run(command).await,
        MirrorCommand::Delete(arguments) => change::delete(arguments).await,
        MirrorCommand::Failover(arguments) => Box::pin(failover::verb::run(arguments)).await,
        MirrorCommand::Failback(arguments) => Box::pin(rejoin::failback::run(arguments)).await,
        MirrorCommand::ChangeSource(arguments) => Box::pin(rejoin::change_source::run(arguments)).await,
        MirrorCommand::Switchover(arguments) => Box::pin(switchover::switchover(arguments)).await,
        MirrorCommand::Unfence(arguments) => Box::pin(switchover::unfence(arguments)).await,
        MirrorCommand::Unsync(arguments) => Box::pin(unsync::run(arguments)).await,
        MirrorCommand::List { target } => describe::list(target).await,
        MirrorCommand::Describe { target, name, mirror, topic, watch } => {
            describe::describe(target, name.or(mirror), topic, watch).await
        }
    }
}
