//! Mirroring as the broker's composition root sees it: started once, told of metadata, asked by the
//! API handlers, stopped in the reverse order.

use std::sync::Arc;
use std::time::Duration;

use broker_coordinator::replica_log::ReplicaLogs;
use broker_coordinator::{CoordinatorRuntime, Peers};
use broker_metadata::{ControllerChannel, MetadataCache, MetadataSubscriber};
use broker_replica::ReplicaManager;
use broker_tier::store::Store;
use common::ids::*;
use common::metadata::{MetadataDelta, MetadataImage};
use common::mirror_state::MIRROR_STATE_TOPIC;
use common::process::clock::Clock;
use kagami_mirror::sides::role::listener;
use protocol::mirror::roles::ListenerFacts;
use tokio::runtime::Handle;

use super::context::MirrorDeps;
use super::coordinator::{MirrorShard, MirrorStateService};
use super::local::{MirrorController, NetworkConnector};
use super::manager::{MirrorManager, MirrorManagerConfig};
use super::salvage::Salvage;
use super::witness::store::Witness;

/// How long a state record waits for its replicas (KIP-1279's `mirror.coordinator.write.timeout.ms`).
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Mirroring {
    pub broker: BrokerId,
    pub cache: Arc<MetadataCache>,
    /// What all parts of the broker have acted on. `cache` is ahead of it.
    pub applied: Arc<MetadataCache>,
    pub replicas: Arc<ReplicaManager>,
    pub manager: Arc<MirrorManager>,
    pub coordinator: Arc<CoordinatorRuntime<MirrorShard>>,
    pub states: Arc<MirrorStateService>,
    pub peers: Arc<Peers>,
    pub channel: Arc<ControllerChannel>,
    pub salvage: Arc<Salvage>,
    pub witness: Arc<Witness>,
    /// For work that talks to sources.
    pub runtime: Handle,
    pub clock: Arc<dyn Clock>,
    /// The bootstrap listeners of this broker, as they are at its start.
    pub listeners: Vec<ListenerFacts>,
    pub transaction_topic_replicas: usize,
    pub tail_jobs: super::to_kafka::prepare::Jobs,
    /// Long comparisons for the check of a switchover, which must not hold up the other questions.
    pub room_jobs: super::to_kafka::prepare::Jobs,
    pub push_findings: super::to_kafka::metadata::Findings,
    pub drills: super::drill_notes::DrillNotes,
    pub refusals: Arc<common::service::refusals::Refusals>,
    pub sync_findings: super::synchronous::findings::Findings,
}

impl Mirroring {
    /// `runtime` runs everything that talks to a source, so that a slow source never slows local replication. The
    /// coordinator appends only to this cluster's own logs, and runs on the caller's runtime.
    pub fn start(
        runtime: &Handle,
        config: MirrorManagerConfig,
        cache: Arc<MetadataCache>,
        applied: Arc<MetadataCache>,
        channel: Arc<ControllerChannel>,
        replicas: Arc<ReplicaManager>,
        witness_store: Option<Store>,
        clock: Arc<dyn Clock>,
    ) -> Arc<Mirroring> {
        let broker = config.broker;
        let coordinator = CoordinatorRuntime::new(
            MIRROR_STATE_TOPIC,
            broker,
            Arc::new(ReplicaLogs(replicas.clone())),
            cache.clone(),
            clock.clone(),
            WRITE_TIMEOUT,
        );
        let peers =
            Arc::new(Peers::new(cache.clone(), broker, channel.cluster_id(), config.between_brokers.clone()));
        let states =
            Arc::new(MirrorStateService::new(broker, cache.clone(), coordinator.clone(), peers.clone()));
        let salvage = Arc::new(Salvage::new(config.salvage.clone()));
        let deps = MirrorDeps {
            salvage: salvage.clone(),
            clock: clock.clone(),
            metadata: cache.clone(),
            replicas: replicas.clone(),
            controller: MirrorController(channel.clone()),
            states: states.clone(),
            peers: peers.clone(),
            connector: Arc::new(NetworkConnector(config.source_hosts.clone())),
        };
        let listeners = listener::facts(&config.bootstrap_listeners, &config.cluster_id);
        let transaction_topic_replicas = config.transaction_topic_replicas;
        let manager = MirrorManager::start(runtime, config, deps);
        let runtime = runtime.clone();
        Arc::new(Mirroring {
            broker,
            cache,
            applied,
            replicas,
            manager,
            coordinator,
            states,
            peers,
            channel,
            salvage,
            witness: Arc::new(Witness::new(witness_store, clock.clone())),
            runtime,
            clock,
            listeners,
            transaction_topic_replicas,
            tail_jobs: Default::default(),
            room_jobs: Default::default(),
            push_findings: Default::default(),
            drills: Default::default(),
            refusals: Default::default(),
            sync_findings: Default::default(),
        })
    }

    /// Fetchers first, so that nothing is appended any more when the logs are flushed.
    pub async fn shutdown(&self) {
        self.manager.shutdown().await;
        self.coordinator.shutdown().await;
    }
}

impl MetadataSubscriber for Mirroring {
    /// Coordinators before the machines that ask them.
    fn apply_metadata(&self, before: &MetadataImage, delta: &MetadataDelta, after: &Arc<MetadataImage>) {
        self.coordinator.apply_metadata(before, delta, after);
        self.manager.apply_metadata(before, delta, after);
    }
}
