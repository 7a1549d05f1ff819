//! PURE: the report of a failover in words. The preview, the result, the history and the console all use these rows.

use cli_support::admin::printable;
use common::words::{self, count, number, some_of};
use kagami_mirror::status::failover_report::known;
use kagami_mirror::status::failover_report::shown::{
    commits_in, how_many, nothing_lost, partly_and_wholly_absent, stopped_early, undated,
};
use protocol::StrBytes;
use protocol::mirror::commits::SettledTransactions;
use protocol::mirror::failover_report::{AffectedPartition, Doubt, FailoverReport, Names, Unfinished};
use protocol::mirror::synchronous::FailoverClaim;

use crate::mirror::cuts::lines;

/// A label and its text. A row with an empty label goes on with the row above it.
pub type Rows = Vec<(&'static str, String)>;

/// Names and files that a row shows. The JSON has more.
const SHOWN: usize = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tense {
    Before,
    After,
}

/// The first text gets the label.
pub fn labelled(label: &'static str, texts: impl IntoIterator<Item = String>) -> Rows {
    std::iter::once(label).chain(std::iter::repeat("")).zip(texts).collect()
}

fn some(names: impl Iterator<Item = String>, all: usize) -> String {
    let shown = Vec::from_iter(names.take(SHOWN));
    match (shown.is_empty(), all.saturating_sub(shown.len())) {
        (_, 0) => shown.join(", "),
        (true, more) => format!("{} not shown", number(more)),
        (false, more) => format!("{} and {} more", shown.join(", "), number(more)),
    }
}

fn named(names: &Names) -> String {
    some(names.named.iter().map(|name| printable(name)), how_many(names))
}

fn listed(names: &[StrBytes]) -> String {
    some_of(names.iter().map(|name| printable(name)))
}

fn partition(one: &AffectedPartition) -> String {
    format!("{}-{}", one.topic.as_str(), one.partition_index)
}

fn size(partitions: i32) -> usize {
    usize::try_from(partitions).unwrap_or(0)
}

fn with_date(at_ms: i64) -> String {
    format!("{} UTC", words::rfc3339(at_ms)[..19].replace('T', " "))
}

pub fn title(report: &FailoverReport) -> String {
    format!(
        "Report of the failover of mirror {} at {} ({} of {})",
        report.mirror_name.as_str(),
        with_date(report.accepted_ms),
        count(report.partitions, "partition"),
        count(how_many(&report.topics), "topic")
    )
}

pub fn report(report: &FailoverReport, source: &str) -> String {
    format!("{}:\n{}", title(report), lines(&rows(report, source, Tense::After)))
}

pub fn so_far(report: &FailoverReport, source: &str) -> String {
    let told = lines(&rows(report, source, Tense::After));
    format!("The failover has not finished. This is known so far:\n{told}")
}

pub fn rows(report: &FailoverReport, source: &str, tense: Tense) -> Rows {
    let claim = claim_rows(report.claim.as_ref(), report.doubt, source, tense);
    let actor = report.is_automatic.then(|| format!("the witness, because {source} was unreachable."));
    [
        labelled("Started by", actor),
        claim,
        record_rows(report, source),
        group_rows(report),
        acl_rows(report),
        log_rows(report, source, tense),
        drill_rows(report, tense),
        replica_rows(report),
    ]
    .concat()
}

fn replica_rows(report: &FailoverReport) -> Rows {
    if how_many(&report.fewer_replicas) == 0 {
        return Rows::new();
    }
    let texts = [
        format!("FEWER than min.insync.replicas, as an operator has accepted: {}.", named(&report.fewer_replicas)),
        "Bring back the missing brokers. Until they are in sync, one more failure can lose acknowledged records.".to_owned(),
    ];
    labelled("Replicas", texts)
}

/// A preview has its own rows for a drill, which can still be undone then.
fn drill_rows(report: &FailoverReport, tense: Tense) -> Rows {
    if !report.made_drill_final || tense == Tense::Before {
        return Rows::new();
    }
    let texts = [
        "this failover made a drill final. What its tests wrote is now part of production.",
        "Groups that the tests used skip the records that the tests have read.",
    ];
    labelled("Drill", texts.map(str::to_owned))
}

/// What the brokers can still tell long after a failover.
pub fn lasting_rows(report: &FailoverReport, source: &str) -> Rows {
    let claim = claim_rows(report.claim.as_ref(), report.doubt, source, Tense::After);
    [claim, log_rows(report, source, Tense::After)].concat()
}

pub fn claim_rows(claim: Option<&FailoverClaim>, doubt: Doubt, source: &str, tense: Tense) -> Rows {
    let Some(claim) = claim else { return Rows::new() };
    let topics = if claim.sync_topics.is_empty() {
        "the synchronous topics".to_owned()
    } else {
        listed(&claim.sync_topics)
    };
    let may_lack =
        |why: &str| format!("NOT PROVEN: acknowledged records of {topics} may be missing, because {why}.");
    let state = if tense == Tense::Before { "in sync" } else { "nothing lost" };
    let texts = match doubt {
        _ if claim.nothing_lost => vec![
            format!(
                "{state}: this cluster has every record of {topics} that {source} acknowledged with acks=all."
            ),
            format!(
                "This holds unless somebody ran `unsync --force` at {source}, or restored its quorum, while the link was down."
            ),
            match claim.covers_patterns {
                true => format!(
                    "{source} has acknowledged no acks=all write to a new topic that matches the synchronous patterns."
                ),
                false => format!("Topics that {source} created after its last answer are not covered."),
            },
        ],
        Doubt::Fallback => vec![may_lack(&format!("in the mode fallback {source} may have continued alone"))],
        Doubt::NotSettled => vec![may_lack("--no-settle aborts transactions that were committed")],
        Doubt::NotWaitedFor => vec![may_lack(&format!("{source} is not known to have waited for this copy"))],
        Doubt::SettlingUnknown => vec![format!(
            "NOT PROVEN: the records of {topics} are in sync, but the mirror's coordinator has not answered whether \
             the groups can take the offsets of open transactions."
        )],
        Doubt::GroupInUse => {
            vec![format!("NOT PROVEN for {topics}, because a consumer group is in use in this cluster.")]
        }
    };
    let witness = (claim.needs_witness && tense == Tense::Before).then(|| {
        format!(
            "not claimed by this preview. The failover claims it first. Without a win, {source} may have continued \
             alone: records can be missing, and the failover needs --accept-two-writers."
        )
    });
    [labelled("Synchronous", texts), labelled("Witness", witness)].concat()
}

fn record_rows(report: &FailoverReport, source: &str) -> Rows {
    let records = &report.records;
    let (all, undated) = (records.partitions, undated(report));
    let early = stopped_early(report);
    let names =
        |is_wanted: fn(&AffectedPartition) -> bool| report.affected.iter().filter(move |one| is_wanted(one));
    let mut texts = Vec::new();
    let (incomplete, absent) = partly_and_wholly_absent(report);
    if !incomplete.is_empty() {
        texts.push(format!(
            "NOT COPIED: the new partitions of {}, because the mirror could not create them.",
            listed(&incomplete)
        ));
    }
    if undated > 0 {
        let which = some(names(|one| one.complete_ms < 0).map(partition), size(undated));
        texts.push(format!(
            "NOT KNOWN for {} of {} ({which}): no broker knows when they were last complete.",
            number(undated),
            count(all, "partition")
        ));
    }
    if !early.is_empty() {
        let times = early.iter().map(|one| {
            format!("{} up to {}", partition(one), words::clock(one.complete_ms, report.accepted_ms))
        });
        texts.push(format!("Complete only to an earlier time: {}.", some(times, early.len())));
    }
    if let Some(at_ms) = known(records.complete_ms) {
        let begin = if records.undated_partitions > 0 { "The others are complete" } else { "complete" };
        let is = if records.missing > 0 { "may be" } else { "is" };
        let time = words::clock(at_ms, report.accepted_ms);
        texts.push(format!("{begin} up to {time}. Anything that {source} accepted later {is} missing."));
    }
    if records.missing > 0 {
        let lacking = Vec::from_iter(names(|one| one.missing > 0));
        let which = some(
            lacking.iter().map(|one| format!("{}: {}", partition(one), number(one.missing))),
            lacking.len(),
        );
        let which =
            if which.is_empty() || report.more_affected > 0 { String::new() } else { format!(" ({which})") };
        texts.push(format!(
            "This cluster lacks up to {} that {source} had reported{which}. Later records are not counted.",
            count(records.missing, "record")
        ));
    }
    if records.uncounted_partitions > undated {
        texts.push(format!(
            "The number of missing records is not known for {}.",
            count(records.uncounted_partitions, "partition")
        ));
    }
    if nothing_lost(report) && all > 0 {
        texts.push(format!(
            "This concerns only the topics that are not synchronous: {}.",
            named(&records.topics)
        ));
    }
    if how_many(&absent) > 0 {
        texts
            .push(format!("NOT COPIED at all, because the mirror had not created them: {}.", named(&absent)));
    }
    labelled("Records", texts)
}

fn group_rows(report: &FailoverReport) -> Rows {
    let told = &report.metadata;
    let risk = "A group without an offset starts at its auto.offset.reset.";
    let mut texts = match (known(told.offsets_ms), told.groups_copied) {
        (Some(at_ms), _) => {
            let time = words::clock(at_ms, report.accepted_ms);
            vec![format!("copied up to {time}. Consumers may read some records again.")]
        }
        (None, groups @ 1..) => {
            vec![format!("copied ONLY IN PART, for {}.", count(groups, "group")), risk.to_owned()]
        }
        (None, _) => {
            vec![
                "NOT KNOWN when they were last copied. Offsets copied earlier are still here.".to_owned(),
                risk.to_owned(),
            ]
        }
    };
    if let Some(open) = &told.awaited {
        let id = open.transactional_id.as_deref().map(|id| format!(" (transactional id {})", printable(id)));
        let (topic, index) = (open.topic.as_str(), open.partition_index);
        texts.push(format!(
            "Newer offsets waited for an open transaction in {topic}-{index}{}.",
            id.unwrap_or_default()
        ));
    }
    if told.offsets_may_be_ahead {
        texts
            .push("Some offsets were copied before their records, so consumers may skip records.".to_owned());
    }
    if how_many(&told.own_offsets) > 0 {
        let groups = named(&told.own_offsets);
        texts.push(format!(
            "Groups that were in use in this cluster keep their own offsets, and may skip records: {groups}."
        ));
    }
    labelled("Group offsets", texts)
}

fn acl_rows(report: &FailoverReport) -> Rows {
    let told = &report.metadata;
    let text = match known(told.acls_ms).map(|at_ms| words::clock(at_ms, report.accepted_ms)) {
        _ if told.copies_no_acls => "not copied by this mirror.".to_owned(),
        Some(time) if told.acls_left > 0 => {
            format!("copied ONLY IN PART: {} still waited at {time}.", count(told.acls_left, "change"))
        }
        Some(time) => format!("copied up to {time}."),
        None => "NOT KNOWN when they were last copied. ACLs copied earlier are still here.".to_owned(),
    };
    vec![("ACLs", text)]
}

fn log_rows(report: &FailoverReport, source: &str, tense: Tense) -> Rows {
    let aborted = (report.truncation.aborted.transactions != 0).then(|| {
        let records = unfinished(&report.truncation.aborted)
            .unwrap_or_else(|| "an unknown number of records".to_owned());
        format!("{records}. They stay in the log, and read_committed consumers skip them.")
    });
    let settled =
        report.claim.iter().flat_map(|claim| settled_texts(claim.transactions.as_ref(), source, tense));
    let transactions =
        settled.chain((tense == Tense::After).then(|| torn_texts(report)).into_iter().flatten());
    [
        labelled("Truncated", truncated_texts(report, tense)),
        labelled("Aborted", aborted),
        labelled("Transactions", transactions),
    ]
    .concat()
}

/// `None`: not known.
fn unfinished(open: &Unfinished) -> Option<String> {
    (open.transactions > 0).then(|| {
        format!("{} of {}", count(open.records, "record"), count(open.transactions, "unfinished transaction"))
    })
}

fn truncated_texts(report: &FailoverReport, tense: Tense) -> Vec<String> {
    let told = &report.truncation;
    let mut texts = Vec::new();
    if told.offsets > 0 {
        let amount = match known(told.records) {
            Some(0) => "only transaction markers".to_owned(),
            Some(records) => count(records, "record"),
            None => format!("up to {}", count(told.offsets, "record")),
        };
        let bytes = known(told.bytes).map(|bytes| format!(" ({})", words::bytes(bytes.unsigned_abs())));
        let open = unfinished(&told.truncated)
            .unwrap_or_else(|| "the records of unfinished transactions".to_owned());
        let bytes = bytes.unwrap_or_default();
        texts.push(format!("{amount}{bytes} in all: {open}, and what follows them in the log."));
        texts.extend(salvage_texts(report, tense));
    }
    if told.unknown_partitions > 0 {
        let partitions = count(told.unknown_partitions, "partition");
        texts.push(format!(
            "NOT KNOWN for {partitions}. Truncated records go to mirror.salvage.dir on the brokers."
        ));
    }
    if texts.is_empty() {
        texts.push("nothing".to_owned());
    }
    if told.unsaved_partitions > 0 {
        let failed = Vec::from_iter(report.affected.iter().filter(|one| one.not_saved.is_some()));
        let records = words::total_if_known(failed.iter().map(|one| known(one.truncated)));
        let records = records.filter(|_| failed.len() == size(told.unsaved_partitions));
        let why = failed.first().and_then(|one| one.not_saved.as_deref()).map(|why| format!(" ({why})"));
        texts.push(format!(
            "{} of {} were not saved to a file{}, and so were not truncated.",
            records.map_or("Records".to_owned(), |records| count(records, "record")),
            some(failed.iter().map(|one| partition(one)), size(told.unsaved_partitions)),
            why.unwrap_or_default()
        ));
    }
    texts
}

fn salvage_texts(report: &FailoverReport, tense: Tense) -> Vec<String> {
    let on = |path: &str, broker: i32| {
        if broker < 0 { path.to_owned() } else { format!("{path} on broker {broker}") }
    };
    let files = report.affected.iter().filter_map(|one| Some(on(one.file.as_deref()?, one.broker_id)));
    let directories = some_of(report.truncation.directories.iter().map(|one| on(&one.path, one.broker_id)));
    let mut places = Vec::from_iter(files.take(SHOWN + 1));
    let is_all = places.len() <= SHOWN && report.more_affected == 0;
    if places.is_empty() || !is_all {
        places = Vec::from_iter((!directories.is_empty()).then_some(directories));
    }
    let saved = if tense == Tense::Before { "Will be saved" } else { "Saved" };
    let reading =
        (!places.is_empty()).then(|| "To read them, run `kagami topic dump PATH` on that broker.".to_owned());
    places.into_iter().map(|place| format!("{saved} in {place}")).chain(reading).collect()
}

/// What the failover does with the transactions that are open in synchronous topics.
fn settled_texts(told: Option<&SettledTransactions>, source: &str, tense: Tense) -> Vec<String> {
    let (commit, abort) =
        if tense == Tense::Before { ("to commit", "to abort") } else { ("committed", "aborted") };
    let mut texts = vec![match told.map(|told| (told.committed, told.aborted)) {
        Some((0, 0)) => "none open in the synchronous topics.".to_owned(),
        Some((0, ..0)) => format!(
            "NOT SETTLED: every open transaction is aborted, even if {source} has committed it. Groups may repeat input."
        ),
        Some((committed @ 0.., aborted @ 0..)) => format!(
            "open in the synchronous topics: {} {commit}, as {source} had decided, and {} {abort}.",
            number(committed),
            number(aborted)
        ),
        _ if tense == Tense::After => "NOT KNOWN how many were open in the synchronous topics.".to_owned(),
        _ => "NOT KNOWN how many are open. The mirror's coordinator has not answered, and the failover needs it.".to_owned(),
    }];
    if let Some(mixed) =
        told.and_then(|told| told.mixed_topics.as_deref()).filter(|topics| !topics.is_empty())
    {
        texts.push(format!(
            "MIXED: they also wrote to asynchronous topics, and may be incomplete there: {}.",
            listed(mixed)
        ));
    }
    if let Some(told) = told.filter(|told| !told.groups_in_use.is_empty()) {
        texts.push(format!(
            "IN USE: these groups keep their own offsets, and may repeat input: {}.",
            listed(&told.groups_in_use)
        ));
        texts.push(
            "In a failover, the mirror's coordinator logs the offsets that they should have had.".to_owned(),
        );
    }
    texts
}

fn torn_texts(report: &FailoverReport) -> Vec<String> {
    let Some(torn) = &report.torn else {
        return vec![
            "NOT KNOWN whether every committed transaction has arrived in all its partitions.".to_owned(),
        ];
    };
    let all = commits_in(torn).saturating_add(report.more_torn);
    if all == 0 {
        return vec!["Every transaction that is committed here is complete.".to_owned()];
    }
    let commits = torn.iter().flat_map(|one| {
        one.commits.iter().map(move |commit| {
            let (topic, index) = (one.topic.as_str(), one.partition_index);
            format!(
                "{topic}-{index} at offsets {} to {} (producer {})",
                commit.first_offset, commit.last_offset, commit.producer_id
            )
        })
    });
    let commits = some(commits, usize::try_from(all).unwrap_or(usize::MAX));
    vec![
        "POSSIBLY TORN: a transaction may be committed in one partition, and lack its records in another."
            .to_owned(),
        format!("Ask the application's owners to check {}: {commits}.", count(all, "commit")),
    ]
}
