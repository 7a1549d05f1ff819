//! The keys for connections that a program opens: as a client, or as a broker to the other brokers.

use super::{NodeFile, check_java_keys};
use crate::config::{ConfigDef, ConfigError, Properties, SecurityProtocol, ValueType};
use crate::security::Settings;
use crate::security::reach::AllowedHosts;
use crate::security::sasl::{Credentials, Mechanism};
use crate::security::tls::TlsSettings;

const ALLOWED_HOSTS: &str = "mirror.source.allowed.hosts";
const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const JAAS: &str = "sasl.jaas.config";
const PROTOCOL: &str = "security.protocol";
const MECHANISMS: &str = "allowed is PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512";

pub(super) const KEYS: &[ConfigDef] = &[
    ConfigDef::new(
        ALLOWED_HOSTS,
        ValueType::List,
        Some(""),
        "Hosts that mirrors may connect to: names, *.domain, addresses and networks. Empty means all hosts.",
    ),
    ConfigDef::new(
        INTER_BROKER_MECHANISM,
        ValueType::String,
        None,
        "SASL mechanism with which a broker logs in at the other brokers.",
    ),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginConfig {
    pub mechanism: Mechanism,
    pub credentials: Credentials,
}

/// Of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutgoingConfig {
    /// `None`: the inter-broker listener has no SASL.
    pub inter_broker_login: Option<LoginConfig>,
    pub source_hosts: AllowedHosts,
}

pub(super) fn read(node: &NodeFile<'_>) -> Result<OutgoingConfig, ConfigError> {
    let settings = Settings::bare(node.properties);
    let source_hosts = AllowedHosts::parse(&settings.list(ALLOWED_HOSTS)).ok_or_else(|| {
        settings
            .invalid(ALLOWED_HOSTS, "allowed are host names, *.domain, addresses and networks, without ports")
    })?;
    let has_sasl =
        |name: &&str| node.listeners.iter().any(|one| one.name == *name && one.security_protocol.uses_sasl());
    let login =
        node.inter_broker_listener.filter(has_sasl).map(|name| inter_broker_login(node.properties, name));
    Ok(OutgoingConfig { inter_broker_login: login.transpose()?, source_hosts })
}

fn inter_broker_login(properties: &Properties, listener: &str) -> Result<LoginConfig, ConfigError> {
    let (bare, listener) = (Settings::bare(properties), Settings::of_listener(properties, listener));
    let mechanism = mechanism(&bare, INTER_BROKER_MECHANISM)?;
    let mechanism = mechanism.ok_or_else(|| bare.missing(INTER_BROKER_MECHANISM, MECHANISMS))?;
    if !listener.list("sasl.enabled.mechanisms").contains(&mechanism.name()) {
        let allowed = "allowed is a mechanism in sasl.enabled.mechanisms of the inter-broker listener";
        return Err(bare.invalid(INTER_BROKER_MECHANISM, allowed));
    }
    let own = listener.of_mechanism(mechanism.name()).without_fallback();
    Ok(LoginConfig { mechanism, credentials: credentials(&own, Credentials::of_listener_jaas)? })
}

fn mechanism(settings: &Settings<'_>, key: &str) -> Result<Option<Mechanism>, ConfigError> {
    let parse = |name| Mechanism::parse(name).filter(|mechanism| *mechanism != Mechanism::OAuthBearer);
    settings.text(key).map(|name| parse(name).ok_or_else(|| settings.invalid(key, MECHANISMS))).transpose()
}

fn credentials(
    settings: &Settings<'_>,
    parse: fn(&str) -> Result<Credentials, &'static str>,
) -> Result<Credentials, ConfigError> {
    let text =
        settings.text(JAAS).ok_or_else(|| settings.missing(JAAS, "a login needs username and password"))?;
    parse(text).map_err(|allowed| settings.invalid_secret(JAAS, allowed))
}

/// What Kafka's client keys say. Keys that the protocol does not need are not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    pub tls: Option<TlsSettings>,
    pub login: Option<LoginConfig>,
}

impl ClientConfig {
    pub fn read(properties: &Properties) -> Result<ClientConfig, ConfigError> {
        check_java_keys(properties, &mut Vec::new())?;
        let settings = Settings::bare(properties);
        let name = settings.text(PROTOCOL).unwrap_or("PLAINTEXT").to_ascii_uppercase();
        let protocol = SecurityProtocol::from_name(&name).ok_or_else(|| {
            settings.invalid(PROTOCOL, "allowed is PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
        })?;
        Ok(ClientConfig {
            tls: protocol.uses_tls().then(|| TlsSettings::read(&settings)).transpose()?,
            login: protocol.uses_sasl().then(|| client_login(&settings)).transpose()?,
        })
    }
}

/// The mechanism has no default. With PLAIN as the default, a forgotten line would send a SCRAM user's password.
fn client_login(settings: &Settings<'_>) -> Result<LoginConfig, ConfigError> {
    let key = "sasl.mechanism";
    let mechanism = mechanism(settings, key)?.ok_or_else(|| settings.missing(key, MECHANISMS))?;
    Ok(LoginConfig { mechanism, credentials: credentials(settings, Credentials::of_jaas)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_client_file_names_the_key_and_no_password() {
        let sasl = "security.protocol=sasl_plaintext\nsasl.mechanism";
        for (file, key) in [
            ("security.protocol=TLS".to_owned(), PROTOCOL),
            ("sasl.login.class=a.B".to_owned(), "sasl.login.class"),
            (format!("{sasl}="), "sasl.mechanism"),
            (format!("{sasl}=GSSAPI"), "sasl.mechanism"),
            (format!("{sasl}=OAUTHBEARER"), "sasl.mechanism"),
            (format!("{sasl}=PLAIN"), JAAS),
            (format!("{sasl}=PLAIN\n{JAAS}=password=hunter2"), JAAS),
        ] {
            let error = ClientConfig::read(&Properties::parse(&file).unwrap()).unwrap_err();
            assert_eq!(error.key(), key, "{file}");
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
