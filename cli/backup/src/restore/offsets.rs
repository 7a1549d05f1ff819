//! PURE: which topics keep their offsets, and what that costs (ADR 179).
//!
//! Kafka accepts no batch that skips offsets. So `fillers` advance a log to its start, and each later offset without a
//! committed record gets a *pad*. A topic that *shifts* begins at offset 0, and has no gaps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use common::security::acl::Operation;
use common::topic_patterns::TopicPatterns;
use common::words::{duration, some_of, total};
use protocol::ApiKey;

use super::backup::{Choice, SavedPartition, SavedTopic};
use super::configs;
use super::plan::{PlannedTopic, Target};
use super::progress::Stage;

/// Measured once with Kafka 4.4, for each second of its processor time.
pub const FILLERS_A_SECOND: f64 = 3_700_000.0;
const PADS_A_SECOND: f64 = 11_000.0;
/// Fillers and pads may add so much time without the operator's consent.
pub const MOST_SECONDS: f64 = 600.0;

/// With `only_pads`, pads take the place of the fillers.
pub fn fillers_and_pads(log: &SavedPartition, only_pads: bool) -> (i64, i64) {
    if only_pads { (0, log.fillers().saturating_add(log.pads())) } else { (log.fillers(), log.pads()) }
}

pub fn pad_seconds(pads: i64) -> f64 {
    pads as f64 / PADS_A_SECOND
}

fn needs(saved: &SavedTopic, only_pads: bool) -> (i64, i64) {
    let logs = saved.partitions.iter().filter(|_| saved.keeps_offsets);
    let all = logs.map(|log| fillers_and_pads(log, only_pads));
    (total(all.clone().map(|(fillers, _)| fillers)), total(all.map(|(_, pads)| pads)))
}

pub fn seconds(saved: &SavedTopic, only_pads: bool) -> f64 {
    let (fillers, pads) = needs(saved, only_pads);
    fillers as f64 / FILLERS_A_SECOND + pad_seconds(pads)
}

pub fn in_words(seconds: f64) -> String {
    duration(Duration::from_secs((seconds as u64).max(1)))
}

/// The topics that the flags let shift.
pub fn shifted_by_flags(
    topics: &[SavedTopic],
    choice: &Choice,
    patterns: &TopicPatterns,
) -> BTreeSet<String> {
    let names = BTreeSet::from_iter(topics.iter().map(|saved| saved.name.as_str()));
    let shifted =
        if choice.new_name.is_some() && !choice.same_offsets { names } else { patterns.choose(&names) };
    shifted.into_iter().map(str::to_owned).collect()
}

/// Those of a restore that version 0.7.0 or an earlier one has begun.
pub fn shifted_by_release(topics: &[SavedTopic], choice: &Choice) -> BTreeSet<String> {
    let shifts = |saved: &&SavedTopic| {
        !choice.same_offsets || (choice.topics.is_empty() && configs::is_compacted(&saved.configs))
    };
    topics.iter().filter(shifts).map(|saved| saved.name.clone()).collect()
}

/// The fewest topics without which the others fit into the time.
fn costliest<'a>(costs: impl Iterator<Item = (&'a SavedTopic, f64)>) -> Vec<String> {
    let (mut costs, mut sum) = (Vec::from_iter(costs), 0.0);
    costs.sort_by(|one, other| one.1.total_cmp(&other.1));
    costs.retain(|(_, seconds)| {
        sum += seconds;
        sum > MOST_SECONDS
    });
    costs.into_iter().map(|(saved, _)| saved.name.clone()).collect()
}

/// `--same-offsets` accepts any time, but the gaps of a changelog that nobody has named can take a day.
pub fn shifted_for_their_gaps(topics: &[SavedTopic], choice: &Choice) -> Vec<String> {
    let compacted = topics.iter().filter(|saved| configs::is_compacted(&saved.configs));
    let unnamed = compacted.filter(|_| choice.same_offsets && choice.topics.is_empty());
    costliest(unnamed.map(|saved| (saved, seconds(saved, false))))
}

fn why_impossible<'a>(topic: &PlannedTopic<'_>, target: &Target) -> Option<&'a str> {
    let (fillers, pads) = needs(topic.saved, topic.state.only_pads);
    let causes = [
        (
            pads,
            !target.serves(ApiKey::WriteTxnMarkers),
            "their gaps need WriteTxnMarkers, which the target lacks",
        ),
        (
            pads,
            !target.may_pad,
            "for their gaps this user needs ALTER on the cluster (before Kafka 3.8: CLUSTER_ACTION)",
        ),
        (
            fillers,
            !target.serves(ApiKey::DeleteRecords),
            "their log starts need DeleteRecords, which the target lacks",
        ),
        (
            fillers,
            topic.there.lacks.contains(&Operation::Delete),
            "for their log starts this user needs DELETE on them",
        ),
        (
            fillers,
            topic.there.is_tiered(),
            "Kafka's tiered storage would upload the filler records before their log starts",
        ),
    ];
    causes.into_iter().find(|(needed, is_so, _)| *needed > 0 && *is_so).map(|(.., cause)| cause)
}

/// Why the topics cannot all keep their offsets, and those that must shift so that the others can.
pub fn obstacles(
    topics: &[PlannedTopic<'_>],
    target: &Target,
    choice: &Choice,
) -> (Vec<String>, Vec<String>) {
    let (mut impossible, mut costs) = (BTreeMap::<&str, Vec<String>>::new(), Vec::new());
    for topic in topics.iter().filter(|topic| topic.state.stage == Stage::Copying) {
        match why_impossible(topic, target) {
            Some(cause) => impossible.entry(cause).or_default().push(topic.saved.name.clone()),
            None => costs.push((topic.saved, seconds(topic.saved, topic.state.only_pads))),
        }
    }
    let line = |(cause, names): (&&str, &Vec<String>)| {
        format!("These topics cannot keep their offsets, because {cause}: {}.", some_of(names))
    };
    let mut lines = Vec::from_iter(impossible.iter().map(line));
    if target.is_begun {
        return (lines, Vec::new());
    }
    let costly = costliest(costs.iter().copied().filter(|_| !choice.same_offsets));
    if !costly.is_empty() {
        lines.push(format!(
            "Keeping all offsets adds about {}, mostly for {}. To accept that, add --same-offsets{}.",
            in_words(costs.iter().map(|(_, seconds)| seconds).sum()),
            some_of(costly.iter().rev()),
            if choice.topics.is_empty() { ", which still shifts costly compacted topics" } else { "" }
        ));
    }
    (lines, impossible.into_values().flatten().chain(costly).collect())
}
