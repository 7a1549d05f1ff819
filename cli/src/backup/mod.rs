//! `kagami backup`: a backup of Apache Kafka in a bucket (ADR 172), which `run` writes (ADR 171).
//!
//! A *restore point* is the backup of one moment. `list`, `check`, `dump` and `accept` need only the `store`.
//! `reading` walks through the `history` of the points, and reads the `acceptances`. The `judge` then tells the
//! *incidents*: topics that were wiped or deleted. `run` holds their records until `accept` gives them up (ADR 176).
//!
//! The invariant: `check`, `run` and `kagami restore` have one judge, so they cannot disagree about a backup.

mod accept;
pub mod acceptances;
pub mod allocator;
mod check;
mod dump;
pub mod history;
pub mod judge;
mod list;
pub mod reading;
mod run;
pub mod store;
pub mod timeline;
pub mod unit_file;

use clap::Subcommand;

pub use self::run::{has_stopped, set_aside_by_name};
use crate::failure::Failure;

/// Only a backup of `kagami backup run` has a mirror of this name.
const MIRROR: &str = "backup-run";

#[derive(Subcommand)]
pub enum BackupCommand {
    /// Back Kafka up to a store, continuously or once: records, group offsets, configs, ACLs and quotas.
    Run(run::Arguments),
    /// Show what you can restore, and as of when: the restore points, their topics, and wiped or deleted topics.
    List(list::Arguments),
    /// Check that the newest restore point is recent and has all its objects. Exit code 1 if not.
    Check(check::Arguments),
    /// Print the records, group offsets, ACLs, quotas or topic configs of a backup as JSON lines.
    Dump(dump::Arguments),
    /// Give up the records of a wiped or deleted topic, or of a lost object. The backup then deletes them.
    Accept(accept::Arguments),
}

pub async fn run(command: BackupCommand) -> Result<(), Failure> {
    match command {
        BackupCommand::Run(arguments) => Box::pin(run::run(arguments)).await,
        BackupCommand::List(arguments) => Box::pin(list::run(arguments)).await,
        BackupCommand::Check(arguments) => Box::pin(check::run(arguments)).await,
        BackupCommand::Dump(arguments) => Box::pin(dump::run(arguments)).await,
        BackupCommand::Accept(arguments) => Box::pin(accept::run(arguments)).await,
    }
}
