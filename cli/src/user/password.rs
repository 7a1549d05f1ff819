//! Where a password comes from. It is never an argument, because other users of the machine can see arguments.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::PathBuf;

use clap::Args;
use cli_support::failure::Failure;
use cli_support::{interrupt, terminal};
use common::process::concurrent::spawn_blocking;
use common::security::Secret;
use common::text::{decode, require_decoded};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

const LONGEST_BYTES: usize = 4_000;
/// Leaves room for UTF-16 with its mark and the end of a line, and shows that a text is too long.
const READ_BYTES: u64 = 2 * LONGEST_BYTES as u64 + 8;

#[derive(Args)]
pub struct PasswordSource {
    /// Read the password from this file. A newline at its end is not part of the password.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Read the password from standard input.
    #[arg(long, conflicts_with = "password_file")]
    password_stdin: bool,
}

impl PasswordSource {
    /// `None`: a person must type the password, or a dry run needs none.
    pub async fn given(&self, dry_run: bool) -> Result<Option<Secret>, Failure> {
        let read = |place: String, path: Option<PathBuf>| {
            checked(place, move |bytes| match path {
                Some(path) => File::open(path)?.take(READ_BYTES).read_to_end(bytes),
                None => io::stdin().take(READ_BYTES).read_to_end(bytes),
            })
        };
        match &self.password_file {
            Some(path) => read(path.display().to_string(), Some(path.clone())).await.map(Some),
            None if self.password_stdin && !terminal::is_attended() => {
                read("standard input".to_owned(), None).await.map(Some)
            }
            None if dry_run || terminal::is_attended() => Ok(None),
            None => Err(Failure::usage(
                "there is no terminal to ask for the password. Give --password-file FILE or --password-stdin",
            )),
        }
    }
}

async fn checked(
    place: String,
    read: impl FnOnce(&mut Vec<u8>) -> io::Result<usize> + Send + 'static,
) -> Result<Secret, Failure> {
    let reading = spawn_blocking(move || {
        let mut bytes = Vec::new();
        read(&mut bytes).map(|_| bytes)
    });
    let bytes = reading.await.unwrap_or_else(|error| Err(io::Error::other(error)));
    let bytes = bytes.map_err(|error| Failure::usage(format!("cannot read {place}: {error}")))?;
    let password = of_line(&bytes).ok_or_else(|| {
        Failure::usage(format!("{place}: a password is one line of UTF-8, with 1 to {LONGEST_BYTES} bytes"))
    })?;
    // On Windows, `echo secret > file` writes the space too.
    if password.expose().trim() != password.expose() {
        eprintln!("warning: {place}: the password begins or ends with a space, which clients must send too");
    }
    Ok(password)
}

fn of_line(bytes: &[u8]) -> Option<Secret> {
    let text = decode(bytes);
    let text = require_decoded(&text, 1).ok()?;
    let line = text.strip_suffix("\r\n").or_else(|| text.strip_suffix(['\n', '\r'])).unwrap_or(text);
    ((1..=LONGEST_BYTES).contains(&line.len()) && !line.contains(['\n', '\r'])).then(|| Secret::new(line))
}

/// Asks twice, because the terminal does not show what the person types.
pub async fn ask(user: &str) -> Result<Secret, Failure> {
    // Ctrl-C must not leave the terminal without its echo.
    let mut interrupts = interrupt::take_over();
    let failed =
        |error| Failure::refused(format!("cannot hide what you type: {error}. Give --password-file FILE"));
    let usual = tcgetattr(io::stdin()).map_err(failed)?;
    let mut hidden = usual.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &hidden).map_err(failed)?;
    let twice = async {
        let first = typed(&format!("Password of {user}: ")).await?;
        if typed("The same password again: ").await? != first {
            return Err(Failure::usage("the two passwords differ. Nothing was changed"));
        }
        Ok::<Secret, Failure>(first)
    };
    let password = tokio::select! {
        password = twice => password,
        () = interrupts.pressed() => Err(Failure::Interrupted("interrupted. Nothing was changed".to_owned())),
    };
    tcsetattr(io::stdin(), OptionalActions::Now, &usual).map_err(failed)?;
    password
}

async fn typed(question: &str) -> Result<Secret, Failure> {
    eprint!("{question}");
    let place = "the terminal".to_owned();
    let password = checked(place, |bytes| io::stdin().lock().take(READ_BYTES).read_until(b'\n', bytes)).await;
    eprintln!("");
    password
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_keeps_its_spaces_and_loses_only_the_end_of_its_line() {
        for text in [" a b ", " a b \n", " a b \r\n", " a b \r", "\u{feff} a b \r\n"] {
            assert_eq!(of_line(text.as_bytes()), Some(Secret::new(" a b ")));
        }
        assert_eq!(of_line(b"\xff\xfe\xe9\0\r\0\n\0"), Some(Secret::new("é")));
        for wrong in [&b""[..], b"\n", b"a\nb", b"a\0b\0", b"\xff", &[b'a'; LONGEST_BYTES + 1]] {
            assert_eq!(of_line(wrong), None);
        }
    }
}
