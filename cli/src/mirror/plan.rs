//! The preview of `mirror add`: which records of an existing topic are deleted when it becomes a copy, by partition.

use cli_support::failure::Failure;
use cli_support::output;
use cli_support::site::Site;
use common::words;
use kagami_mirror::operation::dry_run::{Preview, counts};
use kagami_mirror::topics::partitions::not_negative;
use protocol::ErrorCode;
use protocol::mirror::PreviewMirrorOperationRequest as Request;
use protocol::mirror::plan_mirror::PlannedTopic;
use serde_json::{Value, json};

use super::cuts::{lines, reopened_row};
use super::older::{Older, OlderConsent};
use super::preview;

/// A partition, or a topic that has none here. `None` in a count: not known.
#[derive(Default)]
struct Row {
    topic: String,
    partition: Option<i32>,
    log_end: Option<i64>,
    keeps_up_to: Option<i64>,
    to_delete: Option<i64>,
    /// Below the source's log start.
    older: Option<i64>,
    /// Committed records whose commit marker is deleted.
    reopened: Option<i64>,
    note: Option<String>,
}

fn rows(topics: &[PlannedTopic]) -> Vec<Row> {
    let message = |code: i16, message: Option<&str>| match (ErrorCode::from_code(code), message) {
        (_, Some(message)) if !message.is_empty() => Some(message.to_owned()),
        (Some(ErrorCode::None), _) => None,
        (Some(code), _) => Some(code.name().to_owned()),
        (None, _) => Some(format!("error {code}")),
    };
    let mut rows = Vec::new();
    for topic in topics {
        if topic.error_code != 0 || topic.partitions.is_empty() {
            let note = message(topic.error_code, topic.error_message.as_deref());
            let nothing = (topic.error_code == 0).then_some(0);
            rows.push(Row {
                topic: topic.name.to_string(),
                to_delete: nothing,
                older: nothing,
                reopened: nothing,
                note: note.or_else(|| Some("no records here".to_owned())),
                ..Row::default()
            });
        }
        rows.extend(topic.partitions.iter().map(|partition| Row {
            topic: topic.name.to_string(),
            partition: Some(partition.partition_index),
            log_end: not_negative(partition.log_end_offset),
            keeps_up_to: not_negative(partition.keeps_up_to),
            to_delete: not_negative(partition.records_to_delete),
            older: not_negative(partition.older_records),
            reopened: match &partition.cut {
                Some(cut) => not_negative(cut.reopened_records),
                None => (partition.records_to_delete == 0).then_some(0),
            },
            note: message(partition.error_code, partition.error_message.as_deref()),
        }));
    }
    rows
}

/// `3 records that exist only at berlin (orders 3)`. `None`: no such record is known.
fn local_records(plan: &[PlannedTopic], cluster: &str) -> Option<String> {
    let topics = Vec::from_iter(plan.iter().map(counts).filter(|topic| topic.cut_offsets > 0));
    let all = words::total(topics.iter().map(|topic| topic.cut_offsets));
    let each =
        topics.iter().map(|topic| format!("{} {}", topic.name.as_str(), words::number(topic.cut_offsets)));
    (all > 0).then(|| {
        format!("{} that only {cluster} has ({})", words::count(all, "record"), words::some_of(each))
    })
}

/// The partitions that this add may cut. In a topic that `is_copied`, only those that still wait are cut.
pub fn partitions_to_cut(preview: &Preview, is_copied: impl Fn(&str) -> bool) -> Vec<(String, i32)> {
    let open =
        rows(&preview.plan).into_iter().filter(|row| row.to_delete != Some(0) || !is_copied(&row.topic));
    open.filter_map(|row| Some((row.topic, row.partition?))).collect()
}

fn tell_of_following(older: &Older, verb: &str) {
    if let Some(text) = older.text() {
        println!("The copy {verb} {text}.");
    }
    if let Some(text) = older.stricter_configs() {
        println!("After the add, {text}.");
    }
}

/// Tells a person what the add is about to delete. `false`: it deletes nothing.
pub fn warn(site: &Site, request: &Request, preview: &Preview) -> bool {
    let (older, mut rows) = (Older::of(&preview.plan), rows(&preview.plan));
    rows.retain(|row| row.to_delete != Some(0));
    if !rows.is_empty() {
        print(&rows);
    }
    if let Some(records) = local_records(&preview.plan, site.name()) {
        println!("The add deletes {records}.");
    }
    if rows.iter().any(|row| row.to_delete.is_none()) {
        println!("For some partitions, the number of records that the add deletes is not known.");
    }
    tell_of_following(&older, "deletes");
    if let Some(warnings) = preview::warnings(request, preview, &site.access()) {
        eprintln!("{warnings}");
    }
    !rows.is_empty() || !older.topics().is_empty()
}

/// Refuses if the preview has an obstacle.
pub fn require_possible(site: &Site, request: &Request, preview: &Preview) -> Result<(), Failure> {
    // The cluster has decided. The rest only chooses the words.
    if preview.obstacles().next().is_none() {
        return Ok(());
    }
    let (older, access) = (Older::of(&preview.plan), site.access());
    preview::require_none(request, preview.hindrances(), &access)?;
    let local = local_records(&preview.plan, site.name());
    if let Some(records) = local.filter(|_| !request.consent.delete_local_records) {
        return Err(Failure::refused(format!(
            "the add would delete {records}. Nothing was changed.\n  To keep them, leave these topics out.\n  To save \
             them in salvage files and then delete them, add --delete-local-records"
        )));
    }
    older.check(site.name(), OlderConsent { delete_older_records: request.consent.delete_older_records })?;
    preview::require_none(request, preview.obstacles(), &access)
}

/// The dry run. It fails if the add would be refused.
pub fn show(site: &Site, request: &Request, preview: &Preview) -> Result<(), Failure> {
    let (older, rows, access) = (Older::of(&preview.plan), rows(&preview.plan), site.access());
    if output::is_json() {
        output::print_json(&rows.iter().map(as_value).collect())?;
    } else {
        print(&rows);
        tell_of_following(&older, "would delete");
    }
    require_possible(site, request, preview)?;
    if let Some(warnings) = preview::warnings(request, preview, &access) {
        eprintln!("{warnings}");
    }
    match local_records(&preview.plan, site.name()) {
        Some(records) => println!("The add would delete {records}. Nothing was changed."),
        None if older.topics().is_empty() => println!("The add would delete no record. Nothing was changed."),
        None => println!("The add would delete no other record. Nothing was changed."),
    }
    Ok(())
}

fn as_value(row: &Row) -> Value {
    json!({
        "topic": row.topic, "partition": row.partition, "log_end_offset": row.log_end,
        "keeps_up_to": row.keeps_up_to, "records_to_delete": row.to_delete, "note": row.note,
        "older_records": row.older, "reopened_records": row.reopened,
    })
}

fn print(rows: &[Row]) {
    let number = |value: Option<i64>, unknown: &str| {
        value.map_or_else(|| unknown.to_owned(), |value| value.to_string())
    };
    let cells = rows.iter().map(|row| {
        vec![
            row.topic.clone(),
            number(row.partition.map(i64::from), "-"),
            number(row.log_end, "-"),
            number(row.keeps_up_to, "-"),
            number(row.to_delete, "unknown"),
            row.note.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    });
    let headings = ["topic", "partition", "log-end", "keeps-up-to", "records-to-delete", "note"];
    output::print_table(&headings, cells.collect());
    let reopened = rows.iter().filter(|row| row.to_delete > Some(0)).map(|row| row.reopened).sum();
    if let Some(row) = reopened_row(reopened) {
        println!("{}", lines(&[row]));
    }
}

#[cfg(test)]
mod tests {
    use cli_support::admin::text;
    use protocol::messages::TopicName;
    use protocol::mirror::plan_mirror::PlannedPartition;

    use super::*;

    fn planned(name: &str, counts: &[i64]) -> PlannedTopic {
        let partitions = (0..).zip(counts).map(|(partition_index, count)| PlannedPartition {
            partition_index,
            records_to_delete: *count,
            ..Default::default()
        });
        PlannedTopic { name: TopicName(text(name)), partitions: partitions.collect(), ..Default::default() }
    }

    #[test]
    fn the_numbers_of_each_topic_are_told() {
        let plan = [planned("a", &[3, 0, 4]), planned("b", &[0]), planned("c", &[1]), planned("new", &[])];
        let told = local_records(&plan, "berlin");
        assert_eq!(told.as_deref(), Some("8 records that only berlin has (a 7, c 1)"));
        assert_eq!(
            rows(&plan).last().map(|row| row.to_delete),
            Some(Some(0)),
            "a topic that is not here yet"
        );
    }

    #[test]
    fn what_is_not_known_is_never_nothing() {
        let mut topic = planned("a", &[-1]);
        topic.partitions[0].error_code = ErrorCode::NetworkException.code();
        let row = rows(&[topic]).remove(0);
        assert_eq!(
            (row.to_delete, row.reopened, row.note.as_deref()),
            (None, None, Some("NETWORK_EXCEPTION"))
        );
    }
}
