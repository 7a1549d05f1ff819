//! PURE: a report as JSON, and as one sentence of the history. The command and the HTTP API give the same JSON.

use std::collections::BTreeSet;

use common::metadata::commands::is_release;
use common::words::{clock, count, rfc3339};
use protocol::StrBytes;
use protocol::mirror::failover_report::{
    AffectedPartition, FailoverReport, Names, TornPartition, Truncation, Unfinished,
};
use protocol::mirror::mirror_commands::HistoryEntry;
use serde_json::{Value, json};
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
fn complete_ms(report: &FailoverReport) -> Option<i64> {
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

fn time(at_ms: i64) -> Option<String> {
    known(at_ms).map(rfc3339)
}

fn texts(all: &[StrBytes]) -> Vec<&str> {
    all.iter().map(|text| text.as_str()).collect()
}

fn names(names: &Names) -> Value {
    json!({ "count": how_many(names), "names": texts(&names.named) })
}

pub fn commits_value(torn: &[TornPartition]) -> Value {
    let all = torn.iter().flat_map(|partition| {
        partition.commits.iter().map(move |commit| {
            json!({
                "topic": partition.topic.as_str(), "partition": partition.partition_index,
                "producer_id": commit.producer_id, "producer_epoch": commit.producer_epoch,
                "first_offset": commit.first_offset, "last_offset": commit.last_offset,
            })
        })
    });
    all.collect()
}

fn partition_value(one: &AffectedPartition) -> Value {
    json!({
        "topic": one.topic.as_str(), "partition": one.partition_index, "broker": known(one.broker_id.into()),
        "end_offset": known(one.end_offset), "complete_up_to": time(one.complete_ms),
        "missing_records": known(one.missing),
        "truncated_records": if one.not_saved.is_some() { Some(0) } else { known(one.truncated) },
        "salvage_file": one.file.as_deref(), "not_saved": one.not_saved.as_deref(),
    })
}

fn truncation_value(told: &Truncation) -> Value {
    let sum = |number: i64| known(number).filter(|_| told.unknown_partitions == 0);
    let unfinished = |open: &Unfinished| json!({ "transactions": sum(open.transactions.into()), "records": sum(open.records) });
    let directories = told
        .directories
        .iter()
        .map(|one| json!({ "broker": known(one.broker_id.into()), "path": one.path.as_str() }));
    json!({
        "records": sum(told.records), "size_bytes": sum(told.bytes), "unknown_partitions": told.unknown_partitions,
        "unfinished": unfinished(&told.truncated), "aborted": unfinished(&told.aborted),
        "unsaved_partitions": told.unsaved_partitions, "salvage_directories": directories.collect::<Value>(),
    })
}

fn synchronous_value(report: &FailoverReport) -> Option<Value> {
    let claim = report.claim.as_ref()?;
    let settled = claim.transactions.as_ref();
    Some(json!({
        "topics": texts(&claim.sync_topics), "doubt": (!claim.nothing_lost).then(|| report.doubt.name()),
        "covers_patterns": claim.covers_patterns,
        "committed": settled.and_then(|told| known(told.committed.into())),
        "aborted": settled.and_then(|told| known(told.aborted.into())),
        "mixed": settled.and_then(|told| told.mixed_topics.as_deref()).map(texts),
        "groups_in_use": settled.map(|told| texts(&told.groups_in_use)),
    }))
}

pub fn as_value(report: &FailoverReport) -> Value {
    let FailoverReport { records, metadata, .. } = report;
    // Without a partition, 0 is true only beside a claim.
    let is_counted = records.uncounted_partitions == 0 && (records.partitions > 0 || nothing_lost(report));
    let records = json!({
        "topics": names(&records.topics), "complete_up_to": complete_ms(report).map(rfc3339),
        "others_complete_up_to": time(records.complete_ms).filter(|_| undated(report) == 0),
        "undated_partitions": undated(report),
        "reported_missing": is_counted.then_some(records.missing),
    });
    let awaited = metadata.awaited.as_ref().map(|open| {
        json!({
            "topic": open.topic.as_str(), "partition": open.partition_index, "first_offset": open.first_offset,
            "producer_id": known(open.producer_id), "transactional_id": open.transactional_id.as_deref(),
        })
    });
    let group_offsets = json!({
        "copied_up_to": time(metadata.offsets_ms), "may_be_ahead": metadata.offsets_may_be_ahead,
        "own_offsets": names(&metadata.own_offsets), "open_transaction": awaited,
    });
    let acls = json!({
        "is_off": metadata.copies_no_acls, "copied_up_to": time(metadata.acls_ms).filter(|_| metadata.acls_left == 0),
    });
    let torn = report.torn.as_deref();
    json!({
        "mirror": report.mirror_name.as_str(), "at": rfc3339(report.accepted_ms), "history_entries": report.entries,
        "topics": names(&report.topics), "partitions": report.partitions,
        "absent_topics": names(&report.absent_topics),
        "nothing_lost": nothing_lost(report), "synchronous": synchronous_value(report),
        "records": records, "group_offsets": group_offsets, "acls": acls,
        "truncated": truncation_value(&report.truncation),
        "affected_partitions": report.affected.iter().map(partition_value).collect::<Value>(),
        "more_affected_partitions": report.more_affected,
        "possibly_torn": torn.map(commits_value), "more_possibly_torn": torn.map(|_| report.more_torn),
        "made_drill_final": report.made_drill_final, "fewer_replicas": names(&report.fewer_replicas),
    })
}
