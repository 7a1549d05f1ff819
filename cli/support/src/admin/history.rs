//! Reads the cluster's history of the commands that have changed mirrors. A verb also sends its name and its outcome
//! for its entry, and the newest entry that it has seen, so that a delayed request cannot reverse a later command.

use std::time::Duration;

use common::metadata::commands::{self, CommandResult};
use common::words;
use kagami_mirror::reason::sentences::{in_present_words, loss_in_present_words};
use kagami_report::vocabulary;
use protocol::mirror::mirror_commands::{HistoryEntry, action};
use protocol::mirror::operations::Kind;
use protocol::mirror::{
    CommandNote, ControlMirrorRequest, DescribeMirrorHistoryRequest, DescribeMirrorHistoryResponse,
};
use protocol::{ApiKey, ErrorCode, StrBytes};
use uuid::Uuid;

use super::text;
use crate::failure::Failure;
use crate::session::Session;

/// The work is done by then, so the history may hold up the exit only for a moment.
const REPORT_PATIENCE: Duration = Duration::from_secs(5);

/// An entry names at most so many of its topics.
const NAMED_TOPICS: usize = 10;

pub const COLUMNS: [&str; 7] = ["when", "who", "from", "command", "result", "took", "missing here"];

/// One run of a verb.
#[derive(Clone, Debug)]
pub struct Command {
    note: CommandNote,
    report: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    Done,
    Failed,
    TimedOut,
}

impl Ended {
    pub fn of<T>(result: &Result<T, Failure>) -> Ended {
        match result {
            Ok(_) => Ended::Done,
            Err(Failure::TimedOut(_)) => Ended::TimedOut,
            Err(_) => Ended::Failed,
        }
    }
}

impl Command {
    pub fn new(verb: &str) -> Command {
        let note = CommandNote { id: Uuid::new_v4(), verb: text(verb), ..Default::default() };
        Command { note, report: String::new() }
    }

    /// For a command whose requests must not take back a later command.
    pub async fn begin(session: &mut Session, verb: &str) -> Command {
        Command::new(verb).having_seen(newest_number(session).await)
    }

    /// The controller refuses a request if an opposing command has a later entry (ADR 43). Each cluster counts its own
    /// entries. -1: no condition.
    pub fn having_seen(&self, number: i64) -> Command {
        let mut command = self.clone();
        command.note.history_seen = number;
        command
    }

    pub fn in_console(mut self) -> Command {
        self.note.from_console = true;
        self
    }

    /// The failover of this command begins a drill.
    pub fn drill(length: Duration) -> Command {
        let mut command = Command::new("drill");
        command.note.drill_ms = milliseconds(length);
        command
    }

    /// An undo that the controller accepts only while that drill runs. `verb` is "drill" if the drill ends itself.
    pub fn end_of_drill(verb: &str, drill: Uuid) -> Command {
        let mut command = Command::new(verb);
        command.note.ends_drill = drill;
        command
    }

    pub fn begins_drill(&self) -> bool {
        self.note.drill_ms != 0
    }

    pub fn with_report(self, report: String) -> Command {
        Command { report, ..self }
    }

    pub fn note(&self) -> CommandNote {
        self.note.clone()
    }

    /// Cannot fail. If the cluster does not hear the end, the entry stays "accepted", which is true.
    pub async fn ended(
        &self,
        session: &mut Session,
        mirror: &str,
        how: Ended,
        took: impl Into<Option<Duration>>,
        missing: &str,
    ) {
        let result = match how {
            Ended::Done => CommandResult::Done,
            Ended::Failed => CommandResult::Failed,
            Ended::TimedOut => CommandResult::TimedOut,
        };
        let request = ControlMirrorRequest {
            mirror_name: text(mirror),
            action: action::REPORT_END,
            command: self.note(),
            duration_ms: took.into().map_or(-1, milliseconds),
            result: text(result.word()),
            missing: text(missing),
            report: text(&self.report),
            ..Default::default()
        };
        let _ = tell(session, request).await;
    }

    /// For a failover with nothing to do. Its entry stops an undo or a failback that is still on its way (ADR 43).
    pub async fn confirm_failover(&self, session: &mut Session, mirror: &str) {
        if self.begins_drill() {
            return;
        }
        let request = ControlMirrorRequest {
            mirror_name: text(mirror),
            action: action::CONFIRM_FAILOVER,
            command: self.note(),
            ..Default::default()
        };
        if let Err(failure) = tell(session, request).await
            && !session.lacks(ApiKey::ControlMirror)
        {
            eprintln!(
                "warning: the history may lack this failover ({failure}). If you have given up an undo or a \
                 failback, the cluster may still carry it out. In that case repeat this command"
            );
        }
    }
}

async fn tell(session: &mut Session, request: ControlMirrorRequest) -> Result<(), Failure> {
    // The verb's time may be over. A new session could first meet a node that hangs.
    let deadline = session.deadline();
    session.go_on_until(tokio::time::Instant::now() + REPORT_PATIENCE);
    let answer = tokio::time::timeout(REPORT_PATIENCE, Box::pin(session.call(request))).await;
    session.go_on_until(deadline);
    let response = answer.map_err(|_| Failure::timed_out("no answer"))??;
    Failure::check("history", response.error_code, response.error_message.as_deref())
}

/// For `Command::having_seen`. A history that cannot be read must not stop a command.
pub async fn newest_number(session: &mut Session) -> i64 {
    let request = DescribeMirrorHistoryRequest { number_only: true, ..Default::default() };
    match Box::pin(ask_if_kept(session, request)).await {
        Ok(response) => response.newest_number,
        Err(failure) => {
            eprintln!(
                "warning: the history is not known ({failure}), so a later command cannot stop this command"
            );
            -1
        }
    }
}

pub fn milliseconds(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[derive(Clone, Debug)]
pub struct Entry {
    pub number: i64,
    /// The report of a drill, as plain text.
    pub report: Option<String>,
    pub told: HistoryEntry,
}

impl From<HistoryEntry> for Entry {
    fn from(mut told: HistoryEntry) -> Entry {
        // `has_released` searches this list once for each topic.
        if let Some(released) = &mut told.released {
            released.sort_unstable_by(|one, other| one.as_str().cmp(other.as_str()));
        }
        Entry { number: told.number, report: given(&told.report).map(str::to_owned), told }
    }
}

/// The protocol has an empty text for none.
fn given(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

impl Entry {
    /// The principal, if the entry belongs to that command.
    pub fn author_of(&self, command: Uuid) -> Option<String> {
        (self.told.command_id == command).then(|| self.told.principal.to_string())
    }

    pub fn cells(&self) -> [String; 7] {
        let told = &self.told;
        let detail = given(&told.detail).map(|detail| format!(", {detail}")).unwrap_or_default();
        let detail = in_present_words(&detail);
        [
            words::rfc3339(told.at_ms),
            told.principal.to_string(),
            given(&told.address).unwrap_or("-").to_owned()
                + if told.from_console { " (console)" } else { "" },
            format!("{} {}{detail}", vocabulary::history_verb(&told.verb), &*told.mirror_name),
            told.result.to_string(),
            if told.took_ms < 0 { "-".to_owned() } else { words::duration_ms(told.took_ms) },
            loss_in_present_words(given(&told.missing).unwrap_or("-")),
        ]
    }
}

/// Oldest first.
pub async fn read(session: &mut Session, mirror: Option<&str>) -> Result<Vec<Entry>, Failure> {
    entries(ask(session, request_for(mirror)).await?)
}

/// As `read`, with the reports of failovers.
pub async fn read_with_reports(session: &mut Session, mirror: Option<&str>) -> Result<Vec<Entry>, Failure> {
    entries(
        ask(session, DescribeMirrorHistoryRequest { include_reports: true, ..request_for(mirror) }).await?,
    )
}

/// Waits a while for the reports of the failovers that have ended. A cluster without a history has no entries.
pub async fn await_reports(
    session: &mut Session,
    mirror: &str,
) -> Result<DescribeMirrorHistoryResponse, Failure> {
    let max_wait_ms = i32::try_from(REPORT_PATIENCE.as_millis()).unwrap_or(i32::MAX);
    let request =
        DescribeMirrorHistoryRequest { include_reports: true, max_wait_ms, ..request_for(Some(mirror)) };
    // The verb's time may be over.
    let deadline = session.deadline();
    session.go_on_until(tokio::time::Instant::now() + 2 * REPORT_PATIENCE);
    let answer = Box::pin(ask_if_kept(session, request)).await;
    session.go_on_until(deadline);
    answer
}

/// As `read`. Apache Kafka keeps no history, so it has no entries. Every other failure stays a failure.
pub async fn read_if_kept(session: &mut Session, mirror: Option<&str>) -> Result<Vec<Entry>, Failure> {
    entries(ask_if_kept(session, request_for(mirror)).await?)
}

fn request_for(mirror: Option<&str>) -> DescribeMirrorHistoryRequest {
    DescribeMirrorHistoryRequest { mirror_name: mirror.map(text), ..Default::default() }
}

async fn ask_if_kept(
    session: &mut Session,
    request: DescribeMirrorHistoryRequest,
) -> Result<DescribeMirrorHistoryResponse, Failure> {
    match ask(session, request).await {
        Err(_) if session.lacks(ApiKey::DescribeMirrorHistory) => {
            Ok(DescribeMirrorHistoryResponse::default())
        }
        answer => checked(answer?),
    }
}

async fn ask(
    session: &mut Session,
    request: DescribeMirrorHistoryRequest,
) -> Result<DescribeMirrorHistoryResponse, Failure> {
    let response = session.call(request.clone()).await?;
    // This broker may have lost its controllers a moment ago.
    if response.error_code == ErrorCode::RequestTimedOut.code() && Box::pin(session.finds_current()).await {
        return session.call(request).await;
    }
    Ok(response)
}

fn checked(response: DescribeMirrorHistoryResponse) -> Result<DescribeMirrorHistoryResponse, Failure> {
    Failure::check("history", response.error_code, response.error_message.as_deref())?;
    Ok(response)
}

fn entries(response: DescribeMirrorHistoryResponse) -> Result<Vec<Entry>, Failure> {
    Ok(checked(response)?.entries.into_iter().map(Entry::from).collect())
}

/// The topics that a release has surely made writable.
pub fn surely_released(told: &HistoryEntry) -> &[StrBytes] {
    told.released.as_ref().unwrap_or(&told.topics)
}

/// Whether a release has made the topic writable. `None`: the entry has only its first topics, and cannot tell.
pub fn has_released(told: &HistoryEntry, topic: &str) -> Option<bool> {
    if let Some(released) = &told.released {
        return Some(released.binary_search_by(|name| name.as_str().cmp(topic)).is_ok());
    }
    let is_named = told.topics.iter().any(|name| name.as_str() == topic);
    (is_named || told.topics.len() < NAMED_TOPICS).then_some(is_named)
}

/// The operation behind a release. An entry has no other field that tells this.
pub fn kind_of_release(told: &HistoryEntry) -> Option<Kind> {
    match told.verb.as_str() {
        "drill" => Some(Kind::Drill),
        "switchover" => Some(Kind::SwitchoverCopy),
        verb => commands::is_failover(verb).then_some(Kind::Failover),
    }
}

/// Whether the command has made topics of its mirror writable.
pub fn is_release(entry: &Entry) -> bool {
    commands::is_release(&entry.told.verb, entry.told.released.as_deref())
}

/// The command that has made the topic writable last. `None` also if the history cannot tell.
pub fn last_release<'a>(entries: &'a [Entry], topic: &str) -> Option<&'a HistoryEntry> {
    let last =
        entries.iter().rfind(|entry| is_release(entry) && has_released(&entry.told, topic) != Some(false));
    last.map(|entry| &entry.told).filter(|told| has_released(told, topic).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_entries_are_shown_in_the_words_of_the_glossary() {
        for (verb, detail, missing, expected) in [
            ("push", "1 topic, to Apache Kafka", "", "failback dr, 1 topic, to Apache Kafka; -"),
            ("remove", "1 topic", "", "failover dr, 1 topic; -"),
            ("create", "for the way back", "", "create dr, as the reverse mirror; -"),
            ("undo", "", "cut: 3 records", "undo dr; truncated: 3 records"),
        ] {
            let [verb, detail, missing, mirror_name] = [verb, detail, missing, "dr"].map(text);
            let cells =
                Entry::from(HistoryEntry { verb, detail, missing, mirror_name, ..Default::default() })
                    .cells();
            assert_eq!(format!("{}; {}", cells[3], cells[6]), expected);
        }
    }
}
