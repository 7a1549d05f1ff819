//! `kagami master-key`: the file of the keys that seal secrets. No command prints a key.

use std::path::PathBuf;

use clap::Subcommand;
use common::security::sealing;

use crate::failure::Failure;
use crate::output;

#[derive(Subcommand)]
pub enum MasterKeyCommand {
    /// Make a key and add it as the last line of a key file. A missing file is created.
    New {
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
    },
    /// Show the ids of the keys in a key file.
    List {
        #[arg(long, value_name = "FILE")]
        file: PathBuf,
    },
}

pub fn run(command: &MasterKeyCommand) -> Result<(), Failure> {
    let (file, keys) = match command {
        MasterKeyCommand::New { file } => (file, sealing::add_key(file)),
        MasterKeyCommand::List { file } => (file, sealing::read_file(file)),
    };
    let keys = keys.map_err(|error| Failure::refused(format!("{}: {error}", file.display())))?;
    let rows = keys.ids().enumerate().map(|(index, id)| vec![id.to_string(), role(index == 0).to_owned()]);
    output::print_table(&["master-key", "role"], rows.collect());
    Ok(())
}

pub fn role(seals: bool) -> &'static str {
    if seals { "seals" } else { "opens" }
}
