//! Ctrl-C ends the watching, not the work: the command says what goes on, and ends with exit code 130.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::failure::Failure;
use crate::output;

struct Reaction {
    last_line: Option<String>,
    verb: Option<mpsc::Sender<()>>,
}

static REACTION: Mutex<Reaction> = Mutex::new(Reaction { last_line: None, verb: None });

static VERB_TAKES_SIGTERM: AtomicBool = AtomicBool::new(false);
/// What a shell reports of a process that SIGTERM has ended.
const TERMINATED: i32 = 143;

fn reaction() -> MutexGuard<'static, Reaction> {
    REACTION.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Listens in a task of its own, so that Ctrl-C also ends a verb that waits for a disk.
pub fn listen() -> Result<(), Failure> {
    let mut signals = listen_for(SignalKind::interrupt())?;
    #[allow(clippy::disallowed_methods, reason = "the task lives as long as the process")]
    tokio::spawn(async move {
        while signals.recv().await.is_some() {
            react();
        }
    });
    // The kernel does not end the first process of a container at SIGTERM, as it ends every other process.
    if std::process::id() == 1 {
        let mut terminate = listen_for(SignalKind::terminate())?;
        #[allow(clippy::disallowed_methods, reason = "the task lives as long as the process")]
        tokio::spawn(async move {
            if terminate.recv().await.is_some() && !VERB_TAKES_SIGTERM.load(SeqCst) {
                std::process::exit(TERMINATED);
            }
        });
    }
    Ok(())
}

fn listen_for(kind: SignalKind) -> Result<Signal, Failure> {
    signal(kind).map_err(|error| Failure::refused(format!("cannot listen for signals: {error}")))
}

/// For a verb that runs nodes, and must stop them.
pub fn take_over_sigterm() -> Result<Signal, Failure> {
    let terminate = listen_for(SignalKind::terminate())?;
    VERB_TAKES_SIGTERM.store(true, SeqCst);
    Ok(terminate)
}

fn react() {
    let reaction = reaction();
    if let Some(verb) = reaction.verb.as_ref().filter(|verb| !verb.is_closed()) {
        // If the queue is full, the verb will hear of the Ctrl-C before this one.
        let _ = verb.try_send(());
        return;
    }
    let line =
        reaction.last_line.as_deref().unwrap_or("interrupted. What the cluster has accepted stays in force");
    std::process::exit(output::finish(Err(Failure::Interrupted(line.to_owned()))).into());
}

/// What the command says if Ctrl-C comes from now on.
pub fn last_line(line: String) {
    reaction().last_line = Some(line);
}

/// While this value lives, Ctrl-C does not end the command.
pub struct Interrupts(mpsc::Receiver<()>);

/// For a verb that has something to do before it ends.
pub fn take_over() -> Interrupts {
    let (sender, receiver) = mpsc::channel(1);
    reaction().verb = Some(sender);
    Interrupts(receiver)
}

impl Interrupts {
    /// Ends at the next Ctrl-C, or at once if a Ctrl-C has come since the last call.
    pub async fn pressed(&mut self) {
        if self.0.recv().await.is_none() {
            std::future::pending::<()>().await;
        }
    }
}
