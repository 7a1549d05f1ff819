//! The one place that compiles the regular expressions of clients. The syntax is that of RE2.
//!
//! The size limit of the crate `regex` bounds only the compiled program. The other limits here bound the parser, which
//! can need gigabytes or seconds for a short text.

use regex::bytes::{Regex, RegexBuilder};
use thiserror::Error;

const LONGEST_BYTES: usize = 16 << 10;
/// The parser makes a table of many kilobytes for each class.
const MOST_UNICODE_CLASSES: usize = 32;
/// The matcher keeps a place for each capturing group in each state of the program.
/// So a program with more groups has to be smaller.
const GROUPS_AT_FULL_SIZE: usize = 32;
pub const PROGRAM_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ExpressionError {
    #[error("it is longer than {LONGEST_BYTES} bytes")]
    TooLong,
    #[error("it is too large")]
    TooLarge,
    #[error("the flags u and x are not supported")]
    Flag,
    #[error("{0}")]
    Syntax(String),
}

/// Matches whole names only.
#[derive(Clone, Debug)]
pub struct Expression(Regex);

/// An expression that is valid alone, and so cannot close a bracket around itself, as `a)|(b` would.
pub struct Alternative(String);

impl Alternative {
    pub fn new(text: &str) -> Result<Alternative, ExpressionError> {
        if text.len() > LONGEST_BYTES {
            return Err(ExpressionError::TooLong);
        }
        let text = from_re2(text);
        // With `u` a client could undo the next step. With `x` a client could hide a flag behind a space.
        if names_flag(&text, 'u') || names_flag(&text, 'x') {
            return Err(ExpressionError::Flag);
        }
        // To ignore case, the parser visits each character of a class. Unicode has a million characters.
        let text = if names_flag(&text, 'i') { format!("(?-u){text}") } else { text };
        check_classes(&text)?;
        match compile(&text, 0) {
            Ok(_) | Err(ExpressionError::TooLarge) => Ok(Alternative(text)),
            Err(error) => Err(error),
        }
    }
}

impl Expression {
    /// The program, and each cache of the program, may take `most_bytes`.
    pub fn any_of(alternatives: &[Alternative], most_bytes: usize) -> Result<Expression, ExpressionError> {
        let groups: Vec<String> =
            alternatives.iter().map(|Alternative(text)| format!("(?:{text})")).collect();
        let whole = format!("^(?:{})$", groups.join("|"));
        check_classes(&whole)?;
        let compiled = compile(&whole, most_bytes)?;
        match GROUPS_AT_FULL_SIZE * most_bytes / compiled.captures_len() {
            fewer_bytes if fewer_bytes < most_bytes => compile(&whole, fewer_bytes).map(Expression),
            _ => Ok(Expression(compiled)),
        }
    }

    pub fn is_match(&self, name: &str) -> bool {
        self.0.is_match(name.as_bytes())
    }
}

fn compile(text: &str, most_bytes: usize) -> Result<Regex, ExpressionError> {
    let compiled = RegexBuilder::new(text).size_limit(most_bytes).dfa_size_limit(most_bytes).build();
    compiled.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => ExpressionError::TooLarge,
        // The message shows the expression on several lines. The last line says what is wrong.
        error => {
            ExpressionError::Syntax(error.to_string().lines().last().unwrap_or_default().trim().to_owned())
        }
    })
}

/// The limit holds for all alternatives together. So a caller with a list can check it before the first alternative.
pub fn check_classes(text: &str) -> Result<(), ExpressionError> {
    let classes = text.matches(r"\p").chain(text.matches(r"\P")).count();
    if classes > MOST_UNICODE_CLASSES { Err(ExpressionError::TooLarge) } else { Ok(()) }
}

fn names_flag(text: &str, flag: char) -> bool {
    text.split("(?")
        .skip(1)
        .filter_map(|rest| rest.split_once([':', ')']))
        .any(|(flags, _)| flags.contains(flag) && flags.chars().all(|letter| "imsuxRU-".contains(letter)))
}

/// The crate `regex` lacks `\Q..\E`, which Java's `Pattern.quote` writes. The crate's `\w` and `\d` cover all of
/// Unicode, so that a few repetitions exceed the size limit.
fn from_re2(pattern: &str) -> String {
    let mut translated = String::new();
    let mut rest = pattern;
    while let Some((before, escaped)) = rest.split_once('\\') {
        translated.push_str(before);
        let mut characters = escaped.chars();
        let first = characters.next();
        rest = characters.as_str();
        match first {
            Some('Q') => {
                let (literal, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
                translated.push_str(&regex::escape(literal));
                rest = after;
            }
            Some('w') => translated.push_str("[[:word:]]"),
            Some('d') => translated.push_str("[[:digit:]]"),
            Some('W') => translated.push_str("[[:^word:]]"),
            Some('D') => translated.push_str("[[:^digit:]]"),
            other => translated.extend(['\\'].into_iter().chain(other)),
        }
    }
    translated + rest
}
