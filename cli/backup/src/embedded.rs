//! One controller and one broker in this process, for `kagami dev`, `demo` and `backup run`. They start as the
//! daemons do.

use std::path::{Path, PathBuf};

use broker::server::{BrokerServer, StartError as BrokerError};
use cli_support::failure::Failure;
use cli_support::files::write_private;
use cli_support::identities::{new_authority, random_uuid};
use common::config::broker::BrokerConfig;
use common::config::controller::ControllerConfig;
use common::config::properties::Properties;
use common::config::remote_store::StoreConfig;
use common::ids::BrokerId;
use common::process::{cgroup, storage};
use common::security::authority::Holder;
use common::security::node_name::NodeName;
use common::security::sealing::{self, KEYS_FILE, KEYS_VARIABLE};
use controller::server::{ControllerServer, StartError as ControllerError};

use crate::rebuild::{Plan, Wanted};

pub const CONTROLLER_ID: i32 = 100;
pub const BROKER_ID: i32 = 1;
pub const HOST: &str = "127.0.0.1";
const CERTIFICATE_DAYS: u16 = 36_500;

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
    pub broker: BrokerServer,
}

/// An embedded cluster that does not run yet.
pub struct Setup {
    ports: Ports,
    controller_data: PathBuf,
    data: PathBuf,
    pub controller: Properties,
    pub broker: Properties,
    /// `kagami backup run` steers the broker.
    pub is_backup: bool,
}

impl Setup {
    /// Those of the controller and of the broker.
    pub fn data_directories(directory: &Path) -> [PathBuf; 2] {
        [directory.join("controller"), directory.join("broker")]
    }

    /// Makes a master key in `directory`, unless the nodes have one.
    pub fn new(directory: &Path, ports: Ports, settings: &[(String, String)]) -> Result<Setup, Failure> {
        make_directory(directory)?;
        let [controller_data, data] = Setup::data_directories(directory);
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

        let mut controller = common.clone();
        controller.set("node.id", CONTROLLER_ID.to_string());
        controller.set("listeners", format!("CONTROLLER://{HOST}:{}", ports.controller));
        controller.set("quorum.listener", format!("{HOST}:{}", ports.quorum));
        controller.set("log.dirs", controller_data.display().to_string());

        let mut broker = common;
        broker.set("node.id", BROKER_ID.to_string());
        broker.set("listeners", format!("PLAINTEXT://{HOST}:{}", ports.broker));
        broker.set("log.dirs", data.display().to_string());
        if let Some(warning) = cgroup::memory_limit().fit(&mut broker) {
            eprintln!("warning: {warning}");
        }
        Ok(Setup { ports, controller_data, data, controller, broker, is_backup: false })
    }

    /// A container's published port does not arrive at its loopback address. The controller stays there.
    pub fn listen_on_all_interfaces(&mut self) {
        let port = self.ports.broker;
        self.broker.set("listeners", format!("PLAINTEXT://0.0.0.0:{port}"));
        self.broker.set("advertised.listeners", format!("PLAINTEXT://{HOST}:{port}"));
    }

    /// Makes the controller's ports demand a certificate of a CA that exists only for this start. Its key is never
    /// stored, so only those who can read `directory` get in. Returns the keys of a client with the name `user`.
    pub fn require_certificates(
        &mut self,
        directory: &Path,
        cluster_id: &str,
        user: &str,
    ) -> Result<Properties, Failure> {
        let authority = new_authority(CERTIFICATE_DAYS)?;
        let write = |name: &str, pem: &str| {
            let path = directory.join(format!("{name}.pem"));
            write_private(&path, pem).map(|()| path.display().to_string())
        };
        let issue = |name: &str, holder: Holder| {
            write(name, &authority.issue(&holder.valid_for_days(CERTIFICATE_DAYS))?.keystore())
        };
        let tls = Properties::from_iter([
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.location", write("ca", authority.certificate())?),
            ("ssl.keystore.type", "PEM".to_owned()),
            ("ssl.keystore.location", issue("user", Holder::server(user, &[HOST]))?),
        ]);
        let nodes = [
            (&mut self.controller, NodeName::Controller(CONTROLLER_ID)),
            (&mut self.broker, NodeName::Broker(BROKER_ID)),
        ];
        for (keys, name) in nodes {
            keys.overlay(tls.clone());
            keys.set("ssl.client.auth", "required");
            keys.set(
                "quorum.ssl.truststore.location",
                tls.get("ssl.truststore.location").unwrap_or_default(),
            );
            keys.set(
                "quorum.ssl.keystore.location",
                issue(&name.to_string(), Holder::node(cluster_id, name, &[HOST]))?,
            );
        }
        self.controller.set("listener.security.protocol.map", "CONTROLLER:SSL");
        Ok(tls)
    }

    /// Reads a restore point, and gives all its partitions to the one broker.
    pub async fn plan_rebuild(
        &self,
        store: &StoreConfig,
        owner: Option<String>,
        point: Option<i64>,
    ) -> Result<Plan, Failure> {
        if let Some(used) = [&self.controller_data, &self.data].into_iter().find(|data| data.exists()) {
            return Err(Failure::refused(format!(
                "{} exists already, and a backup needs an empty directory. Choose another --directory",
                used.display()
            )));
        }
        let store = cli_support::store_name::open(store).map_err(|error| failed("object store", &error))?;
        let wanted = Wanted {
            owner,
            point,
            brokers: vec![BrokerId(BROKER_ID)],
            replication_factor: Some(1),
            may_drop_secrets: true,
            ..Wanted::default()
        };
        Box::pin(Plan::read(&store, &self.controller, &wanted)).await
    }

    pub async fn rebuild(&self, plan: Plan) -> Result<(), Failure> {
        format(&self.data, &plan.cluster_id, BROKER_ID)?;
        Box::pin(plan.write(&self.controller)).await
    }

    pub fn format(&self, cluster_id: &str) -> Result<(), Failure> {
        format(&self.controller_data, cluster_id, CONTROLLER_ID)?;
        format(&self.data, cluster_id, BROKER_ID)
    }

    /// Formats the directories where that was not done before, and starts both nodes. `store` wins over the settings.
    pub async fn start(self, store: Option<StoreConfig>) -> Result<Embedded, Failure> {
        Box::pin(self.try_start(store)).await?
    }

    /// The inner error is that of a node that cannot read its files. No node runs after it.
    pub async fn try_start(self, store: Option<StoreConfig>) -> Result<Result<Embedded, Failure>, Failure> {
        let cluster_id = match storage::load(&self.controller_data) {
            Ok(formatted) => formatted.cluster_id,
            Err(error) if self.is_backup => return Ok(Err(failed("controller", &error))),
            Err(_) => {
                let cluster_id = random_uuid();
                self.format(&cluster_id)?;
                cluster_id
            }
        };
        let (config, _) = ControllerConfig::from_properties(&self.controller)
            .map_err(|error| failed("controller", &error))?;
        let controller = match ControllerServer::start(config).await {
            Err(error @ ControllerError::Open(_)) => return Ok(Err(failed("controller", &error))),
            other => other.map_err(|error| failed("controller", &error))?,
        };

        let (mut config, _) =
            BrokerConfig::from_properties(&self.broker).map_err(|error| failed("broker", &error))?;
        config.remote_store = store.or(config.remote_store);
        let start = if self.is_backup { BrokerServer::start_for_backup } else { BrokerServer::start };
        let broker = match start(config).await {
            Err(
                error @ (BrokerError::Storage(_) | BrokerError::Logs(_) | BrokerError::NoDirectoryLeft(_)),
            ) => {
                controller.shutdown().await;
                return Ok(Err(failed("broker", &error)));
            }
            other => other.map_err(|error| failed("broker", &error))?,
        };
        let [bootstrap, bootstrap_controller] =
            [self.ports.broker, self.ports.controller].map(|port| format!("{HOST}:{port}"));
        Ok(Ok(Embedded { cluster_id, bootstrap, bootstrap_controller, data: self.data, controller, broker }))
    }
}

impl Embedded {
    pub async fn start(
        directory: &Path,
        ports: Ports,
        settings: &[(String, String)],
    ) -> Result<Embedded, Failure> {
        Box::pin(Setup::new(directory, ports, settings)?.start(None)).await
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

fn make_directory(path: &Path) -> Result<(), Failure> {
    std::fs::create_dir_all(path).map_err(|error| unusable_directory(path, error))
}

pub fn unusable_directory(path: &Path, error: std::io::Error) -> Failure {
    Failure::refused(format!(
        "cannot keep data in {}: {}. Give a writable place with --directory. In a container, mount a volume there",
        path.display(),
        common::process_user::named_in(error)
    ))
}

fn failed(what: &str, error: &dyn std::fmt::Display) -> Failure {
    Failure::refused(format!("{what}: {error}"))
}

fn format(directory: &Path, cluster_id: &str, node_id: i32) -> Result<(), Failure> {
    make_directory(directory)?;
    storage::format(&[directory.to_path_buf()], cluster_id, node_id, false)
        .map_err(|error| failed("storage", &error))?;
    Ok(())
}
