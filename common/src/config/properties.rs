//! Java's properties format, as far as Kafka's files use it: comments, three separators, escapes,
//! lines continued with a backslash. The last of equal keys wins.
//!
//! Unlike Java, the parser refuses a value that holds another key's secret, because a line break is missing or a
//! backslash joins two lines. Errors, logs and answers to clients quote such a value.

use std::collections::BTreeMap;
use std::fmt;

use thiserror::Error;

use super::misplaced::{is_misplaced, shown_key};
use crate::security::is_secret_key;
use crate::text::{OR_ESCAPE, Undecodable, require_decoded};

#[derive(Debug, Error)]
pub enum PropertiesError {
    #[error("{0}, {OR_ESCAPE}")]
    Undecodable(Undecodable),
    #[error("line {line}: \\u needs four hexadecimal digits")]
    Unicode { line: usize },
    #[error("line {line} ends with a backslash, but the next line sets another key. Remove the backslash")]
    StrayBackslash { line: usize },
    #[error("line {line} holds a secret in the value of another key. Give the secret its own key and line")]
    MisplacedSecret { line: usize },
    #[error("an argument is not of the form KEY=VALUE. The argument is hidden, because it may be secret")]
    NoKeyValue,
    #[error(
        "{0} is secret, and all users of a machine can read arguments. Put the key into a properties file"
    )]
    SecretArgument(String),
}

/// Keys and values, in the order of the keys.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Properties {
    values: BTreeMap<String, String>,
    doubtful_lines: BTreeMap<String, usize>,
}

impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.iter().map(|(key, value)| {
            let line = self.doubtful_line(key);
            let is_hidden = line.is_some() || is_secret_key(key) || is_misplaced(key, value);
            (shown_key(key, line), if is_hidden { "[hidden]" } else { value })
        });
        f.debug_map().entries(shown).finish()
    }
}

/// Splits a `KEY=VALUE` of the command line, and refuses a secret. An empty value is no secret.
pub fn split_argument(argument: &str) -> Result<(&str, &str), PropertiesError> {
    let (key, value) = argument.split_once('=').ok_or(PropertiesError::NoKeyValue)?;
    let key = key.trim();
    // With a separator of files in the key, the `=` is a part of the value.
    if key.is_empty() || split_key(key).0 != key {
        return Err(PropertiesError::NoKeyValue);
    }
    if is_secret_key(key) && !value.is_empty() {
        return Err(PropertiesError::SecretArgument(shown_key(key, None)));
    }
    if is_misplaced(key, value) {
        return Err(PropertiesError::SecretArgument(format!(
            "a part of the value of {}",
            shown_key(key, None)
        )));
    }
    Ok((key, value))
}

impl Properties {
    pub fn new() -> Properties {
        Properties::default()
    }

    pub fn parse(text: &str) -> Result<Properties, PropertiesError> {
        Properties::parse_lines(text, true)
    }

    /// For a file of secrets under any names. No message may quote its keys or values.
    pub(super) fn parse_secrets(text: &str) -> Result<Properties, PropertiesError> {
        Properties::parse_lines(text, false)
    }

    fn parse_lines(text: &str, is_quoted: bool) -> Result<Properties, PropertiesError> {
        let mut properties = Properties::new();
        let mut lines = text.lines().enumerate();
        let mut lacks_secret = false;
        while let Some((number, line)) = lines.next() {
            let line = line.trim_start();
            if line.is_empty() || line.starts_with(['#', '!']) {
                continue;
            }
            let mut logical =
                require_decoded(line, number + 1).map_err(PropertiesError::Undecodable)?.to_owned();
            while ends_with_open_backslash(&logical) {
                logical.pop();
                let Some((lines_before, next)) = lines.next() else { break };
                if is_quoted && ends_in_public_value(&logical) && sets_a_key(next) {
                    return Err(PropertiesError::StrayBackslash { line: lines_before });
                }
                logical.push_str(
                    require_decoded(next.trim_start(), lines_before + 1)
                        .map_err(PropertiesError::Undecodable)?,
                );
            }
            let (key, value) = split_key(&logical);
            let unescape = |part| unescape(part).ok_or(PropertiesError::Unicode { line: number + 1 });
            let (key, value) = (unescape(key)?, unescape(value)?);
            // As in Kafka, one PEM text can serve as the key and as the chain. Nothing shows the chain of a file.
            if is_quoted && is_misplaced(&key, &value) && !key.ends_with("ssl.keystore.certificate.chain") {
                return Err(PropertiesError::MisplacedSecret { line: number + 1 });
            }
            if lacks_secret || value.is_empty() {
                properties.doubtful_lines.insert(key.clone(), number + 1);
            }
            lacks_secret = is_secret_key(&key) && value.is_empty();
            properties.values.insert(key, value);
        }
        Ok(properties)
    }

    /// The values of `later` win. A key that may be a password stays hidden, whichever file had it.
    pub fn overlay(&mut self, later: Properties) {
        self.values.extend(later.values);
        self.doubtful_lines.extend(later.doubtful_lines);
    }

    /// Takes a `KEY=VALUE` of the command line.
    pub fn set_override(&mut self, key_value: &str) -> Result<(), PropertiesError> {
        let (key, value) = split_argument(key_value)?;
        self.set(key, value);
        Ok(())
    }

    /// The line of a key that has no value, or that follows a secret without a value. Such a key may be a password.
    pub(super) fn doubtful_line(&self, key: &str) -> Option<usize> {
        self.doubtful_lines.get(key).copied()
    }

    pub fn set(&mut self, key: impl Into<String>, value: impl Into<String>) {
        self.values.insert(key.into(), value.into());
    }

    pub fn remove(&mut self, key: &str) -> Option<String> {
        self.values.remove(key)
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Properties {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Properties {
        let values = pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        Properties { values, doubtful_lines: BTreeMap::new() }
    }
}

/// An even number of backslashes at the end are escaped backslashes.
fn ends_with_open_backslash(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

/// Nothing quotes a secret value, and the options of a JAAS entry look like keys.
fn ends_in_public_value(line: &str) -> bool {
    let (key, _) = split_key(line);
    key.len() < line.len() && !is_secret_key(key)
}

/// Any name with a dot counts before `=`, because a secret's key may be mistyped. A comment can hold an old password.
/// Before other separators only a secret's key counts: a list can go on with `host.example:9092`.
fn sets_a_key(line: &str) -> bool {
    let line =
        line.trim_start_matches(|letter: char| letter.is_whitespace() || letter == '#' || letter == '!');
    let (key, value) = split_key(line);
    let is_name = key.starts_with(|letter: char| letter.is_ascii_alphabetic())
        && key.contains('.')
        && key.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-".contains(letter));
    (is_name && line[key.len()..].trim_start().starts_with('=')) || (is_secret_key(key) && !value.is_empty())
}

/// The key ends at the first `=`, `:` or white space that is not escaped.
fn split_key(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line
        .find(|letter: char| {
            let ends = !escaped && (letter == '=' || letter == ':' || letter.is_ascii_whitespace());
            escaped = !escaped && letter == '\\';
            ends
        })
        .unwrap_or(line.len());
    let (key, rest) = line.split_at(end);
    let rest = rest.trim_start();
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start())
}

fn unescape(text: &str) -> Option<String> {
    let mut plain = String::with_capacity(text.len());
    let mut letters = text.chars();
    // UTF-16 halves of one character stand in two escapes.
    let mut units: Vec<u16> = Vec::new();
    while let Some(letter) = letters.next() {
        let escaped = if letter == '\\' { letters.next() } else { None };
        if escaped == Some('u') {
            let digits: String = letters.by_ref().take(4).collect();
            if digits.len() != 4 {
                return None;
            }
            if !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
                return None;
            }
            units.push(u16::from_str_radix(&digits, 16).ok()?);
            continue;
        }
        flush_units(&mut units, &mut plain);
        match (letter, escaped) {
            ('\\', Some('t')) => plain.push('\t'),
            ('\\', Some('n')) => plain.push('\n'),
            ('\\', Some('r')) => plain.push('\r'),
            ('\\', Some('f')) => plain.push('\u{c}'),
            ('\\', Some(other)) => plain.push(other),
            ('\\', None) => {}
            (letter, _) => plain.push(letter),
        }
    }
    flush_units(&mut units, &mut plain);
    Some(plain)
}

fn flush_units(units: &mut Vec<u16>, plain: &mut String) {
    if !units.is_empty() {
        plain.push_str(&String::from_utf16_lossy(units));
        units.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_read_as_java_reads_them() {
        let text = "# comment\n! too\n\n  a=1\nb : two words \nc three\n=empty key\nempty\nd==x\n\
                    long=first,\\\n   second,\\\n   third\npath=C:\\\\logs\ne\\=f=g\n\
                    euro=\\u20AC \\ud83d\\ude00\ntabs=\\ta\\n\na=2\r\nlast=end\\";
        let properties = Properties::parse(text).unwrap();
        let expected = [
            ("", "empty key"),
            ("a", "2"),
            ("b", "two words "),
            ("c", "three"),
            ("d", "=x"),
            ("e=f", "g"),
            ("empty", ""),
            ("euro", "\u{20ac} \u{1f600}"),
            ("last", "end"),
            ("long", "first,second,third"),
            ("path", "C:\\logs"),
            ("tabs", "\ta\n"),
        ];
        assert_eq!(properties.iter().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_broken_escape_names_its_line() {
        let error = Properties::parse("a=1\nb=\\u12").unwrap_err();
        assert!(matches!(error, PropertiesError::Unicode { line: 2 }));
        assert!(Properties::parse("b=\\u12x4").is_err());
        assert!(Properties::parse("b=\\u+123").is_err());
    }

    #[test]
    fn threat_a_stray_backslash_joins_no_password_to_another_value() {
        for next in [
            "ssl.key.password=hunter2",
            "  listener.name.a.ssl.key.password : hunter2",
            "ssl.key.password hunter2",
            "ssl.key.pasword = hunter2",
            "# ssl.key.password=hunter2",
            "sasl.jaas.config=\\\n  Module required password=hunter2;",
        ] {
            let error = Properties::parse(&format!("a=1\nlisteners=a,\\\n  b\\\n{next}\n")).unwrap_err();
            assert!(matches!(error, PropertiesError::StrayBackslash { line: 3 }), "{next}: {error}");
        }
        for text in [
            "bootstrap.servers=a.example:9092,\\\n  b.example:9092",
            "super.users=User:CN=a;\\\n  User:CN=b.example,\\\n  OU=c,\\\n  1.2.840.113549.1.9.1=d",
            "mirror.topics.include=a,\\\n  top.secret",
            "sasl.jaas.config=Module required \\\n  client.secret=hunter2;",
            "listener.name.a.\\\n  ssl.key.password=hunter2",
        ] {
            assert_eq!(Properties::parse(text).unwrap().keys().count(), 1, "{text}");
        }
    }

    #[test]
    fn overrides_win_and_keep_equals_signs() {
        let mut properties = Properties::parse("a=1").unwrap();
        properties.set_override("a=x=y").unwrap();
        properties.set_override("empty=").unwrap();
        assert_eq!(properties.get("a"), Some("x=y"));
        assert_eq!(properties.get("empty"), Some(""));
        assert!(properties.set_override("novalue").is_err());
        assert!(properties.set_override("=x").is_err());
    }

    #[test]
    fn a_secret_is_no_argument_and_is_not_shown() {
        let mut properties = Properties::parse("listener.name.a.ssl.key.password=hunter2").unwrap();
        let refusal = properties.set_override("sasl.jaas.config=hunter2").unwrap_err();
        assert!(!format!("{properties:?} {refusal}").contains("hunter2"));
    }

    proptest::proptest! {
        #[test]
        fn no_text_is_a_panic(text in "[\\x00-\\x7f\\\\u=: \n]{0,60}") {
            let _ = Properties::parse(&text);
        }
    }
}
