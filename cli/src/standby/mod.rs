//! `kagami standby`: from one file to a secured standby for Apache Kafka.
//!
//! A standby needs keys, certificates, users, ACLs and node configs that all agree. So the operator edits one TOML
//! file, and the rest is derived from it, into the standby's *folder*. A *trial* runs the nodes on this machine.
//!
//! `init` surveys Kafka and writes the `file`, which `mistakes` checks. `render` makes the folder from `nodes`,
//! `configs`, `keys`, and `machines` or `helm`. `up` runs the trial, and `connect` creates the users, ACLs and mirrors.
//! `apply` brings real machines in line with the file.
//!
//! The invariant: `render`, `connect` and `apply` can be repeated. They do only what is missing, and keep the keys.

mod apply;
mod authentication;
mod changes;
pub mod configs;
mod connect;
mod file;
pub mod folder;
mod helm;
mod init;
mod kafka;
mod keys;
mod listeners;
mod machines;
mod mistakes;
mod nodes;
mod processes;
mod render;
mod up;

use clap::Subcommand;
use cli_support::failure::Failure;

#[derive(Subcommand)]
pub enum StandbyCommand {
    /// Look at Kafka, and write the file that describes a standby for it. Kafka is only read.
    Init(init::InitArguments),
    /// Write the keys and a folder for each node, or the values and Secrets for Helm. A second run keeps the keys.
    Render(render::RenderArguments),
    /// Run the standby's nodes on this machine, as the separate cluster NAME-trial.
    Up(up::UpArguments),
    /// Create the mirror's user and ACLs at Kafka, and the users and mirrors at the standby. Safe to repeat.
    Connect(connect::ConnectArguments),
    /// Make the machines, the cluster and Kafka follow the file: render, install, restart and connect. Safe to repeat.
    Apply(apply::ApplyArguments),
}

pub async fn run(command: StandbyCommand) -> Result<(), Failure> {
    match command {
        StandbyCommand::Init(arguments) => Box::pin(init::run(arguments)).await,
        StandbyCommand::Render(arguments) => render::run(&arguments),
        StandbyCommand::Up(arguments) => Box::pin(up::run(arguments)).await,
        StandbyCommand::Connect(arguments) => Box::pin(connect::run(arguments)).await,
        StandbyCommand::Apply(arguments) => Box::pin(apply::run(arguments)).await,
    }
}

/// For the fuzzer. An error begins with its line.
pub fn check_standby_file(text: &str) -> Result<(), String> {
    file::Standby::parse(text).map(drop)
}
