//! PURE: writes the *history*, the audit trail that shows an operator who has changed a mirror, when, and with what
//! result. An entry is in the same batch as its change, so no change is without its entry (ADR 38).

use std::collections::{BTreeMap, BTreeSet, HashMap};

use common::config::mirror::topics::{has_active_patterns, stopped_patterns};
use common::ids::TopicId;
use common::metadata::commands::{CommandResult, Effect, MirrorCommand};
use common::metadata::operations::MirrorOperation;
use common::metadata::record::ConfigResourceType;
use common::metadata::{MetadataImage, MetadataRecord};
use kagami_mirror::reason::sentences;
use protocol::ErrorCode;
use protocol::mirror::{AlterFenceRequest, CommandNote, ControlMirrorRequest};

use crate::control::result::{ControlError, refuse};

/// People see this principal in the entry of a pause that has ended in time, and of a copy that has expired.
pub(super) const TIMER: &str = "(timer)";

pub(super) const NAMED_TOPICS: usize = 10;
const CHANGED_NOTHING: &str = "changed nothing";
const LINE_BYTES: usize = 400;
const REPORT_BYTES: usize = 2_000;

/// The connection proves `principal` and `address`. The client only claims `note`.
#[derive(Clone, Debug, Default)]
pub struct Asker {
    pub principal: String,
    pub address: String,
    pub note: CommandNote,
}

fn beginning(text: &str, most_bytes: usize) -> &str {
    (0..=most_bytes.min(text.len())).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

/// Terminals and logs show the text, so the text loses its control characters.
fn line(text: &str) -> String {
    beginning(text, LINE_BYTES).replace(char::is_control, " ")
}

fn entry(image: &MetadataImage, asker: &Asker, at_ms: i64, mirror: &str, verb: &str) -> MirrorCommand {
    MirrorCommand {
        number: image.commands.next_number(),
        id: asker.note.id,
        at_ms,
        principal: line(&asker.principal),
        address: asker.address.clone(),
        from_console: asker.note.from_console,
        mirror: line(mirror),
        verb: verb.to_owned(),
        ..MirrorCommand::default()
    }
}

/// The entry of a change that is complete when it is committed.
pub fn done(
    image: &MetadataImage,
    asker: &Asker,
    at_ms: i64,
    mirror: &str,
    verb: &str,
    detail: impl AsRef<str>,
) -> MetadataRecord {
    let entry = entry(image, asker, at_ms, mirror, verb);
    let command = MirrorCommand { detail: line(detail.as_ref()), result: CommandResult::Done, ..entry };
    MetadataRecord::MirrorCommand { command }
}

/// The entry of copies that the mirror has deleted, because the source had deleted their topics.
pub fn of_expiry(image: &MetadataImage, at_ms: i64, mirror: &str, topics: &[&str]) -> MetadataRecord {
    let timer = Asker { principal: TIMER.to_owned(), ..Asker::default() };
    let command = MirrorCommand {
        detail: format!(
            "deleted {} that the source had deleted",
            common::words::count(topics.len(), "topic")
        ),
        topics: topics.iter().take(NAMED_TOPICS).map(|name| line(name)).collect(),
        result: CommandResult::Done,
        ..entry(image, &timer, at_ms, mirror, "expire")
    };
    MetadataRecord::MirrorCommand { command }
}

/// One entry for each mirror whose topics have lost most of their records. Topics without a mirror share an entry.
pub fn of_wipes(image: &MetadataImage, at_ms: i64, wiped: &[TopicId]) -> Vec<MetadataRecord> {
    let mut by_mirror = BTreeMap::<&str, BTreeSet<&str>>::new();
    for topic in wiped.iter().filter_map(|id| image.topic_by_id(*id)) {
        by_mirror.entry(topic.mirror.as_ref().map_or("", |of| &*of.mirror)).or_default().insert(&topic.name);
    }
    let backup = Asker { principal: "(backup)".to_owned(), ..Asker::default() };
    let mut records = Vec::from_iter(by_mirror.into_iter().map(|(mirror, topics)| {
        let command = MirrorCommand {
            detail: format!("most records of {} are gone", common::words::count(topics.len(), "topic")),
            topics: topics.into_iter().take(NAMED_TOPICS).map(line).collect(),
            result: CommandResult::Done,
            ..entry(image, &backup, at_ms, mirror, "wipe")
        };
        MetadataRecord::MirrorCommand { command }
    }));
    renumber(image, &mut records);
    records
}

/// The entry of a pause, or of its end. A repeated pause leaves an entry too, which stops a late resume.
pub fn of_pause(
    image: &MetadataImage,
    asker: &Asker,
    at_ms: i64,
    mirror: &str,
    verb: &str,
    detail: String,
    effect: Effect,
) -> MetadataRecord {
    let entry = entry(image, asker, at_ms, mirror, verb);
    let command = MirrorCommand { detail, effect, result: CommandResult::Done, ..entry };
    MetadataRecord::MirrorCommand { command }
}

/// The entry of a command that had nothing to do. It releases nothing, so the direction of a failback stays.
pub fn confirmed(
    image: &MetadataImage,
    asker: &Asker,
    at_ms: i64,
    mirror: &str,
    verb: &str,
    topics: &[&str],
) -> MetadataRecord {
    let command = MirrorCommand {
        detail: CHANGED_NOTHING.to_owned(),
        topics: topics.iter().take(NAMED_TOPICS).map(|name| line(name)).collect(),
        // A repeated failback waits for the first, and tells whether both have ended.
        result: if verb == "failback" { CommandResult::Accepted } else { CommandResult::Done },
        released: Some(Vec::new()),
        copied: copied_by(image, verb, topics),
        effect: Effect::Confirms,
        ..entry(image, asker, at_ms, mirror, verb)
    };
    MetadataRecord::MirrorCommand { command }
}

/// Makes the entries of a failover tell that their principal has given this consent.
pub fn note_consent(records: &mut [MetadataRecord], consent: &str) {
    for record in records {
        let MetadataRecord::MirrorCommand { command } = record else { continue };
        command.detail = match command.effect {
            Effect::Confirms => consent.to_owned(),
            _ => sentences::with_first_remark(&command.detail, consent),
        };
    }
}

/// A repeated failover that orders the fence has changed something.
pub fn note_later_fence(records: &mut [MetadataRecord]) {
    const ORDERED: &str = "ordered the fence of the source";
    for record in records {
        if let MetadataRecord::MirrorCommand { command } = record
            && command.effect == Effect::Confirms
        {
            command.detail = match &*command.detail {
                CHANGED_NOTHING => ORDERED.to_owned(),
                other => format!("{other}, {ORDERED}"),
            };
        }
    }
}

/// The entry of a fence that was set or lifted. `released` has the topics whose writes a lifting takes back from the
/// copy.
pub fn of_fence(
    image: &MetadataImage,
    asker: &Asker,
    at_ms: i64,
    request: &AlterFenceRequest,
    verb: &str,
    released: Option<Vec<TopicId>>,
) -> MetadataRecord {
    let topics = released.iter().flatten().filter_map(|id| image.topic_by_id(*id));
    let topics = topics.take(NAMED_TOPICS).map(|topic| line(&topic.name)).collect();
    let command = MirrorCommand {
        detail: line(&format!("switchover to {}", request.peer_name.as_str())),
        result: CommandResult::Done,
        topics,
        released,
        peer_cluster_id: line(request.peer_cluster_id.as_str()),
        ..entry(image, asker, at_ms, request.mirror_name.as_str(), verb)
    };
    MetadataRecord::MirrorCommand { command }
}

/// A change of topics, which the brokers still have to carry out.
pub struct Accepted<'a> {
    pub mirror: &'a str,
    pub verb: &'a str,
    pub topics: Vec<&'a str>,
    /// The topics that the change makes writable. The direction of a failback rests on this list.
    pub released: Vec<TopicId>,
    pub effect: Effect,
    pub remark: &'a str,
}

pub fn accepted(image: &MetadataImage, asker: &Asker, at_ms: i64, change: &Accepted<'_>) -> MetadataRecord {
    let count = change.topics.len();
    let ends_a_copy =
        || !change.released.is_empty() || change.topics.iter().any(|name| image.topic(name).is_none());
    let command = MirrorCommand {
        detail: format!("{count} topic{}{}", if count == 1 { "" } else { "s" }, change.remark),
        topics: change.topics.iter().take(NAMED_TOPICS).map(|name| line(name)).collect(),
        released: Some(change.released.clone()),
        copied: if change.released.is_empty() {
            copied_by(image, change.verb, &change.topics)
        } else {
            Vec::new()
        },
        effect: change.effect,
        awaits_report: matches!(change.verb, "failover" | "remove") && ends_a_copy(),
        ..entry(image, asker, at_ms, change.mirror, change.verb)
    };
    MetadataRecord::MirrorCommand { command }
}

/// The list lacks the topics that the command creates, because the image has no ids for them yet.
fn copied_by(image: &MetadataImage, verb: &str, topics: &[&str]) -> Vec<TopicId> {
    if !matches!(verb, "add" | "failback" | "switchover") {
        return Vec::new();
    }
    topics.iter().filter_map(|name| image.topic(name)).map(|topic| topic.id).collect()
}

/// Tells by its id and its name whether a topic became a copy by a failback that has not told of its success. The state
/// of a topic does not tell this: an operator also gives up a failback after some of its topics have begun to copy.
pub(super) fn in_failback(image: &MetadataImage, mirror: &str) -> impl Fn(TopicId, &str) -> bool {
    let mut by_id: HashMap<TopicId, &MirrorCommand> = HashMap::new();
    // An entry has no ids of the topics that its command creates.
    let mut by_name: HashMap<&str, &MirrorCommand> = HashMap::new();
    let mut newest: Option<&MirrorCommand> = None;
    let mut had_patterns = has_active_patterns(image, mirror) || stopped_patterns(image, mirror).is_some();
    for entry in image.commands.iter().filter(|entry| entry.mirror == mirror) {
        by_id.extend(entry.copied.iter().map(|id| (*id, entry)));
        if matches!(entry.verb.as_str(), "add" | "failback") {
            by_name.extend(entry.topics.iter().map(|name| (name.as_str(), entry)));
        }
        if matches!(entry.verb.as_str(), "create" | "failback") || !entry.copied.is_empty() {
            newest = Some(entry);
        }
        had_patterns |= sentences::alters_patterns(entry);
    }
    // An entry names only its first topics, and none of the topics that the patterns of its mirror create.
    let of_unnamed = newest.filter(|entry| had_patterns || entry.topics.len() >= NAMED_TOPICS);
    move |id: TopicId, name: &str| {
        let entries = by_id.get(&id).into_iter().chain(by_name.get(name)).copied();
        let last = entries.max_by_key(|entry| entry.number).or(of_unnamed);
        last.is_some_and(|entry| {
            sentences::creates_reverse_mirror(entry)
                || (entry.verb == "failback" && entry.result != CommandResult::Done)
        })
    }
}

/// One request can change several mirrors. Their entries were all made on the same image.
pub fn renumber(image: &MetadataImage, records: &mut [MetadataRecord]) {
    let mut number = image.commands.next_number();
    for record in records {
        if let MetadataRecord::MirrorCommand { command } = record {
            command.number = number;
            number += 1;
        }
    }
}

/// Adds an entry for each mirror whose configs the records change. The entry names the keys, and never a value.
pub fn note_alterations(image: &MetadataImage, asker: &Asker, at_ms: i64, records: &mut Vec<MetadataRecord>) {
    let mut keys: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for record in records.iter() {
        if let MetadataRecord::Config { resource, key, value } = record
            && resource.resource_type == ConfigResourceType::Mirror
            && image.configs.get(resource).and_then(|values| values.get(key)) != value.as_ref()
        {
            keys.entry(resource.name.to_string()).or_default().push(key.clone());
        }
    }
    for (mirror, keys) in keys {
        records.push(done(image, asker, at_ms, &mirror, "alter", keys.join(", ")));
    }
    renumber(image, records);
}

/// The entries of an operation that has ended. Its client may have given up the wait before.
pub fn finished(
    image: &MetadataImage,
    operation: &MirrorOperation,
    result: CommandResult,
    now_ms: i64,
) -> Vec<MetadataRecord> {
    let principal = line(&operation.principal);
    let own = image.commands.iter().filter(|entry| entry.id == operation.id && entry.principal == principal);
    let open = own.filter(|entry| matches!(entry.result, CommandResult::Accepted | CommandResult::TimedOut));
    let took_ms = Some(now_ms.saturating_sub(operation.started_ms)).filter(|ms| *ms >= 0);
    open.map(|entry| MetadataRecord::MirrorCommand {
        command: MirrorCommand { result, took_ms, ..entry.clone() },
    })
    .collect()
}

/// Only the principal of an entry can tell its end, and only once. If a command has made several entries, each entry
/// gets the result, and the first entry gets the rest.
pub fn ended(
    image: &MetadataImage,
    asker: &Asker,
    end: &ControlMirrorRequest,
) -> Result<Vec<MetadataRecord>, ControlError> {
    let results = [CommandResult::Done, CommandResult::Failed, CommandResult::TimedOut];
    let Some(result) = results.into_iter().find(|result| result.word() == end.result.as_str()) else {
        return refuse(
            ErrorCode::InvalidRequest,
            "the result of a command is 'done', 'failed' or 'timed out'",
        );
    };
    let principal = line(&asker.principal);
    // The controller has told the result of an operation. Its client only adds what it has seen.
    let is_operation = image.operations.get(asker.note.id).is_some();
    let lacks_remarks = |command: &MirrorCommand| {
        is_operation
            && command.effect != Effect::Confirms
            && command.missing.is_empty()
            && command.report.is_empty()
    };
    let result_of = |command: &MirrorCommand| {
        if command.result == CommandResult::Accepted { result } else { command.result }
    };
    let open = image.commands.iter().filter(|command| {
        !command.id.is_nil()
            && command.id == asker.note.id
            && command.principal == principal
            && command.mirror == end.mirror_name.as_str()
            && (command.result == CommandResult::Accepted || lacks_remarks(command))
    });
    let mut commands: Vec<MirrorCommand> =
        open.map(|open| MirrorCommand { result: result_of(open), ..open.clone() }).collect();
    if let Some(first) = commands.first_mut() {
        let lines: Vec<String> = beginning(&end.report, REPORT_BYTES).lines().map(line).collect();
        first.report = lines.join("\n");
        first.missing = line(&end.missing);
        first.took_ms = (end.duration_ms >= 0).then_some(end.duration_ms);
    }
    Ok(commands.into_iter().map(|command| MetadataRecord::MirrorCommand { command }).collect())
}

pub fn is_retry(image: &MetadataImage, asker: &Asker) -> bool {
    !asker.note.id.is_nil() && image.commands.iter().any(|entry| entry.id == asker.note.id)
}
