//! `kagami storage`: ids, formatting of log directories before the first start, and copies that become clusters of
//! their own.

mod first_users;
#[cfg(feature = "embedded")]
mod separate;

use std::path::PathBuf;

use clap::Subcommand;
use uuid::Uuid;

use crate::failure::Failure;

#[derive(Subcommand)]
pub enum StorageCommand {
    /// Print a new cluster id.
    RandomUuid,
    /// Write meta.properties into each of a node's log directories.
    Format {
        /// The node's properties file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The cluster id, the same for all nodes; make one with `kagami storage random-uuid`.
        #[arg(long, value_name = "ID", allow_hyphen_values = true)]
        cluster_id: String,
        /// Leave directories alone that are formatted already.
        #[arg(long)]
        ignore_formatted: bool,
        #[command(flatten)]
        users: first_users::FirstUsers,
    },
    #[cfg(feature = "embedded")]
    /// Make a copy of a cluster a cluster of its own, one stopped node at a time: one controller, then the brokers.
    /// Without --confirm it shows what would change.
    Separate {
        /// The properties file of the copy, with log directories and addresses of its own.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// The cluster id of the copy, the same for all its nodes; make one with `kagami storage random-uuid`.
        #[arg(long, value_name = "ID", allow_hyphen_values = true)]
        cluster_id: String,
        /// Do it.
        #[arg(long)]
        confirm: bool,
    },
}

pub async fn run(command: StorageCommand) -> Result<(), Failure> {
    match command {
        StorageCommand::RandomUuid => {
            println!("{}", random_uuid());
            Ok(())
        }
        StorageCommand::Format { config, cluster_id, ignore_formatted, users } => {
            let stored = users.store(&config, &cluster_id)?;
            let formatted = common::process::storage::format_node(&config, &cluster_id, ignore_formatted)
                .map_err(|error| Failure::refused(error.to_string()))?;
            for line in formatted.into_iter().chain(stored) {
                println!("{line}");
            }
            Ok(())
        }
        #[cfg(feature = "embedded")]
        StorageCommand::Separate { config, cluster_id, confirm } => {
            separate::run(&config, &cluster_id, confirm).await
        }
    }
}

/// A random id that never begins with `-`, which tools would take for a flag.
pub fn random_uuid() -> String {
    loop {
        let id = common::ids::TopicId(Uuid::new_v4()).to_string();
        if !id.starts_with('-') {
            return id;
        }
    }
}
