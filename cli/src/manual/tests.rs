//! Rules for all verbs, checked over the tree of the command line.

use clap::{Command, CommandFactory};

use super::reference::page;
use crate::Cli;

/// These verbs change no cluster and replace no file of a node. The console has its own previews.
const ONLY_LOOK: &str = "status, console, runbook, completion, manual, dev, demo, backup dump, mirror verify, mirror list, \
    mirror describe, mirror history, quorum describe, quorum backup, storage random-uuid, master-key list, acl list, \
    topic list, topic describe, topic dump, group list, group describe, user list, user describe, quota list, \
    quota describe, broker list, quorum check-shrink, remote points, standby up, backup list, backup check, \
    backup run";

/// Each verb with its whole name, such as `mirror create`.
pub fn verbs() -> Vec<(String, Command)> {
    fn below(path: &str, command: &Command) -> Vec<(String, Command)> {
        if !command.has_subcommands() {
            return vec![(path.trim().to_owned(), command.clone())];
        }
        command
            .get_subcommands()
            .flat_map(|inner| below(&format!("{path} {}", inner.get_name()), inner))
            .collect()
    }
    below("", &Cli::command())
}

pub fn examples(verb: &Command) -> Vec<String> {
    let text = verb.get_after_help().map(ToString::to_string).unwrap_or_default();
    text.lines().skip_while(|line| *line != "Examples:").skip(1).map(|line| line.trim().to_owned()).collect()
}

fn assert_all(holds: impl Fn(&str, &Command) -> bool, rule: &str) {
    let broken: Vec<String> =
        verbs().into_iter().filter(|(name, verb)| !holds(name, verb)).map(|verb| verb.0).collect();
    assert!(broken.is_empty(), "{rule}: {broken:?}");
}

#[test]
fn each_verb_that_changes_something_has_a_dry_run() {
    Cli::command().debug_assert();
    let has_flag = |verb: &Command| verb.get_arguments().any(|flag| flag.get_id() == "dry_run");
    let only_looks = |name: &str| ONLY_LOOK.split(", ").any(|listed| listed == name);
    assert_all(|name, verb| has_flag(verb) || only_looks(name), "add --dry-run");
}

#[test]
fn each_verb_and_each_flag_has_a_help_text() {
    let has_texts = |verb: &Command| verb.get_arguments().all(|flag| flag.get_help().is_some());
    assert_all(|_, verb| verb.get_about().is_some() && has_texts(verb), "add a doc comment");
}

#[test]
fn each_help_text_ends_with_two_examples_of_its_verb() {
    assert_all(|_, verb| examples(verb).len() == 2, "add examples!");
    for (name, verb) in verbs() {
        for example in examples(&verb) {
            let words =
                example.split_whitespace().take_while(|word| !["|", ">", ">>", "&&", "#"].contains(word));
            let matches = Cli::command().try_get_matches_from(words.map(|word| word.trim_matches('\'')));
            let shown =
                crate::mode(&matches.unwrap_or_else(|error| panic!("{example}: {error}")), false).command;
            assert!(shown == name, "{name}: {example}");
        }
    }
}

#[test]
fn each_verb_has_a_schema() {
    let has_schema = |name: &str| page(&format!("json/{}.json", name.replace(' ', "-"))).exists();
    assert_all(|name, _| has_schema(name), "add a file to docs/reference/json");
}
