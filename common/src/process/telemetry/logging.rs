//! Logs go to standard error; `RUST_LOG` says which.

use std::fmt::Write as _;
use std::io;
use std::str::FromStr;

use tracing::Level;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogFormat {
    #[default]
    Text,
    /// One object a line.
    Json,
}

impl FromStr for LogFormat {
    type Err = String;

    fn from_str(text: &str) -> Result<LogFormat, String> {
        match text {
            "text" => Ok(LogFormat::Text),
            "json" => Ok(LogFormat::Json),
            other => Err(format!("{other:?} is not a log format, allowed are text and json")),
        }
    }
}

/// Everything of ours from INFO on; of libraries only what is wrong, for what they do is shown by the
/// lines of ours. The consensus warns of each message that a lost voter does not answer, twenty times a
/// second; ours say once that it is silent.
const DEFAULT_FILTER: &str = "info,openraft=error,sled=warn,h2=warn,hyper=warn,tonic=warn,tower=warn";

/// Starts logging. A second call in one process changes nothing.
pub fn init_logging(format: LogFormat) {
    let asked = std::env::var("RUST_LOG").ok().filter(|asked| !asked.trim().is_empty());
    let (filter, problem) = match asked.as_deref().map(EnvFilter::try_new) {
        Some(Ok(filter)) => (filter, None),
        Some(Err(error)) => (EnvFilter::new(DEFAULT_FILTER), Some(error)),
        None => (EnvFilter::new(DEFAULT_FILTER), None),
    };
    // Below INFO, sled prints the bytes that it stores: the metadata log, with the salts and keys of SCRAM users.
    // AWS's signers print the requests that they sign, with the session token.
    let is_indiscreet =
        |target: &str| ["sled", "aws_", "reqsign"].iter().any(|name| target.starts_with(name));
    let no_stored_bytes =
        filter_fn(move |line| *line.level() <= Level::INFO || !is_indiscreet(line.target()))
            .with_max_level_hint(filter.max_level_hint().unwrap_or(Level::TRACE.into()));
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| OneLine(io::stderr()));
    let first = match format {
        LogFormat::Text => builder.with_ansi(false).finish().with(no_stored_bytes).try_init().is_ok(),
        LogFormat::Json => {
            builder.json().flatten_event(true).finish().with(no_stored_bytes).try_init().is_ok()
        }
    };
    if let (true, Some(problem)) = (first, problem) {
        tracing::warn!("RUST_LOG is not understood and ignored: {problem}");
    }
}

/// Keeps each event on a single line, so that a name from a client cannot forge a log line. The subscriber hands
/// over a whole event in each write. The escapes are valid in JSON too.
struct OneLine<W>(W);

impl<W: io::Write> io::Write for OneLine<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        // Nearly every line needs no escape, and a failover writes several lines for each partition.
        if event.strip_suffix(b"\n").is_some_and(|text| text.iter().all(|byte| matches!(byte, b' '..=b'~'))) {
            return self.0.write_all(event).map(|()| event.len());
        }
        let text = String::from_utf8_lossy(event.strip_suffix(b"\n").unwrap_or(event));
        let mut line = String::with_capacity(event.len());
        for letter in text.chars() {
            match letter {
                '\n' => line.push_str("\\n"),
                '\r' => line.push_str("\\r"),
                '\t' => line.push_str("\\t"),
                // Control characters, Unicode's line ends, and the marks that reverse the direction of a text.
                '\0'..='\u{1f}' | '\u{7f}'..='\u{9f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    write!(line, "\\u{:04x}", u32::from(letter)).map_err(io::Error::other)?;
                }
                _ => line.push(letter),
            }
        }
        line.push('\n');
        self.0.write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn threat_no_letter_ends_a_log_line_or_steers_a_terminal() {
        let mut out = OneLine(Vec::new());
        out.write_all("ä\r\nb\u{1b}[2K\u{85}\u{2028}\u{202e}\n\n".as_bytes()).unwrap();
        assert_eq!(String::from_utf8(out.0).unwrap(), "ä\\r\\nb\\u001b[2K\\u0085\\u2028\\u202e\\n\n");
    }
}
