//! Topics chosen by `--topic`, or all of them.

use std::collections::BTreeSet;

use common::topic_patterns::TopicPatterns;

use crate::failure::Failure;

pub enum Selection {
    All,
    Patterns(TopicPatterns),
    Exactly(BTreeSet<String>),
}

impl Selection {
    pub fn new(patterns: &[String]) -> Result<Selection, Failure> {
        let patterns =
            TopicPatterns::new(patterns).map_err(|error| Failure::usage(format!("--topic: {error}")))?;
        Ok(Selection::Patterns(patterns))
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
            Selection::Patterns(patterns) => patterns.choose(&topics),
            Selection::Exactly(names) => topics.into_iter().filter(|topic| names.contains(*topic)).collect(),
        };
        chosen.into_iter().map(str::to_owned).collect()
    }
}
