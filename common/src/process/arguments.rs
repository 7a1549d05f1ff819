//! Errors of a command line, for the daemons and the command alike.

use clap::error::ErrorKind;

use crate::config::names_a_secret;

/// The parser quotes a word that it does not expect. If the command line names a secret, that word may be the secret.
pub fn without_secrets(error: clap::Error) -> clap::Error {
    hide(error, std::env::args_os().map(|word| word.to_string_lossy().into_owned()))
}

fn hide(error: clap::Error, mut words: impl Iterator<Item = String>) -> clap::Error {
    let kind = error.kind();
    let quotes = matches!(
        kind,
        ErrorKind::UnknownArgument
            | ErrorKind::InvalidSubcommand
            | ErrorKind::InvalidValue
            | ErrorKind::ValueValidation
    );
    if quotes && words.any(|word| names_a_secret(&word)) {
        return clap::Error::raw(
            kind,
            format!("{kind}. The argument is hidden, because it may be secret. See --help\n"),
        );
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threat_a_forgotten_flag_shows_no_secret() {
        let message = |line: &str| {
            let command = clap::Command::new("x").arg(clap::Arg::new("set").long("set"));
            let error = command.try_get_matches_from(line.split(' ')).unwrap_err();
            hide(error, line.split(' ').map(str::to_owned)).to_string()
        };
        for line in
            ["x ssl.key.password=canary", "x --set ssl.key.password canary", "x [name=a,password=canary]"]
        {
            assert!(!message(line).contains("canary"), "{line}");
        }
        assert!(message("x node.id=1").contains("node.id=1"));
    }
}
