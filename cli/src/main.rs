//! `kagami`: the operator's command.
//!
//! Exit codes: 0 done; 1 the cluster refused, or a check failed; 2 wrong usage; 3 time-out.

// Tests start tasks as they like: the names and owners of clippy.toml are for the daemons.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

// In place of the standard library's, which panic when a reader such as `head` has gone away. They stand before
// the modules, so that every module uses them.
#[cfg(feature = "embedded")]
macro_rules! print {
    ($($text:tt)*) => { $crate::output::write(format_args!($($text)*)) };
}
macro_rules! println {
    () => { $crate::output::write(format_args!("\n")) };
    ($($text:tt)*) => { $crate::output::write(format_args!("{}\n", format_args!($($text)*))) };
}
macro_rules! eprint {
    ($($text:tt)*) => { $crate::output::write_error(format_args!($($text)*)) };
}
macro_rules! eprintln {
    ($($text:tt)*) => { $crate::output::write_error(format_args!("{}\n", format_args!($($text)*))) };
}

mod acl;
mod certificate;
mod command_config;
#[cfg(feature = "embedded")]
mod demo;
#[cfg(feature = "embedded")]
mod dev;
#[cfg(feature = "embedded")]
mod embedded;
mod failure;
mod master_key;
mod mirror;
mod output;
mod quorum;
mod session;
mod storage;
mod target;
mod topic;
mod verify;

use clap::{Parser, Subcommand};

use crate::failure::Failure;

#[derive(Parser)]
#[command(
    name = "kagami",
    version,
    about = "Kafka-protocol brokers with cluster mirroring: the operator's command"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Ids and formatting of log directories.
    #[command(subcommand)]
    Storage(storage::StorageCommand),
    /// Create mirrors, add topics to them, fail over.
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// Compare the bytes of a mirror with its source.
    Verify(verify::VerifyCommand),
    /// The controller quorum.
    #[command(subcommand)]
    Quorum(quorum::QuorumCommand),
    /// The keys that seal passwords in the metadata log.
    #[command(subcommand)]
    MasterKey(master_key::MasterKeyCommand),
    /// Make a certificate authority, and certificates for nodes and clients.
    #[command(subcommand)]
    Certificate(certificate::CertificateCommand),
    /// What each client may do.
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// Topics.
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    #[cfg(feature = "embedded")]
    /// A cluster in this process, for trying things out.
    Dev(dev::DevCommand),
    #[cfg(feature = "embedded")]
    /// Two clusters in this process: mirror, lose the source, fail over, compare.
    Demo(demo::DemoCommand),
}

fn main() -> std::process::ExitCode {
    let cli = Cli::parse();
    match run(cli.command).and_then(|()| output::check()) {
        Ok(()) => std::process::ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("kagami: {failure}");
            std::process::ExitCode::from(failure.exit_code())
        }
    }
}

fn run(command: Command) -> Result<(), Failure> {
    #[cfg(feature = "embedded")]
    if matches!(command, Command::Dev(_) | Command::Demo(_)) {
        common::process::descriptors::raise_limit();
    }
    #[cfg(feature = "embedded")]
    let is_daemon = matches!(command, Command::Dev(_));
    #[cfg(not(feature = "embedded"))]
    let is_daemon = false;
    // The embedded daemons log as they do alone; a demo's own lines are enough unless logs are asked for.
    if is_daemon || std::env::var_os("RUST_LOG").is_some() {
        common::process::telemetry::init_logging(common::process::telemetry::LogFormat::Text);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .map_err(|error| Failure::refused(format!("cannot start: {error}")))?;
    runtime.block_on(async {
        match command {
            Command::Storage(command) => storage::run(command).await,
            Command::Mirror(command) => mirror::run(command).await,
            Command::Verify(command) => verify::run(command).await,
            Command::Quorum(command) => quorum::run(command).await,
            Command::MasterKey(command) => master_key::run(&command),
            Command::Certificate(command) => certificate::run(command),
            Command::Acl(command) => acl::run(command).await,
            Command::Topic(command) => topic::run(command).await,
            #[cfg(feature = "embedded")]
            Command::Dev(command) => dev::run(command).await,
            #[cfg(feature = "embedded")]
            Command::Demo(command) => demo::run(command).await,
        }
    })
}
