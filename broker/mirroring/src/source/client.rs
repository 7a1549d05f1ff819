//! Connections to the source: opened when needed, kept, and checked for the right cluster id before any other request
//! (rules.md#source-identity). General questions go to one *believed* broker. It may have lost its controllers and
//! serve old metadata, so other brokers of the source, the *witnesses*, must still list it.

mod majority;
pub mod naming;
mod probe;
mod remembered;
pub mod watch;
mod witnesses;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use common::ids::*;
use kagami_mirror::compatibility::older_clients;
use kagami_mirror::operation::from_kafka::AcceptedProbe;
use kagami_mirror::reason::Reason;
use parking_lot::Mutex;
use protocol::api::ApiKey;
use protocol::{Request, Response};
use tokio::time::Instant;

use crate::abilities;
use crate::deps::{ConnectFailure, ConnectSettings, SourceConnection, SourceConnector};
use crate::state::{FailureKind, FailureReason, SourceFailure};
use common::client::NodeIdentity;

use super::belief::Belief;
use super::copies::Copies;
use super::metadata::{self, SourceMetadata};
use super::settings::SourceSettings;

/// Answers of the metadata connections: topics and offsets, never records.
const MAX_ANSWER_BYTES: usize = 64 * 1024 * 1024;
/// Whatever `request.timeout.ms` allows, a question that blocks others is given up earlier.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(10);
/// A question that waits for longer is trouble already.
const PATIENCE: Duration = Duration::from_secs(5);

/// The id of this cluster, and the id that the source cluster must have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceIdentity {
    pub own_cluster_id: String,
    /// From the image; `None` before the first contact was recorded.
    pub source_cluster_id: Option<String>,
}

impl SourceIdentity {
    pub fn check(&self, found: Option<&str>) -> Result<(), SourceFailure> {
        let Some(found) = found else {
            return Err(SourceFailure::CouldNotAsk("it does not tell its cluster id".to_owned()));
        };
        if found == self.own_cluster_id {
            let detail = format!("{found}; check bootstrap.servers");
            return Err(SourceFailure::Failed(FailureReason::new(FailureKind::OwnCluster, detail)));
        }
        match &self.source_cluster_id {
            Some(expected) if expected != found => {
                let detail = format!("{found}, at first contact it was {expected}");
                Err(SourceFailure::Failed(FailureReason::new(FailureKind::OtherSourceCluster, detail)))
            }
            _ => Ok(()),
        }
    }
}

/// The source of one mirror, as one broker sees it. Nothing is shared with another mirror: each has
/// its own credentials.
pub struct SourceClient {
    pub mirror: Arc<str>,
    client_id: String,
    connector: Arc<dyn SourceConnector>,
    settings: ArcSwap<SourceSettings>,
    identity: ArcSwap<SourceIdentity>,
    /// One idle connection per address.
    idle: Mutex<HashMap<String, Box<dyn SourceConnection>>>,
    /// By address and client id: how often a watched connection was replaced since its last answer in time.
    replacements: Mutex<HashMap<(String, String), u32>>,
    /// The node that the source's metadata named for an address. A connection to it has to lead there: addresses
    /// are reused.
    nodes: Mutex<HashMap<String, i32>>,
    belief: Mutex<Belief>,
    /// The address that has answered the last probe.
    probed: Mutex<Option<String>>,
    remembered: remembered::Remembered,
    copies: Option<Copies>,
    /// What the source has told for copies whose source id is not recorded, by the id of the copy.
    gained_ids: Mutex<HashMap<TopicId, TopicId>>,
    /// The clock of `belief` begins here.
    created: Instant,
    /// How long the newest connection took to open.
    last_opening: Mutex<Duration>,
    /// From the versions that the newest connection has announced.
    older_requests: Mutex<Option<Reason>>,
    /// Why the controller did not take this source at first contact; told once, then tried again.
    refusal: Mutex<Option<FailureReason>>,
    trouble: Mutex<Option<Trouble>>,
    /// One VerifyMirror runs at a time, so that clients of this cluster cannot overload the source.
    pub verifying: tokio::sync::Mutex<()>,
    /// Stops the probes until a failed operation has recorded this for all brokers (ADR 78).
    pub accepted_probes: Mutex<Vec<AcceptedProbe>>,
    /// Rings after each answer to a fetcher, each append, and each round of group offsets.
    pub progress: Arc<tokio::sync::Notify>,
    /// Until then the source may hold a fetch only briefly, because a restore point waits for the next answer.
    pub hurried_until: Mutex<Instant>,
}

/// No node of the source has answered a question since then.
#[derive(Clone, Debug)]
pub struct Trouble {
    /// From the first failed question to the newest failure.
    pub lasted: Duration,
    pub since: Instant,
    pub why: SourceFailure,
}

/// A connection whose cluster was checked, and what its Metadata answer told by the way.
pub struct Checked {
    pub connection: Box<dyn SourceConnection>,
    pub cluster_id: String,
}

impl SourceClient {
    pub fn new(
        mirror: Arc<str>,
        broker: BrokerId,
        connector: Arc<dyn SourceConnector>,
        settings: SourceSettings,
        identity: SourceIdentity,
    ) -> SourceClient {
        SourceClient {
            client_id: format!("broker-{broker}-mirror-metadata-manager-{mirror}"),
            mirror,
            connector,
            settings: ArcSwap::from_pointee(settings),
            identity: ArcSwap::from_pointee(identity),
            idle: Mutex::new(HashMap::new()),
            replacements: Mutex::default(),
            nodes: Mutex::new(HashMap::new()),
            belief: Mutex::default(),
            probed: Mutex::default(),
            remembered: Default::default(),
            copies: None,
            gained_ids: Mutex::default(),
            created: Instant::now(),
            last_opening: Mutex::default(),
            older_requests: Mutex::default(),
            refusal: Mutex::new(None),
            trouble: Mutex::new(None),
            verifying: tokio::sync::Mutex::default(),
            accepted_probes: Mutex::default(),
            progress: Arc::default(),
            hurried_until: Mutex::new(Instant::now()),
        }
    }

    pub fn settings(&self) -> Arc<SourceSettings> {
        self.settings.load_full()
    }

    pub fn identity(&self) -> Arc<SourceIdentity> {
        self.identity.load_full()
    }

    /// A changed configuration or identity: connections of the old one are closed.
    pub fn reconfigure(&self, settings: SourceSettings, identity: SourceIdentity) {
        if *self.settings.load_full() == settings && *self.identity.load_full() == identity {
            return;
        }
        if *self.settings.load_full() != settings {
            self.nodes.lock().clear();
            self.settings.store(Arc::new(settings));
        }
        self.identity.store(Arc::new(identity));
        self.idle.lock().clear();
        self.belief.lock().adopt(None);
    }

    pub fn refuse(&self, reason: FailureReason) {
        *self.refusal.lock() = Some(reason);
    }

    pub fn take_refusal(&self) -> Option<FailureReason> {
        self.refusal.lock().take()
    }

    /// Opens a connection and checks where it leads. For fetchers and verifiers; questions use `call`.
    pub async fn open(
        &self,
        address: &str,
        client_id: &str,
        max_response_bytes: usize,
    ) -> Result<Checked, SourceFailure> {
        let (settings, began) = (self.settings.load_full(), Instant::now());
        let request_timeout = settings.request_timeout;
        let connect_timeout = settings.connect_timeout.min(QUESTION_TIMEOUT);
        let security = settings.security().await?;
        // A question that began under other settings must not carry the new password to an old address.
        let is_named = settings.bootstrap_servers.iter().any(|named| named == address)
            || self.nodes.lock().contains_key(address);
        self.check_unchanged(&settings)?;
        if security.has_password() && !is_named {
            return Err(SourceFailure::CouldNotAsk(format!("it no longer names {address}")));
        }
        let options = ConnectSettings {
            security,
            bootstrap: settings.bootstrap_servers.clone(),
            connect_timeout,
            request_timeout,
            max_response_bytes,
            meant_for: self.node_at(address),
        };
        let question_timeout = QUESTION_TIMEOUT.min(request_timeout);
        let could_not_ask = |why| Err(SourceFailure::CouldNotAsk(why));
        let mut connection = match self.connector.connect(address, client_id, options.clone()).await {
            Ok(connection) => connection,
            Err(ConnectFailure::Failed(why)) => return could_not_ask(why),
            Err(ConnectFailure::Refused(reason)) => return Err(SourceFailure::Failed(reason)),
            Err(ConnectFailure::OtherNode(why)) => {
                self.nodes.lock().remove(address);
                // Ask the node that now has this address only for its cluster id. If the id differs, the operator has
                // to act. If the node belongs to the source, the next question finds the right node.
                let options = ConnectSettings { meant_for: None, ..options };
                if let Ok(mut stranger) = self.connector.connect(address, client_id, options).await {
                    let metadata = ask_metadata(&mut *stranger, Some(&[]), question_timeout).await?;
                    self.identity.load().check(metadata.cluster_id.as_deref())?;
                }
                return could_not_ask(why);
            }
        };
        // Sources before Kafka 4.4 prove nothing else.
        let metadata = ask_metadata(&mut *connection, Some(&[]), question_timeout).await?;
        self.identity.load().check(metadata.cluster_id.as_deref())?;
        self.check_unchanged(&settings)?;
        self.note_nodes(&metadata);
        *self.last_opening.lock() = began.elapsed();
        *self.older_requests.lock() = older_clients::reason(connection.lowest_versions());
        let cluster_id = metadata.cluster_id.unwrap_or_default();
        Ok(Checked { connection, cluster_id })
    }

    /// An answer or a connection from before a change of the settings may belong to another source.
    fn check_unchanged(&self, settings: &Arc<SourceSettings>) -> Result<(), SourceFailure> {
        let changed = || SourceFailure::CouldNotAsk("the mirror's configuration has just changed".to_owned());
        Arc::ptr_eq(settings, &self.settings()).then_some(()).ok_or_else(changed)
    }

    fn node_at(&self, address: &str) -> Option<NodeIdentity> {
        let cluster_id = self.identity.load().source_cluster_id.clone()?;
        let node_id = self.nodes.lock().get(address).copied()?;
        Some(NodeIdentity { cluster_id, node_id })
    }

    /// From an answer whose cluster was checked.
    fn note_nodes(&self, metadata: &SourceMetadata) {
        let brokers = metadata.brokers.iter();
        let nodes: HashMap<_, _> =
            brokers.map(|(node_id, (host, port))| (format!("{host}:{port}"), *node_id)).collect();
        // The addresses of a source's brokers can change for ever.
        let named = &self.settings().bootstrap_servers;
        self.idle.lock().retain(|address, _| nodes.contains_key(address) || named.contains(address));
        self.replacements.lock().retain(|(address, _), _| nodes.contains_key(address));
        *self.nodes.lock() = nodes;
    }

    async fn take(&self, address: &str) -> Result<(Box<dyn SourceConnection>, bool), SourceFailure> {
        let idle = self.idle.lock().remove(address);
        if let Some(connection) = idle {
            return Ok((connection, true));
        }
        Ok((self.open(address, &self.client_id, MAX_ANSWER_BYTES).await?.connection, false))
    }

    /// Asks one node. A connection that idled may have been closed meanwhile: then once more on a new
    /// one. All questions asked this way may be repeated.
    pub async fn call_at(&self, address: &str, request: Request) -> Result<(Response, i16), SourceFailure> {
        loop {
            let settings = self.settings();
            let (mut connection, idled) = self.take(address).await?;
            let key = request.key();
            let Some(version) = connection.version_of(key) else {
                self.idle.lock().insert(address.to_owned(), connection);
                return Err(SourceFailure::CouldNotAsk(format!("{address} does not serve {}", key.name())));
            };
            let version = naming::version_for(&request, version);
            let timeout = QUESTION_TIMEOUT.min(settings.request_timeout);
            match connection.call(request.clone(), version, timeout).await {
                Ok(mut response) => {
                    self.check_unchanged(&settings)?;
                    self.put_own_ids(&mut response);
                    self.idle.lock().insert(address.to_owned(), connection);
                    return Ok((response, version));
                }
                Err(_) if idled => continue,
                Err(error) => return Err(SourceFailure::CouldNotAsk(error.0)),
            }
        }
    }

    /// The version in which `call_at` sends an API to that node. `None`: the node lacks the API.
    pub async fn version_at(&self, address: &str, key: ApiKey) -> Result<Option<i16>, SourceFailure> {
        let (connection, _) = self.take(address).await?;
        let version = connection.version_of(key);
        self.idle.lock().insert(address.to_owned(), connection);
        Ok(version)
    }

    /// Asks any node: first the node that it believes, then the configured nodes. The client keeps each failure for
    /// the mirror's status, also while it still waits for a hung source.
    pub async fn call(&self, request: Request) -> Result<(Response, i16), SourceFailure> {
        let since = Instant::now();
        let mut asking = pin!(self.ask_believed(request));
        let result = match tokio::time::timeout(PATIENCE, &mut asking).await {
            Ok(result) => result,
            Err(_) => {
                self.note_trouble(since, SourceFailure::CouldNotAsk("it does not answer".to_owned()));
                asking.await
            }
        };
        match &result {
            Ok(_) => *self.trouble.lock() = None,
            Err(why) => self.note_trouble(since, why.clone()),
        }
        result
    }

    fn note_trouble(&self, since: Instant, why: SourceFailure) {
        let mut trouble = self.trouble.lock();
        let since = trouble.as_ref().map_or(since, |earlier| earlier.since);
        *trouble = Some(Trouble { lasted: since.elapsed(), since, why });
    }

    pub fn trouble(&self) -> Option<Trouble> {
        self.trouble.lock().clone()
    }

    /// Whether the node that answers serves an API; asked before questions plain Kafka does not know.
    pub async fn serves(&self, key: ApiKey) -> Result<bool, SourceFailure> {
        if let Some(serves) = self.idle_serves(key) {
            return Ok(serves);
        }
        // Any cheap question leaves a checked connection behind.
        self.call(Request::Metadata(metadata::request(Some(&[])))).await?;
        let silent = || SourceFailure::CouldNotAsk("it has stopped answering".to_owned());
        let believed = self.believed().ok_or_else(silent)?;
        Ok(self.version_at(&believed, key).await?.is_some())
    }

    /// Whether the source is older than Kafka 2.6. No request tells a version, but the first of these came with 2.6.
    /// A hosted service may hide quotas, so a request of 2.8 counts too.
    pub async fn is_too_old_to_fence(&self) -> Result<bool, SourceFailure> {
        for key in [ApiKey::DescribeClientQuotas, ApiKey::DescribeCluster] {
            if Box::pin(self.serves(key)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fails if the node that answers lacks a request that mirroring needs.
    pub async fn require_abilities(&self) -> Result<(), SourceFailure> {
        let silent = || SourceFailure::CouldNotAsk("it has stopped answering".to_owned());
        let believed = self.believed().ok_or_else(silent)?;
        let (connection, _) = self.take(&believed).await?;
        let required = abilities::require(|key| connection.version_of(key));
        self.idle.lock().insert(believed, connection);
        required
    }

    /// What the source has offered on the connections that are open.
    pub fn sasl_mechanisms(&self) -> Vec<String> {
        self.idle.lock().values().flat_map(|connection| connection.sasl_mechanisms().to_vec()).collect()
    }

    /// `None`: this cluster serves all versions that the source accepts, or the source has not answered yet.
    pub fn older_requests(&self) -> Option<Reason> {
        self.older_requests.lock().clone()
    }

    fn idle_serves(&self, key: ApiKey) -> Option<bool> {
        let believed = self.believed()?;
        self.idle.lock().get(&believed).map(|connection| connection.version_of(key).is_some())
    }

    pub async fn metadata(&self, topics: Option<&[Arc<str>]>) -> Result<SourceMetadata, SourceFailure> {
        let question = self.question(topics);
        let (response, version) = self.call(question.request()).await?;
        match response {
            Response::Metadata(response) if response.error_code == 0 => {
                let found = self.remembered.read(&question, &response, version)?;
                self.identity.load().check(found.cluster_id.as_deref())?;
                Ok(found)
            }
            Response::Metadata(response) => {
                Err(SourceFailure::CouldNotAsk(format!("its metadata: error {}", response.error_code)))
            }
            _ => Err(unexpected("Metadata")),
        }
    }
}

async fn ask_metadata(
    connection: &mut dyn SourceConnection,
    topics: Option<&[Arc<str>]>,
    timeout: Duration,
) -> Result<SourceMetadata, SourceFailure> {
    let version = connection.version_of(ApiKey::Metadata).ok_or_else(|| {
        let why =
            "no broker answers there, for it serves no Metadata; check that bootstrap.servers names brokers";
        SourceFailure::CouldNotAsk(why.to_owned())
    })?;
    if version < abilities::FIRST_HARMLESS_METADATA {
        abilities::require(|key| connection.version_of(key))?;
    }
    let request = Request::Metadata(metadata::request(topics));
    match connection.call(request, version, timeout).await {
        Ok(Response::Metadata(response)) => metadata::parse(&response, version),
        Ok(_) => Err(unexpected("Metadata")),
        Err(error) => Err(SourceFailure::CouldNotAsk(error.0)),
    }
}

/// A well-formed answer of the wrong kind.
pub fn unexpected(api: &str) -> SourceFailure {
    SourceFailure::CouldNotAsk(format!("it answered {api} with another API's response"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Interleaving 20: the name is re-pointed to another cluster under a running mirror.
    #[test]
    fn counterexample_20_another_cluster_is_refused() {
        let identity =
            SourceIdentity { own_cluster_id: "b".to_owned(), source_cluster_id: Some("a".to_owned()) };
        assert_eq!(identity.check(Some("a")), Ok(()));
        let kind = |found| match identity.check(Some(found)) {
            Err(SourceFailure::Failed(reason)) => reason.kind,
            other => panic!("{other:?}"),
        };
        assert_eq!(kind("c"), FailureKind::OtherSourceCluster);
        assert_eq!(kind("b"), FailureKind::OwnCluster);
        assert!(matches!(identity.check(None), Err(SourceFailure::CouldNotAsk(_))));
        let before = SourceIdentity { source_cluster_id: None, ..identity };
        assert_eq!(before.check(Some("c")), Ok(()));
    }
}
