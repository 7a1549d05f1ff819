//! What the TOML files of the command share: their limit, and errors that name a line without quoting it.

use std::fmt::Display;
use std::path::Path;

use common::process::properties_file;
use common::text::{OR_ESCAPE, Undecodable, require_decoded};
use common::words::is_invisible;
use serde::de::DeserializeOwned;
use toml::Value;
use toml::de::DeTable;
use toml_parser::Source;
use toml_parser::lexer::TokenKind;

use crate::failure::Failure;

const MAX_BYTES: usize = 1 << 20;

/// A value that the parser accepts, but that cannot work.
pub struct Mistake {
    /// The tables and the key, from the top of the file.
    place: Vec<String>,
    why: String,
}

impl Mistake {
    pub fn at(place: &[&str], why: impl Display) -> Mistake {
        Mistake { place: place.iter().map(|key| (*key).to_owned()).collect(), why: why.to_string() }
    }

    pub fn within(mut self, table: &str) -> Mistake {
        self.place.insert(0, table.to_owned());
        self
    }

    /// A key that the text lacks has the line of its table.
    pub fn with_line(&self, text: &str) -> String {
        let document = DeTable::parse(text).ok();
        let (mut table, mut offset) = (document.as_ref().map(|table| table.get_ref()), 0);
        for wanted in &self.place {
            let found = table.and_then(|table| table.iter().find(|(key, _)| key.get_ref() == wanted));
            let Some((key, value)) = found else { break };
            (table, offset) = (value.get_ref().as_table(), key.span().start);
        }
        at_line(text, offset, &self.why)
    }
}

impl From<Mistake> for Failure {
    fn from(mistake: Mistake) -> Failure {
        Failure::usage(mistake.why)
    }
}

pub fn read<T>(path: &Path, parse: impl FnOnce(&str) -> Result<T, String>) -> Result<T, Failure> {
    let parsed = match properties_file::read_text(path) {
        Err(_) if path.is_dir() => Err("this is a folder. Give the TOML file".to_owned()),
        Err(error) => Err(error.to_string()),
        Ok(text) if text.len() > MAX_BYTES => Err("the file is larger than 1 MiB".to_owned()),
        Ok(text) => parse(&text),
    };
    parsed.map_err(|why| Failure::usage(format!("{}: {why}", path.display())))
}

/// The parser's own text quotes the line. If the operator has given a client's file, that line may hold a password.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    require_decoded_values(text).map_err(|why| format!("{why}, {OR_ESCAPE}"))?;
    toml::from_str(text)
        .map_err(|error| at_line(text, error.span().map_or(0, |span| span.start), error.message()))
}

fn require_decoded_values(text: &str) -> Result<(), Undecodable> {
    let mut line = 1;
    for token in Source::new(text).lex() {
        let part = &text[token.span().start()..token.span().end()];
        if token.kind() != TokenKind::Comment {
            line += require_decoded(part, line)?.matches('\n').count();
        }
    }
    Ok(())
}

fn at_line(text: &str, offset: usize, why: &str) -> String {
    let index = text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    // Such characters come with a text that was copied from a web page.
    let is_odd = |letter: char| !letter.is_ascii() && (letter.is_whitespace() || is_invisible(letter));
    let has_odd = text.lines().nth(index).is_some_and(|line| line.contains(is_odd));
    let hint = if has_odd { ". The line has an invisible character, such as a no-break space" } else { "" };
    format!("line {}: {why}{hint}", index + 1)
}

/// The value of a config, as a properties file would have it.
pub fn config_text(key: &str, value: &Value) -> Result<String, Mistake> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Boolean(flag) => Ok(flag.to_string()),
        _ => Err(Mistake::at(
            &[key],
            format!("config {key}: give a text, an integer or a boolean, and put a key with dots in quotes"),
        )),
    }
}
