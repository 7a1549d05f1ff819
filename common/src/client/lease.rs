//! Caches credentials that expire, such as an OAuth token, for all connections of a client. It renews them after 80 %
//! of their lifetime by the monotonic clock, and backs off after failures, so that the issuer is not flooded.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use super::issuer::IssuerError;
use crate::pauses::Pauses;
use crate::process::task::spawn_on;

/// Kafka's default. A connection logs in again at 85 % of its session, and so finds the renewal due.
const RENEWAL_PERCENT: u32 = 80;
/// Credentials must outlast their way to the server.
const MARGIN: Duration = Duration::from_secs(1);
const LONGEST_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// A login that has usable credentials waits so long for newer ones.
const WAIT_FOR_NEWER: Duration = Duration::from_secs(1);
/// Kafka's defaults for the pauses after failures.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
/// A server that refuses all credentials makes the client ask their issuer no more often than this.
const DOUBT_PAUSE: Duration = Duration::from_secs(5);
const TOO_SHORT: &str = "the issuer's credentials had ended when they arrived";

pub(super) struct Lease<T> {
    state: Arc<Mutex<State<T>>>,
    /// The question to the issuer owns this lock, so its answer is kept even if the caller has given up.
    asking: Arc<tokio::sync::Mutex<()>>,
}

struct State<T> {
    /// With the end of their use.
    credentials: Option<(T, Instant)>,
    last_question: Instant,
    next_question: Instant,
    pauses: Pauses,
    failure: IssuerError,
}

impl<T: Clone + Send + 'static> Lease<T> {
    pub fn new() -> Lease<T> {
        let now = Instant::now();
        let failure = IssuerError::Away(TOO_SHORT.to_owned());
        let state = State {
            credentials: None,
            last_question: now,
            next_question: now,
            pauses: Pauses::between(FIRST_PAUSE, LONGEST_PAUSE),
            failure,
        };
        Lease { state: Arc::new(Mutex::new(state)), asking: Arc::default() }
    }

    /// `question` gives new credentials and their lifetime. It runs only if it is due, and must limit its own time.
    pub async fn get(
        &self,
        question: impl Future<Output = Result<(T, Duration), IssuerError>> + Send + 'static,
    ) -> Result<T, IssuerError> {
        if let Ok(turn) = self.asking.clone().try_lock_owned() {
            let asked = Instant::now();
            if asked < self.state.lock().next_question {
                return self.usable();
            }
            let state = self.state.clone();
            spawn_on(&Handle::current(), "credentials of a login", async move {
                let answer = question.await;
                state.lock().note(asked, answer);
                drop(turn);
            });
        }
        let answered = async { drop(self.asking.lock().await) };
        if self.usable().is_ok() {
            _ = timeout(WAIT_FOR_NEWER, answered).await;
        } else {
            answered.await;
        }
        self.usable()
    }

    /// A server has refused the credentials. Their issuer may have withdrawn them, or changed its keys.
    pub fn doubt(&self) {
        let mut state = self.state.lock();
        state.next_question = state.next_question.min(state.last_question + DOUBT_PAUSE);
    }

    fn usable(&self) -> Result<T, IssuerError> {
        let state = self.state.lock();
        let usable = state.credentials.as_ref().filter(|(_, end)| Instant::now() < *end);
        usable.map(|(credentials, _)| credentials.clone()).ok_or_else(|| state.failure.clone())
    }
}

impl<T> State<T> {
    fn note(&mut self, asked: Instant, answer: Result<(T, Duration), IssuerError>) {
        self.last_question = asked;
        match answer {
            Ok((credentials, lifetime)) => {
                let lifetime = lifetime.min(LONGEST_LIFETIME);
                self.credentials = Some((credentials, asked + lifetime - MARGIN.min(lifetime / 10)));
                self.next_question = asked + FIRST_PAUSE.max(lifetime / 100 * RENEWAL_PERCENT);
                self.pauses.reset();
                self.failure = IssuerError::Away(TOO_SHORT.to_owned());
            }
            Err(failure) => {
                self.next_question = Instant::now() + self.pauses.after_failure();
                self.failure = failure;
            }
        }
    }
}
