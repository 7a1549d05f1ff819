//! The composition root: opens, binds, spawns, and stops in reverse.
//!
//! The async methods of [`ControllerServer`] return boxed futures: a release build compiles an async body again in each
//! crate that awaits it.

mod old_peers;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use common::config::ControllerConfig;
use common::metadata::floor::OldPeer;
use common::metadata::record::Endpoint;
use common::metadata::{first_release, snapshot};
use common::network::grpc::{Transport, TransportError};
use common::network::{self, InFlightBytes, Limits};
use common::process::clock::SystemClock;
use common::process::concurrent::spawn_blocking;
use common::process::safe_stop::StopAnswer;
use common::process::storage::{self, DirectoryLock, StorageError, first_users};
use common::process::task::TaskGroup;
use common::process::telemetry::{Metrics, NetworkMetrics, Status, StatusSlot};
use common::security::node_name::NodeName;
use common::security::sealing;
use common::service::{Authorizer, Dispatcher, Logins, Node, Quotas, Role};
use futures::future::BoxFuture;
use protocol::frame::MAX_REQUEST_BYTES;
use protocol::proto::controller::controller_server::ControllerServer as ControllerService;
use protocol::proto::controller::peers_server::PeersServer;
use protocol::proto::controller::relay_server::RelayServer;
use protocol::proto::metadata::metadata_server::MetadataServer;
use raft_log::first_release::{Converters, migrate};
use raft_log::{OpenError, RaftLog, RaftLogConfig, RaftLogError, VoterId};
use thiserror::Error;
use tokio::net::TcpListener;

use crate::api::ApiContext;
use crate::api::clients::{ClientThreads, Forwarded};
use crate::api::connection::incoming;
use crate::api::door::Door;
use crate::api::founding::FoundingWatch;
use crate::api::mirror_reports::MirrorReports;
use crate::api::peers::Peers;
use crate::api::pulses::PulseWatch;
use crate::api::rivals::Rivals;
use crate::api::service::Services;
use crate::control::ControlSettings;
use crate::control::pulses::session_outlasts_deposed_leader;
use crate::metrics;
use crate::quorum::controller::MAX_PAYLOAD_BYTES;
use crate::quorum::disk::LogDisk;
use crate::quorum::{ControllerStatus, MetadataListener, QuorumController};

const MAX_MESSAGE_BYTES: usize = 64 << 20;
const TASKS_DEADLINE: Duration = Duration::from_secs(4);
const TRANSFER_DEADLINE: Duration = Duration::from_secs(2);

#[derive(Debug, Error)]
pub enum StartError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Config(#[from] common::config::ConfigError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    OldPeer(#[from] OldPeer),
    #[error("log directory is formatted for node {formatted}, node.id is {configured}")]
    NodeId { formatted: i32, configured: i32 },
    #[error("cannot listen on {address}: {source}")]
    Listen { address: String, source: std::io::Error },
    #[error("cannot start threads: {0}")]
    Threads(std::io::Error),
}

/// Where a running controller is reached; ports that were given as 0 are filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// gRPC: raft, brokers.
    pub quorum: SocketAddr,
    /// Kafka's protocol, one for each of `listeners`.
    pub listeners: Vec<SocketAddr>,
    pub metrics: Option<SocketAddr>,
    /// The HTTP API.
    pub admin: Option<SocketAddr>,
}

/// A running controller.
pub struct ControllerServer {
    addresses: Addresses,
    context: Arc<ApiContext>,
    tasks: TaskGroup,
    // Held until the end.
    _client_threads: ClientThreads,
    _lock: DirectoryLock,
}

/// A listener bound before the server starts: tests and the embedded clusters must know the ports of
/// all voters first.
pub struct BoundQuorumListener(pub TcpListener);

async fn bind(host: &str, port: u16) -> Result<(TcpListener, SocketAddr), StartError> {
    let failed = |source| StartError::Listen { address: format!("{host}:{port}"), source };
    let listener = network::bind(host, port).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    Ok((listener, address))
}

impl ControllerServer {
    /// Opens the log and serves; it does not wait for a quorum.
    pub fn start(config: ControllerConfig) -> BoxFuture<'static, Result<ControllerServer, StartError>> {
        Box::pin(async move {
            let quorum = bind(&config.quorum_listener.host, config.quorum_listener.port).await?;
            ControllerServer::start_parts(config, quorum.0).await
        })
    }

    /// As [`ControllerServer::start`], on a quorum listener that is bound already.
    pub fn start_on(
        config: ControllerConfig,
        quorum: BoundQuorumListener,
    ) -> BoxFuture<'static, Result<ControllerServer, StartError>> {
        Box::pin(ControllerServer::start_parts(config, quorum.0))
    }

    async fn start_parts(
        mut config: ControllerConfig,
        quorum: TcpListener,
    ) -> Result<ControllerServer, StartError> {
        config.security.master_keys = sealing::load(&config.properties)?;
        let meta = storage::load(&config.log_dir)?;
        let lock = DirectoryLock::acquire(&config.log_dir)?;
        if meta.node_id != config.node_id.0 {
            return Err(StartError::NodeId { formatted: meta.node_id, configured: config.node_id.0 });
        }
        let me = NodeName::Controller(config.node_id.0);
        let transport = Transport::open(&config.security.quorum, &meta.cluster_id, Some(me))?;
        let all_metrics = Metrics::new();
        let logins = Logins::load(&config.security, &all_metrics)?;
        let first_users = first_users::load(&config.log_dir)?;
        let quorum_address = quorum
            .local_addr()
            .map_err(|source| StartError::Listen { address: config.quorum_listener.to_string(), source })?;
        let entrances = network::Entrances::load(&config.listeners, &config.security)?;
        let mut kafka = Vec::new();
        for endpoint in &config.listeners {
            let bound = bind(&endpoint.address.host, endpoint.address.port).await?;
            kafka.push((endpoint.clone(), bound.0, bound.1));
        }
        let http = match &config.metrics_listener {
            Some(address) => Some(bind(&address.host, address.port).await?),
            None => None,
        };
        let admin = match &config.admin_listener {
            Some(admin) => Some((admin.clone(), bind(&admin.address.host, admin.address.port).await?)),
            None => None,
        };

        let tasks = TaskGroup::new();
        let shutdown = tasks.shutdown_token();
        let (metrics_address, status_slot) =
            (http.as_ref().map(|(_, address)| *address), StatusSlot::default());
        if let Some((bound, _)) = http {
            let serving = network::http::serve_status(bound, status_slot.clone(), shutdown.clone());
            tasks.spawn("metrics listener", serving);
        }
        let until_opened = shutdown.clone().drop_guard();

        let client_threads = ClientThreads::new().map_err(StartError::Threads)?;
        let listener = MetadataListener::new();
        let founding = FoundingWatch::new(&config.founding_brokers);
        let mut raft_config = raft_config(&config, &meta, &transport);
        raft_config.founding_obstacle = Some(founding.obstacle());
        let disk = LogDisk::open(config.log_dir.clone());
        migrate_first_release(raft_config.clone()).await?;
        let raft = RaftLog::open(raft_config, listener.clone()).await?;
        let peers = Peers::new(meta.cluster_id.clone(), config.node_id.0, transport.clone());
        let voters = config.controller_quorum_voters.iter().map(|it| (it.node_id, it.address.to_string()));
        let controllers = (&peers, &*Vec::from_iter(voters));
        if let Err(old) = Box::pin(old_peers::require_none(&listener.image(), controllers, &entrances)).await
        {
            raft.shutdown().await;
            return Err(old.into());
        }
        until_opened.disarm();
        let settings =
            ControlSettings { first_users, ..ControlSettings::new(meta.cluster_id.clone(), &config) };
        let rebalance_interval = config.auto_leader_rebalance_enable.then(|| {
            let seconds = u64::try_from(config.leader_imbalance_check_interval_seconds).unwrap_or(300);
            Duration::from_secs(seconds.max(1))
        });
        let (controller, writer) = QuorumController::new(
            raft.clone(),
            listener.clone(),
            settings.clone(),
            rebalance_interval,
            Arc::new(SystemClock::new()),
            shutdown.clone(),
        );
        let context = Arc::new(ApiContext {
            node: Node {
                role: Role::Controller,
                authorizer: Authorizer::of(&config.security.acl).map(Arc::new),
                id: config.node_id.0,
                cluster_id: meta.cluster_id.as_str().into(),
                metrics: all_metrics.requests(),
                quotas: Quotas::new(config.quota_burst, &all_metrics),
                logins,
            },
            peers,
            transport: transport.clone(),
            claiming_failovers: Default::default(),
            pulses: PulseWatch::new(settings.session_timeout_ms),
            founding,
            settings,
            controller,
            listener: listener.clone(),
            raft: raft.clone(),
            disk: disk.clone(),
            quorum_probe: Default::default(),
            reports: MirrorReports::default(),
            questions: Default::default(),
            claims: Default::default(),
            rivals: Rivals::default(),
            stops: Default::default(),
            forwarded: Forwarded::new(&client_threads),
            acls_known_at: Default::default(),
            endpoints: config
                .advertised_listeners
                .iter()
                .zip(&kafka)
                .map(|(told, (_, _, bound))| reached_at(told, *bound))
                .collect(),
            entrances: entrances.clone(),
            shutdown: shutdown.clone(),
            config: Arc::new(config),
        });
        metrics::register(&all_metrics, &context);
        transport.register(&all_metrics);
        entrances.register(transport.tls(), &all_metrics);
        tasks.spawn("quorum certificates", transport.watch_files(shutdown.clone()));

        tasks.spawn_critical("metadata writer", writer);
        tasks.spawn("disk probe", disk.clone().keep_probing(shutdown.clone()));
        tasks.spawn("quorum probe", crate::api::quorum_probe::keep_asking(context.clone()));
        tasks.spawn("disk reserve", disk.keep_watching(listener.clone(), shutdown.clone()));
        tasks.spawn("master key rotation", crate::api::master_keys::rotate(context.clone()));
        tasks.spawn("pulses of brokers", crate::api::pulses::keep_watching(context.clone()));
        tasks.spawn("failover reports", crate::api::failover_reports::keep_reporting(context.clone()));
        tasks.spawn_critical("metadata log", log_watch(raft.clone(), listener.clone(), shutdown.clone()));
        tasks.spawn_critical("quorum listener", serve_quorum(quorum, context.clone()));
        let addresses = Addresses {
            quorum: quorum_address,
            listeners: kafka.iter().map(|(_, _, address)| *address).collect(),
            metrics: metrics_address,
            admin: admin.as_ref().map(|(_, (_, address))| *address),
        };
        let in_flight = InFlightBytes::new(in_flight_bytes(&context.config));
        for (endpoint, bound, _) in kafka {
            let Some(entrance) = entrances.get(&endpoint.name).cloned() else { continue };
            let limits = limits(&context.config, in_flight.clone(), all_metrics.network(&endpoint.name));
            let handler = Arc::new(Dispatcher(context.clone()));
            let serving = network::serve(bound, entrance, handler, limits, shutdown.clone());
            // The task starts on that runtime, and so do its connections.
            let _entered = client_threads.listeners.handle().enter();
            tasks.spawn_critical(format!("listener {}", endpoint.name), async move {
                serving.await;
                Ok::<(), String>(())
            });
        }
        if let Some((admin, (bound, _))) = admin
            && let Some(entrance) = entrances.get(&admin.like.name).cloned()
        {
            let (router, shutdown) = (crate::http::router(context.clone(), admin), shutdown.clone());
            let serving = network::http::serve(bound, entrance, router, crate::http::LIMITS);
            let _entered = client_threads.listeners.handle().enter();
            tasks.spawn("admin listener", async move {
                shutdown.run_until_cancelled(serving).await;
            });
        }
        status_slot.fill(all_metrics, StatusPages { context: context.clone() });
        tracing::info!(
            node = context.node.id,
            cluster = %context.node.cluster_id,
            quorum = %addresses.quorum,
            listeners = ?addresses.listeners,
            admin = addresses.admin.map(tracing::field::display),
            "controller started"
        );
        Ok(ControllerServer { addresses, context, tasks, _client_threads: client_threads, _lock: lock })
    }

    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Leadership as this controller sees it.
    pub fn status(&self) -> tokio::sync::watch::Receiver<ControllerStatus> {
        self.context.controller.status()
    }

    /// What `/readyz` answers.
    pub fn readiness(&self) -> Result<(), String> {
        StatusPages { context: self.context.clone() }.readiness()
    }

    /// The committed image.
    pub fn image(&self) -> Arc<common::metadata::MetadataImage> {
        self.context.image()
    }

    /// Waits until a part fails that nothing works without; says which.
    pub fn failed(&self) -> BoxFuture<'_, String> {
        Box::pin(self.tasks.failed())
    }

    /// Asks the active controller whether this one can stop without harm.
    pub fn ask_to_stop(&self) -> BoxFuture<'_, StopAnswer> {
        Box::pin(crate::api::safe_stop::ask(&self.context))
    }

    /// Hands leadership over, answers what is waiting, stops.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.context.stops.begin_leaving();
            self.hand_over().await;
            self.tasks.shutdown(TASKS_DEADLINE).await;
            self.context.raft.shutdown().await;
            tracing::info!(node = self.context.node.id, "controller stopped");
        })
    }

    async fn hand_over(&self) {
        let raft = &self.context.raft;
        let status = raft.status();
        if !status.is_leader {
            return;
        }
        let me = raft.voter().node_id;
        let mut others = Vec::from_iter(
            status
                .voters
                .iter()
                .filter(|replica| replica.voter.node_id != me && replica.log_end_index.is_some()),
        );
        others.sort_by_key(|replica| (replica.last_caught_up_ms, replica.log_end_index));
        // The most advanced voter may have died a moment ago.
        let transfer = async {
            for next in others.iter().rev() {
                match raft.transfer_leader(next.voter.node_id).await {
                    Ok(()) => return,
                    Err(RaftLogError::Silent(node) | RaftLogError::Behind(node)) => {
                        tracing::info!(node, "this voter is silent or behind, and gets no leadership");
                    }
                    Err(error) => return tracing::info!("leadership not handed over: {error}"),
                }
            }
        };
        if tokio::time::timeout(TRANSFER_DEADLINE, transfer).await.is_err() {
            tracing::info!("leadership not handed over in time");
        }
    }
}

struct StatusPages {
    context: Arc<ApiContext>,
}

impl Status for StatusPages {
    fn readiness(&self) -> Result<(), String> {
        if let Some(reason) = self.context.founding.lost_quorum()
            && self.context.raft.status().log_end_index == 0
        {
            if raft_log::recovery::is_prepared(&self.context.config.log_dir) {
                return Err("a restore is prepared. Restart this controller to apply it".to_owned());
            }
            return Err(reason);
        }
        ready(&self.context.controller.status().borrow(), self.context.raft.has_contact())?;
        self.context.node.logins.readiness()
    }

    fn caught_up(&self) -> Result<(), String> {
        let has_all = self.context.controller.is_active() || self.context.raft.has_caught_up();
        if has_all { Ok(()) } else { Err("catching up with the metadata log".to_owned()) }
    }

    fn membership(&self) -> Result<(), String> {
        let raft = &self.context.raft;
        let votes = raft.status().voters.iter().any(|replica| replica.voter == raft.voter());
        if votes { Ok(()) } else { Err("this controller is not a voter of the quorum".to_owned()) }
    }

    fn metadata(&self) -> String {
        self.context.image().describe_position()
    }
}

fn ready(status: &ControllerStatus, has_contact: bool) -> Result<(), String> {
    if !status.active && status.leader.is_none() {
        return Err("the quorum has no leader".to_owned());
    }
    if !has_contact {
        let what = if status.active { "a majority of the quorum" } else { "the leader of the quorum" };
        return Err(format!("no contact with {what}"));
    }
    Ok(())
}

fn node_id(id: i32) -> u64 {
    u64::try_from(id).unwrap_or_default()
}

/// The voter id of the controller that owns a formatted directory.
pub(crate) fn voter_id(meta: &storage::MetaProperties) -> VoterId {
    VoterId { node_id: node_id(meta.node_id), directory_id: meta.directory_id.0 }
}

/// Node ids and addresses in `controller.quorum.voters`.
pub(crate) fn configured_voters(config: &ControllerConfig) -> Vec<(u64, String)> {
    let voters = config.controller_quorum_voters.iter();
    voters.map(|voter| (node_id(voter.node_id), voter.address.to_string())).collect()
}

async fn migrate_first_release(config: RaftLogConfig) -> Result<(), OpenError> {
    let converters = Converters {
        payload: |bytes| first_release::convert_batches(bytes).map_err(|error| error.to_string()),
        snapshot: |bytes| {
            let image = first_release::read_snapshot(bytes).map_err(|error| error.to_string())?;
            Ok(snapshot::write(&image))
        },
        term: first_release::term,
    };
    let migrated = spawn_blocking(move || migrate(&config, converters)).await;
    migrated.map_err(|error| OpenError::Consensus(error.to_string()))?
}

fn raft_config(
    config: &ControllerConfig,
    meta: &storage::MetaProperties,
    transport: &Transport,
) -> RaftLogConfig {
    let mut raft = RaftLogConfig::new(voter_id(meta), meta.cluster_id.clone(), &config.log_dir);
    raft.transport = transport.clone();
    raft.voters = configured_voters(config);
    raft.address = announced_address(config);
    raft.auto_join = config.auto_join_enable;
    raft.heartbeat_ms = config.quorum_heartbeat_interval_ms;
    raft.election_timeout_ms = config.quorum_election_timeout_ms;
    raft.elects_early =
        session_outlasts_deposed_leader(u64::try_from(config.broker_session_timeout_ms).unwrap_or(0));
    raft.max_payload_bytes = MAX_PAYLOAD_BYTES;
    raft
}

/// Where the other controllers reach this one: as `controller.quorum.voters` lists it, else at
/// `quorum.listener`, unless that is every address of the machine.
pub(crate) fn announced_address(config: &ControllerConfig) -> Option<String> {
    let listed = config.controller_quorum_voters.iter().find(|voter| voter.node_id == config.node_id.0);
    if let Some(listed) = listed {
        return Some(listed.address.to_string());
    }
    let own = &config.quorum_listener;
    if own.port == 0 || ["", "0.0.0.0", "::"].contains(&own.host.as_str()) {
        tracing::warn!(
            quorum_listener = %own,
            "this controller cannot tell the others where it is: give quorum.listener a host, or list it in \
             controller.quorum.voters"
        );
        return None;
    }
    Some(own.to_string())
}

/// How an advertised listener is told to others.
fn reached_at(advertised: &common::config::ListenerEndpoint, bound: SocketAddr) -> Endpoint {
    let mut reached = advertised.to_endpoint();
    if reached.port == 0 {
        reached.port = bound.port();
    }
    reached
}

/// Ends with an error as soon as the log cannot be written or replayed.
async fn log_watch(
    raft: RaftLog,
    listener: Arc<MetadataListener>,
    shutdown: tokio_util::sync::CancellationToken,
) -> Result<(), String> {
    tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        reason = raft.failed() => Err(reason),
        reason = listener.failed() => Err(reason),
    }
}

fn serve_quorum(
    listener: TcpListener,
    context: Arc<ApiContext>,
) -> impl Future<Output = Result<(), String>> + Send + 'static {
    let (stop, shutdown) = (context.shutdown.clone(), context.shutdown.clone());
    let services = Services { context: context.clone() };
    let routes = context
        .raft
        .service()
        .add_service(
            ControllerService::new(services.clone())
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES),
        )
        .add_service(MetadataServer::new(services.clone()).max_encoding_message_size(MAX_MESSAGE_BYTES))
        .add_service(RelayServer::new(services.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES))
        .add_service(PeersServer::new(services));
    let door = Door { routes: routes.prepare(), context: context.clone() };
    let served = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(5)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
        .serve_with_incoming_shutdown(door, incoming(listener, context), stop.cancelled_owned());
    async move {
        // Peers that keep their connections open must not keep the process.
        tokio::select! {
            result = served => result.map_err(|error| error.to_string()),
            () = async {
                shutdown.cancelled().await;
                tokio::time::sleep(Duration::from_millis(500)).await;
            } => Ok(()),
        }
    }
}

fn in_flight_bytes(config: &ControllerConfig) -> usize {
    // Admin requests are small; without a configured bound a fixed one keeps the memory flat.
    usize::try_from(config.queued_max_request_bytes).ok().filter(|bytes| *bytes > 0).unwrap_or(64 << 20)
}

fn limits(config: &ControllerConfig, in_flight_bytes: InFlightBytes, metrics: NetworkMetrics) -> Limits {
    Limits {
        max_frame_bytes: MAX_REQUEST_BYTES
            .min(usize::try_from(config.socket_request_max_bytes).unwrap_or(MAX_REQUEST_BYTES)),
        in_flight_bytes,
        idle_timeout: config.idle_timeout(),
        metrics,
        ..Limits::default()
    }
}

#[cfg(test)]
mod tests;
