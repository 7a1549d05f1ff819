//! The forms: fail over, pause, resume.

use std::sync::Arc;
use std::time::Duration;

use axum::Form;
use axum::extract::State;
use axum::extract::rejection::FormRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use common::process::task::spawn_on;
use common::security::Secret;
use kagami_mirror::report::shown::sentence;
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::Console;
use super::pages::address;
use super::pages::failover::{Done, Run};
use super::reading::source_name;
use super::server::refusal;
use super::watching::Watched;
use crate::admin::history::{Command, Ended};
use crate::admin::wait::Standing;
use crate::failure::Failure;
use crate::mirror::failover::account::{self, Account};
use crate::mirror::{Selection, clients, failover, pause};
use crate::session::Session;

const FAILOVER_LIMIT: Duration = Duration::from_secs(60);
const PAUSE_LIMIT: Duration = Duration::from_secs(15);

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Action {
    token: String,
    verb: String,
    cluster: String,
    mirror: String,
    /// The name that the person has typed.
    typed: String,
    /// The length of a pause. 0: the pause has no end.
    minutes: u16,
}

pub async fn act(State(console): State<Arc<Console>>, form: Result<Form<Action>, FormRejection>) -> Response {
    let action = form.map(|form| form.0).unwrap_or_default();
    if Secret::new(&action.token) != console.access.form_token {
        return refusal(StatusCode::FORBIDDEN, "The form is not from this console. Load its page again.");
    }
    if console.is_read_only {
        return refusal(StatusCode::FORBIDDEN, "This console was started with --read-only.");
    }
    let Some(watched) = console.cluster(&action.cluster) else {
        return refusal(StatusCode::NOT_FOUND, "This console has no such cluster.");
    };
    let next_page = match &*action.verb {
        "failover" if action.typed == action.mirror => begin_failover(&console, watched, &action).await,
        "failover" => Err(Failure::refused("The typed name is not the mirror's name. Nothing was changed.")),
        "pause" | "resume" => Box::pin(pause_or_resume(watched, &action)).await,
        _ => return refusal(StatusCode::NOT_FOUND, "This console has no such action."),
    };
    match next_page {
        Ok(address) => Redirect::to(&address).into_response(),
        Err(why) => refusal(StatusCode::CONFLICT, &why.to_string()),
    }
}

async fn pause_or_resume(watched: &Watched, action: &Action) -> Result<String, Failure> {
    let mut session = watched.session(PAUSE_LIMIT)?;
    if action.verb == "pause" {
        let length = (action.minutes > 0).then(|| Duration::from_secs(u64::from(action.minutes) * 60));
        pause::pause(&mut session, &action.mirror, length, &Command::new("pause").in_console()).await?;
    } else {
        pause::resume(&mut session, &action.mirror, &Command::new("resume").in_console()).await?;
    }
    watched.next_look().await;
    Ok("/".to_owned())
}

/// The failover has a task of its own, so that it goes on when the browser goes away. A second click joins it.
async fn begin_failover(console: &Console, watched: &Watched, action: &Action) -> Result<String, Failure> {
    if !watched.seen().series.contains_key(&action.mirror) {
        return Err(Failure::refused(format!(
            "{} has not told of a mirror {}.",
            action.cluster, action.mirror
        )));
    }
    let key = (action.cluster.clone(), action.mirror.clone());
    let mut failovers = console.failovers.lock().await;
    if failovers.get(&key).is_none_or(|run| run.borrow().end.is_some()) {
        let (session, source) = (watched.session(FAILOVER_LIMIT)?, source_name(watched, &action.mirror));
        let (run, shown) = watch::channel(Run::default());
        failovers.insert(key, shown);
        let work = Box::pin(fail_over(session, action.mirror.clone(), source, run));
        spawn_on(&Handle::current(), "console-failover", work);
    }
    Ok(address("/progress", &[("cluster", &action.cluster), ("mirror", &action.mirror)]))
}

async fn fail_over(mut session: Session, mirror: String, source: String, run: watch::Sender<Run>) {
    let command = Command::new("failover").in_console();
    let mut show = |standing: &Standing| {
        run.send_modify(|run| run.writable = Some((standing.done, standing.partitions)))
    };
    let done = match failover::fail_over(&mut session, &mirror, &Selection::all(), &command, &mut show).await
    {
        Ok(done) => done,
        Err(why) => return run.send_modify(|run| run.end = Some(Err(why.to_string()))),
    };
    show(&done.standing);
    let end = done.standing.check();
    let ended = Ended::of(&end);
    let end = match end {
        Ok(()) => {
            let Account { report, keeping, .. } =
                Box::pin(account::of(&mut session, &mirror, &done, &command)).await;
            let bootstrap = Box::pin(clients::bootstrap_servers(&mut session)).await;
            run.send_modify(|run| run.bootstrap = bootstrap);
            Ok(Done { took: done.took, report, keeping, source })
        }
        Err(why) => Err(why.to_string()),
    };
    run.send_modify(|run| run.end = Some(end));
    command.ended(&mut session, &mirror, ended, done.took, &sentence(&done.report())).await;
}
