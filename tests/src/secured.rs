//! Secured clusters, ours and Kafka's, from the same properties.
//!
//! Each broker has four listeners, which are named like their protocols. The SSL listener requires a certificate, and
//! the common name is the user. The SASL listeners know PLAIN and both kinds of SCRAM.

mod access;
pub mod mirror;
pub mod on_call;
pub mod storm;
pub mod tls;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::time::Duration;

use anyhow::{Context, Result};
pub use common::config::SecurityProtocol as Protocol;
use common::security::authority::Holder;
use common::security::node_name::NodeName;

pub use self::access::{Access, ClientSettings, dialer_of, jaas, password};
use crate::client::Client;
use crate::cluster::{BROKER_PORT, Cluster, ClusterSpec};
use crate::kafka::{self, RealKafka};
use crate::{ports, process};

const BROKER_USER: &str = "broker";
pub const USERS: [&str; 4] = ["admin", "alice", "bob", BROKER_USER];
const SCRAM: [&str; 2] = ["SCRAM-SHA-256", "SCRAM-SHA-512"];
const SECURED: [Protocol; 3] = [Protocol::Ssl, Protocol::SaslPlaintext, Protocol::SaslSsl];
const MASTER_KEYS: &str = "secret.keys.file";
/// As a value: the key is left out.
const ABSENT: &str = "-";
const KAFKA_VERSION: &str = "4.4.0";
const START_LIMIT: Duration = Duration::from_secs(60);

type Lines = BTreeMap<String, String>;

#[derive(Clone, Debug)]
pub struct SecuredSpec {
    pub cluster: ClusterSpec,
    properties: Lines,
    authorizer: bool,
    quorum_tls: bool,
    between_brokers: Protocol,
}

impl SecuredSpec {
    pub fn new(controllers: i32, brokers: i32) -> SecuredSpec {
        SecuredSpec {
            // These tests wait for no dead broker. So a busy machine must neither fence a broker nor move a leader.
            cluster: ClusterSpec::new(controllers, brokers)
                .with("broker.session.timeout.ms", "20000")
                .with("replica.lag.time.max.ms", "20000"),
            properties: Lines::new(),
            authorizer: false,
            quorum_tls: false,
            between_brokers: Protocol::SaslPlaintext,
        }
    }

    /// For all nodes. The value `-` leaves the key out. `@HOST@`, `@NODE@` and `@KEYS@` (a directory) are replaced.
    pub fn with(mut self, key: &str, value: &str) -> SecuredSpec {
        self.properties.insert(key.to_owned(), value.to_owned());
        self
    }

    pub fn with_environment(self, name: &str, value: &str) -> SecuredSpec {
        SecuredSpec { cluster: self.cluster.with_environment(name, value), ..self }
    }

    /// `admin` and the brokers are super users. The controllers' Kafka listeners ask for a login by PLAIN.
    pub fn with_authorizer(self) -> SecuredSpec {
        SecuredSpec { authorizer: true, ..self }
    }

    pub fn with_quorum_tls(self) -> SecuredSpec {
        SecuredSpec { quorum_tls: true, ..self }
    }

    pub fn with_scram_users(self) -> SecuredSpec {
        let all = USERS.iter().flat_map(|user| SCRAM.map(|mechanism| (mechanism, user)));
        all.fold(self, |spec, (mechanism, user)| spec.with_scram_user(mechanism, user))
    }

    pub fn with_scram_user(mut self, mechanism: &str, user: &str) -> SecuredSpec {
        let credential = format!("{mechanism}=[name={user},password={}]", password(user));
        self.cluster.format_arguments.extend(["--add-scram".to_owned(), credential]);
        self
    }

    pub fn between_brokers(self, protocol: Protocol) -> SecuredSpec {
        SecuredSpec { between_brokers: protocol, ..self }
    }

    /// The lines of every node, Kafka's and ours.
    fn shared_lines(&self) -> Lines {
        let controller = if self.authorizer { Protocol::SaslPlaintext } else { Protocol::Plaintext }.name();
        let secured = SECURED.map(|protocol| format!("{0}:{0}", protocol.name())).join(",");
        let protocols = format!("CONTROLLER:{controller},PLAINTEXT:PLAINTEXT,{secured}");
        let mut all = lines([
            ("listener.security.protocol.map", &protocols),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", "@KEYS@/server.pem"),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", "@KEYS@/ca.pem"),
            ("ssl.principal.mapping.rules", "RULE:^CN=([^,]*)$/$1/,DEFAULT"),
        ]);
        if self.authorizer {
            all.extend(lines([
                ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
                ("super.users", "User:admin;User:broker"),
            ]));
        }
        all
    }

    fn controller_lines(&self) -> Lines {
        if !self.authorizer {
            return Lines::new();
        }
        lines([
            ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.controller.plain.sasl.jaas.config", &plain_users()),
        ])
    }

    fn broker_lines(&self, listeners: &str) -> Lines {
        let mut all = lines([
            ("listeners", listeners),
            ("inter.broker.listener.name", self.between_brokers.name()),
            ("listener.name.ssl.ssl.client.auth", "required"),
            ("sasl.enabled.mechanisms", &format!("PLAIN,{}", SCRAM.join(","))),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ]);
        for listener in ["sasl_plaintext", "sasl_ssl"] {
            let key =
                |name: &str| format!("listener.name.{listener}.{}.sasl.jaas.config", name.to_lowercase());
            all.insert(key("PLAIN"), plain_users());
            all.extend(SCRAM.map(|name| (key(name), jaas(name, BROKER_USER, &password(BROKER_USER)))));
        }
        all
    }

    /// The shared lines, then `own`, then the test's lines. Only `@NODE@` is still to be replaced.
    fn all_lines(&self, own: Lines, access: &Access) -> Lines {
        let mut all = self.shared_lines();
        all.extend(own.into_iter().chain(self.properties.clone()));
        all.retain(|_, value| value != ABSENT);
        let keys = access.path("").display().to_string();
        for value in all.values_mut() {
            *value = value.replace("@KEYS@", keys.trim_end_matches('/')).replace("@HOST@", access.host());
        }
        all
    }
}

fn lines<const N: usize>(pairs: [(&str, &str); N]) -> Lines {
    pairs.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn plain_users() -> String {
    let users = USERS.map(|user| format!(" user_{user}=\"{}\"", password(user))).concat();
    jaas("PLAIN", BROKER_USER, &password(BROKER_USER)).replace(';', &format!("{users};"))
}

fn listeners(access: &Access, plaintext: &str) -> String {
    let listener =
        |protocol: Protocol| format!("{}://{}", protocol.name(), access.secured_address(protocol, "@NODE@"));
    format!("PLAINTEXT://{plaintext},{}", SECURED.map(listener).join(","))
}

/// A cluster of our daemons. `cluster` knows only the PLAINTEXT listeners.
pub struct Secured {
    pub cluster: Cluster,
    pub access: Access,
}

impl Secured {
    /// All brokers serve.
    pub async fn start(spec: SecuredSpec) -> Result<Secured> {
        let mut secured = Secured::format(spec)?;
        secured.launch().await?;
        Ok(secured)
    }

    /// No node runs yet.
    pub fn format(spec: SecuredSpec) -> Result<Secured> {
        let host = spec.cluster.host.clone().unwrap_or_else(ports::cluster_host);
        let mut plain = spec.cluster.clone().at(&host);
        let access = Access::new(host, plain.brokers, BROKER_PORT)?;
        // `storage format` needs only the master key. The nodes' certificates need the cluster id, so they come later.
        let mut first = spec.all_lines(lines([(MASTER_KEYS, "@KEYS@/master.keys")]), &access);
        plain.properties.extend(first.remove_entry(MASTER_KEYS));
        let cluster = Cluster::format(plain)?;
        let brokers = cluster.brokers();
        for id in [cluster.controllers(), brokers.clone()].concat() {
            let (name, mut own) = match brokers.contains(&id) {
                true => (
                    NodeName::Broker(id),
                    spec.broker_lines(&listeners(&access, &cluster.broker_address(id))),
                ),
                false => (NodeName::Controller(id), spec.controller_lines()),
            };
            access.issue(
                &format!("quorum-{id}.pem"),
                &Holder::node(cluster.cluster_id(), name, &[access.host()]),
            )?;
            if spec.quorum_tls {
                own.extend(lines([
                    ("quorum.ssl.keystore.location", "@KEYS@/quorum-@NODE@.pem"),
                    ("quorum.ssl.truststore.location", "@KEYS@/ca.pem"),
                ]));
            }
            for (key, value) in spec.all_lines(own, &access) {
                cluster.set_properties(id, &[(&key, &value.replace("@NODE@", &id.to_string()))])?;
            }
        }
        Ok(Secured { cluster, access })
    }

    /// Starts all nodes, and waits until each broker knows all brokers.
    pub async fn launch(&mut self) -> Result<()> {
        let brokers = self.cluster.brokers();
        let nodes = [self.cluster.controllers(), brokers.clone()].concat();
        nodes.iter().try_for_each(|id| self.cluster.start_node(*id))?;
        let deadline = tokio::time::Instant::now() + START_LIMIT;
        for id in &brokers {
            let mut client = Client::new(&self.cluster.broker_address(*id));
            while let Err(error) = client.await_brokers(brokers.len(), Duration::from_millis(500)).await {
                if tokio::time::Instant::now() > deadline
                    || !nodes.iter().all(|id| self.cluster.is_running(*id))
                {
                    let said = |id: &i32| format!("\n{id}: {}", process::last_lines(&self.cluster.log(*id)));
                    let logs: String = nodes.iter().map(said).collect();
                    return Err(error).context(format!("start of a secured cluster; logs:{logs}"));
                }
            }
        }
        Ok(())
    }
}

impl Deref for Secured {
    type Target = Access;

    fn deref(&self) -> &Access {
        &self.access
    }
}

/// A real Kafka. Each broker is a controller too, whatever number of controllers the spec names.
pub struct SecuredKafka {
    pub kafka: RealKafka,
    pub access: Access,
}

impl SecuredKafka {
    pub async fn start(spec: SecuredSpec) -> Result<SecuredKafka> {
        SecuredKafka::start_version(KAFKA_VERSION, spec).await
    }

    pub async fn start_version(version: &str, spec: SecuredSpec) -> Result<SecuredKafka> {
        let host = spec.cluster.host.clone().unwrap_or_else(ports::cluster_host);
        let access = Access::new(host, spec.cluster.brokers, kafka::PORT)?;
        let of_broker = listeners(&access, "@HOST@:@PORT@");
        let listeners = format!("{of_broker},CONTROLLER://@HOST@:@CONTROLLER_PORT@");
        // Kafka 3.6 refuses to advertise the listener of a controller.
        let advertised = if version.starts_with("3.6") { &of_broker } else { &listeners };
        let mut own = spec.broker_lines(&listeners);
        own.extend(spec.controller_lines());
        own.extend(lines([
            ("advertised.listeners", advertised),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
        ]));
        let properties = spec.all_lines(own, &access);
        let cluster = ClusterSpec { properties, ..spec.cluster }.at(access.host());
        Ok(SecuredKafka { kafka: RealKafka::start_as(version, &cluster).await?, access })
    }
}

impl Deref for SecuredKafka {
    type Target = Access;

    fn deref(&self) -> &Access {
        &self.access
    }
}
