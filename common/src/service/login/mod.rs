//! The login on SASL listeners (ADR 28). `conversation` decides. This shell adds clocks, random numbers, the accounts,
//! the delay after a failure, metrics and log lines.

mod accounts;
pub mod conversation;
mod key_server;
mod one_request;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use protocol::mirror::describe_drill::RefusalCause;
use tracing::{debug, info};

use self::accounts::{AccountsNow, Issuer};
use self::conversation::{Conversation, Failure, Route, Step, Surroundings};
use super::{Caller, Principal, Session};
use crate::config::ConfigError;
use crate::config::security::SecurityConfig;
use crate::config::security::sasl::SaslListener;
use crate::metadata::MetadataImage;
use crate::network::{Chunk, Frame, Reply};
use crate::process::clock::{Clock, SystemClock};
use crate::process::telemetry::{LineLimit, Metrics};
use crate::security::MasterKeys;
use crate::security::sasl::{Mechanism, ScramHash, bearer, fresh_nonce};

type Counts = Family<[(&'static str, String); 3], Counter>;

/// The SASL listeners of a node, by name.
#[derive(Clone, Debug, Default)]
pub struct Logins(BTreeMap<String, Arc<Listener>>);

#[derive(Debug, Default)]
struct Listener {
    config: SaslListener,
    issuer: Option<Issuer>,
    master_keys: MasterKeys,
    logins: Counts,
    expired: Counter,
    refusal_lines: LineLimit,
}

impl Logins {
    pub fn load(security: &SecurityConfig, metrics: &Metrics) -> Result<Logins, ConfigError> {
        let logins = Counts::default();
        let expired = Family::<[(&'static str, String); 1], Counter>::default();
        metrics.register("logins", "SASL logins at a listener and their renewals, by result", &logins);
        metrics.register(
            "logins_expired",
            "Connections that a listener closed when their login ended",
            &expired,
        );
        let mut listeners = BTreeMap::new();
        for (name, config) in &security.sasl {
            let listener = Listener {
                config: config.clone(),
                issuer: config.tokens.as_ref().map(Issuer::load).transpose()?,
                master_keys: security.master_keys.clone(),
                logins: logins.clone(),
                refusal_lines: LineLimit::default(),
                expired: expired.get_or_create(&[("listener", name.clone())]).clone(),
            };
            listeners.insert(name.clone(), Arc::new(listener));
        }
        Ok(Logins(listeners))
    }

    /// Fails while a listener can check no token, because its issuer has been away since the node started.
    pub fn readiness(&self) -> Result<(), String> {
        let waits = |listener: &Listener| listener.issuer.as_ref().is_some_and(Issuer::has_no_keys);
        match self.0.iter().find(|(_, listener)| waits(listener)) {
            Some((name, _)) => Err(format!("listener {name} has got no keys from its token issuer")),
            None => Ok(()),
        }
    }

    /// A listener without settings lets no client in.
    pub(super) fn begin(&self, stranger: Arc<Session>) -> Login {
        Login {
            listener: self.0.get(&*stranger.caller.listener).cloned().unwrap_or_default(),
            stranger,
            user: OnceLock::new(),
            conversation: Mutex::default(),
            began: Instant::now(),
        }
    }
}

/// The login of one connection. Only the connection's task takes the lock.
pub(super) struct Login {
    listener: Arc<Listener>,
    stranger: Arc<Session>,
    /// Set once, because a renewal cannot change the user.
    user: OnceLock<Arc<Session>>,
    conversation: Mutex<Conversation>,
    began: Instant,
}

impl Login {
    pub fn session(&self) -> &Arc<Session> {
        self.user.get().unwrap_or(&self.stranger)
    }

    pub fn has_user(&self) -> bool {
        self.user.get().is_some()
    }

    /// `None`: no login is under way.
    pub fn frame_bytes(&self) -> Option<usize> {
        (!self.conversation.lock().is_open()).then_some(self.listener.config.max_frame_bytes)
    }

    /// `false`: the frame is for `answer`, and no handler may see the frame.
    pub fn lets_pass(&self, frame: &Frame) -> bool {
        let route = self.conversation.lock().route(&frame.body, self.began.elapsed());
        if route == Route::Expired {
            self.listener.expired.inc();
            let caller = &self.session().caller;
            info!(client = %caller.address, principal = %caller.principal, "login not renewed, connection closed");
        }
        route == Route::Serve
    }

    pub fn answer(self: Arc<Self>, frame: Frame, image: Arc<MetadataImage>) -> BoxFuture<'static, Reply> {
        Box::pin(async move {
            // The delay counts from the arrival of the frame, and so hides how long the check took.
            let delay_ends = tokio::time::Instant::now() + self.listener.config.failure_delay;
            let mechanism = self.conversation.lock().awaits_token_of();
            if let (Some(Mechanism::OAuthBearer), Some(issuer)) = (mechanism, &self.listener.issuer)
                && !issuer.refresh(bearer::token_in(&frame.body)).await
            {
                // After a refusal a Java client would give up. The issuer's outage has its own line in the log.
                debug!(client = %self.stranger.caller.address, "the token's key is not loaded, connection closed");
                return Reply::Close;
            }
            // Without metadata the node does not know its users. After a close, a client tries again.
            if mechanism.and_then(Mechanism::scram_hash).is_some() && image.cluster_id.is_none() {
                info!(client = %self.stranger.caller.address, "SCRAM users are not loaded yet, connection closed");
                return Reply::Close;
            }
            let Some(Step { answer, verdict }) = self.step(frame, &image) else { return Reply::Close };
            if let Some(verdict) = verdict {
                self.record(mechanism, verdict);
                self.count(mechanism, verdict, &image);
                if verdict.is_err() {
                    tokio::time::sleep_until(delay_ends).await;
                }
            }
            let Some(answer) = answer else { return Reply::Close };
            let chunks = if answer.is_empty() { Vec::new() } else { vec![Chunk::Bytes(answer)] };
            let is_closed = self.conversation.lock().is_closed();
            if is_closed { Reply::SendAndClose(chunks) } else { Reply::Send(chunks) }
        })
    }

    /// `None`: the operating system gives no random numbers.
    fn step(&self, frame: Frame, image: &MetadataImage) -> Option<Step> {
        let accounts = self.listener.accounts(image);
        let around = Surroundings {
            mechanisms: &self.listener.config.mechanisms,
            accounts: &accounts,
            nonce: fresh_nonce()?,
            age: self.began.elapsed(),
            now_ms: accounts.now_ms,
        };
        Some(self.conversation.lock().receive(frame.body.freeze(), around))
    }

    fn record(&self, mechanism: Option<Mechanism>, verdict: Result<(), Failure>) {
        let result = match (self.has_user(), verdict) {
            (false, Ok(())) => "accepted",
            (false, Err(_)) => "refused",
            (true, Ok(())) => "renewed",
            (true, Err(_)) => "renewal_refused",
        };
        if let Some(user) = self.conversation.lock().user() {
            self.user.get_or_init(|| Arc::new(self.stranger.logged_in(Principal::user(user))));
        }
        self.listener.record(&self.session().caller, mechanism, result, verdict);
    }

    /// For the report of a drill, and for the status after a failover.
    fn count(&self, mechanism: Option<Mechanism>, verdict: Result<(), Failure>, image: &MetadataImage) {
        let session = self.session();
        let Some(refusals) = session.refusals() else { return };
        let Err(failure) = verdict else {
            refusals.note_login(&session.caller.principal);
            return;
        };
        let is_known = |user: &str| {
            self.listener.config.plain_users.is_user(user)
                || ScramHash::ALL.into_iter().any(|hash| image.scram.get(hash, user).is_some())
                || refusals.knows(user)
        };
        let conversation = self.conversation.lock();
        let user = conversation.user().or_else(|| conversation.claimed_user().filter(|user| is_known(user)));
        let mechanism = mechanism.map_or("SASL", Mechanism::name);
        refusals.note(
            RefusalCause::Authentication,
            user.map(Principal::user).as_ref(),
            conversation.client_id(),
            format_args!("{mechanism} at listener {}: {failure}", session.caller.listener),
        );
    }
}

impl Listener {
    fn accounts<'a>(&'a self, image: &'a MetadataImage) -> AccountsNow<'a> {
        AccountsNow {
            plain_users: &self.config.plain_users,
            image,
            master_keys: &self.master_keys,
            issuer: self.issuer.as_ref(),
            now_ms: SystemClock::new().now_ms(),
        }
    }

    fn record(
        &self,
        caller: &Caller,
        mechanism: Option<Mechanism>,
        result: &str,
        verdict: Result<(), Failure>,
    ) {
        let (listener, mechanism) = (&*caller.listener, mechanism.map_or("none", Mechanism::name));
        let labels = [("listener", listener), ("mechanism", mechanism), ("result", result)];
        self.logins.get_or_create(&labels.map(|(label, value)| (label, value.to_owned()))).inc();
        match verdict {
            Ok(()) => {
                debug!(client = %caller.address, principal = %caller.principal, mechanism, "login {result}")
            }
            Err(reason) => {
                if let Some(left_out) = self.refusal_lines.pass() {
                    info!(event = "security.refused", client = %caller.address, listener, mechanism, %reason,
                        left_out, "login refused");
                }
            }
        }
    }
}
