//! The composition root: opens what is on disk, starts the parts in the order in which they need each
//! other, and stops them in reverse.
//!
//! The async methods of [`BrokerServer`] return boxed futures: a release build compiles an async body again in each
//! crate that awaits it.

mod bootstrap;
mod cleaning;
mod coordinator_metrics;
mod directory_watch;
mod endpoints;
mod health;
mod hold_metrics;
mod in_sync;
mod metrics;
mod mirror_metrics;
mod mirroring;
mod opening;
mod peer_rights;
mod serving;
mod tier_metrics;
pub mod topic_settings;
mod witness_metrics;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use common::config::BrokerConfig;
use common::config::pulses::PulseTimes;
use common::ids::{BrokerEpoch, BrokerId, IncarnationId};
use common::metadata::MetadataImage;
use common::metadata::floor::OldPeer;
use common::network::Entrances;
use common::network::grpc::{Transport, TransportError};
use common::process::clock::SystemClock;
use common::process::concurrent::spawn_blocking;
use common::process::safe_stop::StopAnswer;
use common::process::storage::{DirectoryLock, StorageError};
use common::process::task::TaskGroup;
use common::process::telemetry::{Metrics, Status, StatusSlot};
use common::security::node_name::NodeName;
use common::security::sealing;
use common::service::{Authorizer, Logins, Node, Quotas, Role};
use futures::future::BoxFuture;
use thiserror::Error;
use tokio::sync::watch;
use tokio::task::JoinError;
use tokio::time::timeout;
use tracing::{info, warn};
use uuid::Uuid;

use self::cleaning::Cleaning;
use self::directory_watch::DirectoryWatch;
use self::health::HealthWatch;
use self::opening::{Bound, Storage, open_logs};
use self::serving::{StatusPages, serve_listeners, serve_metrics};
use crate::api::BrokerContext;
use crate::api::admin::coordinator_topics::prepare_for_transactions;
use crate::api::mirror::resume::count_overdue_pauses;
use crate::api::moving::Moving;
use crate::api::remote::backup::Backup;
use crate::api::remote::{Points, keeper, rebuilding};
use broker_coordinator::ProducerIds;
use broker_coordinator::share_states::ShareStates;
use broker_groups::group::GroupCoordinator;
use broker_groups::share::delivery::{ShareDelivery, Surroundings};
use broker_groups::share::state::ShareCoordinator;
use broker_groups::transaction::TransactionCoordinator;
use broker_log::{LogError, LogManager};
use broker_metadata::certificates::Certificates;
use broker_metadata::lifecycle::{ControlledShutdown, Lifecycle, Registration, is_unfenced};
use broker_metadata::loader::{AHEAD_PATIENCE, MetadataLoader};
use broker_metadata::master_keys::MasterKeyCheck;
use broker_metadata::own_rights::OwnRights;
use broker_metadata::pulses;
use broker_metadata::roll_call::{RollCall, require_no_old_controller};
use broker_metadata::store::MetadataStore;
use broker_metadata::{
    ChannelError, ControllerChannel, DynamicBrokerConfig, MetadataCache, MetadataPublisher, QuorumVoter,
};
use broker_mirroring::driver::{Driver, source_fence};
use broker_mirroring::subsystem::Mirroring;
use broker_mirroring::to_kafka::configs;
use broker_mirroring::witness::error::WitnessError;
use broker_mirroring::witness::probe;
use broker_replica::controller_link::ControllerLink;
use broker_replica::fetcher::FetcherConfig;
use broker_replica::fetcher::leader_endpoint::BrokerConnector;
use broker_replica::salvage::FollowerSalvage;
use broker_replica::{ReplicaManager, ReplicaManagerConfig};
use broker_tier::backup::BackupRules;
use broker_tier::objects::{Objects, Rates};
use broker_tier::store::{OpenError, Patience, Store, Unusable};
use broker_tier::{Tiering, upkeep_interval};
use common::client::{Dialer, Security, Timeouts};

/// Shares of the 10 s that a shutdown may take: leaders are moved, then what runs ends, then there has to be
/// time left to close the logs, without which the next start scans them.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(4);
const TASK_TIMEOUT: Duration = Duration::from_millis(2_500);
const TASKS_TIMEOUT: Duration = Duration::from_millis(5_500);
const LEAST_TASK_TIMEOUT: Duration = Duration::from_millis(200);
/// Leaves time for a second controller if the first one hangs.
const ASK_TO_STOP_TIMEOUT: Duration = Duration::from_secs(3);
/// Kafka's `min.incremental.fetch.session.eviction.ms`.
const FETCH_SESSION_EVICTION_MS: u64 = 120_000;

#[derive(Debug, Error)]
pub enum StartError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Config(#[from] common::config::ConfigError),
    #[error("cannot listen on {address}: {source}")]
    Listen { address: String, source: io::Error },
    #[error("cannot open the logs: {0}")]
    Logs(#[from] LogError),
    #[error("controller.quorum.voters: {0}")]
    Voters(#[from] ChannelError),
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Store(#[from] OpenError),
    #[error(transparent)]
    UnusableStore(#[from] Unusable),
    #[error(transparent)]
    OldPeer(#[from] OldPeer),
    #[error("the witness {url} at {server} is not usable: {problem}")]
    UnusableWitness { url: String, server: String, problem: Box<WitnessError> },
    #[error("log.dirs names no directory")]
    NoDirectory,
    #[error("no log directory is left; the last one failed: {0}")]
    NoDirectoryLeft(String),
    #[error("cannot start threads: {0}")]
    Threads(io::Error),
    #[error("opening the logs failed: {0}")]
    Panicked(#[from] JoinError),
}

/// A running broker.
pub struct BrokerServer {
    broker_id: BrokerId,
    /// Where each listener really listens, by its name.
    addresses: BTreeMap<String, SocketAddr>,
    metrics_address: Option<SocketAddr>,
    controlled_shutdown_enable: bool,
    controlled_shutdown: Arc<ControlledShutdown>,
    channel: Arc<ControllerChannel>,
    status: StatusPages,
    context: Arc<BrokerContext>,
    replicas: Arc<ReplicaManager>,
    cleaning: Cleaning,
    mirroring: Arc<Mirroring>,
    groups: Arc<GroupCoordinator>,
    transactions: Arc<TransactionCoordinator>,
    share_coordinator: Arc<ShareCoordinator>,
    _runtimes: mirroring::Runtimes,
    listeners: TaskGroup,
    control: TaskGroup,
    http: TaskGroup,
    _locks: Vec<DirectoryLock>,
}

impl BrokerServer {
    /// Returns when everything is started; [`BrokerServer::ready`] tells when it serves.
    pub fn start(config: BrokerConfig) -> BoxFuture<'static, Result<BrokerServer, StartError>> {
        Box::pin(BrokerServer::start_parts(config, None))
    }

    /// As `start`, for `kagami backup run`, which steers it through [`BrokerServer::backup`].
    pub fn start_for_backup(config: BrokerConfig) -> BoxFuture<'static, Result<BrokerServer, StartError>> {
        Box::pin(BrokerServer::start_parts(config, Some(BackupRules::default())))
    }

    async fn start_parts(
        mut config: BrokerConfig,
        backup: Option<BackupRules>,
    ) -> Result<BrokerServer, StartError> {
        config.security.master_keys = sealing::load(&config.properties)?;
        let config = Arc::new(config);
        let storage = Storage::open(&config)?;
        info!(
            broker = config.node_id.0,
            cluster = storage.cluster_id,
            directories = ?config.log_dirs,
            version = env!("CARGO_PKG_VERSION"),
            "starting"
        );
        let metrics = Metrics::new();
        let logins = Logins::load(&config.security, &metrics)?;
        let me = NodeName::Broker(config.node_id.0);
        let transport = Transport::open(&config.security.quorum, &storage.cluster_id, Some(me))?;
        let entrances = Entrances::load(&config.listeners, &config.security)?;
        entrances.register(transport.tls(), &metrics);
        // The order of a backup has no next round, so it must survive a failed request. Findings tell of a longer outage.
        let store = config.remote_store.as_ref().map(|store| {
            Store::open_with(store, backup.is_some().then(|| Patience::new(store.timeout * 3 / 2, |_| ())))
        });
        let store = store.transpose()?;
        let witness_store = config.witness_store.as_ref().map(Store::open).transpose()?;
        let bound = Bound::bind(&config).await?;
        let (http, status_slot) = (TaskGroup::new(), StatusSlot::default());
        let metrics_address = serve_metrics(&config, status_slot.clone(), &http).await?;
        let until_started = http.shutdown_token().drop_guard();
        let channel = Arc::new(channel(transport.clone(), &config, &storage.cluster_id)?);
        let stored = MetadataStore::new(&storage.first_directory);
        require_no_old_controller(&channel, &spawn_blocking(move || stored.load()).await?).await?;
        let logs = open_logs(&config, &storage).await?;

        let cache = Arc::new(MetadataCache::new(Arc::default()));
        let applied = Arc::new(MetadataCache::new(Arc::default()));
        let control = TaskGroup::new();
        control.spawn("quorum certificates", transport.watch_files(control.shutdown_token()));
        let between_brokers = Security::new(
            entrances.tls(&config.inter_broker_listener_name).cloned(),
            config.security.outgoing.inter_broker_login.clone(),
        );
        let runtimes = mirroring::Runtimes::start().map_err(StartError::Threads)?;
        let dynamic_config = Arc::new(DynamicBrokerConfig::new(config.clone()));
        let objects = store.map(|store| objects(store, dynamic_config.clone()));
        if let Some(objects) =
            objects.as_ref().filter(|it| backup.is_none() && !it.store().config().is_read_only)
        {
            let applied = applied.clone();
            objects.expect_no_packs_of(move |owner| applied.image().tiers.owner.as_ref() == Some(owner));
        }
        let tiering = Tiering::new(objects, applied.clone(), config.tiering.object_bytes as u64);
        let tiering = Arc::new(Tiering { compression: config.tiering.compression, backup, ..tiering });
        tiering.start(&config, channel.clone(), &control);
        let replicas =
            start_replicas(&config, &logs.manager, &channel, &between_brokers, &control, &runtimes, tiering);
        let own_rights = OwnRights::of(&config, entrances.tls(&config.inter_broker_listener_name));
        let mirroring = mirroring::start(
            &runtimes,
            &config,
            &storage.cluster_id,
            &cache,
            &applied,
            &channel,
            &replicas,
            between_brokers,
            own_rights.clone(),
            witness_store,
        );
        control.spawn(
            "witness-probes",
            probe::run(mirroring.witness.clone(), cache.watch(), control.shutdown_token()),
        );
        let peers = mirroring.peers.clone();
        let share_states = ShareStates::new(config.node_id, cache.clone(), peers.clone());
        let share_coordinator =
            ShareCoordinator::start(&config, cache.clone(), replicas.clone(), Arc::new(SystemClock::new()));
        let producer_ids = Arc::new(ProducerIds::random());
        let transactions = TransactionCoordinator::start(
            &config,
            cache.clone(),
            replicas.clone(),
            peers.clone(),
            producer_ids.clone(),
            Arc::new(SystemClock::new()),
        );
        let groups = GroupCoordinator::start(
            config.node_id,
            config.groups.clone(),
            cache.clone(),
            replicas.clone(),
            peers.clone(),
            Arc::new(SystemClock::new()),
        );
        let cleaning = Cleaning::start(&logs.manager, &dynamic_config, &metrics);

        let (caught_up_sender, caught_up) = watch::channel(false);
        let certificates =
            Arc::new(Certificates { file: config.clone(), entrances, caught_up: caught_up.clone() });
        let master_keys = Arc::new(MasterKeyCheck::new(config.security.master_keys.clone()));
        // Coordinators and mirror last: they append to partitions that must lead by then.
        let publisher = MetadataPublisher::new(
            cache.clone(),
            vec![
                master_keys.clone(),
                certificates.clone(),
                replicas.clone(),
                dynamic_config.clone(),
                mirroring.clone(),
                groups.clone(),
                transactions.clone(),
                share_coordinator.clone(),
            ],
            applied.clone(),
        );
        let (registered, registered_receiver) = watch::channel(None);
        let loader = MetadataLoader {
            broker_id: config.node_id,
            channel: channel.clone(),
            store: MetadataStore::new(&storage.first_directory)
                .for_evictions(replicas.tiering().synced.clone(), upkeep_interval(&config)),
            publisher: Arc::new(publisher),
            registered: registered_receiver,
            caught_up: caught_up_sender,
            ahead_patience: AHEAD_PATIENCE,
        };
        let (offline_sender, offline_directories) = watch::channel(Vec::new());
        let controlled_shutdown = Arc::new(ControlledShutdown::default());
        let lifecycle = Lifecycle {
            broker_id: config.node_id,
            channel: channel.clone(),
            cache: applied.clone(),
            heartbeat_interval: milliseconds(config.broker_heartbeat_interval_ms),
            session_timeout: milliseconds(config.broker_session_timeout_ms),
            registration_timeout: u64::try_from(config.initial_broker_registration_timeout_ms)
                .map_or(Duration::MAX, Duration::from_millis),
            registration: registration(&config, &logs.manager, &bound, logs.previous_broker_epoch),
            registered,
            caught_up: caught_up.clone(),
            controlled_shutdown: controlled_shutdown.clone(),
            offline_directories,
        };
        let roll_call = RollCall {
            channel: channel.clone(),
            snapshot: loader.store.path().to_owned(),
            has_logs: !logs.manager.logs().is_empty(),
        };
        let token = control.shutdown_token();
        control.spawn("roll-call", async move {
            token.run_until_cancelled(roll_call.run()).await;
        });
        spawn_control(&control, loader, lifecycle);
        if let Some(own) = own_rights.clone() {
            let (telling, shutdown) =
                (own.tell(caught_up.clone(), applied.watch()), control.shutdown_token());
            control.spawn("own-rights", async move {
                shutdown.run_until_cancelled(telling).await;
            });
        }
        let watch = DirectoryWatch { replicas: replicas.clone(), offline: offline_sender };
        control
            .spawn_critical("log-directories", watch.run(logs.failed_directories, control.shutdown_token()));

        let share_delivery = ShareDelivery::new(Surroundings {
            config: dynamic_config.clone(),
            metadata: applied.clone(),
            replicas: replicas.clone(),
            states: share_states.clone(),
            peers: peers.clone(),
            clock: Arc::new(SystemClock::new()),
            tasks: control.clone(),
        });
        let context = Arc::new(BrokerContext {
            node: Node {
                role: Role::Broker,
                authorizer: Authorizer::of(&config.security.acl).map(Arc::new),
                id: config.node_id.0,
                cluster_id: storage.cluster_id.as_str().into(),
                metrics: metrics.requests(),
                quotas: Quotas::new(config.quota_burst, &metrics),
                logins: logins.clone(),
            },
            config: dynamic_config,
            certificates,
            metadata: applied.clone(),
            controller: channel.clone(),
            replicas: replicas.clone(),
            mirroring: mirroring.clone(),
            groups: groups.clone(),
            transactions: transactions.clone(),
            share_coordinator: share_coordinator.clone(),
            share_delivery,
            share_states,
            peers,
            producer_ids,
            auto_creation: Default::default(),
            all_topics: Default::default(),
            old_metadata: Default::default(),
            copy_contacts: Default::default(),
            moving: Moving::new(&config, &storage.cluster_id),
            points: Points::default(),
            topic_bytes: config.metrics_topic_bytes.then(Default::default),
        });
        metrics::register(&metrics, &config, &context);
        let listeners = TaskGroup::new();
        let driver = Driver {
            mirroring: context.mirroring.clone(),
            controller: context.controller.clone(),
            config: context.config.clone(),
        };
        listeners.spawn("mirror-operations", driver.run(listeners.shutdown_token()));
        let (mirrors, to_controller) = (context.mirroring.clone(), context.controller.clone());
        listeners.spawn("borrowed-configs", configs::run(mirrors, to_controller, listeners.shutdown_token()));
        let (mirrors, to_controller) = (context.mirroring.clone(), context.controller.clone());
        listeners
            .spawn("source-fences", source_fence::run(mirrors, to_controller, listeners.shutdown_token()));
        listeners.spawn("overdue-pauses", count_overdue_pauses(context.clone(), listeners.shutdown_token()));
        listeners.spawn(
            "transaction-topic",
            prepare_for_transactions(context.clone(), listeners.shutdown_token()),
        );
        listeners.spawn("rebuilt-groups", rebuilding::run(context.clone(), listeners.shutdown_token()));
        listeners.spawn("restore-points", keeper::run(context.clone(), listeners.shutdown_token()));
        let health = HealthWatch {
            mirroring: mirroring.clone(),
            channel: channel.clone(),
            lag_time_max_ms: u64::try_from(config.replica_lag_time_max_ms).unwrap_or(0),
        };
        listeners.spawn("health", health.run(listeners.shutdown_token()));
        if let Some(own) = own_rights.clone() {
            let (watching, shutdown) =
                (peer_rights::watch(own, mirroring.clone()), listeners.shutdown_token());
            listeners.spawn("peer-rights", async move {
                shutdown.run_until_cancelled(watching).await;
            });
        }
        let addresses = bound.addresses();
        serve_listeners(&config, bound, context.clone(), &metrics, &listeners);
        let status = StatusPages {
            cache: applied,
            channel: channel.clone(),
            broker_id: config.node_id,
            own_rights,
            master_keys,
            logins,
        };
        status_slot.fill(metrics, status.clone());
        until_started.disarm();

        for (name, address) in &addresses {
            info!(broker = config.node_id.0, listener = %name, %address, "listening");
        }
        Ok(BrokerServer {
            broker_id: config.node_id,
            addresses,
            metrics_address,
            controlled_shutdown_enable: config.controlled_shutdown_enable,
            controlled_shutdown,
            channel,
            status,
            context,
            replicas,
            cleaning,
            mirroring,
            groups,
            transactions,
            share_coordinator,
            _runtimes: runtimes,
            listeners,
            control,
            http,
            _locks: storage.locks,
        })
    }

    pub fn broker_id(&self) -> BrokerId {
        self.broker_id
    }

    /// Where each listener really listens, by its name.
    pub fn addresses(&self) -> &BTreeMap<String, SocketAddr> {
        &self.addresses
    }

    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// The metadata that all parts of the broker have acted on.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.context.metadata.image()
    }

    pub fn points(&self) -> &Points {
        &self.context.points
    }

    pub fn backup(&self) -> Backup<'_> {
        Backup(&self.context)
    }

    /// Resolves when the controller has unfenced this broker: clients are told of it from then on.
    pub fn ready(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut images = self.status.cache.watch();
            let ready =
                images.wait_for(|image| is_unfenced(image, self.broker_id, self.channel.broker_epoch()));
            // The cache lives as long as the server.
            let _ = ready.await;
        })
    }

    /// What `/readyz` answers.
    pub fn readiness(&self) -> Result<(), String> {
        self.status.readiness()
    }

    /// Resolves with the reason when the broker cannot go on.
    pub fn failed(&self) -> BoxFuture<'_, String> {
        Box::pin(self.control.failed())
    }

    /// Asks the active controller whether this broker can stop without harm.
    pub fn ask_to_stop(&self) -> BoxFuture<'_, StopAnswer> {
        Box::pin(async move {
            if self.channel.broker_epoch() == BrokerEpoch(-1) {
                return StopAnswer::Permitted;
            }
            let answer = self.channel.ask_to_stop(ASK_TO_STOP_TIMEOUT).await;
            answer.map_or(StopAnswer::Unanswered, StopAnswer::from)
        })
    }

    /// Moves leaderships away, then stops everything in the reverse order of its start.
    pub fn shutdown(self) -> BoxFuture<'static, ()> {
        Box::pin(self.stop_parts())
    }

    async fn stop_parts(self) {
        let tasks_end = Instant::now() + TASKS_TIMEOUT;
        let task_timeout = || {
            let left = tasks_end.saturating_duration_since(Instant::now());
            left.clamp(LEAST_TASK_TIMEOUT, TASK_TIMEOUT)
        };
        let is_registered = self.channel.broker_epoch() != BrokerEpoch(-1);
        if self.controlled_shutdown_enable && is_registered && !self.control.shutdown_token().is_cancelled() {
            info!("controlled shutdown: asking the controller to move leaderships");
            if !self.controlled_shutdown.run(CONTROLLED_SHUTDOWN_TIMEOUT).await {
                warn!("controlled shutdown not confirmed in time, stopping all the same");
            }
        }
        self.listeners.shutdown(task_timeout()).await;
        if timeout(task_timeout(), self.mirroring.shutdown()).await.is_err() {
            warn!("mirroring did not end in time");
        }
        self.transactions.shutdown().await;
        self.groups.shutdown().await;
        self.share_coordinator.shutdown().await;
        self.control.shutdown(task_timeout()).await;
        self.cleaning.shutdown(task_timeout()).await;
        self.replicas.shutdown(task_timeout()).await;
        self.http.shutdown(task_timeout()).await;
        info!("stopped");
    }
}

fn channel(
    transport: Transport,
    config: &BrokerConfig,
    cluster_id: &str,
) -> Result<ControllerChannel, ChannelError> {
    let voters: Vec<QuorumVoter> = config
        .controller_quorum_voters
        .iter()
        .map(|voter| QuorumVoter { node_id: voter.node_id, address: voter.address.to_string() })
        .collect();
    ControllerChannel::new(transport, cluster_id.to_owned(), config.node_id, &voters)
}

fn objects(store: Store, config: Arc<DynamicBrokerConfig>) -> Arc<Objects> {
    Arc::new(Objects::new(store, move || {
        let config = config.current();
        Rates {
            copy: config.tiering.copy_max_bytes_per_second,
            fetch: config.tiering.fetch_max_bytes_per_second,
        }
    }))
}

fn start_replicas(
    config: &Arc<BrokerConfig>,
    logs: &Arc<LogManager>,
    channel: &Arc<ControllerChannel>,
    security: &Security,
    control: &TaskGroup,
    runtimes: &mirroring::Runtimes,
    tiering: Arc<Tiering>,
) -> Arc<ReplicaManager> {
    let fetcher = FetcherConfig {
        broker_id: config.node_id,
        num_fetchers: usize::try_from(config.num_replica_fetchers).unwrap_or(1).max(1),
        wait_max_ms: config.replica_fetch_wait_max_ms,
        min_bytes: config.replica_fetch_min_bytes,
        partition_max_bytes: config.replica_fetch_max_bytes,
        response_max_bytes: config.replica_fetch_response_max_bytes,
        backoff_ms: u64::try_from(config.replica_fetch_backoff_ms).unwrap_or(1_000),
    };
    let connector = BrokerConnector {
        cluster_id: channel.cluster_id().to_owned(),
        dialer: Dialer {
            timeouts: Timeouts {
                request: milliseconds(config.replica_socket_timeout_ms),
                ..Timeouts::default()
            },
            // One batch may be larger than the response's limit, as Kafka allows it.
            max_response_bytes: usize::try_from(config.replica_fetch_response_max_bytes)
                .unwrap_or(0)
                .saturating_add(usize::try_from(config.socket_request_max_bytes).unwrap_or(0)),
            keep_buffer: true,
            security: security.clone(),
            ..Dialer::new(common::names::follower_client_id(config.node_id.0))
        },
    };
    let manager_config = ReplicaManagerConfig {
        broker_id: config.node_id,
        replica_lag_time_max_ms: config.replica_lag_time_max_ms,
        relaxed_validation: config.produce_validation == common::config::broker::ProduceValidation::Relaxed,
        fetcher,
        copy_runtime: runtimes.replication.handle().clone(),
        max_fetch_sessions: usize::try_from(config.max_incremental_fetch_session_cache_slots).unwrap_or(0),
        fetch_session_eviction_ms: FETCH_SESSION_EVICTION_MS,
        checkpoint_interval: Duration::from_millis(
            u64::try_from(config.replica_high_watermark_checkpoint_interval_ms).unwrap_or(5_000),
        ),
        retention_check_interval: Duration::from_millis(
            u64::try_from(config.log_retention_check_interval_ms).unwrap_or(300_000),
        ),
        scrub_interval: Duration::from_millis(config.log_scrub_interval_ms.unsigned_abs()),
        topic_settings: topic_settings::resolver(config.clone()),
        replication_rates: topic_settings::replication_rates(config.clone()),
        rack_aware_reads: config.replica_selector_is_rack_aware,
        salvage: FollowerSalvage::new(mirroring::salvage_directory(config)),
        tiering,
    };
    let deps = ControllerLink::new(channel.clone(), control.clone());
    let replicas = ReplicaManager::new(
        manager_config,
        logs.clone(),
        deps.clone(),
        Arc::new(connector),
        Arc::new(SystemClock::new()),
    );
    deps.set_replicas(&replicas);
    replicas.start();
    replicas
}

fn registration(
    config: &BrokerConfig,
    logs: &LogManager,
    bound: &Bound,
    previous_broker_epoch: BrokerEpoch,
) -> Registration {
    let endpoints = endpoints::advertised(config, &bound.addresses());
    let inter_broker =
        endpoints.iter().position(|endpoint| endpoint.name == config.inter_broker_listener_name).unwrap_or(0);
    Registration {
        incarnation_id: IncarnationId(Uuid::new_v4()),
        inter_broker_endpoint: u32::try_from(inter_broker).unwrap_or(0),
        endpoints,
        rack: config.broker_rack.clone(),
        has_authorizer: config.security.acl.policy.is_some(),
        master_key_ids: config.security.master_keys.ids().map(|id| id.0).collect(),
        directories: logs
            .directories()
            .iter()
            .filter(|directory| directory.is_online())
            .map(|directory| directory.id())
            .collect(),
        previous_broker_epoch,
    }
}

fn spawn_control(control: &TaskGroup, loader: MetadataLoader, lifecycle: Lifecycle) {
    let shutdown = control.shutdown_token();
    control.spawn_critical("metadata-loader", loader.run(shutdown.clone()));
    let times = PulseTimes::of_session(lifecycle.session_timeout.as_millis() as u64);
    let (sending, token) = (pulses::keep_sending(lifecycle.channel.clone(), times), shutdown.clone());
    control.spawn("pulses", async move {
        token.run_until_cancelled(sending).await;
    });
    let token = shutdown.clone();
    control.spawn_critical("lifecycle", async move {
        lifecycle.run(token.clone()).await?;
        // After a controlled shutdown there is nothing left to say.
        token.cancelled().await;
        Ok::<(), broker_metadata::lifecycle::LifecycleError>(())
    });
}

fn milliseconds(number: i32) -> Duration {
    Duration::from_millis(u64::try_from(number).unwrap_or(0))
}
