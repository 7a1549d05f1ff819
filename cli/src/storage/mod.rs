//! `kagami storage`: ids, formatting of log directories before the first start, and copies that become clusters of
//! their own.

#[cfg(feature = "embedded")]
pub mod rebuild;
#[cfg(feature = "embedded")]
pub mod restore;
#[cfg(feature = "embedded")]
mod separate;

use clap::Subcommand;
use cli_support::failure::Failure;
use cli_support::identities::random_uuid;
use cli_support::{first_users, output};
use common::config::Properties;
use common::config::broker::node_id_and_log_dirs;
use common::process::node_files::NodeFiles;
use common::process::storage::{self, FormatError, Formatted};
use serde_json::json;

#[derive(Subcommand)]
pub enum StorageCommand {
    /// Print a new cluster id.
    #[command(after_help = examples!("kagami storage random-uuid", "kagami storage random-uuid -o json"))]
    RandomUuid,
    /// Write meta.properties into each of a node's log directories.
    #[command(after_help = examples!(
        "kagami storage format --config broker.properties --cluster-id q1Sh-9_ISia_zwGINzRvyQ --dry-run",
        "kagami storage format --config controller.properties --cluster-id q1Sh-9_ISia_zwGINzRvyQ",
    ))]
    #[command(group = clap::ArgGroup::new("identity").required(true))]
    Format {
        #[command(flatten)]
        files: NodeFiles,
        /// The cluster id, the same for all nodes; make one with `kagami storage random-uuid`.
        #[arg(long, value_name = "ID", allow_hyphen_values = true, group = "identity")]
        cluster_id: Option<String>,
        #[cfg(feature = "embedded")]
        #[command(flatten)]
        restore: restore::Restore,
        #[cfg(feature = "embedded")]
        #[command(flatten)]
        rebuild: rebuild::Rebuild,
        /// Leave directories alone that are formatted already.
        #[arg(long)]
        ignore_formatted: bool,
        #[command(flatten)]
        users: first_users::FirstUsers,
        #[arg(long, help = cli_support::dry_run::HELP)]
        dry_run: bool,
    },
    #[cfg(feature = "embedded")]
    /// Turn copied data directories into an independent cluster. Run it on each stopped node: first one controller,
    /// then the brokers. Without --confirm it only shows what would change.
    #[command(after_help = examples!(
        "kagami storage separate --config copy.properties --cluster-id q1Sh-9_ISia_zwGINzRvyQ --dry-run",
        "kagami storage separate --config copy.properties --cluster-id q1Sh-9_ISia_zwGINzRvyQ --confirm",
    ))]
    Separate {
        #[command(flatten)]
        files: NodeFiles,
        /// The cluster id of the copy, the same for all its nodes; make one with `kagami storage random-uuid`.
        #[arg(long, value_name = "ID", allow_hyphen_values = true)]
        cluster_id: String,
        /// Make the change.
        #[arg(long)]
        confirm: bool,
        /// Write nothing, also with --confirm.
        #[arg(long)]
        dry_run: bool,
    },
}

pub async fn run(command: StorageCommand) -> Result<(), Failure> {
    match command {
        StorageCommand::RandomUuid => {
            let id = random_uuid();
            output::done(&id, json!({ "cluster_id": id }))
        }
        #[cfg(feature = "embedded")]
        StorageCommand::Format { files, restore, rebuild, users, dry_run, .. } if rebuild.is_asked() => {
            Box::pin(rebuild.run(&load(&files)?, &restore, users, dry_run)).await
        }
        #[cfg(feature = "embedded")]
        StorageCommand::Format { files, cluster_id: None, restore, dry_run, .. } => {
            restore.run(&load(&files)?, dry_run).await
        }
        StorageCommand::Format { files, cluster_id, ignore_formatted, users, dry_run, .. } => {
            let cluster_id = cluster_id.ok_or_else(|| Failure::usage("give --cluster-id"))?;
            let config = load(&files)?;
            let stored = users.store(&config, &cluster_id, dry_run)?;
            let format = if dry_run { would_format } else { storage::format_node };
            let mut lines = format(&config, &cluster_id, ignore_formatted)
                .map_err(|error| Failure::refused(error.to_string()))?;
            lines.extend(stored);
            let tell = if dry_run { cli_support::dry_run::done } else { output::done };
            tell(&lines.join("\n"), json!({ "cluster_id": cluster_id, "steps": lines }))
        }
        #[cfg(feature = "embedded")]
        StorageCommand::Separate { files, cluster_id, confirm, dry_run } => {
            output::fields(json!({ "cluster_id": cluster_id }));
            separate::run(&load(&files)?, &cluster_id, confirm && !dry_run).await
        }
    }
}

pub fn load(files: &NodeFiles) -> Result<Properties, Failure> {
    files.load().map_err(|error| Failure::refused(error.to_string()))
}

fn would_format(
    config: &Properties,
    cluster_id: &str,
    ignore_formatted: bool,
) -> Result<Vec<String>, FormatError> {
    let (node_id, directories) = node_id_and_log_dirs(config)?;
    let line = |planned| match planned {
        Formatted::New(directory, _) => {
            format!("{} would be formatted for node {node_id}.", directory.display())
        }
        Formatted::Before(directory, _) => format!("{} is already formatted.", directory.display()),
    };
    Ok(storage::plan_format(&directories, cluster_id, node_id, ignore_formatted)?
        .into_iter()
        .map(line)
        .collect())
}
