//! What the two daemons' `main` have in common: command line, signals, messages to systemd, exit code.
//!
//! The exit code is 0 after SIGTERM or SIGINT, within ten seconds of the end of the wait for a safe stop. The code is 2
//! if a restart cannot help, because the configuration is wrong or a directory is not formatted. Any other failure
//! gives 1. The last line says why.

use std::future::Future;
use std::io::Write as _;
use std::net::UdpSocket;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{CommandFactory, FromArgMatches, Parser};
use sd_notify::NotifyState;
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info, warn};

use crate::config::{ConfigDef, ConfigError, HostPort, Properties, Review, Warning, in_force};
use crate::process::arguments::without_secrets;
use crate::process::node_files::{NodeFiles, NodeFilesError};
use crate::process::safe_stop::{self, StopAnswer};
use crate::process::telemetry::{LogFormat, init_logging, reason};
use crate::process::{descriptors, loaded_files};

pub const SHUTDOWN_DEADLINE: Duration = Duration::from_secs(10);
const READINESS_INTERVAL: Duration = Duration::from_millis(20);
/// Lasts until the next answer of the controller, and through the shutdown that may follow it.
const STOP_EXTENSION_USEC: u32 = 30_000_000;
const NEEDS_OPERATOR: u8 = 2;

/// A server that runs until it is told to stop, or fails.
pub trait Daemon: Sized + Send + Sync {
    /// Of the program, and in its log lines.
    const NAME: &'static str;
    const ABOUT: &'static str;
    type Config: Send;
    type StartError: std::error::Error + Send + Sync + 'static;

    /// The configuration and what is odd about it.
    fn configure(properties: &Properties) -> Result<(Self::Config, Vec<Warning>), ConfigError>;
    fn review(properties: &Properties) -> Review;
    fn keys() -> &'static [ConfigDef];
    /// Reads the files that the configuration names. Binds no port and takes no lock, so the node may be running.
    fn check(config: &Self::Config) -> Result<(), Self::StartError>;
    /// Whether each further start fails too, until a person acts.
    fn needs_operator(error: &Self::StartError) -> bool;
    fn start(config: Self::Config) -> impl Future<Output = Result<Self, Self::StartError>> + Send;
    /// What `/readyz` answers.
    fn readiness(&self) -> Result<(), String>;
    /// Ends when the daemon cannot go on; says why.
    fn failed(&self) -> impl Future<Output = String> + Send;
    /// `controlled.shutdown.wait.ms`.
    fn stop_wait(config: &Self::Config) -> Duration;
    /// Asks the active controller once.
    fn ask_to_stop(&self) -> impl Future<Output = StopAnswer> + Send;
    fn shutdown(self) -> impl Future<Output = ()> + Send;
}

#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(flatten)]
    files: NodeFiles,
    #[arg(long, value_parser = ["text", "json"], default_value = "text")]
    log_format: String,
    /// Print the values in force without secrets, check the directories and keys, and start nothing.
    #[arg(long)]
    check: bool,
}

/// All that is wrong with a node's file, in one line.
#[derive(Debug, thiserror::Error)]
#[error("{}", numbered(.0))]
struct Problems(Vec<String>);

impl Problems {
    fn of(review: &Review) -> Problems {
        Problems(review.problems.iter().map(ToString::to_string).collect())
    }
}

fn numbered(problems: &[String]) -> String {
    if let [only] = problems {
        return only.clone();
    }
    let all = (1..).zip(problems).map(|(number, problem)| format!(" ({number}) {problem}."));
    format!("the configuration has {} problems:{}", problems.len(), String::from_iter(all))
}

/// The whole of a daemon's `main`.
pub fn main<D: Daemon>() -> ExitCode {
    let matches = Arguments::command().name(D::NAME).about(D::ABOUT).try_get_matches();
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => without_secrets(error).exit(),
    };
    init_logging(match arguments.log_format.as_str() {
        "json" => LogFormat::Json,
        _ => LogFormat::Text,
    });
    descriptors::raise_limit();
    match run::<D>(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            error!(event = "daemon.stopped", clean = false, "{} stops: {}", D::NAME, reason(error.as_ref()));
            let needs_operator = error.is::<NodeFilesError>()
                || error.is::<Problems>()
                || error.downcast_ref().is_some_and(D::needs_operator);
            if needs_operator { ExitCode::from(NEEDS_OPERATOR) } else { ExitCode::FAILURE }
        }
    }
}

fn run<D: Daemon>(arguments: &Arguments) -> anyhow::Result<()> {
    let properties = arguments.files.load()?;
    let mut review = D::review(&properties);
    let (config, warnings) = D::configure(&properties).map_err(|problem| {
        review.add(problem);
        Problems::of(&review)
    })?;
    for warning in warnings {
        warn!("{warning}");
    }
    if arguments.check {
        // A reader such as `head` may go away.
        let _ = writeln!(std::io::stdout(), "{}", in_force(D::keys(), &properties));
        check::<D>(&config, &review)?;
        info!("{} is usable", arguments.files.names());
        return Ok(());
    }
    // A node that has worked with such a file must still start after an upgrade.
    for problem in &review.problems {
        warn!("{problem}");
    }
    loaded_files::remember(&arguments.files, D::keys(), &properties);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .thread_name(D::NAME)
        .build()
        .context("cannot start the runtime")?;
    let outcome = runtime.block_on(serve::<D>(config));
    // A task that blocks its thread must not keep the process.
    runtime.shutdown_timeout(Duration::from_millis(100));
    outcome
}

fn check<D: Daemon>(config: &D::Config, review: &Review) -> anyhow::Result<()> {
    let Problems(mut problems) = Problems::of(review);
    problems.extend(review.sockets.iter().filter_map(|(key, address)| foreign_host(key, address)));
    let of_files = D::check(config);
    if problems.is_empty() {
        return Ok(of_files?);
    }
    problems.extend(of_files.err().map(|error| reason(&error)));
    Err(Problems(problems).into())
}

/// Tries a free port of UDP, because the node may be running.
fn foreign_host(key: &str, address: &HostPort) -> Option<String> {
    let host = Some(address.host.as_str()).filter(|host| !host.is_empty())?;
    let why = format!("this machine cannot listen at that host: {}", UdpSocket::bind((host, 0)).err()?);
    Some(ConfigError::invalid(key, &address.to_string(), why).to_string())
}

async fn serve<D: Daemon>(config: D::Config) -> anyhow::Result<()> {
    // Before anything else: a signal during the start is a wish to stop, too.
    let mut terminate = signal(SignalKind::terminate()).context("cannot listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot listen for SIGINT")?;
    let stop_wait = D::stop_wait(&config);
    let server = tokio::select! {
        server = D::start(config) => server?,
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    };
    // A further SIGTERM changes nothing, because supervisors repeat it. SIGINT ends the wait.
    let terminated = async {
        terminate.recv().await;
        info!("SIGTERM: shutting down");
        let keep_alive = |reason: &str| {
            let more = NotifyState::ExtendTimeoutUsec(STOP_EXTENSION_USEC);
            notify(&[NotifyState::Stopping, NotifyState::Status(reason), more]);
        };
        safe_stop::wait(stop_wait, || server.ask_to_stop(), keep_alive).await;
    };
    let failure = tokio::select! {
        () = terminated => None,
        _ = interrupt.recv() => { info!("SIGINT: shutting down"); None }
        failure = server.failed() => Some(failure),
        never = announce(&server) => match never {},
    };
    notify(&[NotifyState::Stopping]);
    if tokio::time::timeout(SHUTDOWN_DEADLINE, server.shutdown()).await.is_err() {
        warn!("shutdown took longer than {SHUTDOWN_DEADLINE:?} and was cut short");
    }
    match failure {
        Some(failure) => Err(anyhow::anyhow!(failure)),
        None => {
            info!(event = "daemon.stopped", clean = true, "{} has ended", D::NAME);
            Ok(())
        }
    }
}

/// Tells systemd what the daemon waits for, and then that the daemon is ready.
async fn announce<D: Daemon>(server: &D) -> std::convert::Infallible {
    let mut told = String::new();
    while let Err(reason) = server.readiness() {
        if reason != told {
            notify(&[NotifyState::Status(&reason)]);
            told = reason;
        }
        tokio::time::sleep(READINESS_INTERVAL).await;
    }
    info!(event = "daemon.ready", "{} is ready", D::NAME);
    notify(&[NotifyState::Ready, NotifyState::Status("")]);
    std::future::pending().await
}

/// Without systemd this does nothing.
fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        warn!(%error, "cannot reach systemd at NOTIFY_SOCKET");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::properties_file;

    #[test]
    fn a_file_that_cannot_be_read_is_named_once() {
        let directory = tempfile::tempdir().unwrap();
        let (missing, broken) = (directory.path().join("missing"), directory.path().join("broken"));
        std::fs::write(&broken, "a=\\u12").unwrap();
        for (file, expected) in [(&missing, "No such file"), (&broken, "line 1")] {
            let message = reason(&properties_file::load(file).unwrap_err());
            let name = format!("cannot read {}", file.display());
            assert!(message.matches(&name).count() == 1 && message.contains(expected), "{message}");
        }
    }
}
