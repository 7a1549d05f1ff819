//! One controller and one broker in this process, from the same entry points as the daemons.

use std::path::{Path, PathBuf};

use broker::server::BrokerServer;
use common::config::broker::BrokerConfig;
use common::config::controller::ControllerConfig;
use common::config::properties::Properties;
use common::security::sealing::{self, KEYS_FILE, KEYS_VARIABLE};
use controller::server::ControllerServer;

use crate::failure::Failure;
use crate::storage::random_uuid;

const CONTROLLER_ID: &str = "100";
const BROKER_ID: &str = "1";
const HOST: &str = "127.0.0.1";

/// Ports of an embedded cluster.
#[derive(Clone, Copy, Debug)]
pub struct Ports {
    pub broker: u16,
    pub controller: u16,
    pub quorum: u16,
}

impl Ports {
    /// The controller gets the two ports above the broker's port.
    pub fn beginning_at(broker: u16) -> Ports {
        Ports { broker, controller: broker + 1, quorum: broker + 2 }
    }

    /// Ports that are free now.
    pub fn free() -> Result<Ports, Failure> {
        let first = common::network::ports::unused_ports(3);
        first.map(Ports::beginning_at).map_err(|error| Failure::refused(format!("no free port: {error}")))
    }
}

pub struct Embedded {
    pub cluster_id: String,
    pub bootstrap: String,
    pub bootstrap_controller: String,
    /// The broker's log directory.
    pub data: PathBuf,
    controller: ControllerServer,
    broker: BrokerServer,
}

impl Embedded {
    /// Formats `directory` where that was not done before, and starts both.
    pub async fn start(
        directory: &Path,
        ports: Ports,
        settings: &[(String, String)],
    ) -> Result<Embedded, Failure> {
        let failed = |what: &str, error: &dyn std::fmt::Display| Failure::refused(format!("{what}: {error}"));
        let (controller_data, data) = (directory.join("controller"), directory.join("broker"));
        let cluster_id = format(&controller_data, &data)?;
        let bootstrap = format!("{HOST}:{}", ports.broker);
        let bootstrap_controller = format!("{HOST}:{}", ports.controller);

        let mut common = Properties::new();
        common.set("controller.quorum.voters", format!("{CONTROLLER_ID}@{HOST}:{}", ports.quorum));
        for key in [
            "default.replication.factor",
            "min.insync.replicas",
            "mirror.state.topic.min.isr",
            "mirror.state.topic.num.partitions",
            "mirror.state.topic.replication.factor",
            "offsets.topic.num.partitions",
            "offsets.topic.replication.factor",
            "share.coordinator.state.topic.min.isr",
            "share.coordinator.state.topic.num.partitions",
            "share.coordinator.state.topic.replication.factor",
            "transaction.state.log.min.isr",
            "transaction.state.log.num.partitions",
            "transaction.state.log.replication.factor",
        ] {
            common.set(key, "1");
        }
        // Nobody starts many members at once here, so the first one need not wait for others.
        common.set("group.initial.rebalance.delay.ms", "0");
        for (key, value) in settings {
            common.set(key.as_str(), value.as_str());
        }
        if common.get(KEYS_FILE).is_none() && std::env::var_os(KEYS_VARIABLE).is_none() {
            let file = directory.join("master.keys");
            if !file.exists() {
                sealing::add_key(&file).map_err(|error| failed("master key", &error))?;
            }
            common.set(KEYS_FILE, file.display().to_string());
        }

        let mut properties = common.clone();
        properties.set("node.id", CONTROLLER_ID);
        properties.set("listeners", format!("CONTROLLER://{bootstrap_controller}"));
        properties.set("quorum.listener", format!("{HOST}:{}", ports.quorum));
        properties.set("log.dirs", controller_data.display().to_string());
        let (config, _) =
            ControllerConfig::from_properties(&properties).map_err(|error| failed("controller", &error))?;
        let controller =
            ControllerServer::start(config).await.map_err(|error| failed("controller", &error))?;

        let mut properties = common;
        properties.set("node.id", BROKER_ID);
        properties.set("listeners", format!("PLAINTEXT://{bootstrap}"));
        properties.set("log.dirs", data.display().to_string());
        let (config, _) =
            BrokerConfig::from_properties(&properties).map_err(|error| failed("broker", &error))?;
        let broker = BrokerServer::start(config).await.map_err(|error| failed("broker", &error))?;
        Ok(Embedded { cluster_id, bootstrap, bootstrap_controller, data, controller, broker })
    }

    /// Resolves with the reason when one of the two nodes cannot go on.
    pub async fn failed(&self) -> String {
        tokio::select! {
            why = self.controller.failed() => format!("the controller cannot go on: {why}"),
            why = self.broker.failed() => format!("the broker cannot go on: {why}"),
        }
    }

    pub async fn shutdown(self) {
        self.broker.shutdown().await;
        self.controller.shutdown().await;
    }
}

/// The cluster id of formatted directories; formats new ones.
fn format(controller: &Path, broker: &Path) -> Result<String, Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::refused(format!("storage: {error}"));
    if let Ok(formatted) = common::process::storage::load(controller) {
        return Ok(formatted.cluster_id);
    }
    let cluster_id = random_uuid();
    for (directory, node_id) in [(controller, CONTROLLER_ID), (broker, BROKER_ID)] {
        std::fs::create_dir_all(directory).map_err(|error| failed(&error))?;
        let node_id = node_id.parse().map_err(|error| failed(&error))?;
        common::process::storage::format(&[directory.to_path_buf()], &cluster_id, node_id, false)
            .map_err(|error| failed(&error))?;
    }
    Ok(cluster_id)
}
