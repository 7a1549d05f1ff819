//! `kagami standby`: from one file to a secured standby for Apache Kafka.

mod file;
mod folder;

use clap::Subcommand;

use crate::failure::Failure;

#[derive(Subcommand)]
pub enum StandbyCommand {}

pub async fn run(command: StandbyCommand) -> Result<(), Failure> {
    match command {}
}
