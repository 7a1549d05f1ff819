//! Topics named in commands and subscriptions, as names or as regular expressions.

use std::collections::BTreeSet;

use thiserror::Error;

use crate::expression::{Alternative, Expression, PROGRAM_BYTES};
use crate::names::is_brokers_own;

/// The patterns of one list share these bytes.
const ALL_PROGRAMS_BYTES: usize = 32 << 20;
const ALL_TEXTS_BYTES: usize = 256 << 10;
/// An error quotes so many characters of a pattern.
const MOST_QUOTED: usize = 250;
const MOST_PATTERNS: usize = 1_000;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PatternError {
    #[error("'{0}' is not a usable regular expression")]
    Unusable(String),
    #[error("at most {MOST_PATTERNS} patterns, of {ALL_TEXTS_BYTES} bytes together")]
    TooMany,
}

/// What a pattern means depends on the topics there are: a name that exists means exactly that topic, and only
/// a name that does not exist is taken as an expression over whole names. So `fo.v1` never chooses `fo-v1`
/// where there is a topic `fo.v1`.
#[derive(Debug)]
pub struct TopicPatterns {
    patterns: Vec<(String, Expression)>,
}

impl TopicPatterns {
    pub fn new(patterns: &[impl AsRef<str>]) -> Result<TopicPatterns, PatternError> {
        let bytes: usize = patterns.iter().map(|pattern| pattern.as_ref().len()).sum();
        if patterns.len() > MOST_PATTERNS || bytes > ALL_TEXTS_BYTES {
            return Err(PatternError::TooMany);
        }
        let most_bytes = PROGRAM_BYTES.min(ALL_PROGRAMS_BYTES / patterns.len().max(1));
        let compile =
            |pattern: &str| compile(pattern, most_bytes).map(|expression| (pattern.to_owned(), expression));
        let patterns = patterns.iter().map(|pattern| compile(pattern.as_ref())).collect::<Result<_, _>>()?;
        Ok(TopicPatterns { patterns })
    }

    /// Those of the topics there are that at least one pattern chooses.
    pub fn choose<'a>(&self, topics: &BTreeSet<&'a str>) -> BTreeSet<&'a str> {
        self.choose_while(topics, &|| true)
    }

    /// The result is incomplete if `has_time` has said no.
    pub fn choose_while<'a>(
        &self,
        topics: &BTreeSet<&'a str>,
        has_time: &dyn Fn() -> bool,
    ) -> BTreeSet<&'a str> {
        let mut chosen = BTreeSet::new();
        for (pattern, expression) in &self.patterns {
            match topics.get(pattern.as_str()) {
                Some(topic) => {
                    chosen.insert(*topic);
                }
                None => chosen.extend(
                    topics
                        .iter()
                        .take_while(|_| has_time())
                        .filter(|topic| !is_brokers_own(topic) && expression.is_match(topic)),
                ),
            }
        }
        chosen
    }
}

/// The regular expression of a consumer, in the syntax of RE2. The expression has to match a whole name.
#[derive(Debug)]
pub struct SubscriptionPattern(Expression);

impl SubscriptionPattern {
    pub fn new(pattern: &str) -> Result<SubscriptionPattern, PatternError> {
        compile(pattern, PROGRAM_BYTES).map(SubscriptionPattern)
    }

    pub fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic)
    }
}

fn compile(pattern: &str, most_bytes: usize) -> Result<Expression, PatternError> {
    let compiled = Alternative::new(pattern).and_then(|only| Expression::any_of(&[only], most_bytes));
    compiled.map_err(|_| PatternError::Unusable(pattern.chars().take(MOST_QUOTED).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subscriptions_have_the_syntax_of_re2() {
        for (pattern, matching, other) in [
            ("a|b", "b", "ab"),
            ("(?i)orders.*", "ORDERS-ä", "order"),
            (r"gr.n\W\D\pL", "grün-xä", "grün-1ä"),
            (r"(?P<unix>a)(?:x|u)", "au", "a"),
            (r"\Qa.b\E-\d+", "a.b-12", "axb-12"),
            (r"x\Q.", "x.", "xy"),
            (r"[\w.]{1,249}", "a_b.c", "a-b"),
            (r"(^a\..*)|(^b$)", "a.c", "ac"),
        ] {
            let compiled = SubscriptionPattern::new(pattern).expect(pattern);
            assert!(compiled.matches(matching) && !compiled.matches(other), "{pattern}");
        }
        for pattern in ["[", "a)|(b", "a\\", "(?=a)", "((a{999}){999}){999}"] {
            assert!(SubscriptionPattern::new(pattern).is_err(), "{pattern}");
        }
    }

    #[test]
    fn expressions_that_would_cost_much_are_refused() {
        for pattern in [
            "a{0}".repeat(5_000),
            r"\pL{0}".repeat(33),
            "(a?)".repeat(2_000),
            r"(?i)\p{Any}".to_owned(),
            r"(?si:[\x00-\x{10FFFF}])".to_owned(),
            r"(?\Qi\E)\p{Any}".to_owned(),
            r"(?iu)\p{Any}".to_owned(),
            r"(?x)( ?i)\p{Any}".to_owned(),
        ] {
            assert!(SubscriptionPattern::new(&pattern).is_err(), "{pattern}");
            assert!(TopicPatterns::new(&[&pattern]).is_err(), "{pattern}");
        }
    }

    #[test]
    fn the_patterns_of_a_list_share_their_memory() {
        assert!(TopicPatterns::new(&[".{200}"]).is_ok());
        assert!(TopicPatterns::new(&vec![".{200}"; 1_000]).is_err());
        assert!(TopicPatterns::new(&vec!["eu.shop.orders.created.v1"; 1_000]).is_ok());
    }

    fn choose(patterns: &[&str], topics: &[&'static str]) -> Vec<&'static str> {
        let topics = topics.iter().copied().collect();
        TopicPatterns::new(patterns).unwrap().choose(&topics).into_iter().collect()
    }

    #[test]
    fn a_name_that_exists_means_exactly_that_topic() {
        assert_eq!(choose(&["fo.v1"], &["fo-v1", "fo.v1", "fo_v1"]), ["fo.v1"]);
        assert_eq!(
            choose(&["fo.v1"], &["fo-v1", "fo_v1"]),
            ["fo-v1", "fo_v1"],
            "no such topic: an expression"
        );
        assert_eq!(choose(&["fo.v1", "fo_.*"], &["fo-v1", "fo.v1", "fo_v1"]), ["fo.v1", "fo_v1"]);
    }

    #[test]
    fn expressions_match_whole_names_and_leave_internal_topics_alone() {
        let topics = ["__consumer_offsets", "__x", "ab", "b", "my-orders", "orders", "orders-1"];
        assert_eq!(choose(&["orders.*", "a|b", "__x"], &topics), ["__x", "b", "orders", "orders-1"]);
        assert_eq!(choose(&[".*"], &["__amazon_msk_canary", "__x", "t"]), ["__x", "t"]);
        assert_eq!(choose(&["none"], &topics), [""; 0]);
    }

    #[test]
    fn what_is_no_expression_is_refused() {
        assert_eq!(TopicPatterns::new(&["("]).unwrap_err(), PatternError::Unusable("(".to_owned()));
        assert_eq!(TopicPatterns::new(&vec!["a"; 1_001]).unwrap_err(), PatternError::TooMany);
    }
}
