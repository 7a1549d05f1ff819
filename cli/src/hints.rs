//! PURE: the command that a person has probably meant, for a line that cannot be parsed. The parser itself only knows
//! similar spellings, and so it answers `mirror status` with `pause`.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Command, CommandFactory};
use common::config::names_a_secret;
use common::words::quoted;

use crate::Cli;

/// A word that other tools or other verbs use, and our verb for it.
const SYNONYMS: [(&str, &str); 12] = [
    ("status", "describe"),
    ("show", "describe"),
    ("lag", "describe"),
    ("describe", "list"),
    ("list", "describe"),
    ("ls", "list"),
    ("add", "create"),
    ("create", "add"),
    ("remove", "delete"),
    ("delete", "remove"),
    ("update", "alter"),
    ("promote", "failover"),
];

pub struct Hint {
    pub problem: String,
    /// They are guesses, so none of them changes a cluster.
    pub commands: Vec<String>,
}

/// `words` follow the program's name. `None`: the parser's own message is as good.
pub fn of(error: &clap::Error, words: &[String]) -> Option<Hint> {
    let root = Cli::command();
    let unknown = match error.get(ContextKind::InvalidSubcommand) {
        Some(ContextValue::String(word)) if error.kind() == ErrorKind::InvalidSubcommand => Some(word),
        _ => None,
    };
    let end = words.iter().position(|word| Some(word) == unknown).unwrap_or(words.len());
    let (mut typed, mut rest) = (Verb { path: vec!["kagami"], command: &root }, Vec::new());
    for word in &words[..end] {
        match typed.command.find_subcommand(word) {
            Some(inner) => typed = typed.child(inner),
            None if word == "help" && unknown.is_some() => rest.push("--help"),
            None => rest.push(word.as_str()),
        }
    }
    // Other tools put the verb first, as in `delete group x`.
    let noun = words.get(end + 1).filter(|_| typed.path.len() == 1).and_then(|word| {
        root.find_subcommand(word).or_else(|| root.find_subcommand(word.strip_suffix('s')?))
    });
    let noun = noun.filter(|noun| noun.has_subcommands()).map(|noun| typed.child(noun));
    rest.extend(words.iter().skip(end + 1 + usize::from(noun.is_some())).map(String::as_str));
    // An address with an `@` can hold a password.
    if words.iter().any(|word| names_a_secret(word) || word.contains('@')) {
        rest = vec!["--help"];
    }
    let (problem, meant) = match unknown {
        Some(word) => (
            format!("`{}` has no command {}", typed.path.join(" "), quoted(word)),
            meant(&root, noun.as_ref().unwrap_or(&typed), word),
        ),
        None if typed.lacks_topics(error) => {
            ("name the topics with --topic, or give --all for the whole mirror".to_owned(), vec![typed])
        }
        None => return None,
    };
    let mut commands = Vec::from_iter(meant.iter().filter_map(|verb| verb.line_with(&rest)));
    if commands.is_empty() {
        commands.extend(meant.iter().map(|verb| format!("{} --help", verb.path.join(" "))));
    }
    (!commands.is_empty()).then_some(Hint { problem, commands })
}

/// No verb of another noun is offered: `quorum delete` does not mean `topic delete`.
fn meant<'a>(root: &'a Command, typed: &Verb<'a>, word: &str) -> Vec<Verb<'a>> {
    let top = Verb { path: vec!["kagami"], command: root }.children();
    let is_named = |verb: &Verb<'_>| verb.command.get_name() == word;
    if typed.path.len() == 1 {
        return top.iter().flat_map(Verb::children).filter(is_named).collect();
    }
    if let Some(verb) = typed.children().into_iter().find(is_named) {
        return vec![verb];
    }
    let is_synonym = |verb: &Verb<'_>| SYNONYMS.contains(&(word, verb.command.get_name()));
    top.into_iter().filter(is_named).chain(typed.children().into_iter().filter(is_synonym)).collect()
}

struct Verb<'a> {
    path: Vec<&'a str>,
    command: &'a Command,
}

impl<'a> Verb<'a> {
    fn child(&self, command: &'a Command) -> Verb<'a> {
        Verb { path: [&self.path[..], &[command.get_name()]].concat(), command }
    }

    fn children(&self) -> Vec<Verb<'a>> {
        self.command
            .get_subcommands()
            .filter(|inner| !inner.is_hide_set())
            .map(|inner| self.child(inner))
            .collect()
    }

    fn has_flag(&self, id: &str) -> bool {
        self.command.get_arguments().any(|flag| flag.get_id() == id)
    }

    fn lacks_topics(&self, error: &clap::Error) -> bool {
        let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else { return false };
        error.kind() == ErrorKind::MissingRequiredArgument
            && self.has_flag("all")
            && matches!(&missing[..], [only] if only.starts_with("--topic "))
    }

    /// `None`: the verb does not take these arguments.
    fn line_with(&self, arguments: &[&str]) -> Option<String> {
        // The arguments of a noun could name a verb that acts at once.
        if self.command.has_subcommands() {
            return None;
        }
        let mut line = [&self.path[..], arguments].concat();
        if Cli::command().try_get_matches_from(&line).is_err_and(|error| self.lacks_topics(&error)) {
            line.push("--all");
        }
        if self.has_flag("dry_run") && !line.contains(&"--dry-run") {
            line.push("--dry-run");
        }
        // After `--`, the added flags would count as names.
        let is_valid = !line.contains(&"--") && Cli::command().try_get_matches_from(&line).is_ok();
        is_valid.then(|| Vec::from_iter(line.into_iter().map(quoted)).join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suggested(line: &str) -> String {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        let error = Cli::command().no_binary_name(true).try_get_matches_from(&words).unwrap_err();
        of(&error, &words).map(|hint| hint.commands.join("; ")).unwrap_or_default()
    }

    #[test]
    fn a_misplaced_verb_keeps_its_arguments_and_becomes_a_dry_run() {
        for (line, expected) in [
            ("mirror status --cluster b", "kagami status --cluster b; kagami mirror describe --cluster b"),
            ("mirror status --mirror dr", "kagami mirror describe --mirror dr"),
            ("failover", "kagami mirror failover --all --dry-run"),
            ("-o json failover --topic a.*", "kagami mirror failover -o json --topic 'a.*' --dry-run"),
            ("mirror promote --dry-run", "kagami mirror failover --dry-run --all"),
            ("mirror failover dr", "kagami mirror failover dr --all --dry-run"),
            ("group remove -- a", "kagami group delete --help"),
            ("mirror topic delete --topic a", "kagami topic --help"),
            ("delete group x", "kagami group delete x --dry-run"),
            ("remove group x", "kagami group delete x --dry-run"),
            ("list topics", "kagami topic list"),
            ("switchover", "kagami mirror switchover --help"),
            ("help failover", "kagami mirror failover --help"),
        ] {
            assert_eq!(suggested(line), expected, "{line}");
        }
    }

    #[test]
    fn a_typing_error_and_the_verb_of_another_noun_are_left_to_the_parser() {
        for line in ["mirror failovr", "remote delete", "topic delete", "mirror", "--help"] {
            assert_eq!(suggested(line), "", "{line}");
        }
    }

    #[test]
    fn a_hint_repeats_no_secret() {
        for rest in ["--from u:canary@a:1", "--from a --config ssl.key.password=canary"] {
            assert_eq!(suggested(&format!("failback {rest}")), "kagami mirror failback --help");
        }
    }
}
