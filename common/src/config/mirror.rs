//! The configuration of a mirror, which copies topics from another cluster, its *source*. It arrives over the wire
//! (rules.md#client-configuration). So a key that is not on the list is refused, and so is every value that would make
//! this process read a file, load a class or resolve a variable. A *copy* is a topic that a mirror fills, and a *login*
//! is how the mirror authenticates. A secret is *sealed* (encrypted) in the metadata, and *open* once it is decrypted.

use std::collections::BTreeMap;

use super::definition::{ConfigDef, ValueType, split_list, trimmed, types};
use super::error::{ConfigError, nearest_key};
use super::listener::HostPort;
use super::reader::find;
use super::topic::MIRROR_NAME;
use crate::expression::{
    Alternative, Expression, ExpressionError, PROGRAM_BYTES, check_classes, split_expressions,
};
use crate::metadata::MetadataImage;
use crate::metadata::record::ConfigResourceType;

mod compiled;
mod secrets;

pub use secrets::{
    ROUTE, check_redirection, check_secrets, client_properties, has_login_secret, redirecting_key,
    security_warning,
};

pub mod acls;
pub mod deleted_topics;
pub mod failback;
pub mod issued;
pub mod login;
pub mod own_retention;
pub mod purpose;
pub mod quotas;
pub mod settings;
pub mod start;
pub mod synchronous;
pub mod topics;
pub mod users;

/// The longest value, except for the trusted certificates.
pub const MAX_VALUE_BYTES: usize = 64 << 10;
/// More than twice the CAs of a JDK, and half of what all configs of a mirror may have. Certificates get no seal.
const MAX_TRUSTED_BYTES: usize = 512 << 10;
const MAX_BOOTSTRAP_SERVERS: usize = 64;

const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
const TRUSTED: &str = "ssl.truststore.certificates";
pub const GROUPS_EXCLUDE: &str = "mirror.groups.exclude";
pub const GROUPS_INCLUDE: &str = "mirror.groups.include";
pub const GROUPS_WAIT_EXCLUDE: &str = "mirror.groups.wait.exclude";
pub const TOPIC_PROPERTIES_EXCLUDE: &str = "mirror.topic.properties.exclude";
const LISTS_OF_EXPRESSIONS: &[&str] = &[
    acls::CHECK_EXCLUDE,
    own_retention::TOPICS,
    settings::EXCLUDE,
    start::EXEMPT_TOPICS,
    TOPIC_PROPERTIES_EXCLUDE,
    GROUPS_INCLUDE,
    GROUPS_EXCLUDE,
    GROUPS_WAIT_EXCLUDE,
    topics::INCLUDE,
    topics::EXCLUDE,
    synchronous::TOPICS,
    users::EXCLUDE,
    users::INCLUDE,
];

/// All keys that a mirror can have.
pub static MIRROR_CONFIGS: &[ConfigDef] = &[
    ConfigDef::new(
        BOOTSTRAP_SERVERS,
        ValueType::List,
        None,
        "Brokers of the source cluster to start from, as host:port.",
    ),
    acls::CHECK_EXCLUDE_KEY,
    acls::INCLUDE_KEY,
    acls::SOURCE_ALLOWS_EVERYONE_KEY,
    acls::SOURCE_SUPER_USERS_KEY,
    acls::DELETE_DELAY_KEY,
    deleted_topics::RETENTION_KEY,
    failback::TRUNCATION_ENABLE_KEY,
    ConfigDef::new(
        "mirror.fetch.backoff.ms",
        types::NATURAL_INT,
        Some("1000"),
        "Pause of a mirror fetcher after an error.",
    ),
    ConfigDef::new(
        "mirror.fetch.max.bytes",
        types::POSITIVE_INT,
        Some("67108864"),
        "Most bytes of one partition in a fetch from the source. A fetcher begins with 1 MiB, and asks for more \
         where a distant source makes it worth while. A larger first batch is taken all the same.",
    ),
    ConfigDef::new(
        "mirror.fetch.min.bytes",
        types::NATURAL_INT,
        Some("1"),
        "Bytes that a fetch from the source waits for.",
    ),
    ConfigDef::new(
        "mirror.fetch.response.max.bytes",
        types::POSITIVE_INT,
        Some("67108864"),
        "Most bytes of a whole answer of the source. A fetcher begins with 10 MiB.",
    ),
    ConfigDef::new(
        "mirror.fetch.wait.max.ms",
        types::int_range(0, 60_000),
        Some("500"),
        "How long a fetch from the source waits for data.",
    ),
    ConfigDef::new(
        GROUPS_EXCLUDE,
        ValueType::List,
        Some(""),
        "Groups whose offsets are not copied: regular expressions that must match a whole group id.",
    ),
    ConfigDef::new(
        "mirror.groups.idle.ms",
        types::NATURAL_INT,
        Some("300000"),
        "After a client has used a group here, the mirror leaves the group's offsets alone for so long.",
    ),
    ConfigDef::new(
        GROUPS_INCLUDE,
        ValueType::List,
        Some(".*"),
        "Groups whose offsets are copied: regular expressions that must match a whole group id. Empty means none.",
    ),
    ConfigDef::new(
        "mirror.groups.sync.interval.ms",
        types::int_from(50),
        Some("1000"),
        "Greatest age of the copied group offsets, while the rounds are full and keep their pace. Each round begins \
         early, so that it ends within this time.",
    ),
    ConfigDef::new(
        GROUPS_WAIT_EXCLUDE,
        ValueType::List,
        Some(""),
        "Topics for which group offsets do not wait: regular expressions that must match a whole name. A failover \
         can lose results in these topics whose input counts as read.",
    ),
    ConfigDef::new(
        "mirror.groups.wait.max.ms",
        types::NATURAL_INT,
        Some("300000"),
        "Group offsets wait until the records before them are copied. They do not wait for a partition that lags \
         longer than this.",
    ),
    own_retention::TOPICS_KEY,
    purpose::PURPOSE_KEY,
    quotas::INCLUDE_KEY,
    settings::EXCLUDE_KEY,
    start::EXEMPT_TOPICS_KEY,
    start::OFFSET_KEY,
    start::SKIP_OLD_FORMAT_KEY,
    synchronous::MODE_KEY,
    synchronous::TIMEOUT_KEY,
    synchronous::TOPICS_KEY,
    synchronous::AUTOMATIC_FAILOVER_KEY,
    ConfigDef::new(
        TOPIC_PROPERTIES_EXCLUDE,
        ValueType::List,
        Some(
            "follower.replication.throttled.replicas,leader.replication.throttled.replicas,\
             message.timestamp.difference.max.ms,log.message.timestamp.before.max.ms,\
             log.message.timestamp.after.max.ms,message.timestamp.type,unclean.leader.election.enable,\
             min.insync.replicas,mirror.name",
        ),
        "Topic keys that are not copied: regular expressions that must match a whole key.",
    ),
    topics::EXCLUDE_KEY,
    topics::INCLUDE_KEY,
    users::EXCLUDE_KEY,
    users::INCLUDE_KEY,
    ConfigDef::new(
        "request.timeout.ms",
        types::int_from(1),
        Some("30000"),
        "How long an answer of the source is waited for.",
    ),
    issued::CLIENT_HANDLER_KEY,
    ConfigDef::new("sasl.jaas.config", ValueType::Password, None, "The login module with its options."),
    issued::SERVICE_NAME_KEY,
    issued::LOGIN_HANDLER_KEY,
    ConfigDef::new(
        "sasl.mechanism",
        ValueType::OneOf(issued::MECHANISMS),
        None,
        "SASL mechanism towards the source.",
    ),
    issued::CLIENT_ID_KEY,
    issued::CLIENT_SECRET_KEY,
    issued::URLENCODE_KEY,
    issued::RETRIEVER_KEY,
    issued::SCOPE_KEY,
    issued::TOKEN_URL_KEY,
    ConfigDef::new(
        "security.protocol",
        ValueType::OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]),
        Some("PLAINTEXT"),
        "Security protocol towards the source.",
    ),
    ConfigDef::new(
        "socket.connection.setup.timeout.ms",
        types::POSITIVE_LONG,
        Some("10000"),
        "How long a connection to the source may take.",
    ),
    ConfigDef::new(
        "ssl.cipher.suites",
        ValueType::List,
        None,
        "Cipher suites, by Java's names. Empty means all.",
    ),
    ConfigDef::new(
        "ssl.enabled.protocols",
        ValueType::ListOf(&["TLSv1.2", "TLSv1.3"]),
        Some("TLSv1.2,TLSv1.3"),
        "Versions of TLS towards the source.",
    ),
    ConfigDef::new(
        "ssl.endpoint.identification.algorithm",
        ValueType::OneOf(&["https", ""]),
        Some("https"),
        "Whether the host name must be that of the certificate; empty means not.",
    ),
    ConfigDef::new("ssl.key.password", ValueType::Password, None, "Password of the private key."),
    ConfigDef::new(
        "ssl.keystore.certificate.chain",
        ValueType::Password,
        None,
        "Own certificate and its chain, in PEM.",
    ),
    ConfigDef::new("ssl.keystore.key", ValueType::Password, None, "Private key, in PEM."),
    ConfigDef::new("ssl.keystore.type", ValueType::OneOf(&["PEM"]), Some("PEM"), "Format of the key."),
    ConfigDef::new(
        "ssl.protocol",
        ValueType::OneOf(&["TLS", "TLSv1.2", "TLSv1.3"]),
        Some("TLSv1.3"),
        "Has no effect: ssl.enabled.protocols chooses the versions.",
    ),
    ConfigDef::new(
        "ssl.truststore.certificates",
        ValueType::Password,
        None,
        "Certificates of trusted authorities, in PEM.",
    ),
    ConfigDef::new(
        "ssl.truststore.type",
        ValueType::OneOf(&["PEM"]),
        Some("PEM"),
        "Format of the certificates.",
    ),
];

/// The values of a mirror, typed.
#[derive(Clone, Debug)]
pub struct MirrorConfig {
    pub bootstrap_servers: Vec<HostPort>,
    pub request_timeout_ms: i32,
    pub connection_setup_timeout_ms: i64,
    pub fetch_backoff_ms: i32,
    pub fetch_max_bytes: i32,
    pub fetch_min_bytes: i32,
    pub fetch_response_max_bytes: i32,
    pub fetch_wait_max_ms: i32,
    pub topic_properties_exclude: TopicPropertiesExclude,
    pub groups: MirrorGroups,
}

/// Which keys of a topic are not copied from the source.
#[derive(Clone, Debug)]
pub struct TopicPropertiesExclude(Patterns);

impl TopicPropertiesExclude {
    /// `mirror.name` is excluded whatever the list says. So is the throttle, which names brokers of this cluster, and
    /// so are the keys of the tier.
    pub fn is_excluded(&self, key: &str) -> bool {
        key == MIRROR_NAME
            || key == super::topic::MIRROR_THROTTLED_REPLICAS
            || super::tiering::belongs_to_site(key)
            || self.0.is_match(key)
    }
}

/// The configs of a mirror that choose what it copies. A new value replaces the whole list.
pub fn lists() -> impl Iterator<Item = &'static ConfigDef> {
    MIRROR_CONFIGS.iter().filter(|def| def.value_type == ValueType::List && def.name.starts_with("mirror."))
}

/// The value of a list with further regular expressions. `set` is `None` while the list has its default.
pub fn extended_list(key: &str, set: Option<&str>, more: &[String]) -> String {
    let present = set.or_else(|| mirror_config_def(key)?.default).unwrap_or_default();
    let mut items = Vec::from_iter(split_expressions(present));
    for item in more {
        if !items.contains(&item.as_str()) {
            items.push(item);
        }
    }
    items.join(",")
}

/// The obstacle that a broker tells of a mirror that copies no group.
pub const COPIES_NO_GROUPS: &str = "mirror.groups.include is empty";

/// Which group offsets a mirror copies, and when (applications.md#group-offsets).
#[derive(Clone, Debug)]
pub struct MirrorGroups {
    include: Patterns,
    exclude: Patterns,
    wait_exclude: Patterns,
    pub idle_ms: i64,
    pub sync_interval_ms: i32,
    pub wait_max_ms: i64,
}

impl MirrorGroups {
    /// Reads only the keys of groups, so it needs no secret of the source.
    pub fn from_values(values: &BTreeMap<String, String>) -> Result<MirrorGroups, ConfigError> {
        let int = |key: &str| number::<i32>(key, value_or_default(values, key));
        let patterns = |key: &str| Patterns::parse(key, value_or_default(values, key));
        Ok(MirrorGroups {
            include: patterns(GROUPS_INCLUDE)?,
            exclude: patterns(GROUPS_EXCLUDE)?,
            wait_exclude: patterns(GROUPS_WAIT_EXCLUDE)?,
            idle_ms: int("mirror.groups.idle.ms")?.into(),
            sync_interval_ms: int("mirror.groups.sync.interval.ms")?,
            wait_max_ms: int("mirror.groups.wait.max.ms")?.into(),
        })
    }

    pub fn is_chosen(&self, group: &str) -> bool {
        self.include.is_match(group) && !self.exclude.is_match(group)
    }

    pub fn waits_for(&self, topic: &str) -> bool {
        !self.wait_exclude.is_match(topic)
    }

    pub fn waits_for_all_topics(&self) -> bool {
        self.wait_exclude.0.is_none()
    }

    /// An empty `mirror.groups.include` turns the copying off.
    pub fn is_off(&self) -> bool {
        self.include.0.is_none()
    }
}

/// As `MirrorGroups::is_off`, for a caller that cannot open the mirror's secrets.
pub fn copies_no_groups(image: &MetadataImage, mirror: &str) -> bool {
    let values = image.config(ConfigResourceType::Mirror, mirror);
    values
        .and_then(|values| values.get(GROUPS_INCLUDE))
        .is_some_and(|value| split_list(value).next().is_none())
}

/// A list of regular expressions, each of which has to match a whole name. `None`: the list is empty.
#[derive(Clone, Debug)]
struct Patterns(Option<Expression>);

impl Patterns {
    fn parse(key: &str, value: &str) -> Result<Patterns, ConfigError> {
        let invalid = |item: &str, reason: ExpressionError| {
            ConfigError::invalid(key, item, format!("allowed are regular expressions: {reason}"))
        };
        check_classes(value).map_err(|reason| invalid(value, reason))?;
        let mut alternatives = Vec::new();
        for item in split_expressions(value) {
            alternatives.push(Alternative::new(item).map_err(|reason| invalid(item, reason))?);
        }
        if alternatives.is_empty() {
            return Ok(Patterns(None));
        }
        let whole = Expression::any_of(&alternatives, PROGRAM_BYTES);
        Ok(Patterns(Some(whole.map_err(|reason| invalid(value, reason))?)))
    }

    fn is_match(&self, name: &str) -> bool {
        self.0.as_ref().is_some_and(|pattern| pattern.is_match(name))
    }
}

impl MirrorConfig {
    /// Reads the values that the metadata log holds for a mirror.
    pub fn from_values(values: &BTreeMap<String, String>) -> Result<MirrorConfig, ConfigError> {
        validate_mirror_configs(values)?;
        let value = |key: &str| value_or_default(values, key);
        let int = |key: &str| number::<i32>(key, value(key));
        let patterns = |key: &str| Patterns::parse(key, value(key));
        Ok(MirrorConfig {
            bootstrap_servers: bootstrap_servers(value(BOOTSTRAP_SERVERS))?,
            request_timeout_ms: int("request.timeout.ms")?,
            connection_setup_timeout_ms: number(
                "socket.connection.setup.timeout.ms",
                value("socket.connection.setup.timeout.ms"),
            )?,
            fetch_backoff_ms: int("mirror.fetch.backoff.ms")?,
            fetch_max_bytes: int("mirror.fetch.max.bytes")?,
            fetch_min_bytes: int("mirror.fetch.min.bytes")?,
            fetch_response_max_bytes: int("mirror.fetch.response.max.bytes")?,
            fetch_wait_max_ms: int("mirror.fetch.wait.max.ms")?,
            topic_properties_exclude: TopicPropertiesExclude(patterns(TOPIC_PROPERTIES_EXCLUDE)?),
            groups: MirrorGroups::from_values(values)?,
        })
    }
}

fn value_or_default<'a>(values: &'a BTreeMap<String, String>, key: &str) -> &'a str {
    match values.get(key) {
        Some(value) => value.trim(),
        None => find(MIRROR_CONFIGS, key).and_then(|def| def.default).unwrap_or_default(),
    }
}

fn number<N: std::str::FromStr>(key: &str, value: &str) -> Result<N, ConfigError> {
    value.parse().map_err(|_| ConfigError::invalid(key, value, "allowed is a number"))
}

pub fn mirror_config_def(key: &str) -> Option<&'static ConfigDef> {
    find(MIRROR_CONFIGS, key)
}

/// The items of a list, for a key of any kind of resource.
pub fn list_items<'a>(key: &str, value: &'a str) -> Vec<&'a str> {
    match key {
        _ if LISTS_OF_EXPRESSIONS.contains(&key) => split_expressions(value).collect(),
        acls::INCLUDE => crate::security::acl::Include::items(value),
        quotas::INCLUDE => split_expressions(value).collect(),
        _ => split_list(value).collect(),
    }
}

/// The check of this value compiles at most as much as so many regular expressions of the largest size.
pub fn programs_to_compile(key: &str, value: &str) -> usize {
    match key {
        // The check refuses these values before it compiles.
        _ if value.len() > MAX_VALUE_BYTES => 0,
        _ if LISTS_OF_EXPRESSIONS.contains(&key) => 1,
        acls::INCLUDE => crate::security::acl::Include::programs_to_compile(value),
        quotas::INCLUDE => 2,
        _ => 0,
    }
}

/// Whether a mirror may have this value.
pub fn validate_mirror_config(key: &str, value: &str) -> Result<(), ConfigError> {
    let def = find(MIRROR_CONFIGS, key).ok_or_else(|| ConfigError::Unknown {
        key: key.chars().take(256).collect(),
        nearest: nearest_key(key, MIRROR_CONFIGS.iter().map(|def| def.name)),
    })?;
    super::definition::check_no_unsealed_key(key, value)?;
    let refused = |allowed: &str| {
        let shown = if def.sensitive { "[hidden]".to_owned() } else { value.chars().take(256).collect() };
        Err(ConfigError::Invalid { key: key.to_owned(), value: shown, allowed: allowed.to_owned() })
    };
    let most_bytes = if key == TRUSTED { MAX_TRUSTED_BYTES } else { MAX_VALUE_BYTES };
    if value.len() > most_bytes {
        return refused(&format!("a mirror holds at most {most_bytes} bytes of it"));
    }
    if value.contains("${") {
        return refused("variables are not resolved and not allowed");
    }
    let plain = trimmed(def.value_type, value);
    if let Some(checked) = issued::check_url(key, plain) {
        return checked;
    }
    if !def.sensitive && (plain.contains("://") || plain.starts_with('/') || plain.starts_with("file:")) {
        return refused("a path or a URL is not allowed");
    }
    def.validate(value)?;
    match key {
        BOOTSTRAP_SERVERS => bootstrap_servers(plain).map(drop),
        acls::INCLUDE => acls::include(plain).map(drop),
        acls::SOURCE_SUPER_USERS => acls::parse_super_users(plain).map(drop),
        quotas::INCLUDE => quotas::QuotaFilter::parse(plain).map(drop),
        start::START_OFFSET | start::SKIP_OLD_FORMAT => start::validate(key, plain),
        _ if LISTS_OF_EXPRESSIONS.contains(&key) => Patterns::parse(key, plain).map(drop),
        "sasl.jaas.config" => issued::check_jaas(value).or_else(refused),
        "ssl.truststore.certificates" | "ssl.keystore.certificate.chain" | "ssl.keystore.key"
            if !value.trim_start().starts_with("-----BEGIN ") =>
        {
            refused("allowed is PEM, inline")
        }
        _ => Ok(()),
    }
}

/// Checks all values of a mirror together: at its creation, and after a change.
pub fn validate_mirror_configs(values: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    for (key, value) in values {
        validate_mirror_config(key, value)?;
    }
    users::require_tls(values)?;
    if values.contains_key(BOOTSTRAP_SERVERS) {
        check_secrets(values)
    } else {
        Err(ConfigError::Missing {
            key: BOOTSTRAP_SERVERS.to_owned(),
            allowed: "it must be a list of host:port".to_owned(),
        })
    }
}

fn bootstrap_servers(value: &str) -> Result<Vec<HostPort>, ConfigError> {
    let invalid = |item: &str, allowed: &str| ConfigError::invalid(BOOTSTRAP_SERVERS, item, allowed);
    let servers = split_list(value)
        .map(|item| match item.parse::<HostPort>() {
            Ok(address) if !address.host.is_empty() && address.port != 0 => Ok(address),
            _ => Err(invalid(item, "allowed is a list of host:port")),
        })
        .collect::<Result<Vec<HostPort>, ConfigError>>()?;
    if servers.is_empty() || servers.len() > MAX_BOOTSTRAP_SERVERS {
        return Err(invalid(value, "allowed is a list of 1 to 64 host:port"));
    }
    Ok(servers)
}

#[cfg(test)]
mod tests;
