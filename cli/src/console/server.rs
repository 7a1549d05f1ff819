//! HTTP: the checks of each request, the routes, and the events that keep a page current.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::sse::{Event, Sse};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Extension, Form, Router};
use common::network::http::text_of;
use common::security::Secret;
use common::words::visible;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::access::Key;
use super::pages::{self, Page, Wish};
use super::watching::INTERVAL;
use super::{Console, Visitor, actions, reading, sign_in};

const LARGEST_FORM_BYTES: usize = 4_096;
const LOGIN_PAUSE: Duration = Duration::from_millis(300);
/// Far below the time after which a page counts as out of date.
const LONGEST_REST: Duration = Duration::from_secs(3);
/// These paths tell nothing of a cluster.
const PUBLIC: [&str; 4] = ["/console.css", "/console.js", "/icon.svg", "/login"];
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

pub fn router(console: Arc<Console>) -> Router {
    let file = |kind: &'static str, text: &'static str| get(([(header::CONTENT_TYPE, kind)], text));
    Router::new()
        .route("/console.css", file("text/css; charset=utf-8", include_str!("console.css")))
        .route("/console.js", file("text/javascript; charset=utf-8", include_str!("console.js")))
        .route("/icon.svg", file("image/svg+xml", include_str!("icon.svg")))
        .route("/login", post(log_in))
        .route("/sign-out", post(sign_out))
        .route("/act", post(actions::act))
        .fallback(get(show))
        .layer(DefaultBodyLimit::max(LARGEST_FORM_BYTES))
        .layer(middleware::from_fn_with_state(console.clone(), guard))
        .with_state(console)
}

fn answer(status: StatusCode, page: &Page) -> Response {
    (status, Html(visible(&page.document().into_string()).into_owned())).into_response()
}

pub fn refusal(status: StatusCode, why: &str) -> Response {
    answer(status, &pages::message(status.canonical_reason().unwrap_or_default(), why))
}

async fn guard(State(console): State<Arc<Console>>, mut request: Request, next: Next) -> Response {
    let mut response = match intercept(&console, &mut request) {
        Some(response) => response,
        None => next.run(request).await,
    };
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

/// `None`: the request may go on to its route. Unless the path is public, it then carries its `Visitor`.
fn intercept(console: &Console, request: &mut Request) -> Option<Response> {
    let (access, headers, uri) = (&console.access, request.headers(), request.uri());
    if let Err(why) = access.check_place(text_of(headers, header::HOST), text_of(headers, header::ORIGIN)) {
        return Some(refusal(StatusCode::FORBIDDEN, why));
    }
    let token = uri.query().unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix("token="));
    if request.method() == Method::GET && token.is_some_and(|token| access.is_token(token)) {
        return Some(welcome(console, &access.session));
    }
    if PUBLIC.contains(&uri.path()) {
        return None;
    }
    if let Some(visitor) = console.visitor(&cookies(console, headers)) {
        request.extensions_mut().insert(visitor);
        return None;
    }
    let trouble =
        (request.method() == Method::POST).then_some("Your session has ended. Nothing was changed.");
    Some(match access.key {
        _ if wants_events(headers) => {
            Sse::new(futures::stream::iter([Ok::<_, Infallible>(signed_out())])).into_response()
        }
        Key::OwnUser => answer(StatusCode::FORBIDDEN, &pages::sign_in(Some(""), trouble)),
        Key::Password(_) => answer(StatusCode::FORBIDDEN, &pages::sign_in(None, trouble)),
        Key::Token(_) => refusal(
            StatusCode::FORBIDDEN,
            "Open the address with the token. `kagami console` makes a new one at each start, and prints it or writes it \
             into its --address-file.",
        ),
    })
}

fn cookies(console: &Console, headers: &HeaderMap) -> Vec<Secret> {
    console.access.cookies(text_of(headers, header::COOKIE))
}

fn wants_events(headers: &HeaderMap) -> bool {
    text_of(headers, header::ACCEPT) == Some("text/event-stream")
}

/// The script then loads the page again, so that an ended session leaves nothing on the screen.
fn signed_out() -> Event {
    Event::default().event("signed-out").data("The session has ended.")
}

fn welcome(console: &Console, session: &Secret) -> Response {
    ([(header::SET_COOKIE, console.access.cookie(session))], Redirect::to("/")).into_response()
}

#[derive(Deserialize)]
struct Login {
    #[serde(default)]
    user: String,
    password: String,
}

async fn log_in(State(console): State<Arc<Console>>, Form(login): Form<Login>) -> Response {
    let password = Secret::new(login.password);
    // The pause comes before the check. Else a guesser could hang up, and would not have to wait.
    let turn = console.login_turn.lock().await;
    sleep(LOGIN_PAUSE).await;
    drop(turn);
    let user = matches!(console.access.key, Key::OwnUser).then_some(login.user.as_str());
    let session = match user {
        Some(user) => Box::pin(sign_in::begin(&console, user, password.expose())).await,
        None if console.access.is_password(password.expose()) => Ok(console.access.session.clone()),
        None => Err("The password is wrong.".to_owned()),
    };
    match session {
        Ok(session) => welcome(&console, &session),
        Err(why) => answer(StatusCode::FORBIDDEN, &pages::sign_in(user, Some(&why))),
    }
}

async fn sign_out(State(console): State<Arc<Console>>, headers: HeaderMap) -> Redirect {
    console.sessions().end(&cookies(&console, &headers));
    Redirect::to("/")
}

/// Each address gives its page. Asked for events, the same address gives the parts of the page that change.
async fn show(
    State(console): State<Arc<Console>>,
    Extension(visitor): Extension<Visitor>,
    uri: Uri,
    headers: HeaderMap,
    Query(wish): Query<Wish>,
) -> Response {
    if wants_events(&headers) {
        let follower = Follower {
            cookies: cookies(&console, &headers),
            console,
            uri,
            wish,
            sent: String::new(),
            took: Duration::ZERO,
        };
        return Sse::new(futures::stream::unfold(follower, Follower::next)).into_response();
    }
    match reading::page(&console, &visitor, uri.path(), &wish).await {
        Some(page) => answer(StatusCode::OK, &page.for_user(visitor.view.user.clone())),
        None => refusal(StatusCode::NOT_FOUND, "This console has no such page, cluster or mirror."),
    }
}

struct Follower {
    /// Each event checks the session again. Empty after its end.
    cookies: Vec<Secret>,
    console: Arc<Console>,
    uri: Uri,
    wish: Wish,
    sent: String,
    /// For the last update. A slow machine rests at least as long as it has worked.
    took: Duration,
}

impl Follower {
    async fn next(mut self) -> Option<(Result<Event, Infallible>, Follower)> {
        sleep(self.took.clamp(INTERVAL, LONGEST_REST)).await;
        let began = Instant::now();
        let Some(visitor) = self.console.visitor(&self.cookies) else {
            let has_told = std::mem::take(&mut self.cookies).is_empty();
            return (!has_told).then(|| (Ok(signed_out()), self));
        };
        let page = reading::page(&self.console, &visitor, self.uri.path(), &self.wish).await?;
        let (mut parts, main) = (page.freshness().into_string(), page.main().into_string());
        self.took = began.elapsed();
        if main != self.sent {
            parts.push_str(&main);
            self.sent = main;
        }
        Some((Ok(Event::default().data(visible(&parts))), self))
    }
}
