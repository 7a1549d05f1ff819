//! Topics chosen by `--topic`, or all of them.

use std::collections::BTreeSet;

use common::topic_patterns::TopicPatterns;
use common::words;

use crate::failure::Failure;

pub enum Selection {
    All,
    Patterns { patterns: TopicPatterns, values: Vec<String>, warns_only: bool },
    Exactly(BTreeSet<String>),
}

impl Selection {
    pub fn new(values: &[String]) -> Result<Selection, Failure> {
        Ok(Selection::Patterns { patterns: compile(values)?, values: values.to_vec(), warns_only: false })
    }

    /// A value that matches nothing only warns.
    pub fn lenient(values: &[String]) -> Result<Selection, Failure> {
        Ok(Selection::Patterns { patterns: compile(values)?, values: values.to_vec(), warns_only: true })
    }

    pub fn all() -> Selection {
        Selection::All
    }

    pub fn is_all(&self) -> bool {
        matches!(self, Selection::All)
    }

    /// Those of the topics that are chosen.
    pub fn choose<'a>(&self, topics: impl Iterator<Item = &'a str>) -> BTreeSet<String> {
        let topics: BTreeSet<&str> = topics.collect();
        let chosen = match self {
            Selection::All => topics,
            Selection::Patterns { patterns, .. } => patterns.choose(&topics),
            Selection::Exactly(names) => topics.into_iter().filter(|topic| names.contains(*topic)).collect(),
        };
        chosen.into_iter().map(str::to_owned).collect()
    }

    /// A value that matches nothing is probably mistyped, and the operator would believe that its topic is done.
    /// `topics` includes those that are done already, so a command may be repeated. `place` is "of mirror dr".
    pub fn require_matches<'a>(
        &self,
        topics: impl Iterator<Item = &'a str>,
        place: &str,
    ) -> Result<(), Failure> {
        let Selection::Patterns { values, warns_only, .. } = self else { return Ok(()) };
        let topics: BTreeSet<&str> = topics.collect();
        let mut unmatched = Vec::new();
        for value in values.iter().filter(|value| !topics.contains(value.as_str())) {
            if compile(std::slice::from_ref(value))?.choose(&topics).is_empty() {
                unmatched.push(words::quoted(value));
            }
        }
        if unmatched.is_empty() {
            return Ok(());
        }
        let why = format!("no topic {place} matches {}", words::some_of(unmatched));
        if *warns_only {
            eprintln!("warning: {why}");
            return Ok(());
        }
        Err(Failure::refused(format!("{why}. Nothing was changed. Correct --topic")))
    }
}

fn compile(values: &[String]) -> Result<TopicPatterns, Failure> {
    TopicPatterns::new(values).map_err(|error| Failure::usage(format!("--topic: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_must_match_a_topic() {
        let topics = || ["orders", "pay", "__own"].into_iter();
        for (values, unmatched) in [
            ("orders pay", None),
            ("orders ord.* .* __own", None),
            ("orders pya", Some("pya")),
            ("pa .* __o.* __x.*", Some("pa, '__x.*'")),
        ] {
            let values: Vec<String> = values.split(' ').map(str::to_owned).collect();
            let refusal = Selection::new(&values).unwrap().require_matches(topics(), "here").err();
            let expected =
                unmatched.map(|names| format!("no topic here matches {names}. Nothing was changed"));
            let found = refusal.map(|refusal| refusal.to_string().replace(". Correct --topic", ""));
            assert_eq!(found, expected, "{values:?}");
            assert!(Selection::lenient(&values).unwrap().require_matches(topics(), "here").is_ok());
        }
    }
}
