//! `kagami mirror pause` and `resume`: stop the copying while the copies stay read-only, and start it again.

use std::time::Duration;

use clap::Args;
use cli_support::admin::control::{is_paused, request, send};
use cli_support::admin::gather::look_at_visible;
use cli_support::admin::history::{Command, newest_number};
use cli_support::admin::operation::Operation;
use cli_support::admin::wait::{OnProgress, Standing, Wanted, watch};
use cli_support::failure::Failure;
use cli_support::mirror::choice::MirrorChoice;
use cli_support::output;
use cli_support::session::Session;
use cli_support::target::AnyTarget;
use cli_support::terminal::{Consent, Progress};
use common::words;
use kagami_mirror::topics::pause::{has_copy, protects_nothing, require_copying};
use protocol::mirror::ControlMirrorRequest;
use protocol::mirror::cut_detail::NO_CUTS;
use protocol::mirror::mirror_commands::action;
use protocol::mirror::operations::Kind;
use serde_json::json;

use super::resumption::Resumption;
use crate::mirror::results::tell;

/// Stop copying for a while. No record is deleted, and the topics stay read-only.
#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror pause --cluster berlin --for 2h",
    "kagami mirror pause --cluster berlin --mirror dr"
))]
pub struct PauseArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// The mirror resumes by itself after this time, such as 90s or 2h.
    #[arg(long = "for", value_name = "DURATION", value_parser = length)]
    length: Option<Duration>,
    /// Make the same checks, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// End a pause. The copy goes on where it stopped.
#[derive(Args)]
#[command(after_help = examples!(
    "kagami mirror resume --cluster berlin",
    "kagami mirror resume --cluster berlin --mirror dr --dry-run"
))]
pub struct ResumeArguments {
    #[command(flatten)]
    target: AnyTarget,
    #[command(flatten)]
    mirror: MirrorChoice,
    /// Let the copy delete the records that the source deleted during the pause, and accept topic configs that delete
    /// more records. These records are not saved.
    #[arg(long)]
    delete_older_records: bool,
    /// Make the same checks, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

/// The value of `--for`.
pub(super) fn length(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_millis(1)..=Duration::from_secs(366 * 24 * 3_600);
    let length = humantime::parse_duration(text).ok().filter(|length| allowed.contains(length));
    length.ok_or("give a time with its unit, such as 90s, 15m or 2h: above 0, and at most 366 days")
}

/// `false`: surely no partition is a copy now.
async fn check_copies(session: &mut Session, mirror: &str) -> Result<bool, Failure> {
    match Box::pin(look_at_visible(session, mirror, NO_CUTS)).await {
        Ok((look, None)) => {
            require_copying(mirror, &look.head, &look.partitions).map_err(Failure::refused)?;
            return Ok(has_copy(&look.partitions));
        }
        Ok(_) => {}
        // A pause may be urgent, and it cuts nothing.
        Err(why) => eprintln!("warning: it is not known whether mirror {mirror} copies here: {why}"),
    }
    Ok(true)
}

/// A pause without an end may protect records. So a pause with an end makes the check of a resume, and has the same
/// condition against a later pause.
/// Each pause has a condition against a later resume.
async fn checked_pause(
    session: &mut Session,
    mirror: &str,
    length: Option<Duration>,
    command: &Command,
) -> Result<ControlMirrorRequest, Failure> {
    let history_seen = newest_number(session).await;
    if length.is_some() {
        let endless = ControlMirrorRequest { validate_only: true, ..request(mirror, action::PAUSE, None) };
        if !send(session, endless).await?.changed {
            Box::pin(Resumption::count(session, mirror, false))
                .await
                .check(&session.site().flags(), mirror)?;
        }
    }
    let command = command.having_seen(history_seen).note();
    Ok(ControlMirrorRequest { command, ..request(mirror, action::PAUSE, length) })
}

pub async fn pause(
    session: &mut Session,
    mirror: &str,
    length: Option<Duration>,
    command: &Command,
) -> Result<(), Failure> {
    check_copies(session, mirror).await?;
    let request = checked_pause(session, mirror, length, command).await?;
    send(session, request).await.map_err(session.open_end())?;
    await_leaders(session, mirror, length, &mut |_| {}).await.map(drop)
}

/// A leader that is cut off from the controllers goes on copying, and so it deletes what the source deletes.
/// Gives a warning if the pause has run out before all leaders confirmed it, or if some topics are hidden.
async fn await_leaders(
    session: &mut Session,
    mirror: &str,
    length: Option<Duration>,
    progress: OnProgress<'_>,
) -> Result<Option<String>, Failure> {
    let (standing, _) = Box::pin(watch(session, mirror, &[], Wanted::Paused, NO_CUTS, progress)).await?;
    if standing.left.is_empty() {
        let unchecked = |why| format!("{why}. So it is not known whether their leaders know of the pause");
        return Ok(standing.hidden.map(unchecked));
    }
    let (left, flags) = (words::some_of(&standing.left), session.site().flags());
    if session.time_left().is_zero() {
        return Err(Failure::timed_out(format!(
            "the pause of mirror {mirror} is recorded, but not all leaders have confirmed it: {left}. Such a leader \
             may still copy, and delete the records that the source deletes. To wait again, repeat the command"
        )));
    }
    let ended = format!(
        "the pause of mirror {mirror} has ended before all leaders confirmed it: {left}. To see what ended \
         it, run: kagami mirror history {flags}"
    );
    if length.is_some() { Ok(Some(ended)) } else { Err(Failure::refused(ended)) }
}

/// Refuses as `resume` without `--delete-older-records` does.
pub async fn resume(session: &mut Session, mirror: &str, command: &Command) -> Result<(), Failure> {
    let command = command.having_seen(newest_number(session).await);
    if !is_paused(session, mirror).await? {
        return confirm_resume(session, mirror, &command).await;
    }
    Resumption::count(session, mirror, false).await.check(&session.site().flags(), mirror)?;
    resumption(mirror, &command).start(session).await.map(drop)
}

/// For a mirror that is not paused. The entry stops a pause that is still on its way (ADR 43). The command must have
/// read its number before it looked at the mirror: only that condition keeps the request from ending a new pause
/// without a check.
async fn confirm_resume(session: &mut Session, mirror: &str, command: &Command) -> Result<(), Failure> {
    if command.note().history_seen < 0 {
        return Ok(());
    }
    resumption(mirror, command).start(session).await.map(drop)
}

fn resumption(mirror: &str, command: &Command) -> Operation {
    Operation::new(Kind::Resume, mirror, command.note())
}

pub async fn run_pause(arguments: PauseArguments) -> Result<(), Failure> {
    let mut session = arguments.target.session()?;
    let mirror = arguments.mirror.name(&mut session).await?;
    let may_copy = check_copies(&mut session, &mirror).await?;
    let request = checked_pause(&mut session, &mirror, arguments.length, &Command::new("pause")).await?;
    let sent = send(&mut session, ControlMirrorRequest { validate_only: arguments.dry_run, ..request }).await;
    let response = if arguments.dry_run { sent } else { sent.map_err(session.open_end()) }?;
    let pause = response.pause.ok_or_else(|| Failure::not_told("the pause"))?;
    let (since, until) =
        (words::rfc3339(pause.since_ms), (pause.until_ms >= 0).then(|| words::rfc3339(pause.until_ms)));
    output::fields(json!({ "changed": response.changed, "since": since, "until": until }));
    if !arguments.dry_run {
        let mut progress = Progress::begin();
        let mut show = |standing: &Standing| {
            if !output::is_json() {
                progress.show(&format!("waiting for {}", words::some_of(&standing.left)));
            }
        };
        let warning = await_leaders(&mut session, &mirror, arguments.length, &mut show).await?;
        drop(progress);
        if let Some(warning) = warning {
            eprintln!("warning: {warning}");
        }
    }
    let is = if arguments.dry_run { "would be" } else { "is" };
    println!(
        "Mirror {mirror} {is} paused from {since} until {}.",
        until.as_deref().unwrap_or("you resume it")
    );
    if may_copy {
        println!(
            "The topics stay read-only. If the source is lost in a pause, the data of that time is lost too."
        );
    } else {
        eprintln!("warning: {}", protects_nothing(&mirror));
    }
    let next = output::next(format!("kagami mirror resume {} --mirror {mirror}", session.site().flags()));
    println!("To go on: {next}");
    Ok(())
}

pub async fn run_resume(arguments: ResumeArguments) -> Result<(), Failure> {
    let mut session = arguments.target.session()?;
    let mirror = arguments.mirror.name(&mut session).await?;
    let command = Command::begin(&mut session, "resume").await;
    let changed = is_paused(&mut session, &mirror).await?;
    if changed {
        let counted = Resumption::count(&mut session, &mirror, arguments.delete_older_records).await;
        counted.tell();
        if !arguments.delete_older_records {
            counted.check(&session.site().flags(), &mirror)?;
        }
        counted.show();
        let consent = Consent { dry_run: arguments.dry_run, yes: arguments.yes };
        let mut operation = resumption(&mirror, &command);
        operation.shown = counted.limit().filter(|_| consent.will_ask());
        operation.request.consent.delete_older_records = arguments.delete_older_records;
        if counted.older.may_lose() {
            let look_again = async |session: &mut Session, _: Resumption| {
                Ok::<_, Failure>(Resumption::count(session, &mirror, arguments.delete_older_records).await)
            };
            let question = ("the mirror's name", mirror.as_str());
            let counted = Box::pin(consent.ask(&mut session, question, counted, look_again)).await?;
            counted.tell();
        }
        if !arguments.dry_run {
            operation.start(&mut session).await?;
        }
    } else if !arguments.dry_run {
        confirm_resume(&mut session, &mirror, &command).await?;
    }
    let does = after_resume(changed, arguments.dry_run);
    let next = output::next(session.site().status_command());
    println!("Mirror {mirror} {does}. To see its state: {next}");
    tell!(Resume { changed: changed });
    Ok(())
}

/// A resume does not prove that the mirror copies: its topics may be failed over.
fn after_resume(changed: bool, dry_run: bool) -> &'static str {
    match (changed, dry_run) {
        (false, _) => "is not paused",
        (true, true) => "would no longer be paused",
        (true, false) => "is no longer paused",
    }
}
