//! The broker daemon.

use std::process::ExitCode;
use std::time::Duration;

use broker::server::{BrokerServer, StartError};
use broker_mirroring::witness::bucket::Bucket;
use broker_tier::store::{self, OpenError, Store};
use common::config::{BrokerConfig, ConfigDef, ConfigError, Properties, Review, Warning};
use common::network::grpc::Transport;
use common::process::daemon::Daemon;
use common::process::safe_stop::StopAnswer;
use common::process::{cgroup, storage};
use common::security::node_name::NodeName;

/// Many connections allocate and free from many threads: this keeps their memory flat.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

struct Broker(BrokerServer);

impl Daemon for Broker {
    const NAME: &'static str = "kagami-broker";
    const ABOUT: &'static str = "A Kagami broker";
    type Config = BrokerConfig;
    type StartError = StartError;

    fn configure(properties: &Properties) -> Result<(BrokerConfig, Vec<Warning>), ConfigError> {
        let mut properties = properties.clone();
        if let Some(warning) = cgroup::memory_limit().fit(&mut properties) {
            tracing::warn!("{warning}");
        }
        BrokerConfig::from_properties(&properties)
    }

    fn review(properties: &Properties) -> Review {
        Review::of_broker(properties)
    }

    fn keys() -> &'static [ConfigDef] {
        common::config::broker::BROKER_CONFIGS
    }

    fn check(config: &BrokerConfig) -> Result<(), StartError> {
        common::service::check_key_files(&config.properties, &config.listeners, &config.security)?;
        let directories = storage::load_all(&config.log_dirs, config.node_id.0)?;
        let meta = directories.first().ok_or(StartError::NoDirectory)?;
        Transport::open(&config.security.quorum, &meta.cluster_id, Some(NodeName::Broker(config.node_id.0)))?;
        if let Some(store) = config.remote_store.as_ref().map(Store::open).transpose()? {
            store.runtime().block_on(store::check(&store))?;
            tracing::info!("the bucket works: the check has written, read, listed and deleted objects");
        }
        if let Some(witness) = &config.witness_store {
            let store = Store::open(witness)?;
            store.runtime().block_on(Bucket(store.clone()).check()).map_err(|problem| {
                StartError::UnusableWitness {
                    url: witness.url.to_string(),
                    server: witness.endpoint.url.to_string(),
                    problem: Box::new(problem),
                }
            })?;
            tracing::info!("the witness works: it has created an object, and refused to create it again");
        }
        Ok(())
    }

    fn needs_operator(error: &StartError) -> bool {
        match error {
            StartError::Storage(error) => error.needs_operator(),
            StartError::UnusableStore(error) => !error.is_passing(),
            StartError::UnusableWitness { problem, .. } => !problem.is_passing(),
            StartError::Config(_)
            | StartError::Store(OpenError::Config(_))
            | StartError::Transport(_)
            | StartError::Voters(_)
            | StartError::NoDirectory => true,
            _ => false,
        }
    }

    async fn start(config: BrokerConfig) -> Result<Broker, StartError> {
        BrokerServer::start(config).await.map(Broker)
    }

    fn readiness(&self) -> Result<(), String> {
        self.0.readiness()
    }

    async fn failed(&self) -> String {
        self.0.failed().await
    }

    fn stop_wait(config: &BrokerConfig) -> Duration {
        Duration::from_millis(config.controlled_shutdown_wait_ms)
    }

    async fn ask_to_stop(&self) -> StopAnswer {
        self.0.ask_to_stop().await
    }

    async fn shutdown(self) {
        self.0.shutdown().await;
    }
}

fn main() -> ExitCode {
    common::process::daemon::main::<Broker>()
}
