//! `kagami master-key`: the file of the keys that seal secrets. No command prints a key.

use std::path::PathBuf;

use clap::Subcommand;
use common::security::sealing;
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output;

#[derive(Subcommand)]
pub enum MasterKeyCommand {
    /// Make a key and add it as the last line of a key file. A missing file is created.
    #[command(after_help = examples!(
        "kagami master-key new --file master.keys --dry-run",
        "kagami master-key new --file master.keys",
    ))]
    New {
        /// The key file.
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
        #[arg(long, help = crate::dry_run::HELP)]
        dry_run: bool,
    },
    /// Show the ids of the keys in a key file.
    #[command(after_help = examples!(
        "kagami master-key list --file master.keys",
        "kagami master-key list --file master.keys -o json",
    ))]
    List {
        /// The key file.
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
    },
}

pub fn run(command: &MasterKeyCommand) -> Result<(), Failure> {
    let (file, keys) = match command {
        MasterKeyCommand::New { file, dry_run: false } => (file, sealing::add_key(file).map(Some)),
        MasterKeyCommand::New { file, .. } if matches!(file.try_exists(), Ok(false)) => (file, Ok(None)),
        MasterKeyCommand::New { file, .. } | MasterKeyCommand::List { file } => {
            (file, sealing::read_file(file).map(Some))
        }
    };
    let keys = keys.map_err(|error| Failure::refused(format!("{}: {error}", file.display())))?;
    let ids = keys.iter().flat_map(|keys| keys.ids()).enumerate();
    let rows: Vec<Vec<String>> =
        ids.map(|(index, id)| vec![id.to_string(), role(index == 0).to_owned()]).collect();
    let listed: Value = rows.iter().map(|row| json!({ "id": row[0], "role": row[1] })).collect();
    if matches!(command, MasterKeyCommand::List { .. }) && output::is_json() {
        return output::print_json(&listed);
    }
    output::print_table(&["master-key", "role"], rows);
    output::fields(json!({ "keys": listed }));
    if matches!(command, MasterKeyCommand::New { dry_run: true, .. }) {
        return crate::dry_run::done(&format!("{} would get a new key.", file.display()), Value::Null);
    }
    Ok(())
}

pub fn role(seals: bool) -> &'static str {
    if seals { "seals" } else { "opens" }
}
