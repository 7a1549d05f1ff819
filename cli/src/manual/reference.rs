//! The pages of docs/reference that are made from the code, and the tests that compare them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Arg, Command, CommandFactory};
use common::config::{ConfigDef, Dynamic, broker, controller, groups, mirror, topic};
use kagami_report::status::mirror::Kind as Partitions;
use kagami_report::vocabulary;
use protocol::ErrorCode;
use protocol::mirror::operations::{Kind, Step};

use super::tests::{examples, verbs};
use crate::Cli;
use crate::mirror::purposes::PURPOSES;

const REWRITE: &str = "KAGAMI_REWRITE_DOCS";
/// People write the text above this line.
const MARK: &str =
    "<!-- The rest is made from the code: KAGAMI_REWRITE_DOCS=1 cargo test -p kagami-cli reference -->\n";

pub fn page(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name)
}

fn compare(name: &str, made: &str) {
    let text = std::fs::read_to_string(page(name)).unwrap();
    let (head, rest) = text.split_once(MARK).expect("the page has the mark");
    if std::env::var_os(REWRITE).is_some() {
        return std::fs::write(page(name), [head, MARK, made].concat()).unwrap();
    }
    let first = rest.lines().zip(made.lines()).find(|(old, new)| old != new);
    assert!(
        rest == made,
        "{name} is not current. Run this test with {REWRITE}=1. First difference: {first:#?}"
    );
}

fn table(headings: &[&str], rows: impl Iterator<Item = Vec<String>>) -> String {
    let line = |cells: Vec<String>| {
        let cells: Vec<String> =
            cells.iter().map(|cell| cell.replace('|', "\\|").replace('\n', " ")).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let rows: String = rows.map(line).collect();
    let head = format!("\n| {} |\n|{}\n", headings.join(" | "), " --- |".repeat(headings.len()));
    if rows.is_empty() { rows } else { head + &rows }
}

fn flags<'a>(flags: impl Iterator<Item = &'a Arg>) -> String {
    let row = |flag: &Arg| {
        let takes_value = flag.get_action().takes_values();
        let words = [
            flag.get_short().map(|short| format!("-{short},")),
            flag.get_long().map(|long| format!("--{long}")),
            flag.get_value_names().filter(|_| takes_value).map(|names| names[0].to_string()),
        ];
        let mut help = flag.get_help().map(ToString::to_string).unwrap_or_default();
        help.extend(flag.get_default_values().iter().map(|value| format!(" [default: {}]", value.display())));
        help.extend(flag.is_required_set().then_some(" [required]"));
        vec![format!("`{}`", words.into_iter().flatten().collect::<Vec<_>>().join(" ")), help]
    };
    table(&["argument", "meaning"], flags.filter(|flag| !flag.is_hide_set()).map(row))
}

fn section(name: &str, verb: &Command) -> String {
    let about = verb.get_long_about().or(verb.get_about()).map(ToString::to_string).unwrap_or_default();
    let has = |id: &str| verb.get_arguments().any(|flag| flag.get_id() == id);
    let asks = match (has("bootstrap_server"), has("bootstrap_controller")) {
        (true, true) => "Asks brokers or controllers. ",
        (true, false) => "Asks brokers. ",
        (false, _) => "",
    };
    format!(
        "\n## kagami {name}\n\n{}.\n{asks}[JSON](json/{}.json)\n{}\n```text\n{}\n```\n",
        about.trim_end_matches('.'),
        name.replace(' ', "-"),
        flags(verb.get_arguments().filter(|flag| flag.get_help_heading() != Some("Cluster"))),
        examples(verb).join("\n")
    )
}

#[test]
#[cfg_attr(not(feature = "embedded"), ignore = "the page has all verbs")]
fn the_page_of_commands_is_current() {
    let (root, verbs) = (Cli::command(), verbs());
    let (_, plain) = verbs.iter().find(|(name, _)| name == "mirror list").unwrap();
    let mut made =
        format!("\n## Shared arguments\n{}", flags(plain.get_arguments().chain(root.get_arguments())));
    let mut has_mirror = false;
    for (name, verb) in verbs.iter().filter(|(_, verb)| !verb.is_hide_set()) {
        if !name.starts_with("mirror ") {
            made += &section(name, verb);
        } else if !std::mem::replace(&mut has_mirror, true) {
            made += &by_purpose(root.find_subcommand("mirror").unwrap());
        }
    }
    compare("commands.md", &made);
}

fn by_purpose(mirror: &Command) -> String {
    let rows = PURPOSES.iter().map(|(purpose, names)| {
        let links = Vec::from_iter(names.iter().map(|name| format!("[{name}](#kagami-mirror-{name})")));
        vec![purpose.to_string(), links.join(", ")]
    });
    let mut made = format!("\n## kagami mirror\n{}", table(&["purpose", "verbs"], rows));
    let names = PURPOSES.iter().flat_map(|(_, names)| *names);
    made.extend(names.map(|name| section(&format!("mirror {name}"), mirror.find_subcommand(name).unwrap())));
    made
}

#[test]
fn the_glossary_has_the_words_for_states_operations_and_steps() {
    let text = std::fs::read_to_string(page("glossary.md")).unwrap();
    let words_below = |heading: &str| {
        let table = text.split_once(&format!("\n| {heading} |")).unwrap().1.split("\n\n").next().unwrap();
        BTreeSet::from_iter(table.split("**").skip(1).step_by(2))
    };
    let kinds = || Kind::ALL.iter().copied();
    let steps = kinds().flat_map(|kind| Step::ALL.iter().map(move |step| vocabulary::step(kind, *step).word));
    assert_eq!(words_below("state"), BTreeSet::from(Partitions::ALL.map(vocabulary::state)));
    assert_eq!(words_below("operation"), BTreeSet::from_iter(kinds().map(vocabulary::operation)));
    assert_eq!(words_below("step"), BTreeSet::from_iter(steps));
    for (json, word) in Partitions::ALL.map(Partitions::words) {
        assert!(text.contains(&format!("| **{word}** | `{json}` |")), "{word}");
    }
}

fn key_row(def: &ConfigDef, tells_change: bool) -> Vec<String> {
    let default = match def.default {
        None => "-".to_owned(),
        Some("") => "empty".to_owned(),
        Some(value) => format!("`{value}`"),
    };
    let values = def.supported.map_or_else(|| def.value_type.allowed(), |only| format!("only \"{only}\""));
    let change = match def.dynamic {
        Dynamic::PerBroker if tells_change => " Changes at run time, for one broker.",
        Dynamic::ClusterWide if tells_change => " Changes at run time.",
        _ => "",
    };
    let secret = if def.sensitive { " Never shown." } else { "" };
    vec![format!("`{}`", def.name), default, values, format!("{}{change}{secret}", def.documentation)]
}

#[test]
fn the_page_of_keys_is_current() {
    let section = |(title, defs): (&str, &[ConfigDef])| {
        let mut defs = defs.to_vec();
        defs.sort_by_key(|def| def.name);
        let rows = defs.iter().map(|def| key_row(def, title == "Broker"));
        format!("\n## {title}\n{}", table(&["key", "default", "values", "meaning"], rows))
    };
    let kinds = [
        ("Mirror", mirror::MIRROR_CONFIGS),
        ("Topic", topic::TOPIC_CONFIGS),
        ("Group", groups::GROUP_CONFIGS),
        ("Broker", broker::BROKER_CONFIGS),
        ("Controller", controller::CONTROLLER_CONFIGS),
    ];
    compare("keys.md", &kinds.map(section).concat());
}

#[test]
fn the_page_of_errors_is_current() {
    let (own, kafkas): (Vec<ErrorCode>, _) =
        ErrorCode::ALL.iter().partition(|code| **code >= ErrorCode::ReadOnlyTopic);
    let row =
        |code: &ErrorCode, last: &str| vec![code.code().to_string(), code.name().to_owned(), last.to_owned()];
    let own = table(&["code", "name", "meaning"], own.iter().map(|code| row(code, code.message())));
    let rows = kafkas.iter().map(|code| row(code, if code.retriable() { "yes" } else { "no" }));
    let kafkas = table(&["code", "name", "clients try again"], rows);
    compare("errors.md", &format!("\n## Kagami's codes\n{own}\n## Kafka's codes\n{kafkas}"));
}
