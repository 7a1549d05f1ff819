//! PURE: the only module that reads our own sentences (ADR 129). Stored records have nothing else.
//! Where a typed field can come with a sentence, that field wins. The words that this module reads never change.

use common::config::mirror::topics::{EXCLUDE, INCLUDE};
use common::metadata::commands::MirrorCommand;
use protocol::mirror::describe_mirrors::{DescribedMirror, PartitionDetail};
use protocol::mirror::reason::DescribedReason;

use super::{ReasonArgument, ReasonCode, SEPARATOR};

pub(crate) const GRANT_AT_SOURCE: &str = "kagami acl add --cluster SOURCE ";
pub const FENCE_DENIED: &str =
    "the mirror's user needs ALTER on the mirror and ALTER_CONFIGS on the topics at the source";
/// The detail of a "create" whose patterns can copy topics before the failback has an entry of its own.
pub const WAY_BACK: &str = "for the way back";

/// A detail can quote the source, so only the words at the beginning name a failure.
pub fn codes_in(sentence: &str) -> Vec<ReasonCode> {
    use ReasonCode::{Coordinator, Paused};
    let after_pause = sentence.strip_prefix(Paused.text()).map(|rest| rest.trim_start_matches(SEPARATOR));
    let rest = after_pause.unwrap_or(sentence);
    let first = ReasonCode::ALL.iter().copied().find(|code| rest.starts_with(code.text()));
    let waits = rest.split(SEPARATOR).skip(1).any(|part| part.starts_with(Coordinator.text()));
    [after_pause.map(|_| Paused), first, waits.then_some(Coordinator)].into_iter().flatten().collect()
}

pub fn codes_of(partition: &PartitionDetail) -> Vec<ReasonCode> {
    match &partition.reason_codes {
        Some(names) => names.iter().filter_map(|name| ReasonCode::from_name(name)).collect(),
        None => partition.reason.as_deref().map(codes_in).unwrap_or_default(),
    }
}

/// Adds the codes where a state record, a heartbeat or a waiting topic has given only a sentence.
pub fn complete_codes(partition: &mut PartitionDetail) {
    if partition.reason_codes.is_none() && partition.reason.is_some() {
        partition.reason_codes = Some(codes_of(partition).iter().map(|code| code.name().into()).collect());
    }
}

pub(crate) fn code_or_words(name: &str, sentence: &str) -> Option<ReasonCode> {
    ReasonCode::from_name(name).or_else(|| codes_in(sentence).first().copied())
}

pub fn detail_in(sentence: &str, code: ReasonCode) -> &str {
    sentence.strip_prefix(code.text()).map_or(sentence, |rest| rest.trim_start_matches([':', ' ']))
}

pub fn detail_of(reason: &DescribedReason, code: ReasonCode) -> &str {
    match &reason.arguments {
        Some(arguments) => arguments.detail.as_str(),
        None => detail_in(&reason.text, code),
    }
}

pub fn argument_of(reason: &DescribedReason) -> Option<ReasonArgument> {
    use ReasonArgument::{Failback, Grant, Successor};
    match &reason.arguments {
        Some(told) => {
            let successor = told.successor_id.as_deref().map(|id| Successor(id.to_owned()));
            let grant = told.grant_flags.as_deref().map(|flags| Grant(flags.to_owned()));
            let failback = told.failback_flags.as_deref().map(|flags| Failback(flags.to_owned()));
            successor.or(grant).or(failback)
        }
        None if reason.code.as_str() == ReasonCode::SourceSuperseded.name() => {
            let rest = detail_in(&reason.text, ReasonCode::SourceSuperseded).strip_prefix("cluster ")?;
            Some(Successor(rest.split(' ').next()?.to_owned()))
        }
        None => Some(Grant(reason.command.as_deref()?.strip_prefix(GRANT_AT_SOURCE)?.to_owned())),
    }
}

pub fn source_error_code(told: &DescribedMirror) -> Option<ReasonCode> {
    ReasonCode::from_name(told.source_error_parts.as_ref()?.code.as_deref()?)
}

/// For a text that says already that the source could not be asked.
pub fn source_error_cause(told: &DescribedMirror) -> Option<&str> {
    Some(told.source_error_parts.as_ref()?.cause.as_str())
}

// The metadata stores the following sentences without typed fields.

/// For a detail of a preview.
pub fn begins_with_partition_of(detail: &str, topic: &str) -> bool {
    detail.strip_prefix(topic).is_some_and(|rest| rest.starts_with('-'))
}

/// For the trouble of a fence order: the words that count the topics, if the source has denied them.
pub fn denied_fences(trouble: &str) -> Option<&str> {
    trouble.strip_prefix(FENCE_DENIED)
}

pub fn alters_patterns(entry: &MirrorCommand) -> bool {
    entry.verb == "alter" && entry.detail.contains(INCLUDE)
}

pub fn creates_reverse_mirror(entry: &MirrorCommand) -> bool {
    entry.detail == WAY_BACK
}

/// Released commands read the end of a history's detail, so its other remarks stay last.
pub fn with_first_remark(detail: &str, remark: &str) -> String {
    match detail.split_once(", ") {
        Some((topics, remarks)) => format!("{topics}, {remark}, {remarks}"),
        None => format!("{detail}, {remark}"),
    }
}

/// For a history's detail, which stays stored as the releases wrote it.
pub fn in_present_words(detail: &str) -> String {
    detail.replace("may cut records", "may truncate records").replace(WAY_BACK, "as the reverse mirror")
}

/// The same for what an entry says was lost.
pub fn loss_in_present_words(missing: &str) -> String {
    missing.strip_prefix("cut: ").map_or_else(|| missing.to_owned(), |amount| format!("truncated: {amount}"))
}

// The following refusals have only Kafka's error code and a message. Nothing is decided by them.

/// The cluster suggests this command without connection flags, because it does not know them.
pub fn with_cluster_flags(refusal: &str, flags: &str) -> String {
    refusal.replace("`kagami mirror alter --mirror ", &format!("`kagami mirror alter {flags} --mirror "))
}

pub fn with_http_fields(refusal: &str) -> String {
    refusal
        .replace("add --despite-failover", "set `despite_failover` to true")
        .replace("add --standby-is-disarmed", "set `standby_is_disarmed` to true")
        .replace("with --fence-source, and", "with `fence_source`, and")
        .replace("give --carry-deletions-and-acls", "set `consent.carry_deletions_and_acls` to true")
        .replace("give --no-carry-deletions-and-acls", "set it to false")
        .replace("add --accept-two-writers", "set `consent.two_writers` to true")
}

/// Leaves out the clauses that advise a command for a cluster, and names the backup's flag in place of the mirror's key.
pub fn for_backup(detail: &str) -> String {
    // A name or an error of Kafka must not begin a line of its own.
    let detail = detail.replace(char::is_control, " ").replace(EXCLUDE, "--exclude");
    let clauses = detail.split_inclusive("; ").flat_map(|clause| clause.split_inclusive(". "));
    let is_ours = |clause: &&str| !clause.contains("kagami ") && !clause.contains(" mirror.");
    String::from_iter(clauses.filter(is_ours)).trim_end_matches([' ', ';', '.']).to_owned()
}

#[cfg(test)]
mod tests {
    use super::ReasonCode::*;
    use super::*;

    #[test]
    fn the_words_of_a_record_are_understood_also_in_a_pause() {
        for (sentence, codes) in [
            ("the mirror is paused", &[Paused][..]),
            ("source is this cluster: a; check bootstrap.servers", &[OwnCluster]),
            ("the mirror is paused; source is another cluster: a", &[Paused, OtherSourceCluster]),
            ("corrupt batch: the mirror is paused; source is this cluster", &[CorruptBatch]),
            ("the line is slow; mirror coordinator: too few replicas", &[Coordinator]),
            (
                "source topic was deleted: the source made a new one with the same name; all",
                &[SourceReplaced],
            ),
        ] {
            assert_eq!(codes_in(sentence), codes, "{sentence}");
        }
    }

    #[test]
    fn the_words_of_no_code_hide_another_code() {
        for &code in ReasonCode::ALL {
            assert_eq!((codes_in(code.text()), ReasonCode::from_name(code.name())), (vec![code], Some(code)));
        }
    }
}
