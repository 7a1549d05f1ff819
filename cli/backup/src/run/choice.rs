//! PURE: which topics a backup copies, and which of them `--keep` applies to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cli_support::failure::Failure;
use cli_support::mirror::wish::Wish;
use common::config::mirror::own_retention;
use common::config::mirror::topics::{INCLUDE, StandingPatterns};
use kagami_mirror::reason::evidence::ms;

/// Kafka Streams deletes the records of these topics as soon as it has processed them. `#` stands for a digit.
const REPARTITION_ENDINGS: [&str; 5] = [
    "-repartition",
    "-subscription-registration-topic",
    "-subscription-response-topic",
    "-SUBSCRIPTION-REGISTRATION-##########-topic",
    "-SUBSCRIPTION-RESPONSE-##########-topic",
];

pub struct Choice {
    /// The values of `mirror.topics.include` and `mirror.topics.exclude`.
    pub include: String,
    pub exclude: String,
    patterns: StandingPatterns,
    /// Matches all names but those of repartition topics.
    lasting: String,
    pub keep_ms: Option<i64>,
}

impl Choice {
    pub fn new(topics: &[String], excluded: &[String], keep: Option<Duration>) -> Result<Choice, Failure> {
        let include = if topics.is_empty() { ".*".to_owned() } else { list(topics.to_vec())? };
        let exclude = list(excluded.to_vec())?;
        let patterns = StandingPatterns::parse(&include, &exclude).ok_or_else(|| {
            Failure::usage("--topic and --exclude: these patterns are not valid, or too large")
        })?;
        let lasting = without_endings(&REPARTITION_ENDINGS).unwrap_or_default();
        Ok(Choice { include, exclude, patterns, lasting, keep_ms: keep.map(ms) })
    }

    pub fn has(&self, topic: &str) -> bool {
        self.patterns.fits(topic)
    }

    pub fn is_repartition_topic(&self, topic: &str) -> bool {
        !own_retention::names(&self.lasting, topic)
    }

    /// The value of `mirror.own.retention.topics`.
    pub fn own_retention(&self) -> Option<&str> {
        self.keep_ms.map(|_| self.lasting.as_str())
    }

    pub fn keep_ms_of(&self, topic: &str) -> Option<i64> {
        self.keep_ms.filter(|_| !self.is_repartition_topic(topic))
    }
}

/// As `kagami mirror create` writes its `--topic`.
fn list(patterns: Vec<String>) -> Result<String, Failure> {
    Ok(Wish::new(String::new(), BTreeMap::new(), Some(patterns))?.configs.remove(INCLUDE).unwrap_or_default())
}

/// An expression for the texts that have none of these endings. `None`: there is no such text.
///
/// A mirror's expressions cannot negate. So this one compares from the last letter on: a text qualifies if its last
/// letter ends none of the endings, or if what comes before that letter qualifies for the rest of those that it ends.
fn without_endings(endings: &[&str]) -> Option<String> {
    let letters: BTreeSet<char> = endings.iter().map(|it| it.chars().next_back()).collect::<Option<_>>()?;
    let class = |letter: char| match letter {
        '#' => "0-9".to_owned(),
        '-' => r"\-".to_owned(),
        other => other.to_string(),
    };
    let mut choices = vec![format!("(?:.*[^{}])?", String::from_iter(letters.iter().copied().map(class)))];
    for letter in letters {
        let rests = Vec::from_iter(endings.iter().filter_map(|it| it.strip_suffix(letter)));
        choices.extend(without_endings(&rests).map(|before| format!("{before}[{}]", class(letter))));
    }
    Some(format!("(?:{})", choices.join("|")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keep_applies_to_all_topics_but_the_repartition_topics_of_kafka_streams() {
        let choice = Choice::new(&[], &[], Some(Duration::from_secs(9))).unwrap();
        for lasting in
            ["n", "orders", "repartition", "a-repartition2", "a-topic", "a-0000000006-topic", "a-changelog"]
        {
            assert_eq!(choice.keep_ms_of(lasting), Some(9_000), "{lasting}");
        }
        for purged in [
            "app-counts-repartition",
            "app-join-subscription-registration-topic",
            "app-join-subscription-response-topic",
            "app-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-0000000006-topic",
            "app-KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic",
        ] {
            assert_eq!(choice.keep_ms_of(purged), None, "{purged}");
        }
    }

    #[test]
    fn only_its_exact_name_chooses_a_topic_of_the_brokers() {
        let topics = [".*", "__confluent.support.metrics", "__consumer_offsets"].map(str::to_owned);
        let choice = Choice::new(&topics, &["a.b".to_owned()], None).unwrap();
        for chosen in ["_schemas", "a-b", "__amazon_msk_connect_offsets_x", "__confluent.support.metrics"] {
            assert!(choice.has(chosen), "{chosen}");
        }
        for other in ["a.b", "__amazon_msk_canary", "__consumer_offsets"] {
            assert!(!choice.has(other), "{other}");
        }
    }
}
