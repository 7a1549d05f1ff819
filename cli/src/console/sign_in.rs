//! `--sign-in`: the clusters check a visitor's SCRAM credentials, at the start of a session and while it lasts.

use std::sync::Arc;
use std::time::Duration;

use cli_support::admin::observe::Observer;
use common::client::{ClientError, Dialer, LoginFailure, QUICK, Staggered};
use common::process::task::spawn_on;
use common::security::Secret;
use common::security::sasl::{ClientLoginError, Credentials};
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::view::View;
use super::watching::{CLIENT_ID, INTERVAL, Watched};
use super::{Console, Visitor, random};

/// An open connection outlives its password, so the console authenticates again after this time.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A node gets this lead before the next node is asked too.
const LEAD: Duration = Duration::from_millis(500);

/// Its drop ends the looks, and with them the use of the password.
pub struct SignedIn {
    pub visitor: Visitor,
    looking: JoinHandle<()>,
}

impl Drop for SignedIn {
    fn drop(&mut self) {
        self.looking.abort();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Checked {
    Accepted,
    Refused,
    NoAnswer,
}

/// The controllers come last, and answer if no broker does.
async fn check(watched: &Watched, credentials: &Credentials) -> Checked {
    let Ok(security) = watched.site.clone().with_user(credentials.clone()).security() else {
        return Checked::NoAnswer;
    };
    let dialer = Dialer { security, ..Dialer::new(CLIENT_ID) };
    let addresses = [watched.brokers(), watched.seen().controllers.clone()].concat();
    let mut tries = Staggered::new(LEAD, QUICK / 2);
    for address in &addresses {
        tries.push(check_at(&dialer, address));
    }
    let first = timeout(QUICK, tries.first_success()).await;
    first.ok().flatten().and_then(Result::ok).unwrap_or(Checked::NoAnswer)
}

async fn check_at(dialer: &Dialer, address: &str) -> Result<Checked, ClientError> {
    match dialer.connect(address).await {
        Err(ClientError::Login { reason: LoginFailure::Conversation(ClientLoginError::Refused), .. }) => {
            Ok(Checked::Refused)
        }
        connected => connected.map(|_| Checked::Accepted),
    }
}

/// One cluster is enough, because the other one may be lost. Gives the name of that cluster.
async fn first_to_accept(own: &View, credentials: &Credentials) -> Result<String, &'static str> {
    let (mut checks, mut failed) = (FuturesUnordered::new(), Vec::new());
    for watched in &own.clusters {
        checks.push(async move { (watched.site.name().to_owned(), check(watched, credentials).await) });
    }
    while let Some((name, checked)) = checks.next().await {
        if checked == Checked::Accepted {
            return Ok(name);
        }
        failed.push(checked);
    }
    Err(match (failed.contains(&Checked::Refused), failed.contains(&Checked::NoAnswer)) {
        (true, false) => "The user or the password is wrong.",
        (true, true) => "One cluster refuses this user or password, and another cluster does not answer.",
        (false, _) => "No cluster could check your password. To see why, run: kagami status",
    })
}

/// Gives the cookie of the new session, or a sentence for the visitor.
pub async fn begin(console: &Arc<Console>, user: &str, password: &str) -> Result<Secret, String> {
    if user.is_empty() || password.is_empty() {
        return Err("Enter your user and your password.".to_owned());
    }
    let (own, credentials) = (&console.own.view, Credentials::new(user, password));
    let home = first_to_accept(own, &credentials).await?;
    let sites = Vec::from_iter(own.clusters.iter().map(|it| it.site.clone().with_user(credentials.clone())));
    let (view, observers) = View::open(sites, Some(user.to_owned())).await.map_err(|why| why.to_string())?;
    for (watched, own) in view.clusters.iter().zip(&own.clusters) {
        watched.note(|seen| seen.inherit_charts(&own.seen()));
    }
    let (view, cookie) = (Arc::new(view), random());
    let visitor = Visitor { view: view.clone(), form_token: random() };
    // With the lock held, the task cannot end the session before the session is in the table.
    let mut sessions = console.sessions();
    let work = follow(console.clone(), view, observers, credentials, home, cookie.clone());
    let looking = spawn_on(&Handle::current(), "console-session", work);
    sessions.begin(cookie.clone(), user, SignedIn { visitor, looking }, console.started.elapsed());
    Ok(cookie)
}

/// Ends the session when `home`, which has let the visitor in, refuses the credentials. Any other cluster that refuses
/// them is only left alone, since a failed authentication each second would fill its log.
async fn follow(
    console: Arc<Console>,
    view: Arc<View>,
    observers: Vec<Observer>,
    credentials: Credentials,
    home: String,
    cookie: Secret,
) {
    let (view, credentials, mut refusals) = (&view, &credentials, FuturesUnordered::new());
    for ((watched, own), observer) in view.clusters.iter().zip(&console.own.view.clusters).zip(observers) {
        refusals.push(async move {
            tokio::select! {
                biased;
                () = inherit(watched, own) => {}
                () = view.follow(watched, observer) => {}
                () = await_refusal(watched, credentials) => {}
            }
            watched.shut_out();
            watched.site.name().to_owned()
        });
    }
    while refusals.next().await.is_some_and(|name| name != home) {}
    console.sessions().end(&[cookie]);
}

/// Never ends.
async fn inherit(watched: &Watched, own: &Watched) {
    loop {
        watched.note(|seen| seen.inherit_places(&own.seen()));
        sleep(INTERVAL).await;
    }
}

async fn await_refusal(watched: &Watched, credentials: &Credentials) {
    loop {
        if check(watched, credentials).await == Checked::Refused {
            return;
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Never ends. Without it, a forgotten session would go on asking its clusters.
pub async fn expire_sessions(console: &Console) {
    loop {
        sleep(INTERVAL).await;
        console.sessions().expire(console.started.elapsed());
    }
}
