//! The `ssl.*` keys of listeners.

use std::collections::BTreeMap;

use super::NodeFile;
use crate::config::definition::ValueType::{Boolean, List, OneOf, Password, String as Text};
use crate::config::definition::{ConfigDef, Dynamic, types};
use crate::config::reader::find;
use crate::config::{BrokerConfig, ConfigError, Warning};
use crate::security::tls::{ClientAuth, TlsSettings};
use crate::security::{LISTENER_PREFIX, Settings};

const TYPE: &str = "PEM, PKCS12 or JKS. The first bytes of a file decide.";

pub(super) const KEYS: &[ConfigDef] = &[
    ConfigDef::new(
        "ssl.allow.dn.changes",
        Boolean,
        Some("false"),
        "A new certificate may have another subject.",
    ),
    ConfigDef::new(
        "ssl.allow.san.changes",
        Boolean,
        Some("false"),
        "A new certificate may lack old host names.",
    ),
    ConfigDef::new(
        "ssl.cipher.suites",
        List,
        Some(""),
        "The allowed suites, by Java's names. Empty allows all.",
    ),
    ConfigDef::new(
        "ssl.client.auth",
        OneOf(&["required", "requested", "none"]),
        Some("none"),
        "Whether a listener asks clients for a certificate.",
    ),
    ConfigDef::new("ssl.enabled.protocols", List, Some("TLSv1.2,TLSv1.3"), "The allowed versions of TLS."),
    ConfigDef::new(
        "ssl.endpoint.identification.algorithm",
        Text,
        Some("https"),
        "If the value is empty, this node does not check the host names in the certificates of other nodes.",
    ),
    ConfigDef::new("ssl.key.password", Password, None, "Opens the private key.").per_broker(),
    ConfigDef::new("ssl.keystore.certificate.chain", Password, None, "The own certificates as PEM.")
        .per_broker(),
    ConfigDef::new("ssl.keystore.key", Password, None, "The private key as PEM.").per_broker(),
    ConfigDef::new(
        "ssl.keystore.key.location",
        Text,
        None,
        "A PEM file with the private key. ssl.keystore.location then holds only the certificates.",
    )
    .per_broker(),
    ConfigDef::new("ssl.keystore.location", Text, None, "The file with key and certificates.").per_broker(),
    ConfigDef::new("ssl.keystore.password", Password, None, "Opens the keystore.").per_broker(),
    ConfigDef::new("ssl.keystore.type", Text, Some("JKS"), TYPE).per_broker(),
    ConfigDef::new(
        "ssl.principal.mapping.rules",
        Text,
        Some("DEFAULT"),
        "Turns a subject into a user's name.",
    ),
    ConfigDef::new("ssl.protocol", Text, Some("TLSv1.3"), "Has no effect: ssl.enabled.protocols decides."),
    ConfigDef::new(
        "ssl.reload.interval.ms",
        types::int_from(10),
        Some("60000"),
        "Time between two looks at the files of the stores.",
    ),
    ConfigDef::new("ssl.truststore.certificates", Password, None, "The trusted CAs as PEM.").per_broker(),
    ConfigDef::new("ssl.truststore.location", Text, None, "The file with the trusted CAs.").per_broker(),
    ConfigDef::new("ssl.truststore.password", Password, None, "Opens the truststore.").per_broker(),
    ConfigDef::new("ssl.truststore.type", Text, Some("JKS"), TYPE).per_broker(),
];

/// The settings of the listeners that use TLS, by name.
pub type ListenerSettings = BTreeMap<String, TlsSettings>;

pub(super) fn read(
    node: &NodeFile<'_>,
    warnings: &mut Vec<Warning>,
) -> Result<ListenerSettings, ConfigError> {
    let mut all = BTreeMap::new();
    for listener in node.listeners.iter().filter(|listener| listener.security_protocol.uses_tls()) {
        let settings = Settings::of_listener(node.properties, &listener.name);
        let mut tls = TlsSettings::read(&settings)?;
        warnings.append(&mut tls.warnings);
        tls.between_nodes = node.inter_broker_listener == Some(listener.name.as_str());
        // KIP-684: old files have the bare key, and their SASL clients have no certificates.
        let own = settings.without_fallback();
        if listener.security_protocol.uses_sasl() && ClientAuth::read(&own)? != tls.client_auth {
            tls.client_auth = ClientAuth::None;
            let text = format!("a SASL_SSL listener obeys only {}", own.full_key("ssl.client.auth"));
            warnings.push(Warning::About { key: "ssl.client.auth".to_owned(), text });
        }
        tls.check_for_server()?;
        all.insert(listener.name.clone(), tls);
    }
    Ok(all)
}

/// The definition of an `ssl.*` key without a prefix.
pub fn definition(key: &str) -> Option<&'static ConfigDef> {
    find(KEYS, key)
}

/// Splits `listener.name.NAME.ssl.*` into the listener's name and the definition of the key.
pub fn listener_key(key: &str) -> Option<(&str, &'static ConfigDef)> {
    let (listener, bare) = key.strip_prefix(LISTENER_PREFIX)?.split_once('.')?;
    (!listener.contains(char::is_uppercase)).then_some((listener, definition(bare)?))
}

/// The listener whose stores this key changes while the broker runs.
pub fn listener_of_store_key(key: &str) -> Option<&str> {
    listener_key(key).filter(|(_, def)| def.dynamic == Dynamic::PerBroker).map(|(listener, _)| listener)
}

/// The settings of a broker's file under the broker's dynamic values. The secrets among these values must be open.
pub fn with_dynamic(
    file: &BrokerConfig,
    dynamic: &BTreeMap<String, String>,
) -> Result<ListenerSettings, ConfigError> {
    let mut properties = file.properties.clone();
    for (key, value) in dynamic.iter().filter(|(key, _)| listener_of_store_key(key).is_some()) {
        properties.set(key, value);
    }
    let inter_broker_listener = Some(file.inter_broker_listener_name.as_str());
    read(
        &NodeFile { properties: &properties, listeners: &file.listeners, inter_broker_listener },
        &mut Vec::new(),
    )
}
