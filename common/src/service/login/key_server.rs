//! The public keys of a token issuer, from its URL. One task asks the issuer, so a login with a known key never waits.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use hyper::Request;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::config::ConfigError;
use crate::network::http_client::exchange;
use crate::network::resolver::connect;
use crate::process::task::spawn_on;
use crate::security::endpoint::{Endpoint, Url};
use crate::security::sasl::KeySet;
use crate::security::tls::TlsContext;

/// Strangers cannot make the node ask the issuer more often.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(10);
/// A token of an unknown key waits so long for the next question and its answer.
const LOGIN_PATIENCE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct KeyServer {
    wanted: Arc<Notify>,
    /// When the newest question began that has ended, and whether it has brought keys.
    answered: watch::Receiver<Option<(Instant, bool)>>,
    _ends_the_task: DropGuard,
}

impl KeyServer {
    /// Does not wait for the issuer: a node must be able to start while the issuer is away.
    pub fn follow(
        endpoint: &Endpoint,
        refresh: Duration,
        keys: Arc<ArcSwap<KeySet>>,
    ) -> Result<KeyServer, ConfigError> {
        let (url, tls) = (endpoint.url.clone(), endpoint.tls.clone().map(TlsContext::client).transpose()?);
        let (wanted, end) = (Arc::new(Notify::new()), CancellationToken::new());
        let (tell, answered) = watch::channel(None);
        let server = KeyServer { wanted: wanted.clone(), answered, _ends_the_task: end.clone().drop_guard() };
        let following = async move {
            let mut has_failed = false;
            loop {
                let began = Instant::now();
                let fetched = timeout(PATIENCE, fetch(&url, tls.as_ref())).await;
                let fetched = fetched.unwrap_or_else(|_| Err("no answer in time".to_owned()));
                let stored = fetched.map(|new| keys.store(Arc::new(new)));
                if let (Err(reason), false) = (&stored, has_failed) {
                    tracing::warn!(%url, reason, "the token issuer gives no keys; those that it gave earlier stay in use");
                }
                has_failed = stored.is_err();
                tell.send_replace(Some((began, !has_failed)));
                sleep(SHORTEST_PAUSE).await;
                let pause = if has_failed { refresh.min(PAUSE_AFTER_FAILURE) } else { refresh };
                _ = timeout(pause.saturating_sub(SHORTEST_PAUSE), wanted.notified()).await;
            }
        };
        // The check of a file may run without a runtime, and needs no keys.
        if let Ok(runtime) = Handle::try_current() {
            spawn_on(&runtime, "keys of a token issuer", async move {
                end.run_until_cancelled(following).await.unwrap_or(())
            });
        }
        Ok(server)
    }

    /// For a token that no known key has signed. False: the issuer is away, so nobody knows whether the token is good.
    pub async fn ask_again(&self) -> bool {
        let (now, mut answered) = (Instant::now(), self.answered.clone());
        self.wanted.notify_one();
        let newer = answered.wait_for(|answer| answer.is_some_and(|(began, _)| began >= now));
        matches!(timeout(LOGIN_PATIENCE, newer).await, Ok(Ok(answer)) if matches!(*answer, Some((_, true))))
    }
}

async fn fetch(url: &Url, tls: Option<&TlsContext>) -> Result<KeySet, String> {
    let socket = connect(&url.address()).await.map_err(|error| error.to_string())?;
    let answer =
        exchange(socket, url, tls, Request::new(Bytes::new())).await.map_err(|error| error.to_string())?;
    let keys = KeySet::parse(answer.body()).ok().filter(|_| answer.status().is_success());
    keys.ok_or_else(|| format!("an answer of status {} has no list of keys", answer.status().as_u16()))
}
