//! `kagami backup`: a backup of Apache Kafka in a bucket (ADR 172), which `run` writes (ADR 171).
//!
//! A *restore point* is the backup of one moment. `list` and `check` only read the `store`, so they need no cluster.
//! Both walk through the `history` of the points, which shows the *incidents*: topics that were wiped or deleted.
//!
//! The invariant: `check` finds losses with the code of `kagami restore`, so the two cannot disagree about a point.

pub mod allocator;
mod check;
mod history;
mod list;
mod run;
mod store;
pub mod unit_file;

use clap::Subcommand;

use crate::failure::Failure;

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Back Kafka up to a store, continuously or once: records, group offsets, configs, ACLs and quotas.
    Run(run::Arguments),
    /// Show what you can restore, and as of when: the restore points, their topics, and wiped or deleted topics.
    List(list::Arguments),
    /// Check that the newest restore point is recent and has all its objects. Exit code 1 if not.
    Check(check::Arguments),
}

pub async fn run(command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Run(arguments) => Box::pin(run::run(arguments)).await,
        BackupCommand::List(arguments) => Box::pin(list::run(arguments)).await,
        BackupCommand::Check(arguments) => Box::pin(check::run(arguments)).await,
    }
}
