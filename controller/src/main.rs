//! The controller daemon.

use std::process::ExitCode;
use std::time::Duration;

use common::config::{ConfigDef, ConfigError, ControllerConfig, Properties, Review, Warning};
use common::network::grpc::Transport;
use common::process::daemon::Daemon;
use common::process::safe_stop::StopAnswer;
use common::process::storage;
use common::security::node_name::NodeName;
use controller::server::{ControllerServer, StartError};

/// Many connections allocate and free from many threads: this keeps their memory flat.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

struct Controller(ControllerServer);

impl Daemon for Controller {
    const NAME: &'static str = "kagami-controller";
    const ABOUT: &'static str = "A Kagami controller";
    type Config = ControllerConfig;
    type StartError = StartError;

    fn configure(properties: &Properties) -> Result<(ControllerConfig, Vec<Warning>), ConfigError> {
        ControllerConfig::from_properties(properties)
    }

    fn review(properties: &Properties) -> Review {
        Review::of_controller(properties)
    }

    fn keys() -> &'static [ConfigDef] {
        common::config::controller::CONTROLLER_CONFIGS
    }

    fn check(config: &ControllerConfig) -> Result<(), StartError> {
        common::service::check_key_files(&config.properties, &config.listeners, &config.security)?;
        let meta = storage::load(&config.log_dir)?;
        meta.check(&config.log_dir, &meta.cluster_id, config.node_id.0)?;
        Transport::open(
            &config.security.quorum,
            &meta.cluster_id,
            Some(NodeName::Controller(config.node_id.0)),
        )?;
        Ok(())
    }

    fn needs_operator(error: &StartError) -> bool {
        match error {
            StartError::Storage(error) => error.needs_operator(),
            StartError::Config(_) | StartError::Transport(_) | StartError::NodeId { .. } => true,
            _ => false,
        }
    }

    async fn start(config: ControllerConfig) -> Result<Controller, StartError> {
        ControllerServer::start(config).await.map(Controller)
    }

    fn readiness(&self) -> Result<(), String> {
        self.0.readiness()
    }

    async fn failed(&self) -> String {
        self.0.failed().await
    }

    fn stop_wait(config: &ControllerConfig) -> Duration {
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
    common::process::daemon::main::<Controller>()
}
