//! PURE: the keys of each node's properties file, and of the administrator's client file.

use cli_support::toml_file::config_text;
use common::config::security::reserved;
use common::config::{HostPort, Properties, remote_store};
use common::security::node_name::NodeName;

use super::authentication::Contents;
use super::file::{Bucket, Purpose, Standby};
use super::folder::ADMIN;
use super::nodes::{self, MOST_BROKERS, Node, Role};

pub const SUPER_USERS: &str = "super.users";
pub const VOTERS: &str = "controller.quorum.voters";
pub const REPLICAS: &str = "default.replication.factor";
pub const MIN_IN_SYNC: &str = "min.insync.replicas";
pub const STOP_WAIT: &str = "controlled.shutdown.wait.ms";
/// All nodes must agree on these keys, so the controllers take them from `[broker]`.
pub const SHARED: [&str; 4] = [SUPER_USERS, "allow.everyone.if.no.acl.found", REPLICAS, MIN_IN_SYNC];
/// These keys fit only the real machines. A trial ignores them, and the chart has values of its own.
pub const OF_MACHINE: [&str; 7] = [
    "log.dirs",
    "log.dir",
    "metadata.log.dir",
    "mirror.salvage.dir",
    "metrics.listener",
    "admin.listener",
    STOP_WAIT,
];

/// The directories of a node, on the machine that runs it.
pub struct Places<'a> {
    pub config: &'a str,
    pub data: &'a str,
}

pub const PACKAGE: Places<'static> = Places { config: "/etc/kagami", data: "/var/lib/kagami" };

/// All keys but the buckets' credentials and CAs.
pub fn of_node(
    standby: &Standby,
    nodes: &[Node],
    node: &Node,
    places: &Places<'_>,
    contents: &Contents,
) -> Properties {
    let mut keys = Properties::from_iter([
        ("node.id", node.id.to_string()),
        ("log.dirs", format!("{}/{}", places.data, node.role.name())),
        ("secret.keys.file", format!("{}/master.keys", places.config)),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer".to_owned()),
        ("sasl.enabled.mechanisms", MECHANISMS.to_owned()),
    ]);
    for prefix in ["ssl", "quorum.ssl"] {
        keys.set(
            format!("{prefix}.keystore.location"),
            format!("{}/{}.pem", places.config, node.role.name()),
        );
        keys.set(format!("{prefix}.truststore.location"), format!("{}/ca.pem", places.config));
    }
    if node.role == Role::Broker {
        keys.set("mirror.salvage.dir", format!("{}/salvage", places.data));
        if let Some(rack) = standby.nodes.as_ref().and_then(|machines| machines.racks.get(node.index())) {
            keys.set("broker.rack", rack);
        }
    }
    keys.overlay(listeners(node));
    keys.overlay(membership(nodes, node.role));
    keys.overlay(replication(nodes, node.role));
    if standby.bucket.is_some() {
        keys.set("remote.log.storage.system.enable", "true");
        if node.role == Role::Controller {
            keys.set("log.remote.storage.enable", "true");
        }
    }
    for (purpose, bucket) in standby.buckets().filter(|_| node.role == Role::Broker) {
        keys.overlay(store(purpose, bucket));
    }
    keys.overlay(chosen(standby, node.role));
    if node.role == Role::Broker {
        let added = &standby.authentication;
        keys.overlay(
            added.certificates.as_ref().map(|table| table.listener_keys(contents)).unwrap_or_default(),
        );
        let sasl = added.sasl_keys(contents, &keys, standby.listeners.with_sasl());
        keys.overlay(sasl.unwrap_or_default());
        keys.overlay(standby.listeners.keys());
    }
    // Unless the brokers are super users, the mirror copies no ACLs: a copied DENY could lock them out.
    // All possible brokers are listed, so that a new broker needs no restart of the others (ADR 164).
    let brokers = (1..=MOST_BROKERS).map(|id| format!("User:CN={}", NodeName::Broker(id.into())));
    keys.set(SUPER_USERS, Vec::from_iter(super_users(standby).into_iter().chain(brokers)).join(";"));
    keys
}

/// Imported users keep the mechanism that they have at Kafka.
const MECHANISMS: &str = "SCRAM-SHA-256,SCRAM-SHA-512";

/// The keys that the chart does not derive from its other values. The file's own keys win.
pub fn chosen(standby: &Standby, role: Role) -> Properties {
    let mut keys = Properties::new();
    if role == Role::Broker {
        keys.set("sasl.enabled.mechanisms", MECHANISMS);
        if has_outside_names(standby) {
            // The chart's Jobs, and the command in its pods, have a certificate of this name.
            let of_chart = if standby.kubernetes.is_some() { ";User:CN=admin" } else { "" };
            let of_nodes = "User:CN=broker-{id};User:CN=controller-{id}";
            keys.set(reserved::KEY, format!("User:{ADMIN};{of_nodes}{of_chart}"));
        }
    }
    match role {
        _ if standby.bucket.is_none() => {}
        Role::Broker => keys.set("log.local.retention.ms", "3600000"),
        Role::Controller => keys.set("remote.log.backup.compacted.enable", "true"),
    }
    let shared = standby.broker.iter().filter(|(key, _)| SHARED.contains(&key.as_str()));
    let own = shared.chain(standby.own_keys(role)).filter(|(key, _)| *key != SUPER_USERS);
    keys.overlay(own.filter_map(|(key, value)| Some((key, config_text(key, value).ok()?))).collect());
    keys
}

/// Whether a client can get its name elsewhere than from the standby's own SCRAM users.
fn has_outside_names(standby: &Standby) -> bool {
    let lists = standby.broker.iter().filter(|(key, _)| key.ends_with("sasl.enabled.mechanisms"));
    let mut mechanisms = lists.filter_map(|(key, list)| config_text(key, list).ok());
    !standby.authentication.is_empty()
        || mechanisms.any(|list| list.split(',').any(|name| !name.trim().starts_with("SCRAM-")))
}

/// Beside the brokers.
pub fn super_users(standby: &Standby) -> Vec<String> {
    let own = standby.broker.get(SUPER_USERS).and_then(|users| users.as_str()).unwrap_or_default();
    let own = own.split(';').map(str::trim).filter(|user| !user.is_empty()).map(str::to_owned);
    std::iter::once(format!("User:{ADMIN}")).chain(own).collect()
}

fn listeners(node: &Node) -> Properties {
    let (clients, peers) = (node.ports.clients, node.ports.nodes);
    let of_broker = |address: fn(&Node, u16) -> HostPort| {
        let further =
            node.ports.certificates.map(|port| ("CERTS", port)).into_iter().chain(node.ports.of_added());
        let further =
            String::from_iter(further.map(|(name, port)| format!(",{name}://{}", address(node, port))));
        let (peers, clients) = (address(node, peers), address(node, clients));
        format!("INTERNAL://{peers},CLIENTS://{clients}{further}")
    };
    let of_certificates = if node.ports.certificates.is_some() { ",CERTS:SSL" } else { "" };
    let of_added = String::from_iter(node.ports.of_added().map(|(name, _)| format!(",{name}:{name}")));
    let mut keys = match node.role {
        Role::Controller => Properties::from_iter([
            ("listeners", format!("CONTROLLER://{}", node.socket(clients))),
            ("listener.security.protocol.map", "CONTROLLER:SASL_SSL".to_owned()),
            ("quorum.listener", node.socket(peers).to_string()),
        ]),
        Role::Broker => Properties::from_iter([
            ("listeners", of_broker(Node::socket)),
            ("advertised.listeners", of_broker(Node::address)),
            (
                "listener.security.protocol.map",
                format!("INTERNAL:SSL,CLIENTS:SASL_SSL{of_certificates}{of_added}"),
            ),
            ("inter.broker.listener.name", "INTERNAL".to_owned()),
            ("listener.name.internal.ssl.client.auth", "required".to_owned()),
        ]),
    };
    keys.set("metrics.listener", node.socket(node.ports.metrics).to_string());
    if let Some(port) = node.ports.http {
        keys.set("admin.listener", node.socket(port).to_string());
    }
    keys
}

pub fn voters(nodes: &[Node]) -> String {
    nodes::each(nodes, Role::Controller, |node| format!("{}@{}", node.id, node.address(node.ports.nodes)))
        .join(",")
}

/// With these keys, the nodes can be installed in any order, and a machine can be replaced.
fn membership(nodes: &[Node], role: Role) -> Properties {
    let mut keys = Properties::from_iter([(VOTERS, voters(nodes))]);
    let [controllers, brokers] =
        Role::BOTH.map(|role| nodes::each(nodes, role, |node| node.host.to_lowercase()));
    if controllers.len() >= 3 && brokers.len() >= 3 {
        keys.set(STOP_WAIT, "600000");
    }
    if role == Role::Broker {
        keys.set("initial.broker.registration.timeout.ms", "-1");
        return keys;
    }
    keys.set("controller.quorum.auto.join.enable", "true");
    // On a shared machine, systemd starts the broker only once the controller is ready. Each would wait for the other.
    if !brokers.iter().any(|host| controllers.contains(host)) {
        let mut ids = nodes::each(nodes, Role::Broker, |node| node.id.to_string());
        // A further broker must not change the controllers' files. If it has metadata, its report still counts.
        ids.truncate(3);
        keys.set("controller.quorum.founding.brokers", ids.join(","));
    }
    keys
}

fn replication(nodes: &[Node], role: Role) -> Properties {
    let replicas = nodes.iter().filter(|node| node.role == Role::Broker).count().min(3);
    let mut keys = vec![(REPLICAS, replicas), (MIN_IN_SYNC, if replicas == 3 { 2 } else { 1 })];
    match role {
        _ if replicas == 3 => {}
        Role::Controller => keys
            .extend([("mirror.state.topic.replication.factor", replicas), ("mirror.state.topic.min.isr", 1)]),
        Role::Broker => keys.extend([
            ("offsets.topic.replication.factor", replicas),
            ("transaction.state.log.replication.factor", replicas),
            ("transaction.state.log.min.isr", 1),
            ("share.coordinator.state.topic.replication.factor", replicas),
            ("share.coordinator.state.topic.min.isr", 1),
        ]),
    }
    keys.into_iter().map(|(key, count)| (key, count.to_string())).collect()
}

fn store(purpose: Purpose, bucket: &Bucket) -> Properties {
    let keys = [
        (remote_store::URL, Some(bucket.url.as_str())),
        (remote_store::ENDPOINT, bucket.endpoint.as_deref()),
        (remote_store::REGION, bucket.region.as_deref()),
        (remote_store::MACHINE_IDENTITY, bucket.machine_identity.then_some("true")),
    ];
    keys.into_iter().filter_map(|(key, value)| Some((purpose.keys.spell(key), value?))).collect()
}

/// The file names no other file, so it works on any machine.
pub fn of_administrator(nodes: &[Node], ca: &str, password: &str) -> Properties {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule";
    Properties::from_iter([
        ("bootstrap.servers", nodes::bootstrap(nodes, Role::Broker).as_str()),
        ("security.protocol", "SASL_SSL"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", ca),
        ("sasl.mechanism", "SCRAM-SHA-512"),
        (
            "sasl.jaas.config",
            format!("{module} required username=\"{ADMIN}\" password=\"{password}\";").as_str(),
        ),
    ])
}
