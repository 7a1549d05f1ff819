//! The keys that brokers and controllers both have, with the same meaning.

use super::definition::{ConfigDef, ValueType, types};

pub(super) const ALTER_CONFIG_POLICY_CLASS_NAME: ConfigDef = ConfigDef::new(
    "alter.config.policy.class.name",
    ValueType::Class,
    None,
    "Policy that admits changes of configurations.",
)
.only("");
pub(super) const AUTO_CREATE_TOPICS_ENABLE: ConfigDef = ConfigDef::new(
    "auto.create.topics.enable",
    ValueType::Boolean,
    Some("true"),
    "Whether asking for a topic that is not there creates it.",
);
pub(super) const BROKER_ID: ConfigDef =
    ConfigDef::new("broker.id", types::ANY_INT, Some("-1"), "Older name of node.id.");
pub(super) const BROKER_SESSION_TIMEOUT_MS: ConfigDef = ConfigDef::new(
    "broker.session.timeout.ms",
    types::POSITIVE_INT,
    Some("9000"),
    "A broker that has not been heard of for this long is fenced.",
);
pub(super) const CLIENT_QUOTA_CALLBACK_CLASS: ConfigDef =
    ConfigDef::new("client.quota.callback.class", ValueType::Class, None, "Provider of client quotas.")
        .only("");
pub(super) const CONFIG_PROVIDERS: ConfigDef = ConfigDef::new(
    "config.providers",
    ValueType::List,
    Some(""),
    "Providers of values that stand outside the file.",
)
.cluster_wide()
.only("");
pub(super) const CONNECTIONS_MAX_IDLE_MS: ConfigDef = ConfigDef::new(
    "connections.max.idle.ms",
    types::ANY_LONG,
    Some("600000"),
    "A connection without traffic is closed after this.",
);
pub(super) const CONTROLLER_LISTENER_NAMES: ConfigDef = ConfigDef::new(
    "controller.listener.names",
    ValueType::List,
    None,
    "Names of the controllers' listeners.",
);
pub(super) const CONTROLLER_QUORUM_AUTO_JOIN_ENABLE: ConfigDef = ConfigDef::new(
    "controller.quorum.auto.join.enable",
    ValueType::Boolean,
    Some("false"),
    "Whether a controller with a new directory replaces the silent voter with its node id and address.",
);
pub(super) const CONTROLLER_QUORUM_VOTERS: ConfigDef = ConfigDef::new(
    "controller.quorum.voters",
    ValueType::List,
    Some(""),
    "The quorum: id@host:port of each controller.",
);
pub(super) const CREATE_TOPIC_POLICY_CLASS_NAME: ConfigDef =
    ConfigDef::new("create.topic.policy.class.name", ValueType::Class, None, "Policy that admits topics.")
        .only("");
pub(super) const DEFAULT_REPLICATION_FACTOR: ConfigDef = ConfigDef::new(
    "default.replication.factor",
    types::int_range(1, 32767),
    Some("1"),
    "Replicas of a topic created without a count. If the controllers do not set this key, a mirror topic gets as \
     many replicas as at its source.",
);
pub(super) const DELETE_TOPIC_ENABLE: ConfigDef =
    ConfigDef::new("delete.topic.enable", ValueType::Boolean, Some("true"), "Whether topics can be deleted.");
pub(super) const LISTENER_SECURITY_PROTOCOL_MAP: ConfigDef = ConfigDef::new(
    "listener.security.protocol.map",
    ValueType::String,
    Some("SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT"),
    "The security protocol of each listener name.",
)
.per_broker();
pub(super) const LOG_DIR: ConfigDef = ConfigDef::new(
    "log.dir",
    ValueType::List,
    Some("/tmp/kafka-logs"),
    "Data directory where log.dirs is not set.",
);
pub(super) const LOG_DIRS: ConfigDef = ConfigDef::new(
    "log.dirs",
    ValueType::List,
    None,
    "Data directories, each formatted before the first start.",
);
pub(super) const CONTROLLED_SHUTDOWN_WAIT_MS: ConfigDef = ConfigDef::new(
    "controlled.shutdown.wait.ms",
    types::int_from(0),
    Some("0"),
    "After SIGTERM, the node serves for up to this time, until its stop keeps min.insync.replicas and the majority of \
     the controllers. 0: it stops at once.",
);
pub(super) const METRICS_LISTENER: ConfigDef = ConfigDef::new(
    "metrics.listener",
    ValueType::String,
    None,
    "Where /metrics, /livez, /readyz and /insyncz are served over HTTP, as host:port. Absent means not at all.",
);
pub(super) const MIN_INSYNC_REPLICAS: ConfigDef = ConfigDef::new(
    "min.insync.replicas",
    types::POSITIVE_INT,
    Some("1"),
    "In-sync replicas that a write with acks=all needs.",
)
.cluster_wide();
pub(super) const NODE_ID: ConfigDef = ConfigDef::new(
    "node.id",
    types::NATURAL_INT,
    None,
    "Number of this node, unique over controllers and brokers.",
);
pub(super) const NUM_PARTITIONS: ConfigDef = ConfigDef::new(
    "num.partitions",
    types::POSITIVE_INT,
    Some("1"),
    "Partitions of a topic created without a count.",
);
pub(super) const PROCESS_ROLES: ConfigDef = ConfigDef::new(
    "process.roles",
    ValueType::ListOf(&["broker", "controller"]),
    None,
    "Roles of this process. Each daemon has one; the key is accepted for the sake of \
     Kafka files.",
);
pub(super) const QUEUED_MAX_REQUEST_BYTES: ConfigDef = ConfigDef::new(
    "queued.max.request.bytes",
    types::ANY_LONG,
    Some("-1"),
    "Memory for all requests that are being read or handled; -1 lets the broker choose.",
);
pub(super) const REMOTE_LOG_STORAGE_SYSTEM_ENABLE: ConfigDef = ConfigDef::new(
    "remote.log.storage.system.enable",
    ValueType::Boolean,
    Some("false"),
    "Whether topics may be tiered. Set it on all controllers and brokers.",
);
pub(super) const REQUEST_TIMEOUT_MS: ConfigDef = ConfigDef::new(
    "request.timeout.ms",
    types::POSITIVE_INT,
    Some("30000"),
    "How long this node waits for the answer to a request of its own.",
);
pub(super) const SOCKET_REQUEST_MAX_BYTES: ConfigDef = ConfigDef::new(
    "socket.request.max.bytes",
    types::POSITIVE_INT,
    Some("104857600"),
    "The largest request.",
);
pub(super) const TRANSACTION_TWO_PHASE_COMMIT_ENABLE: ConfigDef = ConfigDef::new(
    "transaction.two.phase.commit.enable",
    ValueType::Boolean,
    Some("false"),
    "Whether transactions may be prepared by an outside coordinator.",
)
.only("false");
pub(super) const UNCLEAN_LEADER_ELECTION_ENABLE: ConfigDef = ConfigDef::new(
    "unclean.leader.election.enable",
    ValueType::Boolean,
    Some("false"),
    "Whether a replica that is not in sync may lead when no other is left, at the \
     price of acknowledged records.",
)
.cluster_wide();
