//! `kagami quorum`: the leader and the members of the controller quorum, and the permanent removal of brokers.

mod backup;
mod change;
pub mod describe;
mod preview;
#[cfg(feature = "embedded")]
mod recover;
mod sealed;
mod shrink;
pub mod upgrade;

use clap::{Args, Subcommand};
use cli_support::failure::Failure;
use cli_support::target::AnyTarget;
use cli_support::terminal::Consent;

#[derive(Subcommand)]
pub enum QuorumCommand {
    /// Show the leader, the epoch, the voters and the observers of the quorum.
    #[command(after_help = examples!(
        "kagami quorum describe --cluster berlin",
        "kagami quorum describe --bootstrap-controller berlin-c1:9093",
    ))]
    Describe {
        #[command(flatten)]
        target: AnyTarget,
    },
    /// Add a running controller to the voters. It must already be an observer of the quorum.
    #[command(after_help = examples!(
        "kagami quorum add --cluster berlin --node-id 104 --dry-run",
        "kagami quorum add --bootstrap-controller berlin-c1:9093 --node-id 104",
    ))]
    Add {
        #[command(flatten)]
        controller: Controller,
        #[command(flatten)]
        target: AnyTarget,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    /// Take a voter out of the quorum, or an observer that has stopped.
    #[command(after_help = examples!(
        "kagami quorum remove --cluster berlin --node-id 103 --dry-run",
        "kagami quorum remove --bootstrap-controller berlin-c1:9093 --node-id 103",
    ))]
    Remove {
        #[command(flatten)]
        controller: Controller,
        #[command(flatten)]
        target: AnyTarget,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    /// Hand the leadership to a voter.
    #[command(after_help = examples!(
        "kagami quorum transfer-leader --cluster berlin --node-id 102 --dry-run",
        "kagami quorum transfer-leader --bootstrap-controller berlin-c1:9093 --node-id 102",
    ))]
    TransferLeader {
        /// The voter that becomes the leader.
        #[arg(long, value_name = "ID")]
        node_id: i32,
        #[command(flatten)]
        target: AnyTarget,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    #[cfg(feature = "embedded")]
    /// Recover after a majority of the voters is lost for good: make the survivor with the newest metadata the only
    /// voter.
    ///
    /// Stop that controller, and run the command on its machine. Without --confirm it writes nothing, and shows what
    /// the controller has and what would be given up.
    Recover(recover::RecoverArgs),
    /// Raise the feature levels after all nodes run the new version. You cannot downgrade a node afterwards.
    Upgrade(upgrade::UpgradeArgs),
    /// Write the cluster's metadata to a file. Secrets stay encrypted.
    Backup(backup::BackupArgs),
    /// Remove a broker from the cluster for good, and revoke its keys. A broker without a certificate must be stopped.
    #[command(after_help = examples!(
        "kagami quorum unregister-broker --cluster berlin --node-id 3 --dry-run",
        "kagami quorum unregister-broker --bootstrap-controller berlin-c1:9093 --node-id 3",
    ))]
    UnregisterBroker {
        /// The broker's node.id.
        #[arg(long, value_name = "ID")]
        node_id: i32,
        #[command(flatten)]
        target: AnyTarget,
        #[command(flatten)]
        consent: Consent,
    },
    /// Check that the cluster can do without all other nodes. Exit code 1 if one of them has records or votes.
    CheckShrink(shrink::ShrinkArgs),
}

/// Which one of the controllers.
#[derive(Args, Clone, Debug)]
pub struct Controller {
    /// The controller's node.id.
    #[arg(long, value_name = "ID")]
    node_id: i32,
    /// The id of the controller's log directory. Needed only if the node id is ambiguous.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    directory_id: Option<String>,
}

pub async fn run(command: QuorumCommand) -> Result<(), Failure> {
    match command {
        QuorumCommand::Describe { target } => describe::run(target).await,
        QuorumCommand::Add { controller, target, dry_run } => change::add(controller, target, dry_run).await,
        QuorumCommand::Remove { controller, target, dry_run } => {
            change::remove(controller, target, dry_run).await
        }
        QuorumCommand::TransferLeader { node_id, target, dry_run } => {
            change::transfer(node_id, target, dry_run).await
        }
        #[cfg(feature = "embedded")]
        QuorumCommand::Recover(arguments) => recover::run(arguments).await,
        QuorumCommand::Upgrade(arguments) => upgrade::run(arguments).await,
        QuorumCommand::Backup(arguments) => backup::run(arguments).await,
        QuorumCommand::UnregisterBroker { node_id, target, consent } => {
            Box::pin(change::unregister(node_id, target, consent)).await
        }
        QuorumCommand::CheckShrink(arguments) => Box::pin(shrink::check(arguments)).await,
    }
}
