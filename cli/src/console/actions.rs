//! Carries out the forms that a visitor submits: fail over, pause or resume a mirror.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::extract::rejection::FormRejection;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Redirect, Response};
use axum::{Extension, Form};
use cli_support::admin::history::{Command, Ended};
use cli_support::admin::wait::Standing;
use cli_support::failure::Failure;
use common::process::task::spawn_on;
use common::security::Secret;
use kagami_mirror::status::failover_report::shown::sentence;
use serde::Deserialize;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::pages::failover::{Done, FenceChoice, Run, name_to_type};
use super::pages::{address, card_address, mirrors_in};
use super::reading::source_name;
use super::server::refusal;
use super::view::View;
use super::watching::Watched;
use super::{Console, Visitor};
use crate::mirror::failover::account::{self, Account};
use crate::mirror::failover::choices::Choices;
use crate::mirror::{clients, pause};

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
    fence_source: FenceChoice,
    accept_fewer_replicas: bool,
    accept_two_writers: bool,
}

pub async fn act(
    State(console): State<Arc<Console>>,
    Extension(visitor): Extension<Visitor>,
    form: Result<Form<Action>, FormRejection>,
) -> Response {
    let action = form.map(|form| form.0).unwrap_or_default();
    if Secret::new(&action.token) != visitor.form_token {
        return refusal(StatusCode::FORBIDDEN, "The form is not from this console. Load its page again.");
    }
    if console.is_read_only {
        return refusal(StatusCode::FORBIDDEN, "This console was started with --read-only.");
    }
    let Some(watched) = visitor.view.cluster(&action.cluster) else {
        return refusal(StatusCode::NOT_FOUND, "This console has no such cluster.");
    };
    let next_page = match &*action.verb {
        "failover" if action.typed == name_to_type(&action.cluster, &action.mirror) => {
            begin_failover(&visitor.view, watched, &action).await
        }
        "failover" => Err(Failure::refused("The typed name is wrong. Nothing was changed.")),
        "pause" | "resume" => Box::pin(pause_or_resume(watched, &action)).await,
        _ => return refusal(StatusCode::NOT_FOUND, "This console has no such action."),
    };
    match next_page {
        Ok(address) => Redirect::to(&address).into_response(),
        Err(why) => refusal(StatusCode::CONFLICT, &why.to_string()),
    }
}

async fn pause_or_resume(watched: &Watched, action: &Action) -> Result<String, Failure> {
    let mut session = watched.answering_session(PAUSE_LIMIT).await?;
    if action.verb == "pause" {
        let length = (action.minutes > 0).then(|| Duration::from_secs(u64::from(action.minutes) * 60));
        pause::pause(&mut session, &action.mirror, length, &Command::new("pause").in_console()).await?;
    } else {
        pause::resume(&mut session, &action.mirror, &Command::new("resume").in_console()).await?;
    }
    watched.next_look().await;
    Ok(card_address(&action.cluster, &action.mirror))
}

/// The failover has a task of its own, so that it goes on when the browser goes away. A second click joins it,
/// unless it chooses differently: that is how an operator frees a failover that waits for replicas.
async fn begin_failover(view: &Arc<View>, watched: &Watched, action: &Action) -> Result<String, Failure> {
    let mirrors = mirrors_in(&action.mirror);
    if let Some(unknown) = mirrors.iter().find(|mirror| !watched.seen().last_known.contains_key(*mirror)) {
        return Err(Failure::refused(format!("{} has not reported a mirror {unknown}.", action.cluster)));
    }
    let choices = Choices {
        fence: action.fence_source.into(),
        fewer_replicas: action.accept_fewer_replicas,
        two_writers: action.accept_two_writers,
    };
    let joins = |run: &Run| run.end.is_none() && run.choices == choices;
    let mut failovers = view.failovers.lock().await;
    for mirror in mirrors {
        let key = (action.cluster.clone(), mirror);
        if failovers.get(&key).is_some_and(|run| joins(&run.borrow())) {
            continue;
        }
        let (run, shown) = watch::channel(Run { choices, ..Run::default() });
        failovers.insert(key.clone(), shown);
        let work = Box::pin(fail_over(view.clone(), key, choices, run));
        spawn_on(&Handle::current(), "console-failover", work);
    }
    Ok(address("/progress", &[("cluster", &action.cluster), ("mirror", &action.mirror)]))
}

async fn fail_over(
    view: Arc<View>,
    (cluster, mirror): (String, String),
    choices: Choices,
    run: watch::Sender<Run>,
) {
    let Some(watched) = view.cluster(&cluster) else { return };
    let (command, source) = (Command::new("failover").in_console(), source_name(watched, &mirror));
    let mut show = |standing: &Standing| {
        run.send_modify(|run| {
            run.writable = Some((standing.done, standing.partitions));
            run.awaited = standing.left.first().cloned();
        })
    };
    let work = async {
        let mut session = watched.answering_session(FAILOVER_LIMIT).await?;
        let done = choices.fail_over(&mut session, &mirror, &command, &mut show).await;
        done.map(|done| (session, done))
    };
    let (mut session, done) = match Box::pin(work).await {
        Ok(ended) => ended,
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
            let (blocked, here) = (done.blocked(&mut session).await, session.site().access());
            Ok(Done {
                took: done.took,
                report,
                keeping,
                source,
                fences_source: done.fences_source(),
                was_writable: done.was_writable(),
                blocked,
                here,
            })
        }
        Err(why) => Err(why.to_string()),
    };
    run.send_modify(|run| run.end = Some(end));
    command.ended(&mut session, &mirror, ended, done.took, &sentence(&done.report())).await;
}
