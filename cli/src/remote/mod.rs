//! `kagami remote`, and the commands that restore a topic or groups from the cluster's bucket. The cluster makes all
//! previews and checks. A *restore point* records the tiered logs, the metadata and the group offsets of one moment. An
//! *owner* is the id of a cluster's folder in the bucket, and the *sweep* deletes the objects that nothing needs.

mod adopt;
#[cfg(feature = "embedded")]
mod bucket;
mod points;
pub mod restore_groups;
pub mod restore_topic;

use clap::Subcommand;
use cli_support::failure::{self, Failure};
use cli_support::output;
use cli_support::session::Session;
use common::words;
use protocol::restore::Span;

#[derive(Subcommand)]
pub enum RemoteCommand {
    /// List the restore points. With --topic, show which point to take after records were deleted.
    Points(points::Arguments),
    /// Let the sweep delete the unused objects of an earlier owner. A cluster gets a new owner when its controller
    /// quorum is recovered or restored.
    Adopt(adopt::Arguments),
}

pub async fn run(command: RemoteCommand) -> Result<(), Failure> {
    match command {
        RemoteCommand::Points(arguments) => points::run(arguments).await,
        RemoteCommand::Adopt(arguments) => adopt::run(arguments).await,
    }
}

/// The broker's refusal must come before the command gives up.
fn timeout_ms(session: &Session) -> i32 {
    i32::try_from(session.time_left().as_millis() * 9 / 10).unwrap_or(i32::MAX)
}

/// Always with its date, because the points span days.
fn time(unix_ms: i64) -> String {
    words::clock(unix_ms, 0)
}

fn offsets(span: &Span) -> String {
    if span.start < span.end { format!("{} to {}", span.start, span.end - 1) } else { "empty".to_owned() }
}

fn partitions(spans: &[Span]) -> String {
    words::some_of(spans.iter().enumerate().map(|(index, span)| format!("{index} ({})", offsets(span))))
}

/// The protocol has -1 for groups without a coordinator.
fn silent(brokers: &[i32]) -> String {
    let name =
        |id: &i32| if *id < 0 { "partitions without a leader".to_owned() } else { format!("broker {id}") };
    format!("lacks the groups of {}", words::some_of(brokers.iter().map(name)))
}

fn points_command(session: &Session, topic: Option<&str>) -> String {
    let topic = topic.map(|topic| format!(" {}", words::flag("--topic", topic))).unwrap_or_default();
    format!("kagami remote points {}{topic}", session.site().flags())
}

fn restore_command(session: &Session, topic: &str, point: i64) -> String {
    let (topic, new_name) =
        (words::flag("--topic", topic), words::flag("--as", &format!("{topic}-restored")));
    format!("kagami topic restore {} {topic} {new_name} --point {point}", session.site().flags())
}

/// `purpose` is as in "To see the points".
fn advised(refusal: Failure, purpose: &str, command: String) -> Failure {
    failure::and(refusal, &format!("{purpose}, run: {}", output::next(command)))
}
