//! The cluster that a command speaks to: errors in words for people, and a line on standard error if it takes long.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use common::client::{CallError, Changed, ClientError, Cluster, Dialer, NodeKind};
use common::network::resolver::Deadline;
use futures::future::join_all;
use protocol::messages::MetadataRequest;
use protocol::{ApiKey, ApiRequest, ErrorCode};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::failure::Failure;
use crate::site::Site;

/// After this time the command says what it waits for.
const SILENCE: Duration = Duration::from_secs(3);
/// After the first of several nodes has connected, a failover waits at least so long for the others.
const STRAGGLER_PATIENCE: Duration = Duration::from_secs(1);
/// For a node that has just missed that time. Otherwise it would delay each further question just as long.
const REPEATED_STRAGGLER_PATIENCE: Duration = Duration::from_millis(250);
/// Then the node gets the whole time again, because it may only be slow.
const STRAGGLER_IS_REMEMBERED: Duration = Duration::from_secs(3);

pub struct Session {
    site: Site,
    timeout: Duration,
    cluster: Cluster,
    patience: Arc<Patience>,
    will_warn: bool,
    stragglers: Stragglers,
}

impl Session {
    pub fn new(site: &Site, timeout: Duration, client_id: &str) -> Result<Session, Failure> {
        let (security, addresses) = (site.security()?, site.addresses().clone());
        let patience = Arc::new(Patience { begin: Instant::now(), has_told: AtomicBool::new(false) });
        let deadline = patience.begin + timeout;
        let kind = if addresses.are_controllers { NodeKind::Controller } else { NodeKind::Broker };
        let mut cluster =
            Cluster::new(Dialer { security, ..Dialer::new(client_id) }, kind, addresses.addresses, deadline);
        let heard = patience.clone();
        cluster.on_trouble(move |reason, left| heard.tell(reason, left));
        cluster.prefer_current();
        let stragglers = Stragglers::default();
        Ok(Session { site: site.clone(), timeout, cluster, patience, will_warn: false, stragglers })
    }

    /// The session says once on standard error that an answer may be old.
    pub fn with_warning(self) -> Session {
        Session { will_warn: true, ..self }
    }

    /// No broker has reached the active controller, so the last answer may come from old metadata.
    pub fn may_be_stale(&self) -> bool {
        self.cluster.may_be_stale()
    }

    /// Looks whether a broker reaches the active controller. That broker gets the next requests.
    pub async fn finds_current(&mut self) -> bool {
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        !self.are_controllers() && self.cluster.call(request).await.is_ok() && !self.may_be_stale()
    }

    /// Whether the cluster is known to lack the API. Apache Kafka lacks all APIs of mirrors.
    pub fn lacks(&self, key: ApiKey) -> bool {
        self.cluster.lacks(key)
    }

    pub fn site(&self) -> &Site {
        &self.site
    }

    /// The time limit begins again. The time that a person takes for an answer must not count.
    pub fn renew(&mut self) {
        self.go_on_until(Instant::now() + self.timeout);
    }

    pub fn deadline(&self) -> Instant {
        self.cluster.deadline()
    }

    pub fn time_left(&self) -> Duration {
        self.cluster.time_left()
    }

    /// For a command that has no time limit of its own as long as there is progress.
    pub fn go_on_until(&mut self, deadline: Instant) {
        self.cluster.set_deadline(deadline);
    }

    pub fn are_controllers(&self) -> bool {
        self.cluster.kind() == NodeKind::Controller
    }

    /// The answer of the cluster, which may be an error.
    pub async fn call<R: ApiRequest>(&mut self, request: R) -> Result<R::Response, Failure> {
        let response =
            self.cluster.call(request).await.map_err(|error| failure(&self.site, "the cluster", error))?;
        if self.may_be_stale() && !R::KEY.spec().forwarded && std::mem::take(&mut self.will_warn) {
            let name = self.site.name();
            eprintln!(
                "warning: no broker of {name} has reached the active controller. Their answers may be old"
            );
        }
        Ok(response)
    }

    /// As `call`, for a change of the cluster's metadata. `what` is the thing that changes.
    pub async fn change<R: ApiRequest>(
        &mut self,
        what: &str,
        request: R,
    ) -> Result<Changed<R::Response>, Failure> {
        self.cluster.change(request).await.map_err(|error| failure(&self.site, what, error))
    }

    /// For `map_err` on a change and on its answer. A time-out then says that the change may still happen.
    pub fn open_end(&self) -> impl Fn(Failure) -> Failure + Send + Sync + use<> {
        let status = self.site.status_command();
        move |failure: Failure| failure.may_still_happen(&status)
    }

    /// One request to the node at `address`.
    pub async fn call_at<R: ApiRequest>(
        &self,
        address: &str,
        request: R,
        patience: Duration,
    ) -> Result<R::Response, Failure> {
        let first_connected = watch::Sender::new(false);
        Ok(self.call_among(address, request, patience, &first_connected).await?.0)
    }

    /// The same request to several nodes at once. Each node had at least the metadata offset beside its answer.
    pub async fn call_each<R: ApiRequest>(
        &self,
        addresses: &[String],
        request: &R,
        patience: Duration,
    ) -> Vec<Result<(R::Response, i64), Failure>> {
        let first_connected = watch::Sender::new(false);
        let mut asking = Vec::new();
        for address in addresses {
            asking.push(self.call_among(address, request.clone(), patience, &first_connected));
        }
        join_all(asking).await
    }

    /// From now on `call_each` gives up on a node that connects much later than the first node. A node that hangs does
    /// not even connect. A node that only has much to tell keeps all its time. See also `Cluster::hurry`.
    pub fn hurry(&mut self) {
        self.cluster.hurry();
    }

    async fn call_among<R: ApiRequest>(
        &self,
        address: &str,
        request: R,
        patience: Duration,
        first_connected: &watch::Sender<bool>,
    ) -> Result<(R::Response, i64), Failure> {
        let failed = |error: ClientError| Failure::refused(format!("{address}: {error}"));
        let (began, mut others) = (Instant::now(), first_connected.subscribe());
        let least = self.stragglers.patience_with(address, began);
        let too_late = async {
            // The caller keeps the sender, so the wait cannot fail.
            let _ = others.wait_for(|has_connected| *has_connected).await;
            Deadline::after(least.max(began.elapsed() * 2)).reached().await;
        };
        let connected = tokio::select! {
            connected = self.cluster.connect_at(address, patience) => connected,
            () = too_late, if self.cluster.is_hurried() => {
                if least == STRAGGLER_PATIENCE {
                    self.stragglers.note(address, Instant::now());
                }
                Err(ClientError::ConnectTimeout { address: address.to_owned(), timeout: began.elapsed() })
            }
        };
        let mut connection = connected.map_err(failed)?;
        first_connected.send_replace(true);
        let response = connection.ask(request).await.map_err(failed)?;
        Ok((response, connection.metadata_offset()))
    }

    /// Says once what the command waits for, if that does not end by itself.
    pub fn tell(&self, reason: &str) {
        self.patience.tell(reason, self.time_left());
    }
}

/// By address: when the node last missed `STRAGGLER_PATIENCE`.
#[derive(Default)]
struct Stragglers(Mutex<BTreeMap<String, Instant>>);

impl Stragglers {
    fn note(&self, address: &str, now: Instant) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(address.to_owned(), now);
    }

    fn patience_with(&self, address: &str, now: Instant) -> Duration {
        let missed = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(address).copied();
        let is_remembered = missed.is_some_and(|at| now < at + STRAGGLER_IS_REMEMBERED);
        if is_remembered { REPEATED_STRAGGLER_PATIENCE } else { STRAGGLER_PATIENCE }
    }
}

struct Patience {
    begin: Instant,
    has_told: AtomicBool,
}

impl Patience {
    fn tell(&self, reason: &str, left: Duration) {
        if self.begin.elapsed() >= SILENCE && !self.has_told.swap(true, Ordering::Relaxed) {
            eprintln!("kagami: {reason}; trying for {} seconds more", left.as_secs());
        }
    }
}

fn failure(site: &Site, what: &str, error: CallError) -> Failure {
    match error {
        CallError::NoAnswer(reasons) => Failure::timed_out(reasons.to_string()),
        CallError::NotInTime { message } => {
            Failure::code(what, ErrorCode::RequestTimedOut.code(), message.as_deref())
        }
        CallError::OtherKind { address, expected } => Failure::usage(other_kind(&address, expected)),
        CallError::Distrust(error) => Failure::refused(match site.file() {
            Some((path, _)) => format!("{error} (see {})", path.display()),
            None => format!("{error} (see --command-config)"),
        }),
        CallError::Incompatible(error) => Failure::refused(error.to_string()),
    }
}

fn other_kind(address: &str, expected: NodeKind) -> String {
    match expected {
        NodeKind::Broker => format!(
            "--bootstrap-server {address}: a controller answers there, not a broker. Give a broker's address, or \
             this one as --bootstrap-controller where the command has that"
        ),
        NodeKind::Controller => format!(
            "--bootstrap-controller {address}: a broker answers there, not a controller. Give a controller's \
             address (its `listeners`), or this one as --bootstrap-server"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_straggler_gets_less_time_only_for_a_while() {
        let (stragglers, now) = (Stragglers::default(), Instant::now());
        stragglers.note("a:1", now);
        assert_eq!(stragglers.patience_with("a:1", now), REPEATED_STRAGGLER_PATIENCE);
        assert_eq!(stragglers.patience_with("b:2", now), STRAGGLER_PATIENCE);
        assert_eq!(stragglers.patience_with("a:1", now + STRAGGLER_IS_REMEMBERED), STRAGGLER_PATIENCE);
    }
}
