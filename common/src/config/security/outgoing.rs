//! The keys for connections that a program opens: as a client, or as a broker to the other brokers.

use super::issued::{self, AWS_MSK_IAM, GSSAPI, IamConfig, KerberosConfig, OAUTHBEARER, TokenConfig};
use super::{NodeFile, check_java_keys};
use crate::config::{ConfigDef, ConfigError, Properties, SecurityProtocol, ValueType};
use crate::security::Settings;
use crate::security::reach::{AllowedHosts, SourceAccess};
use crate::security::sasl::{Credentials, Jaas, Mechanism};
use crate::security::tls::TlsSettings;

const ALLOWED_HOSTS: &str = "mirror.source.allowed.hosts";
pub const AWS_HOSTS: &str = "mirror.source.aws.hosts";
pub const KERBEROS_HOSTS: &str = "mirror.source.kerberos.hosts";
pub const KEYTAB: &str = "mirror.source.kerberos.keytab";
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
        AWS_HOSTS,
        ValueType::List,
        Some(""),
        "Hosts at which mirrors may log in with this broker's AWS identity. Empty means none.",
    ),
    ConfigDef::new(
        KERBEROS_HOSTS,
        ValueType::List,
        Some(""),
        "Hosts at which mirrors may log in with this broker's keytab. Empty means none.",
    ),
    ConfigDef::new(KEYTAB, ValueType::String, None, "The keytab for mirrors that log in with Kerberos."),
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
    pub source_hosts: SourceAccess,
}

pub(super) fn read(node: &NodeFile<'_>) -> Result<OutgoingConfig, ConfigError> {
    let source_hosts = source_access(&Settings::bare(node.properties))?;
    let has_sasl =
        |name: &&str| node.listeners.iter().any(|one| one.name == *name && one.security_protocol.uses_sasl());
    let login =
        node.inter_broker_listener.filter(has_sasl).map(|name| inter_broker_login(node.properties, name));
    Ok(OutgoingConfig { inter_broker_login: login.transpose()?, source_hosts })
}

fn source_access(settings: &Settings<'_>) -> Result<SourceAccess, ConfigError> {
    let hosts = |key| {
        let allowed = "allowed are host names, *.domain, addresses and networks, without ports";
        AllowedHosts::parse(&settings.list(key)).ok_or_else(|| settings.invalid(key, allowed))
    };
    let access = SourceAccess {
        allowed: hosts(ALLOWED_HOSTS)?,
        aws_hosts: hosts(AWS_HOSTS)?,
        kerberos_hosts: hosts(KERBEROS_HOSTS)?,
        keytab: settings.text(KEYTAB).map(Into::into),
    };
    if access.keytab.is_none() && !access.kerberos_hosts.is_empty() {
        return Err(settings.missing(KEYTAB, format!("{KERBEROS_HOSTS} needs the path of a keytab")));
    }
    Ok(access)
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
    let text = settings
        .text(JAAS)
        .ok_or_else(|| settings.missing(JAAS, "authentication needs username and password"))?;
    parse(text).map_err(|allowed| settings.invalid_secret(JAAS, allowed))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginMethod {
    Password(LoginConfig),
    Token(TokenConfig),
    Iam(IamConfig),
    Kerberos(KerberosConfig),
}

/// What Kafka's client keys say. Keys that the protocol does not need are not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientConfig {
    pub tls: Option<TlsSettings>,
    pub login: Option<LoginMethod>,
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

/// Only Kerberos' module implies its mechanism, which is Kafka's default. With PLAIN as the default, a forgotten line
/// would send a SCRAM user's password.
fn client_login(settings: &Settings<'_>) -> Result<LoginMethod, ConfigError> {
    let key = "sasl.mechanism";
    let allowed = "allowed is PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, AWS_MSK_IAM or GSSAPI";
    let is_kerberos = || {
        settings
            .text(JAAS)
            .is_some_and(|text| Jaas::parse(text).is_ok_and(|jaas| jaas.module() == Jaas::KERBEROS))
    };
    let name = settings.text(key).or_else(|| is_kerberos().then_some(GSSAPI));
    Ok(match name.ok_or_else(|| settings.missing(key, allowed))? {
        GSSAPI => LoginMethod::Kerberos(KerberosConfig::read(settings)?),
        AWS_MSK_IAM => LoginMethod::Iam(IamConfig::read(settings, false)?),
        OAUTHBEARER if settings.text(issued::LOGIN_HANDLER) == Some(issued::IAM_AS_BEARER) => {
            LoginMethod::Iam(IamConfig::read(settings, true)?)
        }
        OAUTHBEARER => LoginMethod::Token(TokenConfig::read(settings)?),
        name => {
            let mechanism = Mechanism::parse(name).ok_or_else(|| settings.invalid(key, allowed))?;
            let credentials = credentials(settings, Credentials::of_jaas)?;
            LoginMethod::Password(LoginConfig { mechanism, credentials })
        }
    })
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
            (format!("{sasl}=NTLM"), "sasl.mechanism"),
            (format!("{sasl}=GSSAPI"), JAAS),
            (
                format!("{sasl}=GSSAPI\n{JAAS}={} required serviceName=\"a@b\";", Jaas::KERBEROS),
                issued::SERVICE_NAME,
            ),
            (format!("{sasl}=AWS_MSK_IAM\n{JAAS}={} required awsStsRegion=s3;", Jaas::IAM), JAAS),
            (format!("{sasl}=OAUTHBEARER"), issued::TOKEN_URL),
            (format!("{sasl}=OAUTHBEARER\n{}=http://a:hunter2@b/", issued::TOKEN_URL), issued::TOKEN_URL),
            (format!("{sasl}=OAUTHBEARER\n{}=http://b/", issued::TOKEN_URL), issued::CLIENT_ID),
            (format!("{sasl}=PLAIN"), JAAS),
            (format!("{sasl}=PLAIN\n{JAAS}=password=hunter2"), JAAS),
        ] {
            let error = ClientConfig::read(&Properties::parse(&file).unwrap()).unwrap_err();
            assert_eq!(error.key(), key, "{file}");
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
    }
}
