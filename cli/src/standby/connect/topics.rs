//! PURE: finds mistakes in a mirror's topics, such as one that Kafka lacks or that two mirrors would copy. The
//! standby's brokers could find them only after Kafka has got its ACLs.

use std::collections::{BTreeMap, BTreeSet};

use cli_support::mirror::selection::Selection;
use cli_support::mirror::wish::Wish;
use common::config::mirror::topics::{EXCLUDE, INCLUDE, StandingPatterns};
use common::names::is_valid_topic_name;
use common::words::some_of;

use super::standing::Standing;
use crate::standby::kafka::Settings;

pub enum Doubt {
    Mistake(String),
    Note(String),
}

/// `configs` are those of all mirrors of the file.
pub fn doubts(
    wish: &Wish,
    configs: &BTreeMap<String, Settings>,
    standing: &Standing,
    at_kafka: &BTreeSet<&str>,
) -> Vec<Doubt> {
    let (mirror, mut doubts) = (&wish.mirror, Vec::new());
    let has =
        |mirror: &str, topic: &str| standing.mirrors.get(mirror).is_some_and(|it| it.topics.contains(topic));
    for pattern in wish.patterns.iter().filter(|pattern| !has(mirror, pattern)) {
        let selection = Selection::new(std::slice::from_ref(pattern));
        if selection.is_ok_and(|it| it.choose(at_kafka.iter().copied()).is_empty()) {
            doubts.push(match is_valid_topic_name(pattern) {
                true => Doubt::Mistake(format!("Kafka has no topic {pattern}, which mirror {mirror} names")),
                false => Doubt::Note(format!("No topic of Kafka matches {pattern} of mirror {mirror} yet")),
            });
        }
    }
    let Some(own) = patterns(&wish.configs) else { return doubts };
    let mirrors = BTreeSet::from_iter(configs.keys().chain(standing.mirrors.keys()));
    for other in mirrors.into_iter().filter(|other| *other != mirror) {
        let theirs = configs.get(other).and_then(patterns);
        let is_theirs = |topic: &str| has(other, topic) || theirs.as_ref().is_some_and(|it| it.fits(topic));
        let shared = some_of(
            at_kafka.iter().filter(|topic| own.fits(topic) && !has(mirror, topic) && is_theirs(topic)),
        );
        if !shared.is_empty() {
            doubts.push(Doubt::Mistake(format!(
                "Kagami copies a topic with only one mirror, but both {mirror} and {other} would copy {shared}"
            )));
        }
    }
    doubts
}

fn patterns(configs: &Settings) -> Option<StandingPatterns> {
    StandingPatterns::parse(configs.get(INCLUDE)?, configs.get(EXCLUDE).map_or("", String::as_str))
}
