//! PURE: finds a failover's report in a mirror's history, and derives what the text and the JSON both show of it.

use std::collections::BTreeSet;

use common::metadata::commands::is_release;
use common::words::{clock, count};
use protocol::StrBytes;
use protocol::mirror::failover_report::{AffectedPartition, FailoverReport, Names, TornPartition};
use protocol::mirror::mirror_commands::HistoryEntry;
use uuid::Uuid;

use super::known;

/// Whether the cluster has the report of a failover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    Stored,
    /// The cluster writes the report when the last partition is writable.
    Pending,
    /// The failover happened below metadata level 4, or newer reports have replaced its report.
    NotKept,
}

impl Keeping {
    /// `entry` comes from a request with `include_reports`.
    pub fn of(entry: Option<&HistoryEntry>) -> Keeping {
        match entry {
            Some(entry) if entry.failover_report.is_some() => Keeping::Stored,
            Some(entry) if entry.awaits_report => Keeping::Pending,
            _ => Keeping::NotKept,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Keeping::Stored => "stored",
            Keeping::Pending => "pending",
            Keeping::NotKept => "not_kept",
        }
    }
}

/// The entry that has the report of a failover, or will have it. A failover that found its topics writable gets that of
/// the newest command before it that made one of them writable.
pub fn entry_of<'a>(
    entries: &'a [HistoryEntry],
    id: Uuid,
    topics: &[String],
    began_ms: i64,
) -> Option<&'a HistoryEntry> {
    let topics = BTreeSet::from_iter(topics.iter().map(String::as_str));
    let own =
        entries.iter().find(|entry| entry.command_id == id && Keeping::of(Some(*entry)) != Keeping::NotKept);
    own.or_else(|| {
        entries.iter().rfind(|entry| {
            entry.at_ms <= began_ms
                && is_release(entry.verb.as_str(), entry.released.as_deref())
                && entry.released.iter().flatten().any(|topic| topics.contains(topic.as_str()))
        })
    })
}

/// The reports in these entries, each once.
pub fn reports_in<'a>(
    entries: impl Iterator<Item = &'a HistoryEntry>,
) -> impl Iterator<Item = &'a FailoverReport> {
    entries.filter_map(|entry| {
        entry.failover_report.as_ref().filter(|report| report.entries.first() == Some(&entry.number))
    })
}

pub fn how_many(names: &Names) -> usize {
    names.named.len() + usize::try_from(names.more).unwrap_or(0)
}

/// The absent topics in two lists: those that lack only some partitions, and those that do not exist at all.
pub fn partly_and_wholly_absent(report: &FailoverReport) -> (Vec<StrBytes>, Names) {
    let absent = &report.absent_topics;
    let exists = |name: &StrBytes| {
        report.topics.named.contains(name) || report.affected.iter().any(|one| one.topic == *name)
    };
    let (partly, named) = absent.named.iter().cloned().partition(exists);
    (partly, Names { named, more: absent.more })
}

pub fn commits_in(torn: &[TornPartition]) -> i64 {
    i64::try_from(torn.iter().map(|partition| partition.commits.len()).sum::<usize>()).unwrap_or(i64::MAX)
}

pub fn nothing_lost(report: &FailoverReport) -> bool {
    report.claim.as_ref().is_some_and(|claim| claim.nothing_lost)
}

/// The partitions that were last complete long before the others, the oldest first.
pub fn stopped_early(report: &FailoverReport) -> Vec<&AffectedPartition> {
    let records = &report.records;
    let is_early = |one: &&AffectedPartition| {
        (0..records.complete_ms).contains(&one.complete_ms) && records.topics.named.contains(&one.topic)
    };
    let mut early = Vec::from_iter(report.affected.iter().filter(is_early));
    early.sort_by_key(|one| one.complete_ms);
    early
}

/// The partitions of which the report tells no time.
pub fn undated(report: &FailoverReport) -> i32 {
    (report.records.undated_partitions - super::counted(stopped_early(report).len())).max(0)
}

/// Holds for every partition. `None`: not known for some partition.
pub fn complete_ms(report: &FailoverReport) -> Option<i64> {
    let oldest_ms = stopped_early(report).first().map_or(report.records.complete_ms, |one| one.complete_ms);
    known(oldest_ms).filter(|_| undated(report) == 0)
}

/// What is missing, for the history.
pub fn sentence(report: &FailoverReport) -> String {
    let records = &report.records;
    let lost = match complete_ms(report) {
        Some(at_ms) if at_ms < records.complete_ms => format!(
            "what the source accepted after {} (in {}: after {})",
            clock(records.complete_ms, report.accepted_ms),
            count(records.undated_partitions, "partition"),
            clock(at_ms, report.accepted_ms)
        ),
        Some(at_ms) => format!("what the source accepted after {}", clock(at_ms, report.accepted_ms)),
        None => "not known".to_owned(),
    };
    let lost = match records.missing {
        0 => lost,
        missing => format!("{lost}; the source had reported up to {} more", count(missing, "record")),
    };
    match (nothing_lost(report), records.partitions) {
        (true, 0) => "nothing lost (strict)".to_owned(),
        (true, _) => format!("synchronous topics: nothing lost; other topics: {lost}"),
        (false, _) => lost,
    }
}
