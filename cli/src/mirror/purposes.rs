//! The verbs of `kagami mirror` by purpose, for the help and the reference. The parser can only print one flat list.

use clap::{Command, Subcommand};

use super::MirrorCommand;

pub const PURPOSES: [(&str, &[&str]); 4] = [
    ("Set up", &["create", "add", "alter", "apply", "pause", "resume", "delete"]),
    ("Look", &["list", "describe", "history", "verify"]),
    ("Move production", &["drill", "failover", "failback", "switchover"]),
    ("Rare repairs", &["change-source", "unfence", "unsync"]),
];

fn parser() -> Command {
    MirrorCommand::augment_subcommands(Command::new("mirror"))
}

pub fn help_template() -> String {
    let mirror = parser();
    let (header, literal) = (mirror.get_styles().get_header(), mirror.get_styles().get_literal());
    let width = mirror.get_subcommands().map(|verb| verb.get_name().len()).max().unwrap_or_default();
    let mut text = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (purpose, names) in PURPOSES {
        text += &format!("\n{header}{purpose}:{header:#}\n");
        for verb in names.iter().filter_map(|name| mirror.find_subcommand(name)) {
            let about = verb.get_about().map(ToString::to_string).unwrap_or_default();
            let first_sentence = about.split(". ").next().unwrap_or_default();
            text += &format!("  {literal}{:width$}{literal:#}  {first_sentence}\n", verb.get_name());
        }
    }
    format!("{text}\n{header}Options:{header:#}\n{{options}}{{after-help}}")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_help_shows_each_verb_once_under_its_purpose() {
        let help = crate::Cli::command()
            .try_get_matches_from(["kagami", "mirror", "--help"])
            .unwrap_err()
            .to_string();
        for verb in parser().get_subcommands() {
            let times = help.matches(&format!("\n  {} ", verb.get_name())).count();
            assert_eq!(times, usize::from(!verb.is_hide_set()), "{}: {help}", verb.get_name());
        }
        assert!(help.contains("Move production:\n  drill ") && help.contains("--output"), "{help}");
    }
}
