//! `kagami standby`: from one file to a secured standby for Apache Kafka.

mod connect;
mod file;
mod folder;
mod init;
mod kafka;

use clap::Subcommand;

use crate::failure::Failure;

#[derive(Subcommand)]
pub enum StandbyCommand {
    /// Look at Kafka, and write the file that describes a standby for it. Kafka is only read.
    Init(init::InitArguments),
    /// Create the mirror's user and ACLs at Kafka, and the users and mirrors at the standby. Safe to repeat.
    Connect(connect::ConnectArguments),
}

pub async fn run(command: StandbyCommand) -> Result<(), Failure> {
    match command {
        StandbyCommand::Init(arguments) => Box::pin(init::run(arguments)).await,
        StandbyCommand::Connect(arguments) => Box::pin(connect::run(arguments)).await,
    }
}
