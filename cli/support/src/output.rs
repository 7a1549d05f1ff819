//! Tables for people, JSON for programs, and what becomes of output that nobody reads.
//!
//! A verb prints its text and tells its fields, and does not ask which of the two is wanted. With `-o json` the text
//! stays away from standard output, and `finish` prints the fields as one object, however the verb ends.
//!
//! All that is written here has its control characters escaped, except for the sequences of `steer`.

use std::fmt::Arguments;
use std::io::{ErrorKind, IsTerminal, Write};
use std::sync::{LazyLock, Mutex, MutexGuard, OnceLock, PoisonError};

use comfy_table::{Table, presets};
use common::words::visible;
use serde_json::{Map, Value, json};

use crate::failure::Failure;

/// The field that holds one object for each mirror, if a command acts on several.
pub const PER_MIRROR: &str = "per_mirror";

/// Why standard output takes no more.
static ENDED: OnceLock<ErrorKind> = OnceLock::new();
static MODE: OnceLock<Mode> = OnceLock::new();
static ACTION: LazyLock<Mutex<Action>> = LazyLock::new(Mutex::default);
static RENAMED: Mutex<Vec<(String, String)>> = Mutex::new(Vec::new());

/// What the command line says about the output.
pub struct Mode {
    /// The verb, such as `mirror create`.
    pub command: String,
    pub is_json: bool,
    pub dry_run: bool,
    /// The verb has questions, and `--yes` has not answered them.
    pub may_ask: bool,
}

#[derive(Default)]
struct Action {
    fields: Map<String, Value>,
    next: Vec<String>,
    is_printed: bool,
    /// Text that went to a file or to a program, and that a question may still need.
    unseen: String,
}

fn action() -> MutexGuard<'static, Action> {
    ACTION.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn begin(mode: Mode) {
    MODE.get_or_init(|| mode);
}

pub fn is_json() -> bool {
    MODE.get().is_some_and(|mode| mode.is_json)
}

/// Writes text for people to standard output, unless a program reads there. Then a person at the terminal gets the text
/// on standard error, because nobody should answer a question without its preview.
pub fn write_text(text: Arguments<'_>) {
    if !is_json() {
        if MODE.get().is_some_and(|mode| mode.may_ask) && !std::io::stdout().is_terminal() {
            let unseen = text.to_string();
            action().unseen.push_str(&unseen);
        }
        write(text);
    } else if crate::terminal::is_attended() {
        write_error(text);
    }
}

/// A person must see the preview before the question, even if standard output goes elsewhere.
pub fn show_unseen() {
    let unseen = std::mem::take(&mut action().unseen);
    write_error(format_args!("{unseen}"));
}

/// Writes to standard output. A reader that has read enough (`| head`) ends the output and not the command: a
/// failover goes on, and `verify` still ends with its own exit code.
pub fn write(text: Arguments<'_>) {
    crate::terminal::clear_progress();
    if ENDED.get().is_none()
        && let Err(error) = std::io::stdout().write_all(visible(&text.to_string()).as_bytes())
    {
        // Only the first reason counts.
        let _ = ENDED.set(error.kind());
    }
}

/// Writes to standard error. Where that is closed too, nobody is left to tell.
pub fn write_error(text: Arguments<'_>) {
    crate::terminal::clear_progress();
    let _ = std::io::stderr().write_all(visible(&renamed(text.to_string())).as_bytes());
}

/// The code that the command shares with the daemons advises their config keys. From now on, warnings and errors say
/// what this user types instead.
pub fn rename(words: &str, typed: &str) {
    RENAMED.lock().unwrap_or_else(PoisonError::into_inner).push((words.to_owned(), typed.to_owned()));
}

fn renamed(text: String) -> String {
    RENAMED.lock().unwrap_or_else(PoisonError::into_inner).iter().fold(text, |text, (words, typed)| {
        // The typed words may contain the others, and the text may have them already.
        Vec::from_iter(text.split(typed.as_str()).map(|part| part.replace(words, typed))).join(typed)
    })
}

/// As `write_text`, for the command's own control sequences.
pub fn steer(sequence: &'static str) {
    if !is_json() {
        let _ = std::io::stdout().write_all(sequence.as_bytes());
    } else if crate::terminal::is_attended() {
        let _ = std::io::stderr().write_all(sequence.as_bytes());
    }
}

/// Whether standard output takes no more: a command that only prints may end.
pub fn has_ended() -> bool {
    ENDED.get().is_some()
}

/// Output that was lost for another reason than a reader who had enough, such as a full disk.
fn check() -> Result<(), Failure> {
    match ENDED.get() {
        None | Some(ErrorKind::BrokenPipe) => Ok(()),
        Some(kind) => Err(Failure::refused(format!("standard output cannot be written: {kind}"))),
    }
}

/// A table as Kafka's tools print them: headings in capitals, columns apart, no lines.
pub fn print_table(headings: &[&str], rows: Vec<Vec<String>>) {
    println!("{}", table(headings, rows));
}

pub fn table(headings: &[&str], rows: Vec<Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(headings.iter().map(|heading| heading.to_uppercase()));
    for row in rows {
        // The escapes count for the width of a column.
        table.add_row(Vec::from_iter(row.iter().map(|cell| visible(cell).into_owned())));
    }
    let text = table.to_string();
    text.lines().map(|line| line.strip_prefix(' ').unwrap_or(line).trim_end()).collect::<Vec<_>>().join("\n")
}

/// No object of an action follows what the command prints.
pub fn prints_own_json() {
    action().is_printed = true;
}

/// The result of a command that lists or describes. No object of an action follows it.
pub fn print_json(value: &Value) -> Result<(), Failure> {
    prints_own_json();
    write(format_args!("{value:#}\n"));
    Ok(())
}

/// Adds the fields of `object` to the JSON output of the action. A refusal that follows has them too.
pub fn fields(object: Value) {
    if let Value::Object(fields) = object {
        action().fields.extend(fields);
    }
}

/// Removes and returns the fields that were told of one mirror.
pub fn take_fields() -> Map<String, Value> {
    let mut action = action();
    let kept = Map::from_iter(action.fields.remove(PER_MIRROR).map(|all| (PER_MIRROR.to_owned(), all)));
    std::mem::replace(&mut action.fields, kept)
}

pub fn forget(names: &[&str]) {
    action().fields.retain(|name, _| !names.contains(&name.as_str()));
}

/// Adds a command to the field `next`, and gives the command back for the text.
pub fn next(command: String) -> String {
    action().next.push(command.clone());
    command
}

/// The last line of a command that has changed something; `value` is the same for programs.
pub fn done(line: &str, value: Value) -> Result<(), Failure> {
    fields(value);
    println!("{line}");
    Ok(())
}

/// Tells how the command has ended, and gives its exit code.
pub fn finish(result: Result<(), Failure>) -> u8 {
    let action = std::mem::replace(&mut *action(), Action { is_printed: true, ..Action::default() });
    if let Some(mode) = MODE.get().filter(|mode| mode.is_json && !action.is_printed) {
        write(format_args!("{:#}\n", envelope(mode, action, result.as_ref().err())));
    }
    let Err(failure) = result.and_then(|()| check()) else { return 0 };
    eprintln!("kagami: {failure}");
    failure.exit_code()
}

fn envelope(mode: &Mode, action: Action, failure: Option<&Failure>) -> Value {
    let mut object = Value::Object(action.fields);
    object["command"] = json!(mode.command);
    object["dry_run"] = json!(mode.dry_run);
    add_result(&mut object, failure);
    object["next"] = json!(action.next);
    object
}

pub fn add_result(object: &mut Value, failure: Option<&Failure>) {
    object["result"] = json!(failure.map_or("done", Failure::result));
    object["error"] = json!(failure.map(Failure::to_string).map(renamed));
}

/// An offset, or `-` where it is not known.
pub fn known(value: i64) -> String {
    if value < 0 { "-".to_owned() } else { value.to_string() }
}
