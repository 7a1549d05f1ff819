//! `add --dry-run`: what Add would delete here, partition by partition. Nothing is changed.

use std::collections::BTreeMap;
use std::time::Duration;

use common::mirror::loss::{LossKind, LossKinds, Losses};
use common::mirror::reason::Refusal;
use protocol::ErrorCode;
use protocol::mirror::plan_mirror::{PlanMirrorRequest, PlannedTopic};
use serde_json::{Value, json};

use super::add::{AddArguments, Chosen};
use super::change::plural;
use super::cuts::{lines, reopened_row};
use super::older::Older;
use super::planned_loss;
use crate::admin::gather::not_negative;
use crate::admin::plans;
use crate::admin::settling::Settling;
use crate::failure::Failure;
use crate::output;
use crate::session::Session;
use crate::stakes::{AtStake, Stakes};

/// Topics named in the last line.
const NAMED: usize = 10;
/// A partition may be between two leaders.
const SETTLES_WITHIN: Duration = Duration::from_secs(10);

/// A partition, or a topic that has none here.
#[derive(Clone, Debug, PartialEq)]
struct Row {
    topic: String,
    partition: Option<i32>,
    log_end: Option<i64>,
    keeps_up_to: Option<i64>,
    /// `None`: not known.
    to_delete: Option<i64>,
    /// Below the source's log start. `None`: not known.
    older: Option<i64>,
    /// The mirror would copy a config that deletes more.
    has_stricter_config: bool,
    /// Committed records whose commit marker is deleted. `None`: not known.
    reopened: Option<i64>,
    note: Option<String>,
    /// Add would be refused because of it, whatever it may delete.
    refused: bool,
    /// The cause of the refusal may pass.
    may_pass: bool,
}

fn rows(topics: Vec<PlannedTopic>) -> Vec<Row> {
    let message = |code: i16, message: Option<&str>| match (ErrorCode::from_code(code), message) {
        (_, Some(message)) if !message.is_empty() => Some(message.to_owned()),
        (Some(ErrorCode::None), _) => None,
        (Some(code), _) => Some(code.name().to_owned()),
        (None, _) => Some(format!("error {code}")),
    };
    let may_pass =
        |code: i16| ErrorCode::from_code(code).is_some_and(|code| Refusal::new(code, "").may_pass());
    let mut rows = Vec::new();
    for topic in topics {
        let name = topic.name.to_string();
        let refused = topic.error_code != 0;
        if refused || topic.partitions.is_empty() {
            let note = message(topic.error_code, topic.error_message.as_deref());
            rows.push(Row {
                topic: name.clone(),
                partition: None,
                log_end: None,
                keeps_up_to: None,
                to_delete: (!refused).then_some(0),
                older: (!refused).then_some(0),
                has_stricter_config: false,
                reopened: (!refused).then_some(0),
                note: note.or_else(|| Some("no records here".to_owned())),
                refused,
                may_pass: may_pass(topic.error_code),
            });
        }
        rows.extend(topic.partitions.into_iter().map(|partition| Row {
            topic: name.clone(),
            partition: Some(partition.partition_index),
            log_end: not_negative(partition.log_end_offset),
            keeps_up_to: not_negative(partition.keeps_up_to),
            to_delete: not_negative(partition.records_to_delete),
            older: not_negative(partition.older_records),
            has_stricter_config: !partition.stricter_configs.is_empty(),
            reopened: match &partition.cut {
                Some(cut) => not_negative(cut.reopened_records),
                None => (partition.records_to_delete == 0).then_some(0),
            },
            note: message(partition.error_code, partition.error_message.as_deref()),
            refused: partition.error_code != 0,
            may_pass: may_pass(partition.error_code),
        }));
    }
    rows
}

/// A permission to delete outlasts the command. A partition that waits now would later cut unseen records.
fn require_known(rows: &[Row]) -> Result<(), String> {
    let Some(row) = rows.iter().find(|row| row.to_delete.is_none()) else { return Ok(()) };
    let why = row.note.as_deref().unwrap_or("its leader does not tell");
    let Some(partition) = row.partition else {
        return Err(format!("nothing was changed: {}: {why}", row.topic));
    };
    Err(format!(
        "add is refused, because the number of records that it would delete in {}-{partition} is not known: {why}. \
         Nothing was changed. When the cause is gone, repeat the command",
        row.topic
    ))
}

/// The last line: an error where Add would be refused.
fn verdict(rows: &[Row], may_delete: bool) -> Result<String, String> {
    let refused = rows.iter().filter(|row| row.refused).count();
    if refused > 0 {
        return Err(format!(
            "add would be refused: see the note{} in the table. Nothing was changed",
            plural(refused)
        ));
    }
    let mut topics: Vec<(&str, i64)> = Vec::new();
    for row in rows.iter().filter(|row| row.to_delete.unwrap_or(0) > 0) {
        let count = row.to_delete.unwrap_or(0);
        match topics.last_mut() {
            Some((topic, sum)) if *topic == row.topic => *sum += count,
            _ => topics.push((&row.topic, count)),
        }
    }
    let waiting = rows.iter().filter(|row| row.to_delete.is_none()).count();
    if topics.is_empty() && waiting > 0 {
        return Ok(format!(
            "{waiting} partition{} would be read-only and wait: see the table. The number of records that exist only \
             here is not known. This add allows no cut of these records. Nothing was changed.",
            plural(waiting)
        ));
    }
    if topics.is_empty() {
        let other =
            if rows.iter().any(|row| row.older > Some(0) || row.has_stricter_config) { " other" } else { "" };
        return Ok(format!("No{other} record here would be deleted. Nothing was changed."));
    }
    let all: i64 = topics.iter().map(|(_, count)| count).sum();
    let shown: Vec<String> =
        topics.iter().take(NAMED).map(|(topic, count)| format!("{topic} {count}")).collect();
    let more = topics.len().saturating_sub(NAMED);
    let more = if more > 0 { format!(" and {more} more topics") } else { String::new() };
    let told = format!("{all} record{} here: {}{more}", if all == 1 { "" } else { "s" }, shown.join(", "));
    match may_delete {
        true => Ok(format!("Add would delete {told}. Nothing was changed.")),
        false => Err(format!(
            "add is refused without --delete-local-records, because it would delete {told}. Nothing was changed"
        )),
    }
}

async fn ask(
    session: &mut Session,
    mirror: &str,
    recopy: bool,
    chosen: &[Chosen],
) -> Result<Counted, Failure> {
    let topics = chosen.iter().map(|topic| (topic.name.as_str(), topic.topic_id));
    let request = PlanMirrorRequest { recopy, ..plans::request_with_ids(mirror, topics) };
    let mut planned = plans::ask(session, &request).await?;
    count_cuts(session, request, &mut planned).await;
    Ok(Counted { older: Older::of(&planned), rows: rows(planned.clone()), planned })
}

/// Only a look at the batches shows which transactions a cut reopens. At metadata level 1 the brokers refuse that look,
/// so it is a question of its own. Without an answer, the number stays unknown.
async fn count_cuts(session: &mut Session, mut request: PlanMirrorRequest, topics: &mut [PlannedTopic]) {
    let is_cut = |topic: &&mut PlannedTopic| topic.partitions.iter().any(|one| one.records_to_delete > 0);
    let mut cut: BTreeMap<_, _> =
        topics.iter_mut().filter(is_cut).map(|topic| (topic.name.clone(), topic)).collect();
    if cut.is_empty() {
        return;
    }
    request.topics.retain(|asked| cut.contains_key(&asked.name));
    let Ok(response) = session.call(PlanMirrorRequest { include_cuts: true, ..request }).await else {
        return;
    };
    for counted in response.topics {
        let Some(topic) = cut.get_mut(&counted.name) else { continue };
        let mut told: BTreeMap<_, _> =
            counted.partitions.into_iter().map(|one| (one.partition_index, one.cut)).collect();
        topic.partitions.iter_mut().for_each(|one| one.cut = told.remove(&one.partition_index).flatten());
    }
}

/// What Add is about to delete.
pub struct Counted {
    older: Older,
    rows: Vec<Row>,
    pub planned: Vec<PlannedTopic>,
}

impl AtStake for Counted {
    fn stakes(&self) -> Stakes {
        planned_loss::stakes(&self.planned)
    }
}

impl Counted {
    /// Refuses if the flags allow a cut that the leaders cannot count.
    pub async fn ask(
        session: &mut Session,
        mirror: &str,
        arguments: &AddArguments,
        chosen: &[Chosen],
    ) -> Result<Counted, Failure> {
        let settling = Settling::begin(session, SETTLES_WITHIN);
        loop {
            let counted = ask(session, mirror, arguments.recopy, chosen).await?;
            match require_known(&counted.rows) {
                Err(why) if arguments.allows_cut() => {
                    if !counted.rows.iter().any(|row| row.may_pass) || !settling.wait().await {
                        return Err(Failure::refused(why));
                    }
                }
                _ => return Ok(counted),
            }
        }
    }

    /// The partitions that this Add may cut. In a topic that `is_copied`, only those that still wait are cut.
    pub fn partitions(&self, is_copied: impl Fn(&str) -> bool) -> Vec<(String, i32)> {
        let open = self.rows.iter().filter(|row| row.to_delete != Some(0) || !is_copied(&row.topic));
        open.filter_map(|row| Some((row.topic.clone(), row.partition?))).collect()
    }
}

/// Tells a person what Add is about to delete. `false`: Add deletes nothing.
pub fn warn(counted: &Counted) -> bool {
    let (older, mut rows) = (&counted.older, counted.rows.clone());
    rows.retain(|row| row.to_delete != Some(0));
    if !rows.is_empty() {
        print(&rows);
        let known =
            crate::words::count(crate::words::total(rows.iter().filter_map(|row| row.to_delete)), "record");
        match rows.iter().all(|row| row.to_delete.is_some()) {
            true => println!("This deletes {known} here."),
            false => println!("The number of records that this deletes here is not known."),
        }
    }
    if let Some(text) = older.text() {
        println!("The copying deletes {text}.");
    }
    if let Some(text) = older.stricter_configs() {
        println!("After the add, {text}.");
    }
    !rows.is_empty() || !older.topics().is_empty()
}

pub async fn show(
    session: &mut Session,
    mirror: &str,
    arguments: &AddArguments,
    chosen: &[Chosen],
) -> Result<(), Failure> {
    let Counted { older, rows, planned } = ask(session, mirror, arguments.recopy, chosen).await?;
    let known = if arguments.allows_cut() { require_known(&rows) } else { Ok(()) };
    let kinds = LossKinds::NONE.with(LossKind::Local, arguments.delete_local_records);
    let uncovered = Losses::of_addition(&planned, LossKind::Local).beyond(kinds, None);
    let verdict = known.and_then(|()| verdict(&rows, !uncovered.any(|loss| loss.cut.is_some())));
    if output::is_json() {
        output::print_json(&rows.iter().map(as_value).collect())?;
    } else {
        print(&rows);
        if let Some(text) = older.text() {
            println!("The copying would delete {text}.");
        }
        if let Some(text) = older.stricter_configs() {
            println!("After an add, {text}.");
        }
        if let Ok(line) = &verdict {
            println!("{line}");
        }
    }
    verdict.map_err(Failure::refused)?;
    older.check(session.site().name(), arguments.older)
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
    use super::*;
    use crate::admin::text;
    use protocol::messages::TopicName;
    use protocol::mirror::plan_mirror::PlannedPartition;

    fn planned(name: &str, counts: &[i64]) -> PlannedTopic {
        let partitions = (0..).zip(counts).map(|(partition_index, count)| PlannedPartition {
            partition_index,
            log_end_offset: 100,
            keeps_up_to: 100 - count.max(&0),
            records_to_delete: *count,
            ..Default::default()
        });
        PlannedTopic { name: TopicName(text(name)), partitions: partitions.collect(), ..Default::default() }
    }

    #[test]
    fn the_numbers_of_each_topic_are_told_and_need_the_flag() {
        let rows =
            rows(vec![planned("a", &[3, 0, 4]), planned("b", &[0]), planned("c", &[1]), planned("new", &[])]);
        let refusal = verdict(&rows, false).unwrap_err();
        assert!(refusal.contains("--delete-local-records"), "{refusal}");
        assert!(refusal.contains("8 records here: a 7, c 1."), "{refusal}");
        assert!(verdict(&rows, true).unwrap().starts_with("Add would delete 8 records"));
        assert_eq!(rows.last().map(|row| row.to_delete), Some(Some(0)), "a topic that is not here yet");
    }

    #[test]
    fn what_is_not_known_is_never_nothing() {
        let mut topic = planned("a", &[-1]);
        assert_eq!(rows(vec![topic.clone()])[0].to_delete, None);
        // It waits for --recopy: nothing is deleted, and Add is accepted.
        let waits = verdict(&rows(vec![topic.clone()]), false).unwrap();
        assert!(
            waits.starts_with("1 partition would be read-only") && waits.contains("not known"),
            "{waits}"
        );
        let refusal = require_known(&rows(vec![planned("b", &[3]), topic.clone()])).unwrap_err();
        assert!(refusal.contains("in a-0 is not known"), "{refusal}");
        assert_eq!(require_known(&rows(vec![planned("b", &[3, 0]), planned("new", &[])])), Ok(()));
        topic.partitions[0].error_code = ErrorCode::NetworkException.code();
        let asked = rows(vec![topic]);
        assert_eq!(asked[0].note.as_deref(), Some("NETWORK_EXCEPTION"));
        assert!(verdict(&asked, true).is_err(), "could not ask");
    }
}
