//! PURE: sums up the partitions of a mirror in groups with the same state, so that a large mirror has a short answer.
//!
//! A node makes the groups for "summary only" of DescribeMirrors.

use std::collections::BTreeMap;

use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionDetail, PartitionGroup, TopicPartitions};

/// A group names so many of its partitions.
pub const NAMED: usize = 3;
/// The name of `ReasonCode::CopyExpires`.
const COPY_EXPIRES: &str = "copy_expires";
/// Reasons can hold offsets, so each partition may have its own reason. This limit keeps the summary small.
const MOST_REASONS: usize = 16;
const OTHER_REASONS: &str = "other reasons, which `kagami mirror describe` shows";

/// The source has deleted the partition's topic, and the operator has chosen that this only warns.
pub fn expires(detail: &PartitionDetail) -> bool {
    detail.reason_codes.iter().flatten().any(|code| code.as_str() == COPY_EXPIRES)
}

/// Leaves out the partitions that expire. A warning of the readiness check names their topics.
pub fn groups(topics: &[TopicPartitions]) -> Vec<PartitionGroup> {
    let mut alike: BTreeMap<_, Vec<PartitionGroup>> = BTreeMap::new();
    for topic in topics {
        for detail in topic.partitions.iter().filter(|detail| !expires(detail)) {
            let numbers =
                [detail.lag, detail.complete_ms_ago, detail.source_answered_ms_ago, missing(detail)];
            let flags =
                [detail.writable, detail.source_silent, detail.partition_index < 0, detail.failover_accepted];
            let push = detail.push.as_ref().map(|push| (push.lag >= 0, push.is_confirmed));
            let key = (detail.leader_id.0, &*detail.state, flags, numbers.map(|number| number >= 0), push);
            let by_reason = alike.entry(key).or_default();
            let found = by_reason.iter().position(|group| group.like.reason == detail.reason);
            let index = found.unwrap_or(by_reason.len().min(MOST_REASONS));
            if index == by_reason.len() {
                by_reason.push(empty_group(detail, index == MOST_REASONS));
            }
            if let Some(group) = by_reason.get_mut(index) {
                add(group, &topic.topic_name, detail);
            }
        }
    }
    alike.into_values().flatten().collect()
}

/// The answers of several brokers, so that each partition counts once. Each leader speaks for its own partitions. The
/// first broker speaks for all other partitions.
#[derive(Default)]
pub struct Spoken {
    /// In the order of the answers.
    pub by_broker: Vec<Vec<PartitionGroup>>,
    /// Above 0: the leaders of so many partitions change at this moment.
    pub by_nobody: i64,
}

impl Spoken {
    pub fn by(answers: &[(i32, &DescribedMirror)]) -> Spoken {
        let Some(&(first, _)) = answers.first() else { return Spoken::default() };
        let mut by_broker: Vec<Vec<PartitionGroup>> = answers
            .iter()
            .map(|(_, mirror)| [mirror.summary.clone(), groups(&mirror.topics)].concat())
            .collect();
        // Every broker lists the topics that wait to be created. At most one broker knows why they wait.
        let is_explained =
            |group: &PartitionGroup| group.like.partition_index < 0 && group.like.leader_id.0 >= 0;
        let explaining = answers.iter().zip(&by_broker).find(|(_, summary)| summary.iter().any(is_explained));
        let explaining = explaining.map_or(first, |((broker, _), _)| *broker);
        let speaker = |group: &PartitionGroup| match group.like.leader_id.0 {
            _ if group.like.partition_index < 0 => explaining,
            leader if answers.iter().any(|(broker, _)| *broker == leader) => leader,
            _ => first,
        };
        let count =
            |summary: &Vec<PartitionGroup>| summary.iter().map(|group| i64::from(group.count)).sum::<i64>();
        let total = by_broker.iter().map(count).max().unwrap_or(0);
        for ((broker, _), summary) in answers.iter().zip(&mut by_broker) {
            summary.retain(|group| speaker(group) == *broker);
        }
        Spoken { by_nobody: total - by_broker.iter().map(count).sum::<i64>(), by_broker }
    }
}

/// -1: not known.
fn missing(detail: &PartitionDetail) -> i64 {
    let known = detail.source_offset >= 0 && detail.destination_offset >= 0;
    if known { (detail.source_offset - detail.destination_offset).max(0) } else { -1 }
}

fn empty_group(first: &PartitionDetail, takes_other_reasons: bool) -> PartitionGroup {
    let mut like = first.clone();
    if takes_other_reasons {
        like.reason = Some(OTHER_REASONS.into());
        like.reason_codes = None;
    }
    PartitionGroup {
        count: 0,
        names: Vec::new(),
        missing_records: missing(first).min(0),
        newest_answer_ms_ago: first.source_answered_ms_ago,
        like,
    }
}

fn add(group: &mut PartitionGroup, topic: &str, detail: &PartitionDetail) {
    group.count += 1;
    if group.names.len() < NAMED {
        let index = detail.partition_index;
        group.names.push(if index < 0 { topic.to_owned() } else { format!("{topic}-{index}") }.into());
    }
    group.missing_records = group.missing_records.saturating_add(missing(detail).max(0));
    group.newest_answer_ms_ago = group.newest_answer_ms_ago.min(detail.source_answered_ms_ago);
    let like = &mut group.like;
    like.lag = like.lag.max(detail.lag);
    like.complete_ms_ago = like.complete_ms_ago.max(detail.complete_ms_ago);
    like.source_answered_ms_ago = like.source_answered_ms_ago.max(detail.source_answered_ms_ago);
    like.since_ms = like.since_ms.min(detail.since_ms);
    like.attempt = like.attempt.max(detail.attempt);
    like.next_retry_ms = like.next_retry_ms.min(detail.next_retry_ms);
    if let Some((like, push)) = like.push.as_mut().zip(detail.push.as_ref()) {
        like.lag = like.lag.max(push.lag);
        like.is_drained &= push.is_drained;
    }
}
