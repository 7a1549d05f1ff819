//! PURE: the plan of a restore, as text and as JSON.

use std::cmp::Reverse;

use cli_support::output::table;
use common::words::{bytes, clock, count, duration_ms, number, rfc3339, some_of};
use serde_json::{Value, json};

use super::backup::{Backup, Choice};
use super::configs::MIN_ISR;
use super::offsets;
use super::plan::{Plan, PlannedTopic, by_cause};
use super::topic_run::PAUSING;

/// The table has the largest topics, and the JSON has all.
const MOST_ROWS: usize = 8;
/// The plan warns of a point that may expire within this time after twice the estimated duration.
const EXPIRY_MARGIN_MS: i64 = 3_600_000;

pub fn complete_ms(backup: &Backup, choice: &Choice) -> Option<i64> {
    backup.complete_ms.map(|time_ms| choice.before_ms.unwrap_or(time_ms).min(time_ms))
}

pub fn up_to(time_ms: Option<i64>, now_ms: i64) -> String {
    let unknown = || "as far as the backup has it, and the backup does not know up to when".to_owned();
    time_ms.map_or_else(unknown, |time_ms| format!("up to {}", clock(time_ms, now_ms)))
}

/// The most by which the first record of a partition moves.
fn shift(topic: &PlannedTopic<'_>) -> i64 {
    let starts = topic.saved.partitions.iter().map(|log| log.start());
    if topic.saved.keeps_offsets { 0 } else { -starts.max().unwrap_or(0) }
}

fn row(topic: &PlannedTopic<'_>) -> Vec<String> {
    let saved = topic.saved;
    let shift = match shift(topic) {
        _ if topic.saved.keeps_offsets => "none".to_owned(),
        0 => "only at gaps".to_owned(),
        most => format!("up to {most}, and more at gaps"),
    };
    vec![
        if saved.name == saved.new_name {
            saved.name.clone()
        } else {
            format!("{} as {}", saved.name, saved.new_name)
        },
        saved.partitions.len().to_string(),
        if topic.there.replicas > 0 { topic.there.replicas.to_string() } else { "-".to_owned() },
        number(saved.offsets()),
        bytes(saved.size_bytes()),
        shift,
    ]
}

fn shifting(plan: &Plan<'_>) -> String {
    let shifted = plan.topics.iter().filter(|topic| !topic.saved.keeps_offsets);
    match shifted.clone().count() {
        0 => "stay the same.".to_owned(),
        all if all == plan.topics.len() => "shift down, and the groups move with them.".to_owned(),
        _ => {
            format!("shift down in {}. The others stay the same.", some_of(shifted.map(|it| &it.saved.name)))
        }
    }
}

fn retention(topic: &PlannedTopic<'_>) -> Option<&'static str> {
    Some(match (topic.overdue.raises_age, topic.overdue.lifts_size) {
        (true, false) if topic.overdue.offsets.is_none() => {
            "damage hides the age of the oldest records, so retention.ms keeps them for at least three days"
        }
        (true, true) => {
            "retention.bytes=-1 and a raised retention.ms keep expiring records for three more days"
        }
        (true, false) => "a raised retention.ms keeps expiring records for three more days",
        (false, true) => "retention.bytes=-1 keeps the records beyond that limit, until you set it again",
        (false, false) if topic.overdue.offsets == Some(0) => return None,
        (false, false) => "Kafka soon deletes the oldest records, which are past the source's retention",
    })
}

fn free_bytes(plan: &Plan<'_>) -> Option<u64> {
    Some(plan.target.directories.as_ref()?.iter().map(|it| it.free_bytes).fold(0, u64::saturating_add))
}

fn rows(plan: &Plan<'_>, now_ms: i64) -> Vec<(&'static str, String)> {
    let (backup, target) = (plan.backup, plan.target);
    let free = free_bytes(plan).map_or_else(|| "not known".to_owned(), bytes);
    let (time, space) = (offsets::in_words(plan.seconds), bytes(plan.needed_bytes));
    let mut rows = vec![
        ("Offsets", shifting(plan)),
        ("Estimate", format!("about {time}, and {space} on the disks with all replicas. Free: {free}.")),
    ];
    let busy = some_of(backup.groups.keys().filter(|group| target.busy_groups.contains_key(*group)));
    if !busy.is_empty() {
        rows.push((
            "Group offsets",
            format!("Kafka will refuse them while these groups have members: {busy}."),
        ));
    }
    let unknown = some_of(target.busy_groups.iter().filter(|(_, it)| it.is_none()).map(|(group, _)| group));
    if !unknown.is_empty() {
        let text = format!(
            "Kafka does not show the topics of {unknown}. Stop each group that reads a restored one."
        );
        rows.push(("Subscribers", text));
    }
    let retentions = by_cause(plan.topics.iter().filter_map(|it| Some((retention(it)?, &it.saved.new_name))));
    rows.extend(retentions.map(|(text, names)| ("Retention", format!("{names}: {text}."))));
    let lowered = plan.topics.iter().filter(|it| it.configs.get(MIN_ISR) != it.saved.configs.get(MIN_ISR));
    let lowered = by_cause(lowered.map(|it| (it.there.replicas, &it.saved.new_name)));
    rows.extend(lowered.map(|(replicas, names)| {
        ("Replicas", format!("{names}: {MIN_ISR} is lowered to their {replicas}."))
    }));
    let (acls, quotas) = (&plan.acls, backup.quotas.len());
    let access = [
        ("ACLs", acls.first.len(), "added before the first record"),
        ("ACLs", acls.last.len() + acls.very_last.len(), "added last"),
        ("ACLs", acls.printed.len(), "only printed as commands"),
        ("Quotas", quotas, if plan.adds_quotas { "added last" } else { "only printed as commands" }),
    ];
    let access = access.into_iter().filter(|(_, all, _)| *all > 0);
    rows.extend(access.map(|(label, all, fate)| (label, format!("{} {fate}.", number(all)))));
    if target.has_strimzi {
        rows.push((
            "Configs",
            format!("Nothing may change them during the restore, or while a retention is raised. {PAUSING}."),
        ));
    }
    rows.extend(plan.notes.iter().chain(&plan.limits).cloned());
    if backup.expires_ms.saturating_sub(now_ms)
        <= ((2_000.0 * plan.seconds) as i64).saturating_add(EXPIRY_MARGIN_MS)
    {
        let time = clock(backup.expires_ms, now_ms);
        rows.push((
            "Restore point",
            format!("If the backup still runs, it may delete this point after {time}."),
        ));
    }
    let labels = Vec::from_iter(rows.iter().map(|(label, _)| *label));
    rows.sort_by_key(|(label, _)| labels.iter().position(|first| first == label));
    rows
}

pub fn preview(plan: &Plan<'_>, choice: &Choice, now_ms: i64) -> String {
    let until_ms = complete_ms(plan.backup, choice);
    let mut largest = Vec::from_iter(&plan.topics);
    largest.sort_by_key(|topic| Reverse(topic.saved.size_bytes()));
    let mut topics = Vec::from_iter(largest.iter().take(MOST_ROWS).map(|topic| row(topic)));
    topics.extend(
        (largest.len() > MOST_ROWS).then(|| vec![format!("and {} more", number(largest.len() - MOST_ROWS))]),
    );
    let mut lines = vec![
        format!(
            "The restore writes {} and {} to {}, from restore point {}, {}{}.\n",
            count(plan.topics.len(), "topic"),
            count(plan.backup.groups.len(), "group"),
            plan.target.name,
            plan.backup.point,
            up_to(until_ms, now_ms),
            until_ms
                .map(|time_ms| format!(" ({} ago)", duration_ms(now_ms.saturating_sub(time_ms))))
                .unwrap_or_default()
        ),
        table(&["topic", "partitions", "replicas", "offsets", "size", "shift"], topics),
        String::new(),
    ];
    let mut last_label = "";
    for (label, text) in rows(plan, now_ms) {
        lines.push(format!("  {:<15}{text}", if label == last_label { "" } else { label }));
        last_label = label;
    }
    lines.push(
        "\nFirst stop all producers of these topics, Kafka Connect, and consumers without a group."
            .to_owned(),
    );
    lines.join("\n")
}

pub fn value(plan: &Plan<'_>, now_ms: i64) -> Value {
    let topics = plan.topics.iter().map(|topic| {
        json!({
            "topic": topic.saved.name,
            "as": topic.saved.new_name,
            "partitions": topic.saved.partitions.len(),
            "replication_factor": (topic.there.replicas > 0).then_some(topic.there.replicas),
            "offsets": topic.saved.offsets(),
            "bytes": topic.saved.size_bytes(),
            "keeps_offsets": topic.saved.keeps_offsets,
            "shift": shift(topic),
            "overdue_offsets": topic.overdue.offsets,
            "keeps_overdue": topic.overdue.raises_age || topic.overdue.lifts_size,
        })
    });
    json!({
        "point": plan.backup.point,
        "owner": plan.backup.owner,
        "time": rfc3339(plan.backup.time_ms),
        "complete_until": plan.backup.complete_ms.map(rfc3339),
        "estimated_seconds": plan.seconds.ceil() as u64,
        "topics": Vec::from_iter(topics),
        "groups": plan.backup.groups.len(),
        "deleted_groups": plan.backup.deleted_groups,
        "needed_bytes": plan.needed_bytes,
        "free_bytes": free_bytes(plan),
        "notes": Vec::from_iter(rows(plan, now_ms).into_iter().map(|(label, text)| format!("{label}: {text}"))),
        "obstacles": plan.obstacles,
        "losses": plan.losses,
        "point_before_losses": plan.backup.better_point.filter(|_| !plan.losses.is_empty()).map(|(id, _)| id),
        "skipped_topics": plan.backup.skipped,
    })
}
