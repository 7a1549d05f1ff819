//! Questions and progress. Both go to standard error, so that standard output holds only results.

use std::io::{BufRead, IsTerminal, Read, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use clap::Args;
use common::process::concurrent::spawn_blocking;

use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::stakes::AtStake;

const LONGEST_ANSWER: u64 = 4096;
/// A longer line would wrap on a small terminal, and then it cannot be drawn again.
const PROGRESS_COLUMNS: usize = 79;
const CLEAR_LINE: &str = "\r\x1b[K";

static SHOWS_PROGRESS: AtomicBool = AtomicBool::new(false);

// The flags of a verb that asks before it acts.
#[derive(Args, Clone, Copy, Debug, Default)]
pub struct Consent {
    /// Make the same checks, show what would happen, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub yes: bool,
}

impl Consent {
    pub fn will_ask(&self) -> bool {
        !self.yes && !self.dry_run && is_attended()
    }

    /// A person must type `name`. A script goes on, because it must not hang. `what` is "the mirror's name".
    ///
    /// The cluster can change while the question is open. So after the answer `look_again` replaces `shown`, and the
    /// command refuses if more is at stake than before. The verb must act on the look that this function returns.
    pub async fn ask<T: AtStake>(
        &self,
        session: &mut Session,
        (what, name): (&str, &str),
        shown: T,
        look_again: impl AsyncFnOnce(&mut Session, T) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if !self.will_ask() {
            return Ok(shown);
        }
        output::show_unseen();
        eprint!("Type {what} to go on ({name}): ");
        if read_line().await.as_deref() != Some(name) {
            return Err(Failure::refused(format!("the answer was not {name}. Nothing was changed")));
        }
        let accepted = shown.stakes();
        session.renew();
        let now = Box::pin(look_again(session, shown)).await?;
        now.stakes().require_within(&accepted)?;
        session.renew();
        Ok(now)
    }

    /// For a verb that deletes records or offsets, or that changes Apache Kafka: a script must say `--yes`.
    pub fn require(&self) -> Result<(), Failure> {
        if self.yes || self.dry_run || is_attended() {
            return Ok(());
        }
        Err(Failure::usage(
            "this command deletes data or changes Apache Kafka, and there is no terminal for a question. Nothing was \
             changed. Look with --dry-run, then give --yes",
        ))
    }
}

/// Whether a person can read a question and answer it.
pub fn is_attended() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

/// The next line of standard input. `None`: the input has ended.
pub async fn read_line() -> Option<String> {
    let read = spawn_blocking(|| {
        let mut line = String::new();
        let bytes = std::io::stdin().lock().take(LONGEST_ANSWER).read_line(&mut line).ok()?;
        (bytes > 0).then(|| line.trim().to_owned())
    });
    read.await.ok().flatten()
}

/// One line that is drawn again and again on a terminal. Elsewhere each change is a line, at most one a second.
pub struct Progress {
    shown: Instant,
    /// The last line, where the output is no terminal.
    printed: String,
}

impl Progress {
    pub fn begin() -> Progress {
        Progress { shown: Instant::now(), printed: String::new() }
    }

    pub fn show(&mut self, line: &str) {
        let is_terminal = std::io::stderr().is_terminal();
        if self.shown.elapsed() < Duration::from_millis(if is_terminal { 100 } else { 1_000 }) {
            return;
        }
        self.shown = Instant::now();
        if is_terminal {
            draw_progress(line);
        } else if line != self.printed {
            eprintln!("{line}");
            line.clone_into(&mut self.printed);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        clear_progress();
    }
}

/// Only for a terminal. The next output removes the line.
pub fn draw_progress(line: &str) {
    eprint!("{line:.PROGRESS_COLUMNS$}");
    SHOWS_PROGRESS.store(true, Ordering::Relaxed);
}

pub fn clear_progress() {
    if SHOWS_PROGRESS.swap(false, Ordering::Relaxed) {
        let _ = std::io::stderr().write_all(CLEAR_LINE.as_bytes());
    }
}
