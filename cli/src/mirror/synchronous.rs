//! In a synchronous mirror the source waits for the copy before it acknowledges a write. This file tells the operator
//! what a new `mirror.sync.mode` means for producers, and waits until the mirror is in sync.

use cli_support::admin::gather::describe_sync;
use cli_support::failure::Failure;
use cli_support::mirror::alteration::mode_named;
use cli_support::output;
use cli_support::session::Session;
use cli_support::terminal::Progress;
use kagami_report::json::Synchronous;
use kagami_report::status::synchronous::{needs_person, sentences};
use protocol::mirror::synchronous::{SyncMode, SyncState};
use serde_json::json;
use tokio::time::Instant;

use super::pair::pause_since;

/// `automatic_failover` is the value that the same command gives to that key.
pub fn tell_of_mode(session: &Session, value: Option<&str>, automatic_failover: Option<&String>) {
    let wait = output::next(format!("{} --wait", session.site().status_command()));
    let without_copy = match mode_named(value) {
        SyncMode::Strict if automatic_failover.is_some_and(|mode| mode.trim() == "on") => {
            "If a site or the network link is lost, the witness lets one site go on alone after a time-out"
        }
        SyncMode::Strict => "If this cluster or the network link is lost, PRODUCERS AT THE SOURCE WAIT",
        SyncMode::Fallback => {
            "If this cluster or the network link is lost, the source goes on alone after a time-out"
        }
        SyncMode::Off => {
            return println!(
                "A source that waits for this copy stops waiting when it hears of the mode off: {wait}"
            );
        }
    };
    println!(
        "In the synchronous topics of the source, each write and each commit of a transaction waits for this copy.\n\
         {without_copy}.\nThe mode is in force when the mirror is in sync: {wait}"
    );
}

/// For a command whose topics have just become copies. Ends at once for a mirror without the mode.
pub async fn await_in_sync(session: &mut Session, mirror: &str) -> Result<(), Failure> {
    session.renew();
    let (began, mut progress) = (Instant::now(), Progress::begin());
    let mut waits_for = String::new();
    loop {
        match Box::pin(describe_sync(session, mirror)).await {
            Ok(sync) if sync.mode == SyncMode::Off && sync.state == SyncState::Off => return Ok(()),
            Ok(sync) => {
                output::fields(json!({ "sync": Synchronous::of(&sync) }));
                waits_for = sentences(&sync, "the source").join(" ");
                if !needs_person(&sync) {
                    sentences(&sync, "the source").iter().for_each(|line| println!("{line}"));
                    return Ok(());
                }
            }
            Err(failure) if waits_for.is_empty() => waits_for = format!("{failure}."),
            Err(_) => {}
        }
        if session.time_left().is_zero() {
            let wait = output::next(format!("{} --wait", session.site().status_command()));
            return Err(Failure::timed_out(format!(
                "mirror {mirror} copies, but is not known to be in sync. {waits_for} The cluster keeps \
                 trying. To wait longer, run: {wait}"
            )));
        }
        progress.show(&waits_for);
        pause_since(began).await;
    }
}
