//! Mirroring on runtimes of its own: a hung or flooding source takes no thread of local replication
//! (rules.md#mirror-runtime).

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::client::Security;
use common::config::BrokerConfig;
use common::process::clock::SystemClock;
use common::process::runtime::SideRuntime;

use broker_metadata::own_rights::OwnRights;
use broker_metadata::{ControllerChannel, MetadataCache};
use broker_mirroring::manager::MirrorManagerConfig;
use broker_mirroring::salvage::SalvageConfig;
use broker_mirroring::state::RetryPolicy;
use broker_mirroring::subsystem::Mirroring;
use broker_replica::ReplicaManager;
use broker_tier::store::Store;

/// Fetching from a source is I/O and a checksum; two threads take more than one network brings.
const THREADS: usize = 2;

pub struct Runtimes {
    /// Fetches from sources, and manages the mirrors.
    sources: SideRuntime,
    /// Takes the copied records from leaders to followers.
    pub replication: SideRuntime,
}

impl Runtimes {
    pub fn start() -> io::Result<Runtimes> {
        // A standby cluster may replicate nothing but copies.
        let cores = std::thread::available_parallelism().map_or(THREADS, usize::from);
        Ok(Runtimes {
            sources: SideRuntime::new("mirror", THREADS)?,
            replication: SideRuntime::new("mirror-replica", cores)?,
        })
    }
}

/// Directly in a log directory, the files would lie among the segments, and the next start would refuse that log.
pub(super) fn salvage_directory(config: &BrokerConfig) -> PathBuf {
    let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
    let given = &config.mirror_salvage_dir;
    let holds_logs = config.log_dirs.iter().any(|directory| real(directory) == real(given));
    if holds_logs { given.join("salvage") } else { given.clone() }
}

pub fn start(
    runtimes: &Runtimes,
    config: &BrokerConfig,
    cluster_id: &str,
    cache: &Arc<MetadataCache>,
    applied: &Arc<MetadataCache>,
    channel: &Arc<ControllerChannel>,
    replicas: &Arc<ReplicaManager>,
    between_brokers: Security,
    own_rights: Option<Arc<OwnRights>>,
    witness_store: Option<Store>,
) -> Arc<Mirroring> {
    let offered = config.security.sasl.values().flat_map(|listener| &listener.mechanisms);
    let manager_config = MirrorManagerConfig {
        bootstrap_listeners: config.bootstrap_listeners.clone(),
        broker: config.node_id,
        cluster_id: cluster_id.to_owned(),
        file: Arc::new(config.properties.clone()),
        fetchers_per_source: config.mirror_num_replica_fetchers,
        fetch_memory_bytes: usize::try_from(config.mirror_fetch_memory_bytes).unwrap_or(usize::MAX),
        refresh_interval: Duration::from_millis(
            u64::try_from(config.mirror_metadata_refresh_interval_ms).unwrap_or(5_000),
        ),
        offsets_retention_ms: i64::from(config.groups.offsets_retention_minutes) * 60_000,
        transaction_topic_replicas: config.transactions.topic_replication_factor.unsigned_abs().into(),
        master_keys: config.security.master_keys.clone(),
        source_hosts: config.security.outgoing.source_hosts.clone(),
        between_brokers,
        own_rights,
        privileged_users: broker_metadata::own_rights::privileged_users(config),
        sasl_mechanisms: offered.map(|enabled| enabled.mechanism).collect(),
        salvage: SalvageConfig {
            directory: salvage_directory(config),
            timeout: Duration::from_millis(config.mirror_salvage_timeout_ms),
        },
        retry: RetryPolicy {
            initial_ms: config.mirror_failed_retry_initial_backoff_ms,
            maximum_ms: config.mirror_failed_retry_max_backoff_ms,
        },
    };
    let clock = Arc::new(SystemClock::new());
    Mirroring::start(
        runtimes.sources.handle(),
        manager_config,
        cache.clone(),
        applied.clone(),
        channel.clone(),
        replicas.clone(),
        witness_store,
        clock,
    )
}
